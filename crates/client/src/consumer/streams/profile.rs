//! A streams member's description of itself and of its topology, and the tasks that it gets.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::messages::{StreamsGroupHeartbeatRequest, streams_group_heartbeat_request as wire};

use crate::{NewTopic, TopicPartition};

/// A task: the id of a subtopology, and a partition.
pub type StreamsTask = (String, i32);

/// The tasks of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StreamsTasks {
    /// Tasks that it runs.
    pub active: BTreeSet<StreamsTask>,
    /// Tasks whose state it keeps a copy of.
    pub standby: BTreeSet<StreamsTask>,
    /// Tasks whose state it copies in order to run them later.
    pub warmup: BTreeSet<StreamsTask>,
}

impl StreamsTasks {
    /// Reads the lists of active, standby and warm-up tasks of any message.
    pub(crate) fn read<T>(lists: [&[T]; 3], parts: impl Fn(&T) -> (&str, &[i32])) -> Self {
        let [active, standby, warmup] = lists.map(|list| {
            let parts = list.iter().map(&parts);
            parts.flat_map(|(id, partitions)| partitions.iter().map(|it| (id.to_owned(), *it))).collect()
        });
        Self { active, standby, warmup }
    }

    pub(super) fn union(&self, other: &Self) -> Self {
        Self {
            active: &self.active | &other.active,
            standby: &self.standby | &other.standby,
            warmup: &self.warmup | &other.warmup,
        }
    }
}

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

/// The topics of one subtopology. Members must list them in the same order; Java sorts them by name.
#[derive(Debug, Clone, Default)]
pub struct Subtopology {
    /// Its id.
    pub id: String,
    /// Input topics of the application.
    pub source_topics: Vec<String>,
    /// Repartition topics that it reads; the coordinator creates them.
    pub repartition_sources: Vec<NewTopic>,
    /// Repartition topics that it writes.
    pub repartition_sinks: Vec<String>,
    /// Changelogs of its stores; the coordinator creates them.
    pub changelogs: Vec<NewTopic>,
    /// Sets of its topics that need the same number of partitions.
    pub copartitioned: Vec<Vec<String>>,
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
        let subtopologies = self.subtopologies.iter().map(Subtopology::to_wire).collect();
        request.topology = Some(wire::Topology { epoch: 0, subtopologies });
        request.rebalance_timeout_ms = self.rebalance_timeout_ms;
        request.process_id = Some(self.process_id.as_str().into());
        request.client_tags = Some(key_values(&self.tags));
        request.user_endpoint =
            self.endpoint.as_ref().map(|(host, port)| wire::Endpoint { host: host.into(), port: *port });
    }
}

impl Subtopology {
    fn to_wire(&self) -> wire::Subtopology<'_> {
        let repartitioned: Vec<_> = self.repartition_sources.iter().map(|it| it.name.clone()).collect();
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
    topics.iter().filter_map(|topic| list.iter().position(|it| it == topic)?.try_into().ok()).collect()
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
    pairs.iter().map(|(key, value)| wire::KeyValue { key: key.into(), value: value.into() }).collect()
}
