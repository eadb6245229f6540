//! A topology: named nodes, their edges, and the stores that they use.
//!
//! [`StreamsBuilder::build`](crate::StreamsBuilder::build) makes one; with the processor API, it is
//! put together by hand. Names, numbers of sub-topologies and internal topics are those that Kafka
//! Streams gives.

mod describe;
mod flow;
mod groups;
mod hash_order;
mod processors;
mod tasks;
mod topic_settings;

use std::any::TypeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};

pub use self::describe::TopologyDescription;
pub(crate) use self::flow::{Pipelines, RecordFlow};
use self::groups::Groups;
pub(crate) use self::hash_order::hash_order;
pub(crate) use self::processors::{matching, whole_name};
pub use self::topic_settings::{Consumed, Produced};
use crate::config::StreamsConfig;
use crate::error::TopologyError;
use crate::task::state::{StoreBuilder, StoreKind};
use crate::task::{Reader, Supplier};

/// The topics that a source reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Topics {
    /// These topics.
    Names(Vec<String>),
    /// All topics whose whole names match this regular expression.
    Pattern(String),
}

impl From<&str> for Topics {
    fn from(topic: &str) -> Self {
        Self::Names(vec![topic.to_owned()])
    }
}

impl From<String> for Topics {
    fn from(topic: String) -> Self {
        Self::Names(vec![topic])
    }
}

impl<const N: usize> From<[&str; N]> for Topics {
    fn from(topics: [&str; N]) -> Self {
        Self::Names(topics.into_iter().map(str::to_owned).collect())
    }
}

/// Where a source starts if its group has no committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    /// At the first record.
    Earliest,
    /// After the last record.
    Latest,
    /// At the first record that is not older than this.
    ByDuration(std::time::Duration),
    /// Nowhere: the application fails.
    None,
}

/// Types of the records that a node takes or gives.
pub(crate) type Types = (TypeId, TypeId);

pub(crate) enum NodeKind {
    Source {
        topics: Topics,
        reader: Arc<dyn Reader>,
        reset: Option<OffsetReset>,
    },
    Processor {
        supplier: Supplier,
        stores: Vec<String>,
    },
    Sink {
        topic: Option<String>,
        supplier: Supplier,
    },
}

pub(crate) struct TopologyNode {
    pub name: String,
    pub parents: Vec<String>,
    pub kind: NodeKind,
    /// Types of what it forwards; `None` where the builder has already checked them.
    pub gives: Option<Types>,
}

pub(crate) struct StoreEntry {
    pub spec: Arc<StoreBuilder>,
    pub processors: Vec<String>,
    /// The source topic that serves as changelog.
    pub source_topic: Option<String>,
}

pub(crate) struct GlobalStore {
    pub spec: Arc<StoreBuilder>,
    pub topic: String,
}

/// A topic that an application needs for itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InternalTopic {
    /// Its name.
    pub name: String,
    /// Number of partitions; `None`: as many as the topics that are written to it have.
    pub partitions: Option<i32>,
    /// Its settings.
    pub settings: BTreeMap<String, String>,
}

/// Sources, processors, sinks and stores: all that an application does, before it runs.
///
/// [`StreamsBuilder::build`](crate::StreamsBuilder::build) makes one of streams and tables. Nodes can also be
/// added by hand:
///
/// ```
/// let mut topology = klamm_streams::Topology::default();
/// topology.add_source::<String, String>("source", "lines")?;
/// topology.add_sink::<String, String>("sink", "copies", &["source"])?;
/// # Ok::<_, klamm_streams::TopologyError>(())
/// ```
#[derive(Default)]
pub struct Topology {
    pub(crate) nodes: Vec<TopologyNode>,
    pub(crate) stores: Vec<StoreEntry>,
    pub(crate) global_stores: Vec<GlobalStore>,
    /// Repartition topics without the application's id, and their partitions if they are given.
    pub(crate) internal_topics: BTreeMap<String, Option<i32>>,
    /// Sources whose topics need the same number of partitions. A name may also be that of a processor or of a merged
    /// source. The group is not told of the topics behind those, which [`Self::sources_behind`] finds.
    pub(crate) copartitioned: Vec<BTreeSet<String>>,
    /// The source that stands for each later one of the same topics.
    pub(crate) merged_sources: BTreeMap<String, String>,
    /// The topic of each processor that turns a topic's records into a table.
    pub(crate) table_sources: BTreeMap<String, String>,
    /// The processors that turn a table into a stream.
    pub(crate) table_ends: BTreeSet<String>,
    /// The processors that get only the records which are too late for their parent.
    pub(crate) late_branches: BTreeSet<String>,
    pub(crate) has_async_calls: bool,
    /// The names that an earlier version had for stores and repartition topics whose generated names
    /// have shifted. An instance sets them before it joins its group.
    pub(crate) former_names: OnceLock<BTreeMap<String, String>>,
}

impl std::fmt::Debug for Topology {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let nodes: Vec<_> = self.nodes.iter().map(|node| &node.name).collect();
        f.debug_struct("Topology")
            .field("nodes", &nodes)
            .finish_non_exhaustive()
    }
}

impl Topology {
    /// An empty topology.
    pub fn new() -> Self {
        Self::default()
    }

    pub(crate) fn node(&self, name: &str) -> Option<&TopologyNode> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// Returns what the topology reads, and where it starts without a committed offset.
    pub fn sources(&self) -> impl Iterator<Item = (&Topics, Option<OffsetReset>)> {
        self.nodes.iter().filter_map(|node| match &node.kind {
            NodeKind::Source { topics, reset, .. } => Some((topics, *reset)),
            _ => None,
        })
    }

    fn index(&self, name: &str) -> Option<usize> {
        self.nodes.iter().position(|node| node.name == name)
    }

    fn is_global(&self, node: usize) -> bool {
        match &self.nodes[node].kind {
            NodeKind::Source {
                topics: Topics::Names(topics),
                ..
            } => self
                .global_stores
                .iter()
                .any(|store| topics == std::slice::from_ref(&store.topic)),
            _ => false,
        }
    }

    /// Members of each sub-topology, in the order of their numbers.
    pub(crate) fn groups(&self) -> Vec<Vec<usize>> {
        let mut groups = Groups::new(self.nodes.len());
        for (i, node) in self.nodes.iter().enumerate() {
            for parent in node.parents.iter().filter_map(|parent| self.index(parent)) {
                groups.unite(parent, i);
            }
        }

        for store in &self.stores {
            let users: Vec<_> = store
                .processors
                .iter()
                .filter_map(|name| self.index(name))
                .collect();
            for pair in users.windows(2) {
                groups.unite(pair[0], pair[1]);
            }
        }
        groups.members()
    }

    /// Sub-topologies that have tasks, with their numbers.
    pub(crate) fn subtopologies(&self) -> Vec<(i32, Vec<usize>)> {
        let groups = self.groups().into_iter().enumerate();
        let local =
            groups.filter(|(_, members)| !members.iter().any(|&member| self.is_global(member)));
        local.map(|(id, members)| (id as i32, members)).collect()
    }

    /// Whether a task may read more than one partition, as that of a join does.
    pub(crate) fn has_task_with_several_inputs(&self) -> bool {
        let inputs = |member: &usize| match &self.nodes[*member].kind {
            NodeKind::Source {
                topics: Topics::Names(names),
                ..
            } => names.len(),
            // A pattern may match several topics.
            NodeKind::Source {
                topics: Topics::Pattern(_),
                ..
            } => 2,
            NodeKind::Processor { .. } | NodeKind::Sink { .. } => 0,
        };
        self.subtopologies()
            .iter()
            .any(|(_, members)| members.iter().map(inputs).sum::<usize>() > 1)
    }

    /// Members of all global stores' sub-topologies.
    pub(crate) fn global_members(&self) -> Vec<usize> {
        let groups = self.groups().into_iter();
        groups
            .filter(|members| members.iter().any(|&member| self.is_global(member)))
            .flatten()
            .collect()
    }

    /// Returns the repartition topics and changelogs of the application, sorted by name.
    pub fn internal_topics(&self, config: &StreamsConfig) -> Vec<InternalTopic> {
        let read = |topic: &str| {
            self.nodes.iter().any(|node| {
                matches!(&node.kind, NodeKind::Source { topics: Topics::Names(names), .. }
                    if names.iter().any(|name| name == topic))
            })
        };
        let repartition = self.internal_topics.iter().filter(|(name, _)| read(name));
        let repartition = repartition.map(|(name, partitions)| InternalTopic {
            name: self.full_topic(name, config),
            partitions: *partitions,
            settings: repartition_settings()
                .into_iter()
                .chain(config.topic_settings.clone())
                .collect(),
        });

        let changelogs = self.logged_stores().map(|store| InternalTopic {
            name: self.changelog_topic(&store.spec.name, config),
            partitions: None,
            settings: create_time(store.spec.changelog_settings(config)),
        });

        let mut topics: Vec<_> = repartition.chain(changelogs).collect();
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        topics
    }

    /// Returns the stores that have a changelog.
    pub(crate) fn logged_stores(&self) -> impl Iterator<Item = &StoreEntry> {
        let stores = self.stores.iter();
        stores.filter(|store| store.has_changelog() && !store.processors.is_empty())
    }

    /// Returns the descriptions of all stores, global ones included.
    pub(crate) fn store_specs(&self) -> impl Iterator<Item = &StoreBuilder> {
        self.stores
            .iter()
            .map(|store| &*store.spec)
            .chain(self.global_stores.iter().map(|store| &*store.spec))
    }

    /// How much history a versioned store keeps.
    pub(crate) fn history_ms(&self, store: &str) -> Option<i64> {
        let entry = self.stores.iter().find(|entry| entry.spec.name == store)?;
        match entry.spec.kind {
            StoreKind::Versioned { retention_ms } => Some(retention_ms),
            _ => None,
        }
    }

    /// Names of all processors, in order.
    pub(crate) fn processor_names(&self) -> impl Iterator<Item = &str> {
        let is_processor = |node: &&TopologyNode| matches!(node.kind, NodeKind::Processor { .. });
        self.nodes
            .iter()
            .filter(is_processor)
            .map(|node| node.name.as_str())
    }

    /// Returns the sources that are among these nodes, or lead to them within their sub-topology.
    pub(crate) fn sources_behind(&self, names: &BTreeSet<String>) -> Vec<&TopologyNode> {
        let mut sources = Vec::new();
        let mut seen = BTreeSet::new();
        let mut pending: Vec<&String> = names.iter().collect();
        while let Some(name) = pending.pop() {
            let name = self.merged_sources.get(name).unwrap_or(name);
            if seen.insert(name)
                && let Some(node) = self.node(name)
            {
                match node.kind {
                    NodeKind::Source { .. } => sources.push(node),
                    _ => pending.extend(&node.parents),
                }
            }
        }
        sources
    }

    /// Checks what can be known of partitions before the application runs.
    pub(crate) fn check_copartitioning(&self) -> Result<(), TopologyError> {
        for sources in &self.copartitioned {
            let topics = sources
                .iter()
                .filter_map(|source| match &self.node(source)?.kind {
                    NodeKind::Source {
                        topics: Topics::Names(topics),
                        ..
                    } => Some(topics),
                    _ => None,
                });
            let topics: BTreeSet<_> = topics.flatten().collect();
            let given = |topic: &&String| self.internal_topics.get(*topic).copied().flatten();
            let counts: Vec<_> = topics.iter().map(given).collect();

            if counts.iter().all(Option::is_some)
                && counts.windows(2).any(|pair| pair[0] != pair[1])
            {
                let topics = topics
                    .iter()
                    .map(|topic| format!("{topic}: {}", given(topic).unwrap_or(0)));
                return Err(TopologyError::NotCopartitioned(
                    topics.collect::<Vec<_>>().join(", "),
                ));
            }
        }
        Ok(())
    }
}

fn create_time(mut settings: BTreeMap<String, String>) -> BTreeMap<String, String> {
    settings.insert("message.timestamp.type".to_owned(), "CreateTime".to_owned());
    settings
}

fn repartition_settings() -> BTreeMap<String, String> {
    let settings = [
        ("cleanup.policy", "delete"),
        ("retention.ms", "-1"),
        ("segment.bytes", "52428800"),
    ];
    create_time(
        settings
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
    )
}
