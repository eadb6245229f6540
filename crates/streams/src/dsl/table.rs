//! Tables: the newest value of each key.

use std::sync::Arc;

use super::graph::{Graph, Kind, ProcessorSpec, Switch, Traits};
use super::grouped_table::KGroupedTable;
use super::place::GraphPlace;
use super::settings::Materialized;
use super::stream::KStream;
use crate::error::ProcessResult;
use crate::operators::{MapFn, MapView, Regroup, TableValues, TableView, regroup};
use crate::processor::ProcessorContext;
use crate::serde::{HasSerde, SharedSerde};
use crate::task::state::{StoreBuilder, StoreKind, ValueFormat};
use crate::task::{Context, Flow, Supplier, stateless};

/// Returns a key's partition, given the number of partitions.
type KeyPartitioner<K> = Arc<dyn Fn(&K, i32) -> i32 + Send + Sync>;

/// A table: a stream of changes, in which each record replaces the last one of its key, and null
/// deletes it.
pub struct KTable<K, V> {
    pub(crate) place: GraphPlace,
    pub(crate) key: Option<SharedSerde<K>>,
    pub(crate) value: Option<SharedSerde<V>>,
    /// How later operators read the table by key.
    pub(crate) view: Arc<dyn TableView<K, V>>,
    pub(crate) partitioner: Option<KeyPartitioner<K>>,
}

impl<K, V> Clone for KTable<K, V> {
    fn clone(&self) -> Self {
        Self {
            place: self.place.clone(),
            key: self.key.clone(),
            value: self.value.clone(),
            view: self.view.clone(),
            partitioner: self.partitioner.clone(),
        }
    }
}

/// Describes a table's store, and says whether its name was chosen.
pub(crate) fn table_store<K: 'static, V: 'static>(
    graph: &mut Graph,
    materialized: Materialized<V>,
    prefix: &str,
    (key, value): (SharedSerde<K>, SharedSerde<V>),
) -> (Arc<StoreBuilder>, bool) {
    let (name, is_named) = graph.store_name(materialized.name.as_deref(), prefix);
    let (kind, format) = match materialized.history_ms {
        Some(retention_ms) => (StoreKind::Versioned { retention_ms }, ValueFormat::Plain),
        None => (
            StoreKind::KeyValue { capacity: None },
            ValueFormat::Timestamped,
        ),
    };

    let mut store = StoreBuilder::new(name, kind, format, key, value);
    store.is_of_dsl = true;
    store.in_memory = materialized.in_memory;
    store.engine.clone_from(&materialized.engine);
    store.logged = materialized.logged;
    store
        .topic_settings
        .clone_from(&materialized.topic_settings);
    store.cached = materialized.cached && !store.is_versioned();
    (Arc::new(store), is_named)
}

impl<K: 'static, V: 'static> KTable<K, V> {
    pub(crate) fn new(
        place: GraphPlace,
        key: Option<SharedSerde<K>>,
        value: Option<SharedSerde<V>>,
        view: Arc<dyn TableView<K, V>>,
    ) -> Self {
        Self {
            place,
            key,
            value,
            view,
            partitioner: None,
        }
    }

    /// Names the next operator.
    pub fn named(&self, name: &str) -> Self {
        Self {
            place: self.place.named(name),
            ..self.clone()
        }
    }

    /// Tells a foreign-key join with this table on which partition each key is, given their number.
    /// It is needed if the table's topic was not written with Kafka's default partitioner.
    pub fn partitioned_by(
        &self,
        partition: impl Fn(&K, i32) -> i32 + Send + Sync + 'static,
    ) -> Self {
        Self {
            partitioner: Some(Arc::new(partition)),
            ..self.clone()
        }
    }

    /// Keeps the rows that match.
    pub fn filter(&self, matches: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Self
    where
        K: HasSerde,
        V: HasSerde + Clone,
    {
        self.try_filter(move |key, value| Ok(matches(key, value)), None)
    }

    /// Keeps the rows that do not match.
    pub fn filter_not(&self, matches: impl Fn(&K, &V) -> bool + Send + Sync + 'static) -> Self
    where
        K: HasSerde,
        V: HasSerde + Clone,
    {
        self.filter(move |key, value| !matches(key, value))
    }

    /// Keeps the rows that match, in a store if one is given.
    pub fn try_filter(
        &self,
        matches: impl Fn(&K, &V) -> ProcessResult<bool> + Send + Sync + 'static,
        stored: Option<Materialized<V>>,
    ) -> Self
    where
        K: HasSerde,
        V: HasSerde + Clone,
    {
        let map: MapFn<K, V, V> = Arc::new(move |_, key, value| match value {
            Some(value) if matches(key, value)? => Ok(Some(value.clone())),
            _ => Ok(None),
        });
        // A filter asks for old values if they are available, to know which deletes matter.
        let sends_old = Switch::default();
        if self.view.send_old_values(/* force */ false) {
            sends_old.set();
        }
        let value = self.value.clone();
        self.derive("KTABLE-FILTER-", &[], map, stored, (value, sends_old, true))
    }

    /// Gives each row a new value.
    pub fn map_values<V2>(&self, map: impl Fn(&V) -> V2 + Send + Sync + 'static) -> KTable<K, V2>
    where
        K: HasSerde,
        V2: HasSerde,
    {
        self.try_map_values(move |_, value| Ok(Some(map(value))), None)
    }

    /// Gives each row a new value, or deletes it with `None`. Deletes from above are passed on
    /// without a call.
    pub fn try_map_values<V2>(
        &self,
        map: impl Fn(&K, &V) -> ProcessResult<Option<V2>> + Send + Sync + 'static,
        stored: Option<Materialized<V2>>,
    ) -> KTable<K, V2>
    where
        K: HasSerde,
        V2: HasSerde,
    {
        let map: MapFn<K, V, V2> = Arc::new(move |_, key, value| match value {
            Some(value) => map(key, value),
            None => Ok(None),
        });
        self.derive(
            "KTABLE-MAPVALUES-",
            &[],
            map,
            stored,
            (None, Switch::default(), false),
        )
    }

    /// Gives each row a new value. Called for deletes, too, and can turn them into values.
    pub fn transform_values<V2>(
        &self,
        transform: impl Fn(&K, Option<&V>) -> ProcessResult<Option<V2>> + Send + Sync + 'static,
        stored: Option<Materialized<V2>>,
    ) -> KTable<K, V2>
    where
        K: HasSerde,
        V2: HasSerde,
    {
        self.transform_values_with(&[], move |_, key, value| transform(key, value), stored)
    }

    /// Like [`Self::transform_values`], with the record's metadata and with stores that were added to the builder.
    pub fn transform_values_with<V2>(
        &self,
        stores: &[&str],
        transform: impl Fn(&ProcessorContext<'_, (), ()>, &K, Option<&V>) -> ProcessResult<Option<V2>>
        + Send
        + Sync
        + 'static,
        stored: Option<Materialized<V2>>,
    ) -> KTable<K, V2>
    where
        K: HasSerde,
        V2: HasSerde,
    {
        // A join that reads this table runs the closure in the join's node, which is not connected to `stores`.
        // A context with `OUTSIDE` as its node sees all stores of the task.
        let map: MapFn<K, V, V2> = Arc::new(move |context, key, value| {
            transform(
                &ProcessorContext::new(Context {
                    node: Context::OUTSIDE,
                    ..*context
                }),
                key,
                value,
            )
        });
        // An unnamed store is not created. Here Kafka does not use up a number of the generated names for it either.
        let stored = stored.filter(|stored| stored.name.is_some());
        self.derive(
            "KTABLE-TRANSFORMVALUES-",
            stores,
            map,
            stored,
            (None, Switch::default(), false),
        )
    }

    /// Adds a table that is made from this one alone.
    ///
    /// `connected` names the stores that `map` uses. `value` is the values' serde if it is known.
    /// `sends_old` says whether old values are forwarded, and later operators may still turn it on. With
    /// `skips_empty_changes`, a delete of a row that the table did not have is dropped.
    fn derive<V2>(
        &self,
        prefix: &str,
        connected: &[&str],
        map: MapFn<K, V, V2>,
        stored: Option<Materialized<V2>>,
        (value, sends_old, skips_empty_changes): (Option<SharedSerde<V2>>, Switch, bool),
    ) -> KTable<K, V2>
    where
        K: HasSerde,
        V2: HasSerde,
    {
        let value = stored
            .as_ref()
            .and_then(|stored| stored.value.clone())
            .or(value);
        // With `None`, the table is versioned if its parent is.
        let versioned = stored.as_ref().map(|stored| stored.history_ms.is_some());
        let store = stored.and_then(|stored| self.derived_store(prefix, stored, value.clone()));
        let name = self.place.next(prefix);

        let versioned_semantics = Switch::default();
        let view = Arc::new(MapView {
            parent: self.view.clone(),
            map,
            store: store.as_ref().map(|store| store.name.clone()),
            sends_old,
            skips_empty_changes,
            versioned_semantics: versioned_semantics.clone(),
        });

        let supplier: Supplier = {
            let view = view.clone();
            Arc::new(move || Box::new(TableValues::new((*view).clone())))
        };
        let mut spec = ProcessorSpec::new(&name, supplier).using(
            connected
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>(),
        );
        spec.stores.extend(store.map(Into::into));

        // `build` turns the switch on if the table above is versioned, and no delete is dropped then.
        let versioned_semantics = if skips_empty_changes {
            let any_parent = None;
            vec![(any_parent, versioned_semantics)]
        } else {
            Vec::new()
        };
        let traits = Traits {
            versioned,
            versioned_semantics,
            ..Traits::default()
        };
        let place = self.place.add(name, Kind::Processor(spec), traits);
        KTable::new(place, self.key.clone(), value, view)
    }

    /// Returns the store of a derived table; `None` if it has no name, but a number is taken all
    /// the same.
    fn derived_store<V2: HasSerde>(
        &self,
        prefix: &str,
        stored: Materialized<V2>,
        value: Option<SharedSerde<V2>>,
    ) -> Option<Arc<StoreBuilder>>
    where
        K: HasSerde,
    {
        let mut graph = self.place.graph();
        if stored.name.is_none() {
            graph.generate_store(prefix);
            return None;
        }
        let serdes = (
            self.key.clone().unwrap_or_else(K::serde),
            value.unwrap_or_else(V2::serde),
        );
        Some(table_store(&mut graph, stored, prefix, serdes).0)
    }

    /// The table's changes as a stream; deletes are records with null values.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// builder.table::<String, i64>("prices").to_stream().to("price-changes");
    /// # builder.build().unwrap();
    /// ```
    pub fn to_stream(&self) -> KStream<K, V> {
        let name = self.place.next("KTABLE-TOSTREAM-");
        let supplier = stateless(|context: &Context<'_>, flow: Flow<'_>| {
            context.forward(Flow {
                old: None,
                is_latest: true,
                ..flow
            })
        });
        let traits = Traits {
            ends_table: true,
            ..Traits::default()
        };
        let place = self.place.process(name, supplier, traits);
        KStream::new(
            place,
            self.key.clone(),
            self.value.clone(),
            /* needs_repartition */ false,
        )
    }

    /// Groups the rows by a new key, with new values, to aggregate them.
    pub fn group_by<K2, V2>(
        &self,
        select: impl Fn(&K, &V) -> (K2, V2) + Send + Sync + 'static,
    ) -> KGroupedTable<K2, V2>
    where
        K2: HasSerde + PartialEq,
        V2: HasSerde,
    {
        self.try_group_by(move |key, value| {
            let (key, value) = select(key, value);
            Ok((Some(key), Some(value)))
        })
    }

    /// Like [`Self::group_by`], with a closure that may fail; rows that get no key or no value belong to no group.
    pub fn try_group_by<K2, V2>(
        &self,
        select: impl Fn(&K, &V) -> ProcessResult<(Option<K2>, Option<V2>)> + Send + Sync + 'static,
    ) -> KGroupedTable<K2, V2>
    where
        K2: HasSerde + PartialEq,
        V2: HasSerde,
    {
        let name = self.place.next("KTABLE-SELECT-");
        let versioned_semantics = Switch::default();
        let operator = Regroup {
            select,
            versioned_semantics: versioned_semantics.clone(),
        };
        let supplier = stateless(move |context: &Context<'_>, flow: Flow<'_>| {
            regroup::<K, V, K2, V2, _>(&operator, context, flow)
        });
        let traits = Traits {
            versioned_semantics: vec![(None, versioned_semantics)],
            ..Traits::default()
        };
        let place = self.place.process(name, supplier, traits);
        self.view.send_old_values(/* force */ true);
        KGroupedTable::new(place, self.place.next_name.clone())
    }
}
