//! The builder with which a topology of streams and tables begins.
//!
//! Generated names are numbered in the order of the calls, as in Kafka Streams. A `GraphPlace` is an operator in the
//! graph, with the source nodes of its sub-topology. A `Switch` is a shared flag that later operators can turn on.

use std::sync::Arc;

use parking_lot::Mutex;

use super::global_table::GlobalKTable;
use super::graph::{
    Connection, GlobalTable, Graph, Kind, ProcessorSpec, SourceSpec, Switch, TableSource, Traits,
};
use super::place::{GraphPlace, SharedGraph};
use super::settings::{Materialized, unnamed};
use super::stream::KStream;
use super::table::{KTable, table_store};
use crate::config::StreamsConfig;
use crate::error::TopologyError;
use crate::operators::{SourceView, TableSourceNode};
use crate::processor::{Processor, ProcessorNode};
use crate::serde::HasSerde;
use crate::task::state::StoreBuilder;
use crate::task::{Supplier, TypedReader};
use crate::topology::Consumed;
use crate::topology::{Topics, Topology};

/// Builds a topology of streams and tables.
///
/// A builder is `Send`, but its streams and tables are not. If a spawned future keeps those in
/// variables, use [`Topology::build`].
///
/// ```
/// use klamm_streams::StreamsBuilder;
///
/// let builder = StreamsBuilder::new();
/// builder
///     .stream::<String, String>("lines")
///     .flat_map_values(|line| line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
///     .group_by(|_, word| word.clone())
///     .count("counts")
///     .to_stream()
///     .to("word-counts");
/// println!("{}", builder.build()?.describe());
/// # Ok::<_, klamm_streams::TopologyError>(())
/// ```
pub struct StreamsBuilder {
    graph: SharedGraph,
}

impl Default for StreamsBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl StreamsBuilder {
    /// An empty builder.
    pub fn new() -> Self {
        Self {
            graph: Arc::new(Mutex::new(Graph::new())),
        }
    }

    /// Reads topics as a stream, with the types' own serdes.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// builder.stream::<String, String>("lines").to("copies");
    /// # builder.build().unwrap();
    /// ```
    pub fn stream<K: HasSerde, V: HasSerde>(&self, topics: impl Into<Topics>) -> KStream<K, V> {
        self.stream_with(topics, Consumed::new())
    }

    /// Reads topics as a stream.
    pub fn stream_with<K: 'static, V: 'static>(
        &self,
        topics: impl Into<Topics>,
        consumed: Consumed<K, V>,
    ) -> KStream<K, V> {
        let Consumed {
            name,
            key,
            value,
            timestamps,
            reset,
        } = consumed;

        let mut graph = self.graph.lock();
        let name = graph.name_or_generate(name.as_deref(), "KSTREAM-SOURCE-");
        let reader = Arc::new(TypedReader::new(key.clone(), value.clone(), timestamps));
        let source = SourceSpec {
            topics: topics.into(),
            reader,
            reset,
        };

        let id = graph.add_source(&name, Kind::Source(source), Traits::default());
        let place = GraphPlace::new(self.graph.clone(), id, name.clone(), [name].into());
        KStream::new(
            place,
            Some(key),
            Some(value),
            /* needs_repartition */ false,
        )
    }

    /// Reads a topic as a table: each record is the newest value of its key.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// let prices = builder.table::<String, i64>("prices");
    /// prices.filter(|_, price| *price > 100).to_stream().to("expensive");
    /// # builder.build().unwrap();
    /// ```
    pub fn table<K: HasSerde, V: HasSerde>(&self, topic: &str) -> KTable<K, V> {
        self.table_with(topic, Consumed::new(), unnamed())
    }

    /// Reads a topic as a table, and keeps it in a store.
    pub fn table_with<K: 'static, V: 'static>(
        &self,
        topic: &str,
        consumed: Consumed<K, V>,
        materialized: impl Into<Materialized<V>>,
    ) -> KTable<K, V> {
        let Consumed {
            name,
            key,
            value,
            timestamps,
            reset,
        } = consumed;

        let mut graph = self.graph.lock();
        let materialized = materialized.into();
        let value_serde = materialized.value.clone().unwrap_or_else(|| value.clone());
        let serdes = (key.clone(), value_serde);
        let (store, is_named) = table_store(&mut graph, materialized, &format!("{topic}-"), serdes);
        let source = graph.suffixed(name.as_deref(), "-source", "KSTREAM-SOURCE-");
        let name = graph.name_or_generate(name.as_deref(), "KTABLE-SOURCE-");

        // An unnamed store is created only if a later operator needs it. Such operators read the table through its
        // view, where they also ask for old values.
        let is_stored = if is_named {
            Switch::on()
        } else {
            Switch::default()
        };
        let view = SourceView {
            store: store.name.clone(),
            is_stored,
            sends_old: Switch::default(),
        };
        let traits = Traits {
            versioned: Some(store.is_versioned()),
            ..Traits::default()
        };
        let connection = Connection {
            store,
            is_needed: view.is_stored.clone(),
        };

        let supplier = source_supplier::<K, V>(view.clone());
        let reader = Arc::new(TypedReader::new(key.clone(), value.clone(), timestamps));
        let table = TableSource {
            source: source.clone(),
            topic: topic.to_owned(),
            spec: SourceSpec {
                topics: topic.into(),
                reader,
                reset,
            },
            processor: ProcessorSpec::new(&name, supplier).with_store(connection),
        };

        let id = graph.add_source(&name, Kind::Table(table), traits);
        let place = GraphPlace::new(self.graph.clone(), id, name, [source].into());
        KTable::new(place, Some(key), Some(value), Arc::new(view))
    }

    /// Reads a topic as a global table. Every instance holds all of it, so streams can be joined
    /// with it by any key.
    ///
    /// ```
    /// # use klamm_streams::*;
    /// # let builder = StreamsBuilder::new();
    /// let countries = builder.global_table::<String, String>("countries");
    /// # builder.build().unwrap();
    /// ```
    pub fn global_table<K: HasSerde, V: HasSerde>(&self, topic: &str) -> GlobalKTable<K, V> {
        self.global_table_with(topic, Consumed::new(), unnamed())
    }

    /// Reads a topic as a global table, and keeps it in a store.
    pub fn global_table_with<K: 'static, V: 'static>(
        &self,
        topic: &str,
        consumed: Consumed<K, V>,
        materialized: impl Into<Materialized<V>>,
    ) -> GlobalKTable<K, V> {
        let Consumed {
            name,
            key,
            value,
            timestamps,
            ..
        } = consumed;

        let mut graph = self.graph.lock();
        let serdes = (key.clone(), value.clone());
        // The topic itself restores a global store.
        let materialized = materialized.into().without_changelog();
        let (store, _) = table_store(&mut graph, materialized, &format!("{topic}-"), serdes);
        if store.is_versioned() {
            // `build` returns this error.
            graph.fail(TopologyError::InvalidArgument(
                "global tables cannot be versioned".to_owned(),
            ));
        }

        let source = graph.suffixed(name.as_deref(), "-source", "KSTREAM-SOURCE-");
        let processor = graph.name_or_generate(name.as_deref(), "KTABLE-SOURCE-");
        let view = SourceView {
            store: store.name.clone(),
            is_stored: Switch::on(),
            sends_old: Switch::default(),
        };

        let global = GlobalTable {
            source,
            topic: topic.to_owned(),
            reader: Arc::new(TypedReader::new(key, value, timestamps)),
            processor: processor.clone(),
            supplier: source_supplier::<K, V>(view.clone()),
            store,
        };
        graph.add_source(&processor, Kind::Global(global), Traits::default());
        GlobalKTable::new(Arc::new(view))
    }

    /// Adds a store for processors. Connect it where it is used.
    pub fn add_state_store(&self, store: StoreBuilder) -> &Self {
        let name = store.name.clone();
        self.graph
            .lock()
            .add_source(&name, Kind::Store(Arc::new(store)), Traits::default());
        self
    }

    /// Adds a store of which every instance holds a full copy. The processor gets each record of
    /// the topic and fills the store; all other processors can read it.
    pub fn add_global_store<K, V, P>(
        &self,
        store: StoreBuilder,
        topic: &str,
        consumed: Consumed<K, V>,
        new: impl Fn() -> P + Send + Sync + 'static,
    ) -> &Self
    where
        K: 'static,
        V: 'static,
        P: Processor<K, V>,
    {
        let Consumed {
            name,
            key,
            value,
            timestamps,
            ..
        } = consumed;

        let mut graph = self.graph.lock();
        let source = graph.suffixed(name.as_deref(), "-source", "KSTREAM-SOURCE-");
        let processor = graph.name_or_generate(name.as_deref(), "KTABLE-SOURCE-");
        let supplier: Supplier = Arc::new(move || Box::new(ProcessorNode::<P, K, V>::new(new())));

        let global = GlobalTable {
            source,
            topic: topic.to_owned(),
            reader: Arc::new(TypedReader::new(key, value, timestamps)),
            processor: processor.clone(),
            supplier,
            store: Arc::new(store.without_changelog()),
        };
        graph.add_source(&processor, Kind::Global(global), Traits::default());
        drop(graph);
        self
    }

    /// Makes the topology, without optimisations.
    ///
    /// ```
    /// let builder = klamm_streams::StreamsBuilder::new();
    /// builder.stream::<String, String>("lines").to("copies");
    /// let topology = builder.build()?;
    /// # Ok::<_, klamm_streams::TopologyError>(())
    /// ```
    pub fn build(&self) -> Result<Topology, TopologyError> {
        self.build_with(&StreamsConfig::new("", ""))
    }

    /// Makes the topology with the settings that concern it: `topology.optimization`,
    /// `ensure.explicit.internal.resource.naming`. Streams and tables cannot be added afterwards.
    pub fn build_with(&self, config: &StreamsConfig) -> Result<Topology, TopologyError> {
        let topology = self.graph.lock().build(config)?;
        if let Some(wrapper) = &config.wrapper {
            for name in topology.processor_names() {
                wrapper(name);
            }
        }
        Ok(topology)
    }
}

impl Topology {
    /// Builds a topology in a closure, without optimisations. No stream or table outlives the call,
    /// so the surrounding future stays `Send`.
    ///
    /// ```
    /// use klamm_streams::{Streams, StreamsConfig, Topology};
    ///
    /// # fn example(config: StreamsConfig) {
    /// tokio::spawn(async move {
    ///     let topology = Topology::build(|builder| {
    ///         let lines = builder.stream::<String, String>("lines");
    ///         lines.to("copies");
    ///         lines.group_by_key().count("counts");
    ///     })?;
    ///     Streams::start(topology, config).await?.run_until_interrupted().await
    /// });
    /// # }
    /// ```
    pub fn build(define: impl FnOnce(&StreamsBuilder)) -> Result<Self, TopologyError> {
        let builder = StreamsBuilder::new();
        define(&builder);
        builder.build()
    }
}

/// Returns the supplier of a table's first processor.
pub(crate) fn source_supplier<K: 'static, V: 'static>(view: SourceView) -> Supplier {
    Arc::new(move || Box::new(TableSourceNode::<K, V>::new(view.clone())))
}
