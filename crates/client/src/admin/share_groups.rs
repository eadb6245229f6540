//! Share groups (KIP-932) and their offsets.

use std::collections::BTreeMap;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use klamm_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use klamm_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareGroupDescribeRequest,
    delete_share_group_offsets_response, share_group_describe_response,
};

use super::{Admin, AdminError, GroupDescription, GroupMember, Outcomes, Refusal};
use crate::TopicPartition;
use crate::erased::erased;
use crate::topic_partition::by_topic;

/// The protocol type of share groups.
const PROTOCOL_TYPE: &str = "share";

/// A share group's progress in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShareGroupOffset {
    /// All records before this one are finished; `None` if the group has yet to begin.
    pub start_offset: Option<i64>,
    /// The number of unfinished records, if the broker knows it.
    pub lag: Option<i64>,
}

erased!(
    /// Offsets of share groups.
    impl Admin {
        /// Returns a share group's progress in each partition that it consumes.
        pub async fn list_share_group_offsets(
            &self,
            group: &str,
        ) -> Result<BTreeMap<TopicPartition, ShareGroupOffset>, AdminError> {
            let asked = DescribeShareGroupOffsetsRequestGroup {
                group_id: group.into(),
                topics: None,
            };
            let request = DescribeShareGroupOffsetsRequest {
                groups: vec![asked],
            };

            // The group's coordinator is asked again as long as the closure returns a retriable refusal.
            let (_coordinator, topics) = self
                .of_coordinator(group, &request, |response| {
                    let Some(described) = response.groups.into_iter().next() else {
                        return Ok(Vec::new());
                    };
                    // The result has no place for a partition's error, so that fails the whole call.
                    for partition in described.topics.iter().flat_map(|topic| &topic.partitions) {
                        Refusal::check(partition.error_code, partition.error_message.clone())?;
                    }
                    Refusal::check(described.error_code, described.error_message)
                        .map(|()| described.topics)
                })
                .await?;

            let known = |number: i64| Some(number).filter(|number| *number >= 0);
            let offsets = topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| {
                    let name = TopicPartition::new(&topic.topic_name, partition.partition_index);
                    let offset = ShareGroupOffset {
                        start_offset: known(partition.start_offset),
                        lag: known(partition.lag),
                    };
                    (name, offset)
                })
            });
            Ok(offsets.collect())
        }

        /// Makes a share group start again at these offsets. The group must have no members.
        pub async fn alter_share_group_offsets(
            &self,
            group: &str,
            offsets: &BTreeMap<TopicPartition, i64>,
        ) -> Result<Outcomes<TopicPartition, ()>, AdminError> {
            let topics = by_topic(
                offsets
                    .iter()
                    .map(|(partition, offset)| (partition, *offset)),
            )
            .into_iter();
            let topics = topics.map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
                topic_name: name.to_string().into(),
                partitions: partitions
                    .into_iter()
                    .map(
                        |(partition_index, start_offset)| AlterShareGroupOffsetsRequestPartition {
                            partition_index,
                            start_offset,
                        },
                    )
                    .collect(),
            });
            let request = AlterShareGroupOffsetsRequest {
                group_id: group.into(),
                topics: topics.collect(),
            };

            let (_coordinator, topics) = self
                .of_coordinator(group, &request, |response| {
                    Refusal::check(response.error_code, response.error_message)
                        .map(|()| response.responses)
                })
                .await?;

            let outcomes = topics.into_iter().flat_map(|topic| {
                topic.partitions.into_iter().map(move |partition| {
                    let name = TopicPartition::new(&topic.topic_name, partition.partition_index);
                    (
                        name,
                        Refusal::check(partition.error_code, partition.error_message),
                    )
                })
            });
            Ok(outcomes.collect())
        }
    }
);

impl Admin {
    pub(super) async fn describe_share_group(
        &self,
        group: &str,
    ) -> Result<GroupDescription, AdminError> {
        let request = ShareGroupDescribeRequest {
            group_ids: vec![group.into()],
            ..Default::default()
        };
        let (coordinator, described) = self
            .of_coordinator(group, &request, |response| {
                let missing = Refusal {
                    code: ErrorCode::GROUP_ID_NOT_FOUND,
                    message: None,
                };
                let described = response.groups.into_iter().next().ok_or(missing)?;
                Refusal::check(described.error_code, described.error_message.clone())
                    .map(|()| described)
            })
            .await?;

        Ok(GroupDescription {
            id: group.to_owned(),
            state: described.group_state.into_owned(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            assignor: described.assignor_name.into_owned(),
            coordinator,
            members: described.members.into_iter().map(member).collect(),
        })
    }

    /// Deletes a share group's offsets of these topics. The group must have no members.
    pub async fn delete_share_group_offsets<S: AsRef<str>>(
        &self,
        group: &str,
        topics: impl IntoIterator<Item = S>,
    ) -> Result<Outcomes<String, ()>, AdminError> {
        let topic = |name: S| DeleteShareGroupOffsetsRequestTopic {
            topic_name: name.as_ref().to_owned().into(),
        };
        let topics = topics.into_iter().map(topic).collect();
        let request = DeleteShareGroupOffsetsRequest {
            group_id: group.into(),
            topics,
        };

        let (_, topics) = self
            .of_coordinator(group, &request, |response| {
                Refusal::check(response.error_code, response.error_message)
                    .map(|()| response.responses)
            })
            .await?;
        Ok(topics.into_iter().map(outcome).collect())
    }
}

fn outcome(
    topic: delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic<'_>,
) -> (String, Result<(), Refusal>) {
    (
        topic.topic_name.into_owned(),
        Refusal::check(topic.error_code, topic.error_message),
    )
}

fn member(member: share_group_describe_response::Member<'_>) -> GroupMember {
    let assigned = member.assignment.topic_partitions.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| TopicPartition::new(&topic.topic_name, *partition))
    });
    GroupMember {
        id: member.member_id.into_owned(),
        instance_id: None,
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
