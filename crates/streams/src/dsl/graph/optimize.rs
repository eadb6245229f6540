//! Changes of the finished graph: sources that are shared, and what `topology.optimization` allows.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{Graph, GraphId, Kind, ROOT, Repartition};
use crate::config::Optimization;
use crate::error::TopologyError;
use crate::task::{Reader, Supplier};
use crate::topology::Topics;

impl Graph {
    pub(super) fn optimize(&mut self, optimization: Optimization) {
        if optimization.merge_repartition_topics {
            self.merge_repartition_topics();
        }
        if optimization.single_store_self_join {
            self.use_single_stores();
        }
        self.find_null_key_joins();
    }

    /// Streams of the same topics share one source: the first.
    pub(super) fn merge_sources(&mut self) -> Result<(), TopologyError> {
        let mut known: Vec<(Topics, GraphId)> = Vec::new();
        for id in self.nodes[ROOT].children.clone() {
            let Kind::Source(source) = &self.nodes[id].kind else {
                continue;
            };

            let topics = source.topics.clone();
            let overlaps = |(other, _): &&(Topics, GraphId)| match (other, &topics) {
                (Topics::Names(known), Topics::Names(new)) => {
                    new.iter().any(|topic| known.contains(topic))
                }
                (Topics::Pattern(known), Topics::Pattern(new)) => known == new,
                _ => false,
            };
            let Some((first_topics, first)) = known.iter().find(overlaps) else {
                known.push((topics, id));
                continue;
            };

            if same_set(first_topics, &topics) {
                let first = *first;
                self.take_children(first, id);
                let kept = self.nodes[first].name.clone();
                self.merged_sources
                    .insert(self.nodes[id].name.clone(), kept);
            } else if let Topics::Names(names) = topics {
                return Err(TopologyError::OverlappingTopics(names.join(", ")));
            }
        }
        Ok(())
    }

    fn take_children(&mut self, first: GraphId, second: GraphId) {
        for child in self.nodes[second].children.clone() {
            self.unlink(second, child);
            self.link(first, child);
        }
        self.unlink(ROOT, second);
    }

    /// Finds the repartition topics below which a join wants records without keys; all others drop
    /// them.
    fn find_null_key_joins(&mut self) {
        let joins = self.nodes.iter().filter(|node| node.traits.joins_null_keys);
        let mut pending = Vec::from_iter(joins.flat_map(|join| join.parents.iter().copied()));
        let mut seen = BTreeSet::new();
        while let Some(id) = pending.pop() {
            if !seen.insert(id) {
                continue;
            }
            let node = &mut self.nodes[id];
            pending.extend(&node.parents);
            if let Kind::Repartition(repartition) = &mut node.kind {
                repartition.keeps_null_keys = true;
            }
        }
    }

    /// A stream that is joined with itself needs one store, not two.
    fn use_single_stores(&mut self) {
        for id in 0..self.nodes.len() {
            let [parent] = self.nodes[id].parents[..] else {
                continue;
            };
            let Kind::StreamJoin(join) = &mut self.nodes[id].kind else {
                continue;
            };

            join.is_self_join = true;
            let name = join.other_windowed.clone();
            let other = self.nodes[parent]
                .children
                .iter()
                .find(|&&child| self.nodes[child].name == name);
            if let Some(&other) = other {
                self.unlink(parent, other);
            }
        }
    }

    /// Groupings by one key share the first one's topic, which moves up to where the key is
    /// changed.
    fn merge_repartition_topics(&mut self) {
        self.move_to_merges();
        for (changer, repartitions) in std::mem::take(&mut self.key_changers) {
            if let Some(&first) = repartitions.first() {
                self.share_topic(changer, first, &repartitions);
            }
        }
    }

    /// Where several key changes are merged before a repartition topic, the merge counts as the
    /// change.
    fn move_to_merges(&mut self) {
        let mut moved = BTreeSet::new();
        let mut merges = Vec::new();
        for &merge in &self.merges {
            let mut repartitions: Vec<GraphId> = Vec::new();
            for (changer, below) in &self.key_changers {
                let all_below = below.iter().all(|&id| self.has_parent_above(id, merge));
                if all_below && self.has_parent_above(merge, *changer) {
                    moved.insert(*changer);
                    repartitions.extend(below);
                }
            }
            merges.push((merge, repartitions));
        }
        self.key_changers
            .retain(|(changer, _)| !moved.contains(changer));
        self.key_changers.extend(merges);
    }

    fn has_parent_above(&self, id: GraphId, parent: GraphId) -> bool {
        self.find_above(id, &|node| self.nodes[node].parents.contains(&parent))
            .is_some()
    }

    /// Replaces the `repartitions` by one right below `changer`, the operator that changes the key. The new one has the
    /// topic of `first`.
    fn share_topic(&mut self, changer: GraphId, first: GraphId, repartitions: &[GraphId]) {
        let Some((shared_name, shared)) = self.shared(first) else {
            return;
        };
        // The node gets its parent last, or the search below would take it for one of the changer's branches.
        let shared = self.add(
            &[],
            &shared_name,
            Kind::Repartition(shared),
            super::Traits::default(),
        );
        // The priority is a node's place in the order in which the topology is written.
        self.nodes[shared].priority = self.nodes[changer].priority;

        for &replaced in repartitions {
            // The changer's branch that leads to this repartition moves below the shared one. If it has moved already
            // for an earlier repartition, this one stays in the graph.
            let below = |node: GraphId| self.nodes[node].parents.contains(&changer);
            let Some(child) = self.find_above(replaced, &below) else {
                continue;
            };
            self.link(shared, child);
            self.unlink(changer, child);

            // The replaced node is cut out, and its children go to its parents.
            let parents = self.nodes[replaced].parents.clone();
            for child in self.nodes[replaced].children.clone() {
                for &parent in &parents {
                    self.link(parent, child);
                }
            }
            for &parent in &parents {
                self.unlink(parent, replaced);
            }
            for child in self.nodes[replaced].children.clone() {
                self.unlink(replaced, child);
            }
            self.rename_copartitioned(replaced, &shared_name);
        }

        self.link(changer, shared);
    }

    /// Returns the topic's nodes under new names, for which Kafka takes three more numbers.
    fn shared(&mut self, first: GraphId) -> Option<(String, Repartition)> {
        let Kind::Repartition(first) = &self.nodes[first].kind else {
            return None;
        };
        let topic = first.topic.clone();
        let reader = first.reader.clone();
        let sink_supplier = first.sink_supplier.clone();
        let shared = self.repartition(&topic, sink_supplier, reader);
        Some((shared.source.clone(), shared))
    }

    fn rename_copartitioned(&mut self, replaced: GraphId, name: &str) {
        let replaced = &self.nodes[replaced].name;
        for sources in &mut self.copartitioned {
            if sources.remove(replaced) {
                sources.insert(name.to_owned());
            }
        }
    }
}

fn same_set(a: &Topics, b: &Topics) -> bool {
    match (a, b) {
        (Topics::Names(a), Topics::Names(b)) => {
            a.iter().all(|topic| b.contains(topic)) && a.len() == b.len()
        }
        _ => a == b,
    }
}

impl Graph {
    /// Describes a topic between two sub-topologies. Its nodes are named after the topic, unless
    /// the topic's name is generated: then they get numbered names.
    pub(crate) fn repartition(
        &mut self,
        prefix: &str,
        sink_supplier: Supplier,
        reader: Arc<dyn Reader>,
    ) -> Repartition {
        let topic = repartition_topic(prefix);
        let name = |generated, part| {
            if is_generated(prefix) {
                generated
            } else {
                format!("{topic}-{part}")
            }
        };

        let sink = self.generate("KSTREAM-SINK-");
        let filter = self.generate("KSTREAM-FILTER-");
        let source = self.generate("KSTREAM-SOURCE-");
        Repartition {
            sink: name(sink, "sink"),
            filter: Some(name(filter, "filter")),
            source: name(source, "source"),
            topic,
            partitions: None,
            sink_supplier,
            reader,
            can_share: true,
            keeps_null_keys: false,
        }
    }
}

/// A repartition topic's name, without the application's id.
pub(crate) fn repartition_topic(prefix: &str) -> String {
    const SUFFIX: &str = "-repartition";
    if prefix.ends_with(SUFFIX) {
        prefix.to_owned()
    } else {
        format!("{prefix}{SUFFIX}")
    }
}

/// Returns whether a name was generated for a stream's operator or store.
fn is_generated(name: &str) -> bool {
    let number = name
        .strip_prefix("KSTREAM")
        .and_then(|rest| rest.rsplit_once('-'))
        .map(|(_, number)| number);
    number.is_some_and(|number| {
        number.len() == 10 && number.bytes().all(|byte| byte.is_ascii_digit())
    })
}
