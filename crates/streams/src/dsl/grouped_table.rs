//! Grouped tables, and their aggregation into other tables.

use std::cell::RefCell;
use std::marker::PhantomData;
use std::rc::Rc;
use std::sync::Arc;

use super::graph::{Kind, ProcessorSpec, Repartition, Switch, Traits, repartition_topic};
use super::place::GraphPlace;
use super::settings::Materialized;
use super::table::{KTable, table_store};
use crate::error::ProcessResult;
use crate::operators::{
    ChangeReader, ChangeWriter, Fold, StoredView, StreamFold, StreamReduce, TableAggregate,
    change_flow,
};
use crate::serde::{HasSerde, SharedSerde};
use crate::task::{SinkNode, SinkTopic, Supplier, TypedReader};

const AGGREGATE: &str = "KTABLE-AGGREGATE-";
const REDUCE: &str = "KTABLE-REDUCE-";

/// A table whose rows are grouped by another key. A row that changes leaves its old group and joins
/// its new one, so each aggregation has a function for both.
pub struct KGroupedTable<K, V> {
    place: GraphPlace,
    name: Option<String>,
    /// The repartition topic, if the grouping has a name and so has one topic for all aggregations.
    shared: Rc<RefCell<Option<GraphPlace>>>,
    key: SharedSerde<K>,
    value: SharedSerde<V>,
}

impl<K, V> Clone for KGroupedTable<K, V> {
    fn clone(&self) -> Self {
        let place = self.place.clone();
        let name = self.name.clone();
        Self {
            place,
            name,
            shared: self.shared.clone(),
            key: self.key.clone(),
            value: self.value.clone(),
        }
    }
}

impl<K: HasSerde, V: HasSerde> KGroupedTable<K, V> {
    pub(crate) fn new(place: GraphPlace, name: Option<String>) -> Self {
        Self {
            place,
            name,
            shared: Rc::default(),
            key: K::serde(),
            value: V::serde(),
        }
    }

    /// Names the next operator.
    pub fn named(&self, name: &str) -> Self {
        Self {
            place: self.place.named(name),
            ..self.clone()
        }
    }

    /// Uses this serde for the groups' keys, in the repartition topic and in the store.
    pub fn key_serde(&self, key: SharedSerde<K>) -> Self {
        Self {
            key,
            ..self.clone()
        }
    }

    /// Uses this serde for the rows in the repartition topic.
    pub fn value_serde(&self, value: SharedSerde<V>) -> Self {
        Self {
            value,
            ..self.clone()
        }
    }

    /// Counts the rows of each group.
    pub fn count(&self, materialized: impl Into<Materialized<i64>>) -> KTable<K, i64> {
        let add = StreamFold {
            start: || Some(0),
            fold: |_: &K, _: Option<&V>, count: Option<i64>| Ok(count.map(|count| count + 1)),
        };
        self.fold(
            AGGREGATE,
            materialized.into(),
            i64::serde(),
            add,
            |_, _, count| Ok(Some(count - 1)),
        )
    }

    /// Combines the rows of each group; `remove` takes one out again.
    pub fn reduce(
        &self,
        add: impl Fn(V, &V) -> V + Send + Sync + 'static,
        remove: impl Fn(V, &V) -> V + Send + Sync + 'static,
        materialized: impl Into<Materialized<V>>,
    ) -> KTable<K, V>
    where
        V: Clone,
    {
        let add = move |old, new: &V| Ok(Some(add(old, new)));
        self.try_reduce(
            add,
            move |old, new| Ok(Some(remove(old, new))),
            materialized,
        )
    }

    /// Like [`Self::reduce`], with a closure that may fail; `None` deletes the group.
    pub fn try_reduce(
        &self,
        add: impl Fn(V, &V) -> ProcessResult<Option<V>> + Send + Sync + 'static,
        remove: impl Fn(V, &V) -> ProcessResult<Option<V>> + Send + Sync + 'static,
        materialized: impl Into<Materialized<V>>,
    ) -> KTable<K, V>
    where
        V: Clone,
    {
        let add = StreamReduce(move |old, new: Option<&V>| match new {
            Some(new) => add(old, new),
            None => Ok(Some(old)),
        });
        self.fold(
            REDUCE,
            materialized.into(),
            self.value.clone(),
            add,
            move |_, value, old| remove(old, value),
        )
    }

    /// Folds the rows of each group into an aggregate; `remove` takes one out again.
    pub fn aggregate<A: HasSerde + Clone>(
        &self,
        start: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, A) -> A + Send + Sync + 'static,
        remove: impl Fn(&K, &V, A) -> A + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<K, A> {
        let add = move |key: &K, value: &V, aggregate: Option<A>| {
            Ok(aggregate.map(|aggregate| add(key, value, aggregate)))
        };
        let remove = move |key: &K, value: &V, aggregate| Ok(Some(remove(key, value, aggregate)));
        self.try_aggregate(move || Some(start()), add, remove, materialized)
    }

    /// Like [`Self::aggregate`], with a closure that may fail; `None` deletes the group.
    pub fn try_aggregate<A: HasSerde + Clone>(
        &self,
        start: impl Fn() -> Option<A> + Send + Sync + 'static,
        add: impl Fn(&K, &V, Option<A>) -> ProcessResult<Option<A>> + Send + Sync + 'static,
        remove: impl Fn(&K, &V, A) -> ProcessResult<Option<A>> + Send + Sync + 'static,
        materialized: impl Into<Materialized<A>>,
    ) -> KTable<K, A> {
        let fold = move |key: &K, value: Option<&V>, aggregate| match value {
            Some(value) => add(key, value, aggregate),
            None => Ok(aggregate),
        };
        self.fold(
            AGGREGATE,
            materialized.into(),
            A::serde(),
            StreamFold { start, fold },
            remove,
        )
    }

    /// Adds an aggregation behind its repartition topic, and returns its table. The operator's generated
    /// name starts with `prefix`. `serde` is for the aggregates, unless `materialized` has one.
    fn fold<A: Clone + 'static>(
        &self,
        prefix: &str,
        materialized: Materialized<A>,
        serde: SharedSerde<A>,
        add: impl Fold<K, V, A>,
        remove: impl Fn(&K, &V, A) -> ProcessResult<Option<A>> + Send + Sync + 'static,
    ) -> KTable<K, A> {
        let value = materialized.value.clone().unwrap_or(serde);
        let serdes = (self.key.clone(), value.clone());
        // Kafka names the store with this prefix also for a `reduce`.
        let (store, _) = table_store(&mut self.place.graph(), materialized, AGGREGATE, serdes);
        let parent = self.repartition(&store.name);
        let name = self.place.next(prefix);

        // The operator forwards old values only if a later one turns this switch on, through `view`.
        let sends_old = Switch::default();
        let view = Arc::new(StoredView {
            store: store.name.clone(),
            sends_old: sends_old.clone(),
        });
        let traits = Traits {
            versioned: Some(store.is_versioned()),
            ..Traits::default()
        };

        let store_name = store.name.clone();
        let add = Arc::new(add);
        let remove = Arc::new(remove);
        let supplier: Supplier = Arc::new(move || {
            Box::new(TableAggregate::<K, V, A, _, _> {
                store: store_name.clone(),
                add: add.clone(),
                remove: remove.clone(),
                sends_old: sends_old.clone(),
                // The operator opens its store when its task starts.
                output: None,
                takes: PhantomData,
            })
        });

        let spec = ProcessorSpec::new(&name, supplier).with_store(store);
        let place = parent.add(name, Kind::Processor(spec), traits);
        KTable::new(place, Some(self.key.clone()), Some(value), view)
    }

    /// Finds or makes the topic through which changes reach their groups.
    fn repartition(&self, store: &str) -> GraphPlace {
        // Both names use up a number even if the topic exists already, so that later generated names equal Kafka's.
        let chosen = self.place.next_name.as_deref();
        let (sink, source) = {
            let mut graph = self.place.graph();
            (
                graph.suffixed(chosen, "-sink", "KSTREAM-SINK-"),
                graph.suffixed(chosen, "-source", "KSTREAM-SOURCE-"),
            )
        };
        if let Some(known) = self.shared.borrow().clone()
            && self.name.is_some()
        {
            // The edge exists already. This moves the topic to the end of the order in which nodes are written.
            self.place.graph().attach(self.place.id, known.id);
            return known;
        }

        let topic = repartition_topic(self.name.as_deref().unwrap_or(store));
        let writer = Arc::new(ChangeWriter(self.value.clone()));
        let sink_supplier: Supplier = {
            let topic = topic.clone();
            let key = self.key.clone();
            Arc::new(move || {
                let topic = SinkTopic::Named(topic.clone());
                let mut sink = SinkNode::<K, V>::new(topic, key.clone(), writer.clone());
                // A windowed key is partitioned by all its bytes, as in a stream's repartition topic.
                sink.places_by_prefix = false;
                Box::new(sink)
            })
        };
        let reader = TypedReader::internal(
            self.key.clone(),
            Arc::new(ChangeReader(self.value.clone())),
            change_flow::<K, V>,
        );

        let repartition = Repartition {
            topic,
            // The number of partitions follows from the upstream topics.
            partitions: None,
            // `group_by` forwards no null keys, so no node has to drop them.
            filter: None,
            sink,
            sink_supplier,
            source: source.clone(),
            reader: Arc::new(reader),
            // The optimizer must not merge this topic with others.
            can_share: false,
            keeps_null_keys: true,
        };

        let place = self.place.add(
            source.clone(),
            Kind::Repartition(repartition),
            Traits::default(),
        );
        // A new sub-topology begins here, so a later join has to be co-partitioned with this topic only.
        let place = place.with_sources([source]);
        self.shared.replace(Some(place.clone()));
        place
    }
}
