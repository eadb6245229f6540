//! Streams groups (KIP-1071) with their topologies and tasks.

use klamm_protocol::messages::{
    StreamsGroupDescribeRequest, streams_group_describe_response as wire,
};

use super::assigned_groups::only;
use super::{Admin, AdminError, NewTopic};
use crate::erased::erased;
use crate::{StreamsTasks, Subtopology};

/// A Streams application as its group's coordinator knows it.
#[derive(Debug, Clone)]
pub struct StreamsApplication {
    /// The group's state, such as `Stable`, `NotReady` or `Empty`.
    pub state: String,
    /// The broker that coordinates the group.
    pub coordinator: i32,
    /// The topology's topics, without their settings and co-partitioning.
    pub subtopologies: Vec<Subtopology>,
    /// The stream threads.
    pub members: Vec<StreamsThread>,
}

/// A member of a streams group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamsThread {
    /// Its member id.
    pub id: String,
    /// Its member epoch.
    pub epoch: i32,
    /// The id of its process.
    pub process_id: String,
    /// Its `client.id`.
    pub client_id: String,
    /// The address that it connects from.
    pub client_host: String,
    /// Host and port of its `application.server`.
    pub endpoint: Option<(String, u16)>,
    /// Its tasks.
    pub tasks: StreamsTasks,
}

erased!(
    /// Streams applications.
    impl Admin {
        /// Describes an application that uses `group.protocol=streams`.
        pub async fn describe_streams_application(
            &self,
            id: &str,
        ) -> Result<StreamsApplication, AdminError> {
            let (coordinator, group) = self.streams_group(id).await?;
            let subtopologies = group.topology.and_then(|topology| topology.subtopologies);
            Ok(StreamsApplication {
                state: group.group_state.into_owned(),
                coordinator,
                subtopologies: subtopologies
                    .into_iter()
                    .flatten()
                    .map(subtopology)
                    .collect(),
                members: group.members.into_iter().map(thread).collect(),
            })
        }
    }
);

impl Admin {
    /// Returns the coordinator's id and its description of the group.
    pub(crate) async fn streams_group(
        &self,
        id: &str,
    ) -> Result<(i32, wire::DescribedGroup<'static>), AdminError> {
        let request = StreamsGroupDescribeRequest {
            group_ids: vec![id.into()],
            ..Default::default()
        };
        self.of_coordinator(id, &request, |response| {
            only(response.groups, |group| {
                (group.error_code, group.error_message.clone())
            })
        })
        .await
    }
}

fn subtopology(described: wire::Subtopology<'_>) -> Subtopology {
    let topic = |topic: &wire::TopicInfo<'_>| NewTopic {
        partitions: (topic.partitions > 0).then_some(topic.partitions),
        ..NewTopic::new(topic.name.to_string())
    };
    Subtopology {
        id: described.subtopology_id.into_owned(),
        source_topics: described
            .source_topics
            .into_iter()
            .map(Into::into)
            .collect(),
        repartition_sources: described
            .repartition_source_topics
            .iter()
            .map(topic)
            .collect(),
        repartition_sinks: described
            .repartition_sink_topics
            .into_iter()
            .map(Into::into)
            .collect(),
        changelogs: described.state_changelog_topics.iter().map(topic).collect(),
        copartitioned: Vec::new(),
    }
}

fn thread(member: wire::Member<'_>) -> StreamsThread {
    let tasks = &member.assignment;
    let lists = [
        &tasks.active_tasks[..],
        &tasks.standby_tasks,
        &tasks.warmup_tasks,
    ];
    StreamsThread {
        tasks: StreamsTasks::read(lists, |ids| (&ids.subtopology_id, &ids.partitions)),
        id: member.member_id.into_owned(),
        epoch: member.member_epoch,
        process_id: member.process_id.into_owned(),
        client_id: member.client_id.into_owned(),
        client_host: member.client_host.into_owned(),
        endpoint: member
            .user_endpoint
            .map(|endpoint| (endpoint.host.into_owned(), endpoint.port)),
    }
}
