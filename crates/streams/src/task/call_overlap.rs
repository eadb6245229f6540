//! How far a task may go on while async calls are in flight.
//!
//! A record that overtakes a call advances the time of the windows below. The call's result would then be late, and
//! be dropped or miss its partner in a join. A table's record would change the row that the result is
//! joined with. So a task with windows or such a join waits wherever a record could overtake.

use std::collections::BTreeSet;

use super::graph::TaskGraph;
use super::state::StoreKind;

/// Ordered from the most overlap to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CallOverlap {
    /// No record waits for the calls of earlier ones.
    Free,
    /// A record waits for them if it has another source than the record before it.
    WithinSource,
    /// Each record waits for them, since a branch leads around the operator.
    Never,
}

impl CallOverlap {
    /// Returns what the async operator with this index allows.
    pub(crate) fn of(graph: &TaskGraph, operator: usize) -> Self {
        let below = reached(graph, operator, None);
        let used_below = stores_of(graph, below.iter().copied());
        let others = (0..graph.nodes.len()).filter(|node| !below.contains(node));
        let shares_store = !used_below.is_disjoint(&stores_of(graph, others));

        let mut kinds = graph.stores.iter().map(|store| &store.spec.kind);
        let has_windows =
            kinds.any(|kind| matches!(kind, StoreKind::Window(_) | StoreKind::Session { .. }));
        if !has_windows && !shares_store {
            return Self::Free;
        }

        let leads_around = |node: usize| {
            let beside = reached(graph, node, Some(operator));
            let meets = (has_windows && !beside.is_disjoint(&below))
                || !used_below.is_disjoint(&stores_of(graph, beside.difference(&below).copied()));
            beside.contains(&operator) && meets
        };
        if (0..graph.nodes.len()).any(leads_around) {
            Self::Never
        } else {
            Self::WithinSource
        }
    }

    /// Returns whether a record waits for the calls in flight.
    pub(super) fn waits(self, has_other_source: bool) -> bool {
        self == Self::Never || (self == Self::WithinSource && has_other_source)
    }
}

impl TaskGraph {
    /// Notes an async operator's limit, and marks the caches whose changes reach it.
    pub(crate) fn note_calls(&self, operator: usize, in_flight_max: usize) {
        let lowest = self
            .calls_max
            .get()
            .unwrap_or(usize::MAX)
            .min(in_flight_max);
        self.calls_max.set(Some(lowest));

        let above =
            (0..self.nodes.len()).filter(|&node| reached(self, node, None).contains(&operator));
        let names = stores_of(self, above);
        for store in &self.stores {
            if names.contains(store.spec.name()) {
                store.feeds_calls.set(true);
            }
        }
    }
}

fn stores_of(graph: &TaskGraph, nodes: impl Iterator<Item = usize>) -> BTreeSet<&str> {
    let names = nodes.flat_map(|node| &graph.nodes[node].stores);
    names.map(String::as_str).collect()
}

/// Returns the operators below `start`. The search does not go on below `barrier`.
fn reached(graph: &TaskGraph, start: usize, barrier: Option<usize>) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    let mut parents = vec![start];
    while let Some(parent) = parents.pop() {
        if Some(parent) == barrier {
            continue;
        }
        let node = &graph.nodes[parent];
        for &child in node.children.iter().chain(&node.late_child) {
            if found.insert(child) {
                parents.push(child);
            }
        }
    }
    found
}
