//! Grouped streams, and their aggregation into tables.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use super::cogrouped::CogroupedKStream;
use super::graph::{Kind, ProcessorSpec, Switch, Traits};
use super::place::GraphPlace;
use super::repartition::add_repartition;
use super::settings::Materialized;
use super::table::{KTable, table_store};
use super::windowed::{SessionWindowedKStream, WindowedKStream};
use crate::error::ProcessResult;
use crate::operators::{Aggregate, Fold, StoredView, StreamFold, StreamReduce, TableView};
use crate::serde::{HasSerde, SharedSerde};
use crate::task::Supplier;
use crate::task::state::StoreBuilder;
use crate::windows::{SessionWindows, Windows};

pub(crate) const AGGREGATE: &str = "KSTREAM-AGGREGATE-";
pub(crate) const REDUCE: &str = "KSTREAM-REDUCE-";

/// A stream grouped by its keys.
pub struct KGroupedStream<K, V> {
    pub(crate) place: GraphPlace,
    /// The name that was given to the grouping. Its repartition topic is named after it.
    pub(crate) name: Option<String>,
    pub(crate) key: SharedSerde<K>,
    pub(crate) value: SharedSerde<V>,
    pub(crate) needs_repartition: bool,
    /// The repartition topic, if the grouping has a name and so has one topic for all aggregations.
    shared: Rc<RefCell<Option<GraphPlace>>>,
}

impl<K, V> Clone for KGroupedStream<K, V> {
    fn clone(&self) -> Self {
        Self {
            place: self.place.clone(),
            name: self.name.clone(),
            key: self.key.clone(),
            value: self.value.clone(),
            needs_repartition: self.needs_repartition,
            shared: self.shared.clone(),
        }
    }
}

/// An aggregation that is ready to be added to the graph.
pub(crate) struct Aggregation {
    pub name: String,
    pub supplier: Supplier,
    pub store: Arc<StoreBuilder>,
    pub is_store_named: bool,
    pub traits: Traits,
}

impl<K: 'static, V: 'static> KGroupedStream<K, V> {
    pub(crate) fn new(
        place: GraphPlace,
        name: Option<String>,
        key: SharedSerde<K>,
        value: SharedSerde<V>,
        needs_repartition: bool,
    ) -> Self {
        let place = place.unnamed();
        Self {
            place,
            name,
            key,
            value,
            needs_repartition,
            shared: Rc::default(),
        }
    }

    /// Names the next operator.
    pub fn named(&self, name: &str) -> Self {
        Self {
            place: self.place.named(name),
            ..self.clone()
        }
    }

    /// Uses this serde for the keys of the repartition topic and of the aggregate's store.
    pub fn key_serde(&self, key: SharedSerde<K>) -> Self {
        Self {
            key,
            ..self.clone()
        }
    }

    /// Uses this serde for the values of the repartition topic.
    pub fn value_serde(&self, value: SharedSerde<V>) -> Self {
        Self {
            value,
            ..self.clone()
        }
    }

    /// Counts the records of each key. Those with null values do not count.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.group_by_key().count("counts").to_stream().to("counts");
    /// # builder.build().unwrap();
    /// ```
    pub fn count(&self, materialized: impl Into<Materialized<i64>>) -> KTable<K, i64> {
        let materialized = materialized.into();
        skip_number(&self.place, &materialized);
        self.fold(AGGREGATE, materialized, i64::serde(), counting())
    }

    /// Combines the values of each key, two at a time; the first value is the first result.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.group_by_key().reduce(|all, line| all + line, "joined");
    /// # builder.build().unwrap();
    /// ```
    pub fn reduce(
        &self,
        reduce: impl Fn(V, &V) -> V + Send + Sync + 'static,
        materialized: impl Into<Materialized<V>>,
    ) -> KTable<K, V>
    where
        V: Clone,
    {
        self.try_reduce(move |old, new| Ok(Some(reduce(old, new))), materialized)
    }

    /// Like [`Self::reduce`], with a closure that may fail; `None` deletes the key.
    pub fn try_reduce(
        &self,
        reduce: impl Fn(V, &V) -> ProcessResult<Option<V>> + Send + Sync + 'static,
        materialized: impl Into<Materialized<V>>,
    ) -> KTable<K, V>
    where
        V: Clone,
    {
        let reduce = StreamReduce(move |old, new: Option<&V>| match new {
            Some(new) => reduce(old, new),
            None => Ok(Some(old)),
        });
        self.fold(REDUCE, materialized.into(), self.value.clone(), reduce)
    }

    /// Folds the values of each key into an aggregate.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// lines.group_by_key().aggregate(|| 0_i64, |_, line, bytes| bytes + line.len() as i64, "bytes");
    /// # builder.build().unwrap();
    /// ```
    pub fn aggregate<A: HasSerde + Clone>(
        &self,
        start: impl Fn() -> A + Send + Sync + 'static,
        fold: impl Fn(&K, &V, A) -> A + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<K, A> {
        let fold = move |key: &K, value: &V, aggregate: Option<A>| {
            Ok(aggregate.map(|aggregate| fold(key, value, aggregate)))
        };
        self.try_aggregate(move || Some(start()), fold, materialized)
    }

    /// Like [`Self::aggregate`], with a closure that may fail; `None` deletes the key.
    pub fn try_aggregate<A: HasSerde + Clone>(
        &self,
        start: impl Fn() -> Option<A> + Send + Sync + 'static,
        fold: impl Fn(&K, &V, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<K, A> {
        let fold = move |key: &K, value: Option<&V>, aggregate| match value {
            Some(value) => fold(key, value, aggregate),
            None => Ok(aggregate),
        };
        self.fold(
            AGGREGATE,
            materialized.into(),
            A::serde(),
            StreamFold { start, fold },
        )
    }

    /// Groups the records of each key in time, too.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// # let lines = builder.stream::<String, String>("lines");
    /// let minutes = TimeWindows::of_size(std::time::Duration::from_secs(60));
    /// lines.group_by_key().windowed_by(minutes).count("lines-per-minute");
    /// # builder.build().unwrap();
    /// ```
    pub fn windowed_by(&self, windows: impl Into<Windows>) -> WindowedKStream<K, V>
    where
        K: Clone,
    {
        WindowedKStream::new(self.clone(), windows.into())
    }

    /// Groups the records of each key by sessions.
    pub fn windowed_by_sessions(&self, windows: SessionWindows) -> SessionWindowedKStream<K, V>
    where
        K: Clone,
    {
        SessionWindowedKStream::new(self.clone(), windows)
    }

    /// Begins an aggregate of several streams, with a fold for each.
    pub fn cogroup<A: HasSerde + Clone>(
        &self,
        fold: impl Fn(&K, &V, A) -> A + Send + Sync + 'static,
    ) -> CogroupedKStream<K, A>
    where
        K: Clone,
    {
        CogroupedKStream::new().cogroup(self, fold)
    }

    /// Like [`Self::cogroup`], with a closure that may fail; `None` deletes the key.
    pub fn try_cogroup<A: HasSerde + Clone>(
        &self,
        fold: impl Fn(&K, Option<&V>, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
    ) -> CogroupedKStream<K, A>
    where
        K: Clone,
    {
        CogroupedKStream::new().try_cogroup(self, fold)
    }

    /// Adds an aggregation and its store, and returns its table. Generated names start with `prefix`.
    /// `serde` is for the aggregates, unless `materialized` has one.
    fn fold<A: Clone + 'static>(
        &self,
        prefix: &str,
        materialized: Materialized<A>,
        serde: SharedSerde<A>,
        fold: impl Fold<K, V, A>,
    ) -> KTable<K, A> {
        let value = materialized.value.clone().unwrap_or(serde);
        let serdes = (self.key.clone(), value.clone());
        let (store, is_store_named) =
            table_store(&mut self.place.graph(), materialized, prefix, serdes);

        // The store, the operator and the repartition topic draw their numbers in this order, so that
        // generated names equal Kafka's.
        let name = self.place.next(prefix);
        // Later operators read the table through `view`. One that needs old values turns this switch on there.
        let sends_old = Switch::default();
        let supplier = aggregate_supplier::<K, V, A, _>(&store.name, Arc::new(fold), &sends_old);
        let traits = Traits {
            versioned: Some(store.is_versioned()),
            ..Traits::default()
        };
        let view = Arc::new(StoredView {
            store: store.name.clone(),
            sends_old,
        });

        let place = self.add(Aggregation {
            name,
            supplier,
            store,
            is_store_named,
            traits,
        });
        KTable::new(
            place,
            Some(self.key.clone()),
            Some(value),
            view as Arc<dyn TableView<K, A>>,
        )
    }

    /// Adds an aggregation, behind a repartition topic if keys have changed.
    pub(crate) fn add(&self, aggregation: Aggregation) -> GraphPlace {
        let Aggregation {
            name,
            supplier,
            store,
            is_store_named,
            traits,
        } = aggregation;

        // Only an aggregation over windows has late records.
        let mut grouped = self.clone();
        let late = grouped.place.late.take_if(|_| traits.grace_ms.is_some());

        let parent = if self.needs_repartition {
            grouped.repartition(&store.name, is_store_named)
        } else {
            grouped.place
        };
        let spec = ProcessorSpec::new(&name, supplier).with_store(store);
        let place = parent.add(name, Kind::Processor(spec), traits);
        if let Some(late) = late {
            late.attach(&place);
        }
        place
    }

    /// Finds or makes the repartition topic: a named grouping has one, an unnamed one has one for
    /// each aggregation.
    pub(crate) fn repartition(&self, store: &str, is_store_named: bool) -> GraphPlace {
        let serdes = (self.key.clone(), self.value.clone());
        let prefix = self.name.as_deref().unwrap_or(store);
        let is_named = self.name.is_some() || is_store_named;

        let known = self.shared.borrow().clone();
        match known {
            Some(known) if self.name.is_some() => {
                // Kafka uses up the names of a second topic, although it adds none.
                let mut graph = self.place.graph();
                for prefix in ["KSTREAM-SINK-", "KSTREAM-FILTER-", "KSTREAM-SOURCE-"] {
                    graph.generate(prefix);
                }
                graph.attach(self.place.id, known.id);
                drop(graph);
                known
            }
            _ => {
                let added = add_repartition(&self.place, prefix, serdes, is_named);
                self.shared.replace(Some(added.clone()));
                added
            }
        }
    }
}

/// Returns a fold that counts records, including those with null values.
pub(crate) fn counting<K: 'static, V: 'static>() -> impl Fold<K, V, i64> {
    let fold = |_: &K, _: Option<&V>, count: Option<i64>| Ok(count.map(|count| count + 1));
    StreamFold {
        start: || Some(0),
        fold,
    }
}

/// Kafka takes a number for a store's name, and does not use it, if a count has store settings but
/// no store name.
pub(crate) fn skip_number<V>(place: &GraphPlace, materialized: &Materialized<V>) {
    if materialized.is_chosen && materialized.name.is_none() {
        place.graph().generate_store(AGGREGATE);
    }
}

pub(crate) fn aggregate_supplier<K, V, A, F>(
    store: &str,
    fold: Arc<F>,
    sends_old: &Switch,
) -> Supplier
where
    K: 'static,
    V: 'static,
    A: Clone + 'static,
    F: Fold<K, V, A>,
{
    let store = store.to_owned();
    let sends_old = sends_old.clone();
    Arc::new(move || {
        Box::new(Aggregate::<K, V, A, F>::new(
            store.clone(),
            fold.clone(),
            sends_old.clone(),
        ))
    })
}
