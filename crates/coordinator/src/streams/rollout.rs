//! A new version of an application joins while the old one runs.
//!
//! Its topology is accepted if it only adds: each subtopology keeps its id and all its topics. Then no state
//! is abandoned, and each task means the same partitions to both versions. The members that were there become
//! stale. They keep their tasks, and get no others while a current member is there (`moves`).
//!
//! The topology's epoch never changes, and a stale member's is one less. Kafka's clients always send epoch 0,
//! so a higher one would make a coordinator admit them with any topology.
//!
//! This applies to members of Klamm's own Streams library, which *ask for help* with deployments by a client tag.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_protocol::messages::streams_group_topology_value::{Subtopology, TopicInfo};
use klamm_protocol::messages::{StreamsGroupHeartbeatRequest, StreamsGroupMemberMetadataValue};

use super::draft::Draft;
use super::error::Refusal;
use super::topology::{self, Topology};
use super::{record, tags};

/// The digits in the name of a store or a repartition topic that the application has not named.
const GENERATED_DIGITS: usize = 10;

/// How a joining member's topology differs from the group's.
#[derive(Debug)]
pub(super) enum Version {
    /// It has the same topics with other settings.
    Adjusted(Arc<Topology>),
    /// It adds topics or subtopologies.
    Newer(Arc<Topology>),
    /// It lacks some.
    Older,
}

impl Version {
    /// Returns the topology that the group is to adopt.
    pub(super) fn topology(&self) -> Option<&Arc<Topology>> {
        match self {
            Self::Adjusted(topology) | Self::Newer(topology) => Some(topology),
            Self::Older => None,
        }
    }
}

impl Draft<'_> {
    /// Judges the topology of a joining member. `None` if there is no difference, or if Kafka's rules apply.
    pub(super) fn judge_version(
        &self,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> Result<Option<Version>, Refusal> {
        let (Some(known), Some(given)) = (&self.state.topology, &request.topology) else {
            return Ok(None);
        };
        if !tags::asks_for_help(request) {
            return Ok(None);
        }

        let given = topology::from_request(given)?;
        // A rollout keeps the topology's epoch, so a member with another epoch is left to Kafka's rules.
        if known.epoch != given.epoch || topology::is_same(known, &given) {
            return Ok(None);
        }
        if !self.state.all_ask_for_help() {
            return Err(Refusal::Invalid(
                "the topology cannot change while the group has members that use the Java library or an older \
                 Klamm release",
            ));
        }

        let keeps_all = contains(&given, known);
        let adds_nothing = contains(known, &given);
        match (keeps_all, adds_nothing) {
            (true, true) => Ok(Some(Version::Adjusted(Arc::new(given)))),
            (true, false) if may_swap_generated_names(known, &given) => Err(Refusal::Invalid(
                "the topology adds an unnamed store or repartition topic alongside another unnamed one, so their \
                 generated names may have shifted; give the new one a name",
            )),
            (true, false) => Ok(Some(Version::Newer(Arc::new(given)))),
            (false, true) if self.admits_older_version(request) => Ok(Some(Version::Older)),
            (false, true) => Err(Refusal::Invalid(
                "the topology lacks topics that the group has; to roll back to an earlier application version while \
                 other instances are running, set klamm.allow.older.topology=true",
            )),
            (false, false) => Err(Refusal::Invalid(
                "the topology removes, renames or moves topics; a rolling deployment can only add topics",
            )),
        }
    }

    /// Outside a deployment, a topology with fewer stores is more likely a change that abandons them.
    fn admits_older_version(&self, request: &StreamsGroupHeartbeatRequest<'_>) -> bool {
        [tags::REJOINS, tags::MAY_BE_OLDER]
            .iter()
            .any(|tag| tags::of_request(request, tag).is_some())
            || self
                .state
                .members
                .values()
                .any(|member| self.state.is_stale(member))
    }

    /// Makes the group follow the version of a member that has joined. Returns the group's topology.
    pub(super) fn adopt_version(
        &mut self,
        member_id: &str,
        version: Version,
    ) -> Result<Arc<Topology>, Refusal> {
        if let Some(topology) = version.topology() {
            self.write(record::topology(self.group_id, Topology::clone(topology)));
        }
        let topology = self.state.topology.clone().ok_or(Refusal::BrokenTopology)?;

        let becomes_stale = |id: &str| match version {
            Version::Adjusted(_) => false,
            Version::Newer(_) => id != member_id,
            Version::Older => id == member_id,
        };
        let stale = self
            .state
            .members
            .values()
            .filter(|member| becomes_stale(&member.id));
        for member in stale.cloned().collect::<Vec<_>>() {
            let topology_epoch = topology.epoch - 1;
            let profile = StreamsGroupMemberMetadataValue {
                topology_epoch,
                ..(*member.profile).clone()
            };
            self.write(record::member(self.group_id, &member.id, &profile));
        }
        Ok(topology)
    }
}

/// Returns whether each subtopology of `part` is in `whole` with all its topics.
fn contains(whole: &Topology, part: &Topology) -> bool {
    let candidates = topology::by_id(whole);
    part.subtopologies.iter().all(|small| {
        candidates
            .get(&*small.subtopology_id)
            .is_some_and(|large| has_topics_of(large, small))
    })
}

fn has_topics_of(large: &Subtopology<'static>, small: &Subtopology<'static>) -> bool {
    let has_all = |all: &[TopicInfo<'static>], some: &[TopicInfo<'static>]| {
        let all: BTreeSet<_> = all.iter().map(TopicIdentity::of).collect();
        some.iter()
            .all(|wanted| all.contains(&TopicIdentity::of(wanted)))
    };
    let sources: BTreeSet<_> = large.source_topics.iter().collect();
    let sinks: BTreeSet<_> = large.repartition_sink_topics.iter().collect();

    small
        .source_topics
        .iter()
        .all(|topic| sources.contains(topic))
        && small
            .repartition_sink_topics
            .iter()
            .all(|topic| sinks.contains(topic))
        && has_all(
            &large.repartition_source_topics,
            &small.repartition_source_topics,
        )
        && has_all(&large.state_changelog_topics, &small.state_changelog_topics)
}

/// The properties of an internal topic that a new version has to keep.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct TopicIdentity<'t> {
    name: &'t str,
    partitions: i32,
    /// Another cleanup policy means another kind of store, which could not read the changelog.
    cleanup_policy: Option<&'t str>,
}

impl<'t> TopicIdentity<'t> {
    fn of(topic: &'t TopicInfo<'static>) -> Self {
        let policy = topic
            .topic_configs
            .iter()
            .find(|config| config.key == "cleanup.policy");
        Self {
            name: &topic.name,
            partitions: topic.partitions,
            cleanup_policy: policy.map(|config| &*config.value),
        }
    }
}

/// An unnamed store is numbered by its place in the topology. One that is added before another of its kind
/// can get that one's number, and with it the wrong state.
fn may_swap_generated_names(known: &Topology, given: &Topology) -> bool {
    let kept = internal_topics(known);
    let kinds: BTreeSet<_> = kept
        .iter()
        .filter_map(|name| generated_kind(name))
        .collect();
    internal_topics(given)
        .difference(&kept)
        .filter_map(|name| generated_kind(name))
        .any(|kind| kinds.contains(&kind))
}

fn internal_topics(topology: &Topology) -> BTreeSet<&str> {
    let parts = topology.subtopologies.iter();
    let topics = parts.flat_map(|part| {
        part.state_changelog_topics
            .iter()
            .chain(&part.repartition_source_topics)
    });
    topics.map(|topic| &*topic.name).collect()
}

/// Returns a generated name without its number; `None` for a name that the application has chosen.
fn generated_kind(name: &str) -> Option<Vec<&str>> {
    let is_number = |word: &&str| {
        word.len() == GENERATED_DIGITS && word.bytes().all(|byte| byte.is_ascii_digit())
    };
    let (numbers, words): (Vec<_>, Vec<_>) = name.split('-').partition(is_number);
    (!numbers.is_empty()).then_some(words)
}
