//! The kinds of operators that a graph has. Each becomes one to three nodes of the topology.

use std::sync::Arc;

use super::Switch;
use crate::task::state::StoreBuilder;
use crate::task::{Reader, Supplier};
use crate::topology::{OffsetReset, Topics};

pub(crate) enum Kind {
    Root,
    Source(SourceSpec),
    Table(TableSource),
    Global(GlobalTable),
    Processor(ProcessorSpec),
    Sink {
        topic: Option<String>,
        supplier: Supplier,
    },
    Repartition(Repartition),
    StreamJoin(Box<StreamJoin>),
    TableJoin(Box<TableJoin>),
    Store(Arc<StoreBuilder>),
}

pub(crate) struct SourceSpec {
    pub topics: Topics,
    pub reader: Arc<dyn Reader>,
    pub reset: Option<OffsetReset>,
}

/// A store that comes with a processor.
#[derive(Clone)]
pub(crate) struct Connection {
    pub store: Arc<StoreBuilder>,
    /// Whether the store is needed. Later calls of the DSL may still turn this on.
    pub is_needed: Switch,
}

impl From<Arc<StoreBuilder>> for Connection {
    fn from(store: Arc<StoreBuilder>) -> Self {
        Self {
            store,
            is_needed: Switch::on(),
        }
    }
}

pub(crate) struct ProcessorSpec {
    pub name: String,
    pub supplier: Supplier,
    /// Stores that are added with it.
    pub stores: Vec<Connection>,
    /// Names of other operators' stores that it uses.
    pub uses: Vec<String>,
    /// How much history the stores in `uses` must keep.
    pub needs_history_ms: Option<i64>,
}

impl ProcessorSpec {
    pub(crate) fn new(name: &str, supplier: Supplier) -> Self {
        Self {
            name: name.to_owned(),
            supplier,
            stores: Vec::new(),
            uses: Vec::new(),
            needs_history_ms: None,
        }
    }

    pub(crate) fn with_store(mut self, store: impl Into<Connection>) -> Self {
        self.stores.push(store.into());
        self
    }

    pub(crate) fn using(mut self, stores: impl IntoIterator<Item = String>) -> Self {
        self.uses.extend(stores);
        self
    }
}

pub(crate) struct TableSource {
    pub source: String,
    pub topic: String,
    pub spec: SourceSpec,
    pub processor: ProcessorSpec,
}

/// A global table or store.
pub(crate) struct GlobalTable {
    pub source: String,
    pub topic: String,
    pub reader: Arc<dyn Reader>,
    pub processor: String,
    pub supplier: Supplier,
    pub store: Arc<StoreBuilder>,
}

/// A topic between two sub-topologies.
pub(crate) struct Repartition {
    pub topic: String,
    pub partitions: Option<i32>,
    /// Drops records without key before the sink, unless a join below sends them on. Regrouped
    /// tables have none.
    pub filter: Option<String>,
    pub sink: String,
    pub sink_supplier: Supplier,
    pub source: String,
    pub reader: Arc<dyn Reader>,
    /// Whether it may share its topic with other repartitions of the same stream.
    pub can_share: bool,
    pub keeps_null_keys: bool,
}

pub(crate) struct StreamJoin {
    pub this_windowed: String,
    pub other_windowed: String,
    pub this: ProcessorSpec,
    pub other: ProcessorSpec,
    pub merge: ProcessorSpec,
    /// Replaces `this`, `other` and `merge` if a stream is joined with itself.
    pub self_join: ProcessorSpec,
    pub is_self_join: bool,
}

pub(crate) struct TableJoin {
    pub this: ProcessorSpec,
    pub this_parent: String,
    pub other: ProcessorSpec,
    pub other_parent: String,
    pub merge: ProcessorSpec,
}
