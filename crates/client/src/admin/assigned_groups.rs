//! Groups whose coordinator assigns what they read: consumer groups (KIP-848) and streams groups (KIP-1071).

use std::borrow::Cow;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::ConsumerGroupDescribeRequest;
use klamm_protocol::messages::consumer_group_describe_response as consumer;
use klamm_protocol::messages::streams_group_describe_response as streams;

use super::groups::{GroupDescription, GroupMember};
use super::{Admin, AdminError, Refusal};
use crate::TopicPartition;

/// Returns the one group that was asked for, or why there is none.
pub(super) fn only<G>(
    groups: Vec<G>,
    error: impl Fn(&G) -> (ErrorCode, Option<Cow<'static, str>>),
) -> Result<G, Refusal> {
    let missing = Refusal {
        code: ErrorCode::GROUP_ID_NOT_FOUND,
        message: None,
    };
    let group = groups.into_iter().next().ok_or(missing)?;
    let (code, message) = error(&group);
    Refusal::check(code, message).map(|()| group)
}

impl Admin {
    /// Describes a consumer, streams or share group with its members.
    pub(super) async fn describe_assigned_group(
        &self,
        group: &str,
    ) -> Result<GroupDescription, AdminError> {
        if let Ok(described) = self.describe_consumer_group(group).await {
            return Ok(described);
        }
        if let Ok(described) = self.describe_streams_group(group).await {
            return Ok(described);
        }
        self.describe_share_group(group).await
    }

    async fn describe_consumer_group(&self, group: &str) -> Result<GroupDescription, AdminError> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![group.into()],
            ..Default::default()
        };
        let (coordinator, described) = self
            .of_coordinator(group, &request, |response| {
                only(response.groups, |group| {
                    (group.error_code, group.error_message.clone())
                })
            })
            .await?;

        Ok(GroupDescription {
            id: group.to_owned(),
            state: described.group_state.into_owned(),
            protocol_type: "consumer".to_owned(),
            assignor: described.assignor_name.into_owned(),
            coordinator,
            members: described.members.into_iter().map(consumer_member).collect(),
        })
    }

    async fn describe_streams_group(&self, group: &str) -> Result<GroupDescription, AdminError> {
        let (coordinator, described) = self.streams_group(group).await?;
        let topology = described
            .topology
            .and_then(|topology| topology.subtopologies)
            .unwrap_or_default();
        Ok(GroupDescription {
            id: group.to_owned(),
            state: described.group_state.into_owned(),
            protocol_type: "streams".to_owned(),
            assignor: described
                .assignor_name
                .map(Cow::into_owned)
                .unwrap_or_default(),
            coordinator,
            members: described
                .members
                .into_iter()
                .map(|member| streams_member(member, &topology))
                .collect(),
        })
    }
}

fn consumer_member(member: consumer::Member<'_>) -> GroupMember {
    let assigned = member.assignment.topic_partitions.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| TopicPartition::new(&topic.topic_name, *partition))
    });
    GroupMember {
        id: member.member_id.into_owned(),
        instance_id: super::owned(member.instance_id),
        client_id: member.client_id.into_owned(),
        client_host: member.client_host.into_owned(),
        subscribed_topics: member
            .subscribed_topic_names
            .iter()
            .map(ToString::to_string)
            .collect(),
        assignment: assigned.collect(),
    }
}

/// A task reads the partition of its number from all topics of its subtopology.
fn streams_member(
    member: streams::Member<'_>,
    topology: &[streams::Subtopology<'_>],
) -> GroupMember {
    let topics = |id: &str| -> Vec<String> {
        let subtopology = topology
            .iter()
            .filter(|subtopology| subtopology.subtopology_id == id);
        let topics = subtopology.flat_map(|subtopology| {
            let repartitioned = subtopology
                .repartition_source_topics
                .iter()
                .map(|topic| &topic.name);
            subtopology.source_topics.iter().chain(repartitioned)
        });
        topics.map(ToString::to_string).collect()
    };

    let read = |tasks: &streams::TaskIds<'_>| -> Vec<TopicPartition> {
        let topics = topics(&tasks.subtopology_id);
        let partitions = |topic: &String| {
            tasks
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(topic, *partition))
                .collect::<Vec<_>>()
        };
        topics.iter().flat_map(partitions).collect()
    };

    GroupMember {
        id: member.member_id.into_owned(),
        instance_id: super::owned(member.instance_id),
        client_id: member.client_id.into_owned(),
        client_host: member.client_host.into_owned(),
        // A streams member has no subscription of its own, so it is shown with the whole topology's inputs.
        subscribed_topics: topology
            .iter()
            .flat_map(|subtopology| topics(&subtopology.subtopology_id))
            .collect(),
        assignment: member
            .assignment
            .active_tasks
            .iter()
            .flat_map(read)
            .collect(),
    }
}
