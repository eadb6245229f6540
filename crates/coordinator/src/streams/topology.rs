//! A streams application's topology as its first member sends it: subtopologies with the topics they read and
//! write.

use std::borrow::Cow;
use std::collections::BTreeMap;

use klamm_protocol::messages::StreamsGroupTopologyValue;
use klamm_protocol::messages::streams_group_heartbeat_request as request;
use klamm_protocol::messages::streams_group_topology_value::{
    CopartitionGroup, Subtopology, TopicConfig, TopicInfo,
};

use super::error::Refusal;

pub(crate) type Topology = StreamsGroupTopologyValue<'static>;

fn text(text: &str) -> Cow<'static, str> {
    text.to_owned().into()
}

fn texts(texts: &[Cow<'_, str>]) -> Vec<Cow<'static, str>> {
    texts.iter().map(|given| text(given)).collect()
}

/// A topology as its record keeps it.
pub(super) fn from_request(topology: &request::Topology<'_>) -> Result<Topology, Refusal> {
    let mut ids: Vec<&str> = topology
        .subtopologies
        .iter()
        .map(|subtopology| &*subtopology.subtopology_id)
        .collect();
    ids.sort_unstable();
    if ids.windows(2).any(|pair| pair[0] == pair[1]) {
        return Err(Refusal::BrokenTopology);
    }

    let subtopologies = topology.subtopologies.iter().map(subtopology).collect();
    Ok(Topology {
        epoch: topology.epoch,
        subtopologies,
    })
}

fn subtopology(given: &request::Subtopology<'_>) -> Subtopology<'static> {
    let copartition_group = |group: &request::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    };
    Subtopology {
        subtopology_id: text(&given.subtopology_id),
        source_topics: texts(&given.source_topics),
        source_topic_regex: texts(&given.source_topic_regex),
        state_changelog_topics: given
            .state_changelog_topics
            .iter()
            .map(topic_info)
            .collect(),
        repartition_sink_topics: texts(&given.repartition_sink_topics),
        repartition_source_topics: given
            .repartition_source_topics
            .iter()
            .map(topic_info)
            .collect(),
        copartition_groups: given
            .copartition_groups
            .iter()
            .map(copartition_group)
            .collect(),
    }
}

fn topic_info(topic: &request::TopicInfo<'_>) -> TopicInfo<'static> {
    let config = |config: &request::KeyValue<'_>| TopicConfig {
        key: text(&config.key),
        value: text(&config.value),
    };
    TopicInfo {
        name: text(&topic.name),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: topic.topic_configs.iter().map(config).collect(),
    }
}

/// Whether two topologies are the same. The order of their subtopologies has no meaning.
pub(super) fn is_same(left: &Topology, right: &Topology) -> bool {
    let of_right = by_id(right);
    let is_in_right = |subtopology: &Subtopology<'static>| {
        let other = of_right.get(&*subtopology.subtopology_id);
        other.is_some_and(|other| normalized(other) == normalized(subtopology))
    };
    left.epoch == right.epoch
        && left.subtopologies.len() == right.subtopologies.len()
        && left.subtopologies.iter().all(is_in_right)
}

/// Sorts the copartition groups and their indexes. Java's instances of one application may send them in
/// different orders.
fn normalized(subtopology: &Subtopology<'static>) -> Subtopology<'static> {
    let mut sorted = subtopology.clone();
    for group in &mut sorted.copartition_groups {
        group.source_topics.sort_unstable();
        group.source_topic_regex.sort_unstable();
        group.repartition_source_topics.sort_unstable();
    }
    sorted.copartition_groups.sort_by_cached_key(|group| {
        [
            &group.source_topics,
            &group.source_topic_regex,
            &group.repartition_source_topics,
        ]
        .map(Vec::clone)
    });
    sorted
}

/// Returns the subtopologies by their ids, which are unique in a topology.
pub(super) fn by_id(topology: &Topology) -> BTreeMap<&str, &Subtopology<'static>> {
    topology
        .subtopologies
        .iter()
        .map(|subtopology| (&*subtopology.subtopology_id, subtopology))
        .collect()
}

/// Returns the topics that a subtopology reads: its source topics and its repartition topics.
pub(super) fn sources<'t>(subtopology: &'t Subtopology<'_>) -> impl Iterator<Item = &'t str> {
    let repartitioned = subtopology
        .repartition_source_topics
        .iter()
        .map(|topic| &*topic.name);
    subtopology
        .source_topics
        .iter()
        .map(|topic| &**topic)
        .chain(repartitioned)
}

/// Everything that has to exist for the topology to run.
pub(super) fn required_topics(topology: &Topology) -> impl Iterator<Item = &str> {
    topology.subtopologies.iter().flat_map(|subtopology| {
        let changelogs = subtopology
            .state_changelog_topics
            .iter()
            .map(|topic| &*topic.name);
        sources(subtopology).chain(changelogs)
    })
}

/// The subtopology that reads a topic.
pub(super) fn reader<'t>(topology: &'t Topology, topic: &str) -> Option<&'t Subtopology<'static>> {
    topology
        .subtopologies
        .iter()
        .find(|subtopology| sources(subtopology).any(|source| source == topic))
}
