//! The graph of operators that the DSL's calls build, in the order of the calls.
//!
//! Names are numbered when an operator is called, edges may still change afterwards (topics that
//! two operators share, optimisations), and `write` turns it all into a topology. The numbers, the
//! order and the changes are those of Kafka Streams, since names of internal topics and the order
//! of results follow from them.

mod kinds;
mod optimize;
mod write;

use std::collections::{BTreeMap, BTreeSet};

pub(crate) use self::kinds::{
    Connection, GlobalTable, Kind, ProcessorSpec, Repartition, SourceSpec, StreamJoin, TableJoin,
    TableSource,
};
pub(crate) use self::optimize::repartition_topic;
use crate::error::TopologyError;
pub(crate) use crate::operators::Switch;

/// An operator in the graph.
pub(crate) type GraphId = usize;

pub(crate) struct GraphNode {
    pub name: String,
    pub kind: Kind,
    pub traits: Traits,
    children: Vec<GraphId>,
    parents: Vec<GraphId>,
    /// Nodes are written in this order, but never before their parents.
    priority: usize,
}

/// The properties of an operator that optimisations and checks need.
#[derive(Clone, Default)]
pub(crate) struct Traits {
    pub changes_key: bool,
    pub changes_value: bool,
    pub merges: bool,
    /// Whether its table is versioned; `None` if it inherits that from its parents.
    pub versioned: Option<bool>,
    /// How long after a window's end its results can still change.
    pub grace_ms: Option<i64>,
    /// A join that sends records without a key on.
    pub joins_null_keys: bool,
    /// Turned on if the parent (of this name, or any) is versioned: late updates are then ignored.
    pub versioned_semantics: Vec<(Option<String>, Switch)>,
    pub suppresses: bool,
    /// It gets only the records that are too late for its parent.
    pub takes_late_records: bool,
    /// It turns a table into the stream of its changes.
    pub ends_table: bool,
}

/// The graph, and the counter that numbers names.
pub(crate) struct Graph {
    nodes: Vec<GraphNode>,
    next_name: usize,
    next_priority: usize,
    /// Repartition nodes below each operator that changes keys: candidates for sharing a topic.
    key_changers: Vec<(GraphId, Vec<GraphId>)>,
    merges: Vec<GraphId>,
    pub copartitioned: Vec<BTreeSet<String>>,
    /// The source that stands for each later one of the same topics.
    merged_sources: BTreeMap<String, String>,
    /// Topics of foreign-key joins; repartition topics have nodes of their own.
    pub internal_topics: Vec<String>,
    /// Names of stores and topics that the user has not chosen.
    pub generated_names: Vec<String>,
    pub has_async_calls: bool,
    /// The error of the first invalid call, which `build` returns.
    error: Option<TopologyError>,
}

const ROOT: GraphId = 0;

impl Graph {
    pub(crate) fn new() -> Self {
        let root = GraphNode {
            name: "root".to_owned(),
            kind: Kind::Root,
            traits: Traits::default(),
            children: Vec::new(),
            parents: Vec::new(),
            priority: 0,
        };
        Self {
            nodes: vec![root],
            next_name: 0,
            next_priority: 0,
            key_changers: Vec::new(),
            merges: Vec::new(),
            copartitioned: Vec::new(),
            merged_sources: BTreeMap::new(),
            internal_topics: Vec::new(),
            generated_names: Vec::new(),
            has_async_calls: false,
            error: None,
        }
    }

    /// Returns `prefix` followed by the next number.
    pub(crate) fn generate(&mut self, prefix: &str) -> String {
        self.next_name += 1;
        format!("{prefix}{:010}", self.next_name - 1)
    }

    pub(crate) fn generate_store(&mut self, prefix: &str) -> String {
        self.generate(&format!("{prefix}STATE-STORE-"))
    }

    /// Returns the chosen name, or else a generated one. Either case uses up a number.
    pub(crate) fn name_or_generate(&mut self, chosen: Option<&str>, prefix: &str) -> String {
        let generated = self.generate(prefix);
        chosen.map_or(generated, str::to_owned)
    }

    /// Like [`Self::name_or_generate`], but appends `suffix` to a chosen name.
    pub(crate) fn suffixed(&mut self, chosen: Option<&str>, suffix: &str, prefix: &str) -> String {
        let generated = self.generate(prefix);
        chosen.map_or(generated, |name| format!("{name}{suffix}"))
    }

    /// Notes an invalid call. Only the first error is kept.
    pub(crate) fn fail(&mut self, error: TopologyError) {
        self.error.get_or_insert(error);
    }

    /// Adds an operator that has no parent.
    pub(crate) fn add_source(&mut self, name: &str, kind: Kind, traits: Traits) -> GraphId {
        self.add(&[ROOT], name, kind, traits)
    }

    /// Adds an operator below others.
    pub(crate) fn add(
        &mut self,
        parents: &[GraphId],
        name: &str,
        kind: Kind,
        traits: Traits,
    ) -> GraphId {
        let id = self.nodes.len();
        let name = name.to_owned();
        self.nodes.push(GraphNode {
            name,
            kind,
            traits,
            children: Vec::new(),
            parents: Vec::new(),
            priority: 0,
        });

        for &parent in parents {
            self.attach(parent, id);
        }
        id
    }

    /// Puts an operator below one more parent, and moves it to the end of the order.
    pub(crate) fn attach(&mut self, parent: GraphId, child: GraphId) {
        self.link(parent, child);
        self.nodes[child].priority = self.next_priority;
        self.next_priority += 1;
        self.note_for_optimization(child);
    }

    fn link(&mut self, parent: GraphId, child: GraphId) {
        if !self.nodes[parent].children.contains(&child) {
            self.nodes[parent].children.push(child);
        }
        if !self.nodes[child].parents.contains(&parent) {
            self.nodes[child].parents.push(parent);
        }
    }

    fn unlink(&mut self, parent: GraphId, child: GraphId) {
        self.nodes[parent].children.retain(|&known| known != child);
        self.nodes[child].parents.retain(|&known| known != parent);
    }

    fn note_for_optimization(&mut self, id: GraphId) {
        let node = &self.nodes[id];
        if node.traits.changes_key {
            if !self.key_changers.iter().any(|(known, _)| *known == id) {
                self.key_changers.push((id, Vec::new()));
            }
        } else if matches!(&node.kind, Kind::Repartition(repartition) if repartition.can_share) {
            let Some(changer) = self.key_changer_of(id) else {
                return;
            };
            let entry = self
                .key_changers
                .iter_mut()
                .find(|(known, _)| *known == changer);
            if let Some((_, repartitions)) = entry
                && !repartitions.contains(&id)
            {
                repartitions.push(id);
            }
        } else if node.traits.merges && !self.merges.contains(&id) {
            self.merges.push(id);
        }
    }

    /// Returns the operator above that changes keys; `None` if values change in between.
    fn key_changer_of(&self, id: GraphId) -> Option<GraphId> {
        let changes = |node: GraphId| self.nodes[node].traits.changes_key;
        let either = |node: GraphId| changes(node) || self.nodes[node].traits.changes_value;
        let changer = self.find_above(id, &changes)?;
        (self.find_above(id, &either) == Some(changer)).then_some(changer)
    }

    /// Returns the first match among the operator and all above it, depth first.
    fn find_above(&self, id: GraphId, matches: &dyn Fn(GraphId) -> bool) -> Option<GraphId> {
        self.path_ends(id, matches).find(|&end| matches(end))
    }

    /// Follows all paths from an operator upwards, depth first, and returns where they end: at the first
    /// match, or at a node without parents. It does not recurse, since a chain may have thousands of operators.
    fn path_ends(
        &self,
        id: GraphId,
        matches: impl Fn(GraphId) -> bool,
    ) -> impl Iterator<Item = GraphId> {
        let mut seen = BTreeSet::new();
        let mut pending = vec![id];
        std::iter::from_fn(move || {
            loop {
                let node = pending.pop()?;
                if !seen.insert(node) {
                    continue;
                }
                let parents = &self.nodes[node].parents;
                if parents.is_empty() || matches(node) {
                    return Some(node);
                }
                pending.extend(parents.iter().rev());
            }
        })
    }

    /// Returns how long results of the windows above can still change; `None` if there are no
    /// windows.
    pub(crate) fn window_grace_ms(&self, id: GraphId) -> Option<i64> {
        let grace_ms = |node: GraphId| self.nodes[node].traits.grace_ms;
        let ends = self.path_ends(id, |node| grace_ms(node).is_some());
        let graces: Option<Vec<_>> = ends.map(grace_ms).collect();
        graces?.into_iter().max()
    }

    fn is_versioned(&self, id: GraphId) -> bool {
        let versioned = |node: GraphId| self.nodes[node].traits.versioned;
        self.path_ends(id, |node| versioned(node).is_some())
            .all(|end| versioned(end) == Some(true))
    }

    fn is_versioned_above(&self, id: GraphId) -> bool {
        id != ROOT
            && self.nodes[id]
                .parents
                .iter()
                .all(|&parent| self.is_versioned(parent))
    }

    /// Notes that a store or topic has a generated name.
    pub(crate) fn note_generated(&mut self, name: String) {
        self.generated_names.push(name);
    }

    /// Returns the chosen name of a store, or a generated one, and whether it was chosen.
    pub(crate) fn store_name(&mut self, chosen: Option<&str>, prefix: &str) -> (String, bool) {
        if let Some(name) = chosen {
            return (name.to_owned(), true);
        }
        let name = self.generate_store(prefix);
        self.note_generated(name.clone());
        (name, false)
    }
}
