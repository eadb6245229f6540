//! A topology's topics: whether its sources exist and are co-partitioned, how many partitions its internal
//! topics need, and which are missing.
//!
//! A repartition topic has the partitions that the application asks for, or as many as the largest source of
//! the subtopology that writes it. Topics that are read together (copartitioned) need the same number. A
//! changelog has as many as its subtopology has tasks.
//!
//! Unlike in Kafka, an existing repartition topic keeps its partitions when its source gains some, so the
//! state behind it stays valid.
//!
//! An internal topic is *fixed* if the application asks for a number of partitions. Otherwise its `partitions` are
//! 0, and it is *flexible*. The application's own source topics are *external*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use klamm_protocol::messages::streams_group_topology_value::{
    CopartitionGroup, Subtopology, TopicInfo,
};

use super::error::Refusal;
use super::status::Status;
use super::topology::{Topology, sources};
use crate::assignor::TaskSource;
use crate::cluster::ClusterView;

/// The result of planning a topology's topics.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct TopicPlan {
    /// The subtopologies in the order of their ids; none while their tasks cannot be counted.
    pub(crate) sources: Vec<Arc<PlannedSource>>,
    /// The partitions that internal topics have or shall have.
    pub(crate) internal: BTreeMap<Box<str>, i32>,
    /// Why the topology cannot run yet.
    pub(crate) problem: Option<Status>,
    /// Internal topics that have to be created.
    pub(crate) missing: Vec<CreatableTopic<'static>>,
}

/// A subtopology that can be run.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PlannedSource {
    pub(crate) id: Arc<str>,
    pub(crate) tasks: i32,
    pub(crate) is_stateful: bool,
    /// The topics that its tasks read.
    pub(crate) topics: Vec<Box<str>>,
}

impl TopicPlan {
    pub(crate) fn is_ready(&self) -> bool {
        self.problem.is_none()
    }

    pub(crate) fn task_sources(&self) -> Vec<TaskSource> {
        let source = |source: &Arc<PlannedSource>| TaskSource {
            subtopology: Arc::clone(&source.id),
            tasks: source.tasks,
            is_stateful: source.is_stateful,
        };
        self.sources.iter().map(source).collect()
    }

    pub(crate) fn source(&self, subtopology: &str) -> Option<&Arc<PlannedSource>> {
        let index = self
            .sources
            .binary_search_by(|source| str::cmp(&source.id, subtopology))
            .ok()?;
        self.sources.get(index)
    }
}

/// Why there is no plan.
enum Obstacle {
    /// The topology can run once an operator changes topics.
    Status(Status),
    Refusal(Refusal),
}

/// Plans the topics of a topology.
///
/// # Errors
/// If no topics could make it run.
pub(crate) fn plan(topology: &Topology, cluster: &ClusterView) -> Result<TopicPlan, Refusal> {
    let planner = Planner {
        topology,
        cluster,
        decided: BTreeMap::new(),
    };
    match planner.plan() {
        Ok(plan) => Ok(plan),
        Err(Obstacle::Status(status)) => Ok(TopicPlan {
            problem: Some(status),
            ..TopicPlan::default()
        }),
        Err(Obstacle::Refusal(refusal)) => Err(refusal),
    }
}

/// The repartition topics that a topology reads.
#[derive(Default)]
struct RepartitionTopics<'t> {
    /// By name: whether the topology gives the topic's partition count.
    is_fixed: BTreeMap<&'t str, bool>,
}

impl<'t> RepartitionTopics<'t> {
    fn of(topology: &'t Topology) -> Self {
        let mut topics = Self::default();
        for subtopology in &topology.subtopologies {
            for topic in &subtopology.repartition_source_topics {
                *topics.is_fixed.entry(&topic.name).or_default() |= topic.partitions != 0;
            }
        }
        topics
    }
}

struct Planner<'t> {
    topology: &'t Topology,
    cluster: &'t ClusterView,
    /// The partitions that internal topics shall have.
    decided: BTreeMap<&'t str, i32>,
}

impl<'t> Planner<'t> {
    fn plan(mut self) -> Result<TopicPlan, Obstacle> {
        self.refuse_missing_sources()?;
        self.decided = self.repartition_counts()?;
        self.keep_outgrown_topics();

        let repartition = RepartitionTopics::of(self.topology);
        for subtopology in &self.topology.subtopologies {
            for group in &subtopology.copartition_groups {
                let topics = copartitioned(subtopology, group)?;
                self.align(&topics, &repartition)?;
            }
        }

        let mut planned = Vec::new();
        for subtopology in &self.topology.subtopologies {
            // A subtopology has one task for each partition of the largest topic that it reads.
            let tasks = sources(subtopology)
                .filter_map(|topic| self.count(topic))
                .max();
            let tasks = tasks.ok_or_else(|| {
                invalid(format!(
                    "subtopology {} reads no topics",
                    subtopology.subtopology_id
                ))
            })?;

            let changelogs = subtopology.state_changelog_topics.iter();
            self.decided
                .extend(changelogs.map(|changelog| (&*changelog.name, tasks)));
            planned.push(Arc::new(PlannedSource {
                id: subtopology.subtopology_id.as_ref().into(),
                tasks,
                is_stateful: !subtopology.state_changelog_topics.is_empty(),
                topics: sources(subtopology).map(Into::into).collect(),
            }));
        }
        planned.sort_by(|left, right| left.id.cmp(&right.id));

        let missing = self.missing()?;
        let internal = self
            .internal_topics()
            .map(|topic| (topic.name.as_ref().into(), self.wanted(topic)));
        Ok(TopicPlan {
            sources: planned,
            internal: internal.collect(),
            problem: (!missing.is_empty())
                .then(|| Status::missing_internal_topics(&names(&missing))),
            missing,
        })
    }

    fn refuse_missing_sources(&self) -> Result<(), Obstacle> {
        let sources = self
            .topology
            .subtopologies
            .iter()
            .flat_map(|subtopology| &subtopology.source_topics);
        let missing: BTreeSet<&str> = sources
            .map(|topic| &**topic)
            .filter(|topic| self.cluster.topic(topic).is_none())
            .collect();
        if missing.is_empty() {
            return Ok(());
        }
        let missing: Vec<&str> = missing.into_iter().collect();
        Err(Obstacle::Status(Status::missing_source_topics(&missing)))
    }

    /// Lowers the derived partition counts to those of the existing topics. This comes after all counts
    /// are derived, since a topic behind a join may be larger than the joined topics that feed it.
    fn keep_outgrown_topics(&mut self) {
        for (topic, count) in &mut self.decided {
            if let Some(existing) = self.cluster.topic(topic) {
                *count = (*count).min(existing.partition_count() as i32);
            }
        }
    }

    fn existing_count(&self, topic: &str) -> Option<i32> {
        let existing = self.cluster.topic(topic)?;
        Some(existing.partition_count() as i32)
    }

    /// The partitions a topic has, or shall have.
    fn count(&self, topic: &str) -> Option<i32> {
        self.existing_count(topic)
            .or_else(|| self.decided.get(topic).copied())
    }

    /// Returns the partition counts of the repartition topics. One such topic can depend on
    /// another, so the loop runs until no further count is found.
    fn repartition_counts(&self) -> Result<BTreeMap<&'t str, i32>, Obstacle> {
        let subtopologies = &self.topology.subtopologies;
        let repartitioned = || {
            subtopologies
                .iter()
                .flat_map(|subtopology| &subtopology.repartition_source_topics)
        };
        let fixed = repartitioned().filter(|topic| topic.partitions != 0);
        let mut counts: BTreeMap<&str, i32> = fixed
            .map(|topic| (&*topic.name, topic.partitions))
            .collect();

        loop {
            let mut is_complete = true;
            let before = counts.len();
            for subtopology in subtopologies {
                for sink in &subtopology.repartition_sink_topics {
                    if counts.contains_key(&**sink) {
                        continue;
                    }
                    match self.largest_source(subtopology, &counts) {
                        Some(count) => _ = counts.insert(sink, count),
                        None => is_complete = false,
                    }
                }
            }

            if is_complete {
                break;
            }
            // A pass that finds no new count would repeat for ever.
            if counts.len() == before {
                return Err(invalid(
                    "the partition counts of the repartition topics have a circular dependency"
                        .to_owned(),
                ));
            }
        }

        match repartitioned().find(|topic| !counts.contains_key(&*topic.name)) {
            Some(unwritten) => Err(invalid(format!(
                "no subtopology writes to repartition topic {}",
                unwritten.name
            ))),
            None => Ok(counts),
        }
    }

    fn largest_source(
        &self,
        subtopology: &Subtopology<'_>,
        counts: &BTreeMap<&str, i32>,
    ) -> Option<i32> {
        let repartitioned = subtopology.repartition_source_topics.iter();
        let repartitioned = repartitioned.filter_map(|topic| counts.get(&*topic.name).copied());
        let external = subtopology
            .source_topics
            .iter()
            .filter_map(|topic| self.count(topic));
        repartitioned.chain(external).max()
    }

    /// Gives topics that are read together the same number of partitions.
    fn align(
        &mut self,
        topics: &BTreeSet<&'t str>,
        repartition: &RepartitionTopics<'_>,
    ) -> Result<(), Obstacle> {
        if topics.is_empty() {
            return Ok(());
        }

        let is_internal = |topic: &str| repartition.is_fixed.contains_key(topic);
        let external = topics.iter().copied().filter(|topic| !is_internal(topic));
        let external: Vec<&str> = external.collect();
        let is_fixed = |topic: &&str| repartition.is_fixed.get(*topic) == Some(&true);
        let fixed: Vec<&str> = topics.iter().copied().filter(is_fixed).collect();

        // External topics cannot be changed, so they decide. Without any, the fixed ones among `topics`
        // decide, and else the largest. A topic that a new version adds follows the existing ones.
        let wanted = if !external.is_empty() {
            self.same_count(&external)?
        } else if !fixed.is_empty() {
            self.same_count(&fixed)?
        } else {
            let existing = topics.iter().filter_map(|topic| self.existing_count(topic));
            let planned = topics.iter().filter_map(|topic| self.count(topic));
            existing.max().or(planned.max()).unwrap_or_default()
        };

        for topic in topics.iter().copied().filter(|topic| is_internal(topic)) {
            if repartition.is_fixed[topic] && self.count(topic) != Some(wanted) {
                let reason = format!(
                    "Repartition topic {topic} must have {wanted} partitions to match its source topics."
                );
                return Err(Obstacle::Status(Status::incorrectly_partitioned(reason)));
            }
            self.decided.insert(topic, wanted);
        }
        Ok(())
    }

    fn same_count(&self, topics: &[&str]) -> Result<i32, Obstacle> {
        let counts: BTreeSet<Option<i32>> = topics.iter().map(|topic| self.count(topic)).collect();
        match counts.first() {
            Some(Some(count)) if counts.len() == 1 => Ok(*count),
            _ => {
                let reason = format!(
                    "Topics {} must be co-partitioned, but have different partition counts.",
                    topics.join(", ")
                );
                Err(Obstacle::Status(Status::incorrectly_partitioned(reason)))
            }
        }
    }

    fn internal_topics(&self) -> impl Iterator<Item = &'t TopicInfo<'static>> + use<'t> {
        let subtopologies = self.topology.subtopologies.iter();
        subtopologies.flat_map(|subtopology| {
            subtopology
                .repartition_source_topics
                .iter()
                .chain(&subtopology.state_changelog_topics)
        })
    }

    fn wanted(&self, topic: &TopicInfo<'_>) -> i32 {
        let decided = || self.decided.get(&*topic.name).copied().unwrap_or_default();
        if topic.partitions == 0 {
            decided()
        } else {
            topic.partitions
        }
    }

    fn missing(&self) -> Result<Vec<CreatableTopic<'static>>, Obstacle> {
        let mut missing: BTreeMap<&str, CreatableTopic<'static>> = BTreeMap::new();
        for topic in self.internal_topics() {
            let wanted = self.wanted(topic);
            match self.existing_count(&topic.name) {
                None => _ = missing.insert(&topic.name, creatable(topic, wanted)),
                Some(count) if count == wanted => {}
                Some(count) => {
                    let reason = format!(
                        "Topic {} must have {wanted} partitions, not {count}.",
                        topic.name
                    );
                    return Err(Obstacle::Status(Status::incorrectly_partitioned(reason)));
                }
            }
        }
        Ok(missing.into_values().collect())
    }
}

fn invalid(reason: String) -> Obstacle {
    Obstacle::Refusal(Refusal::InvalidTopology(reason))
}

fn names<'m>(missing: &'m [CreatableTopic<'_>]) -> Vec<&'m str> {
    missing.iter().map(|topic| &*topic.name).collect()
}

/// The topics that a group of indexes stands for.
fn copartitioned<'t>(
    subtopology: &'t Subtopology<'_>,
    group: &CopartitionGroup,
) -> Result<BTreeSet<&'t str>, Obstacle> {
    let place = |index: &i16| usize::try_from(*index).ok();
    let external = group.source_topics.iter();
    let external = external.map(|index| {
        subtopology
            .source_topics
            .get(place(index)?)
            .map(|topic| &**topic)
    });
    let internal = group.repartition_source_topics.iter();
    let internal = internal.map(|index| {
        subtopology
            .repartition_source_topics
            .get(place(index)?)
            .map(|topic| &*topic.name)
    });

    let topics: Option<BTreeSet<&str>> = external.chain(internal).collect();
    topics.ok_or(Obstacle::Refusal(Refusal::BrokenTopology))
}

/// Without a replication factor of its own, a topic gets the broker's default.
fn creatable(topic: &TopicInfo<'_>, num_partitions: i32) -> CreatableTopic<'static> {
    let configs = topic
        .topic_configs
        .iter()
        .map(|config| CreatableTopicConfig {
            name: config.key.to_string().into(),
            value: Some(config.value.to_string().into()),
        });
    CreatableTopic {
        name: topic.name.to_string().into(),
        num_partitions,
        replication_factor: if topic.replication_factor == 0 {
            -1
        } else {
            topic.replication_factor
        },
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}
