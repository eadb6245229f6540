//! An operator's place in the graph: what the next one is attached to.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::graph::{Graph, GraphId, Kind, ProcessorSpec, Traits};
use super::late::LateBranch;
use crate::error::TopologyError;
use crate::task::Supplier;

/// The graph that all streams and tables of a builder share. The mutex makes the builder `Send`.
pub(crate) type SharedGraph = Arc<Mutex<Graph>>;

#[derive(Clone)]
pub(crate) struct GraphPlace {
    graph: SharedGraph,
    pub id: GraphId,
    /// Name of the operator.
    pub name: String,
    /// Sources of its sub-topology.
    pub sources: BTreeSet<String>,
    /// The name that was chosen for the next operator.
    pub next_name: Option<String>,
    /// The branch for the records that are too late for the next operator, which must take this.
    pub late: Option<LateBranch>,
}

impl GraphPlace {
    pub(crate) fn new(
        graph: SharedGraph,
        id: GraphId,
        name: String,
        sources: BTreeSet<String>,
    ) -> Self {
        Self {
            graph,
            id,
            name,
            sources,
            next_name: None,
            late: None,
        }
    }

    pub(crate) fn graph(&self) -> MutexGuard<'_, Graph> {
        self.graph.lock()
    }

    pub(crate) fn named(&self, name: &str) -> Self {
        Self {
            next_name: Some(name.to_owned()),
            ..self.clone()
        }
    }

    /// Forgets the name that was chosen for the next operator.
    pub(crate) fn unnamed(self) -> Self {
        Self {
            next_name: None,
            ..self
        }
    }

    /// Returns the chosen name of the next operator, or a generated one.
    pub(crate) fn next(&self, prefix: &str) -> String {
        self.graph()
            .name_or_generate(self.next_name.as_deref(), prefix)
    }

    /// Notes an invalid call.
    pub(crate) fn fail(&self, error: TopologyError) {
        self.graph().fail(error);
    }

    /// Adds an operator below this one.
    pub(crate) fn add(&self, name: String, kind: Kind, traits: Traits) -> Self {
        if self.late.is_some() {
            self.fail(TopologyError::InvalidArgument(format!(
                "on_late must directly precede a stream-stream join or a windowed aggregation, and {name} is neither"
            )));
        }

        let id = self.graph().add(&[self.id], &name, kind, traits);
        self.at(id, name)
    }

    /// Adds a processor without stores below this one.
    pub(crate) fn process(&self, name: String, supplier: Supplier, traits: Traits) -> Self {
        let kind = Kind::Processor(ProcessorSpec::new(&name, supplier));
        self.add(name, kind, traits)
    }

    /// Returns the place of an operator that was added below this one.
    pub(crate) fn at(&self, id: GraphId, name: String) -> Self {
        Self {
            graph: self.graph.clone(),
            id,
            name,
            sources: self.sources.clone(),
            next_name: None,
            late: None,
        }
    }

    pub(crate) fn with_sources(self, sources: impl IntoIterator<Item = String>) -> Self {
        Self {
            sources: sources.into_iter().collect(),
            ..self
        }
    }

    /// Notes that this operator's sources and `others` need the same number of partitions. Returns
    /// them all.
    pub(crate) fn copartition(&self, others: &[&BTreeSet<String>]) -> BTreeSet<String> {
        let all: BTreeSet<_> = others
            .iter()
            .copied()
            .flatten()
            .chain(&self.sources)
            .cloned()
            .collect();
        self.graph().copartitioned.push(all.clone());
        all
    }
}
