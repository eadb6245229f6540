//! How far a task may go on while async calls are in flight.
//!
//! A record that overtakes a call advances the time of the windows below. The call's result would then be late, and
//! be dropped or miss its partner in a join. So a task with windows waits wherever a record could overtake.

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
        let mut kinds = graph.stores.iter().map(|store| &store.spec.kind);
        if !kinds.any(|kind| matches!(kind, StoreKind::Window(_) | StoreKind::Session { .. })) {
            return Self::Free;
        }

        let below = reached(graph, operator, None);
        let leads_around = |node: usize| {
            let beside = reached(graph, node, Some(operator));
            beside.contains(&operator) && beside.intersection(&below).next().is_some()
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

/// Returns the operators below `start`. The search does not go on below `barrier`.
fn reached(graph: &TaskGraph, start: usize, barrier: Option<usize>) -> BTreeSet<usize> {
    let mut found = BTreeSet::new();
    let mut parents = vec![start];
    while let Some(parent) = parents.pop() {
        if Some(parent) == barrier {
            continue;
        }
        for &child in &graph.nodes[parent].children {
            if found.insert(child) {
                parents.push(child);
            }
        }
    }
    found
}
