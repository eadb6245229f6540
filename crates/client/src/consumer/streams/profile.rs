//! A streams member's description of itself and of its topology, and the tasks that it gets.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::messages::{
    StreamsGroupHeartbeatRequest, streams_group_heartbeat_request as wire,
};

use crate::{NewTopic, StreamsTask, Subtopology, TopicPartition};

/// A member that serves queries, and the input partitions whose state it has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsEndpoint {
    /// Host and port of its `application.server`.
    pub address: (String, u16),
    /// Partitions of its active tasks.
    pub active: BTreeSet<TopicPartition>,
    /// Partitions of its standby tasks.
    pub standby: BTreeSet<TopicPartition>,
}

/// Everything that a member tells the coordinator when it joins.
#[derive(Debug, Clone, Default)]
pub struct StreamsProfile {
    /// The application's id.
    pub group_id: String,
    /// A random id that no other member has.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The id that members of one process share; a task and its standby never meet in a process.
    pub process_id: String,
    /// How long the member may take to give up tasks, and between two polls.
    pub rebalance_timeout_ms: i32,
    /// Host and port at which the application serves queries.
    pub endpoint: Option<(String, u16)>,
    /// Tags over whose values standbys are spread.
    pub tags: BTreeMap<String, String>,
    /// The topology.
    pub subtopologies: Vec<Subtopology>,
    /// The sum of changelog offsets of each task whose state is on the member's disk.
    pub task_offsets: BTreeMap<StreamsTask, i64>,
}

impl StreamsProfile {
    /// Adds the fields of a join to a heartbeat.
    pub(super) fn introduce<'p>(&'p self, request: &mut StreamsGroupHeartbeatRequest<'p>) {
        let subtopologies = self
            .subtopologies
            .iter()
            .map(Subtopology::to_wire)
            .collect();
        request.topology = Some(wire::Topology {
            epoch: 0,
            subtopologies,
        });
        request.rebalance_timeout_ms = self.rebalance_timeout_ms;
        request.process_id = Some(self.process_id.as_str().into());
        request.user_endpoint = self.endpoint.as_ref().map(|(host, port)| wire::Endpoint {
            host: host.into(),
            port: *port,
        });
    }
}

impl Subtopology {
    fn to_wire(&self) -> wire::Subtopology<'_> {
        let repartitioned: Vec<_> = self
            .repartition_sources
            .iter()
            .map(|source| source.name.clone())
            .collect();
        let group = |topics: &Vec<String>| wire::CopartitionGroup {
            source_topics: indexes(topics, &self.source_topics),
            source_topic_regex: Vec::new(),
            repartition_source_topics: indexes(topics, &repartitioned),
        };
        wire::Subtopology {
            subtopology_id: self.id.as_str().into(),
            source_topics: self.source_topics.iter().map(Into::into).collect(),
            source_topic_regex: Vec::new(),
            state_changelog_topics: self.changelogs.iter().map(topic_info).collect(),
            repartition_sink_topics: self.repartition_sinks.iter().map(Into::into).collect(),
            repartition_source_topics: self.repartition_sources.iter().map(topic_info).collect(),
            copartition_groups: self.copartitioned.iter().map(group).collect(),
        }
    }
}

fn indexes(topics: &[String], list: &[String]) -> Vec<i16> {
    topics
        .iter()
        .filter_map(|topic| {
            list.iter()
                .position(|listed| listed == topic)?
                .try_into()
                .ok()
        })
        .collect()
}

fn topic_info(topic: &NewTopic) -> wire::TopicInfo<'_> {
    wire::TopicInfo {
        name: topic.name.as_str().into(),
        partitions: topic.partitions.unwrap_or(0),
        replication_factor: topic.replication_factor.unwrap_or(-1),
        topic_configs: key_values(&topic.configs),
    }
}

fn key_values(pairs: &BTreeMap<String, String>) -> Vec<wire::KeyValue<'_>> {
    pairs
        .iter()
        .map(|(key, value)| wire::KeyValue {
            key: key.into(),
            value: value.into(),
        })
        .collect()
}
