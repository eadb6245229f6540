//! Groups and their committed offsets.

use std::collections::BTreeMap;

use klamm_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use klamm_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use klamm_protocol::messages::{
    DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest, OffsetDeleteRequest,
};
use klamm_protocol::{ErrorCode, Request};

use super::{Admin, AdminError, Outcomes, Refusal};
use crate::cluster::{CoordinatorType, Topics};
use crate::erased::erased;
use crate::group::{offsets, subscription};
use crate::topic_partition::by_topic;
use crate::{GroupMetadata, TopicPartition};

pub use crate::group::offsets::GroupOffset;

/// A group in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupListing {
    /// Its id.
    pub id: String,
    /// `consumer` for consumers, `connect` for Connect's workers; empty for groups without members.
    pub protocol_type: String,
    /// Its state, such as `Stable` or `Empty`; empty if the broker is too old to say.
    pub state: String,
    /// Its kind, such as `Classic` or `Consumer`; empty if the broker is too old to say.
    pub kind: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
}

/// A group with its members.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupDescription {
    /// Its id.
    pub id: String,
    /// Its state.
    pub state: String,
    /// `consumer` for consumers, `streams` for Kafka Streams, `share` for share groups.
    pub protocol_type: String,
    /// The assignor in use, for consumers.
    pub assignor: String,
    /// The broker that coordinates it.
    pub coordinator: i32,
    /// Its members.
    pub members: Vec<GroupMember>,
}

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMember {
    /// Its member id.
    pub id: String,
    /// `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// Its `client.id`.
    pub client_id: String,
    /// The address that it connects from.
    pub client_host: String,
    /// The topics it has subscribed to, for consumers.
    pub subscribed_topics: Vec<String>,
    /// The partitions it holds, for consumers.
    pub assignment: Vec<TopicPartition>,
}

erased!(
    /// Groups and their offsets.
    impl Admin {
        /// Returns all groups of all brokers, each once, sorted by id. If states (`Stable`,
        /// `Empty`, …) or kinds (`Classic`, `Consumer`, …) are given, only groups of those.
        pub async fn list_groups(
            &self,
            states: &[&str],
            kinds: &[&str],
        ) -> Result<Vec<GroupListing>, AdminError> {
            let brokers = self
                .describe_cluster(/* include_fenced */ false)
                .await?
                .brokers;
            let request = ListGroupsRequest {
                states_filter: states.iter().map(|state| (*state).into()).collect(),
                types_filter: kinds.iter().map(|kind| (*kind).into()).collect(),
            };

            let mut groups = Vec::new();
            for node in brokers {
                let id = node.broker.id;
                // `call_broker` retries only a request without an answer. This also retries refusals, as that of a
                // coordinator which is still loading.
                let response = self
                    .cluster
                    .retrying(
                        self.cluster.api_deadline(),
                        AdminError::is_retriable,
                        || async {
                            let response = self.cluster.call_broker(id, &request).await?;
                            let checked = Refusal::check(
                                response.error_code,
                                /* message */ None::<&str>,
                            );
                            checked.map_err(|refusal| {
                                AdminError::refused(format!("groups of broker {id}"), refusal)
                            })?;
                            Ok(response)
                        },
                    )
                    .await?;
                groups.extend(response.groups.into_iter().map(|group| GroupListing {
                    id: group.group_id.into_owned(),
                    protocol_type: group.protocol_type.into_owned(),
                    state: group.group_state.into_owned(),
                    kind: group.group_type.into_owned(),
                    coordinator: id,
                }));
            }

            Ok(super::latest_of_each(groups, |group| &group.id))
        }

        /// Returns the broker that coordinates a group, or will when it has members.
        pub async fn find_group_coordinator(&self, group: &str) -> Result<i32, AdminError> {
            self.cluster
                .retrying(
                    self.cluster.api_deadline(),
                    AdminError::is_retriable,
                    || async {
                        let (_, found) = self
                            .cluster
                            .find_coordinator(CoordinatorType::Group, group, None)
                            .await?;
                        found.map_err(|(code, message)| refused(group, Refusal { code, message }))
                    },
                )
                .await
        }

        /// Describes a group of any kind, with its members.
        pub async fn describe_group(&self, group: &str) -> Result<GroupDescription, AdminError> {
            let classic = self.describe_classic_group(group).await;
            let is_missing = matches!(&classic, Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::GROUP_ID_NOT_FOUND);
            if !is_missing {
                return classic;
            }

            // It may be a group of a newer protocol. If that fails too, the classic error is
            // returned.
            self.describe_assigned_group(group).await.or(classic)
        }

        /// Returns a group's committed offsets of these partitions, or of all.
        ///
        /// ```
        /// # use klamm_client::*;
        /// # async fn example(admin: Admin) -> Result<(), Box<dyn std::error::Error>> {
        /// for (partition, committed) in admin.list_group_offsets("billing", None).await? {
        ///     println!("{partition}: {}", committed.offset);
        /// }
        /// # Ok(()) }
        /// ```
        pub async fn list_group_offsets(
            &self,
            group: &str,
            partitions: Option<&[TopicPartition]>,
        ) -> Result<BTreeMap<TopicPartition, GroupOffset>, AdminError> {
            self.fetch_group_offsets(group, None, partitions, offsets::PendingOffsetPolicy::Wait)
                .await
        }

        /// Returns committed offsets in the name of a member of a consumer or streams group whose coordinator
        /// assigns. A coordinator that does not know the member in this epoch refuses, so one that was deposed
        /// before the member got its assignment cannot answer with old offsets.
        pub async fn list_group_offsets_as(
            &self,
            member: &GroupMetadata,
            partitions: &[TopicPartition],
        ) -> Result<BTreeMap<TopicPartition, GroupOffset>, AdminError> {
            let committer = offsets::Committer::of(member);
            let pending = offsets::PendingOffsetPolicy::Wait;
            self.fetch_group_offsets(
                &member.group_id,
                Some(&committer),
                Some(partitions),
                pending,
            )
            .await
        }

        /// Sets a group's offsets. The group must have no members.
        pub async fn alter_group_offsets(
            &self,
            group: &str,
            offsets: &BTreeMap<TopicPartition, GroupOffset>,
        ) -> Result<Outcomes<TopicPartition, ()>, AdminError> {
            let deadline = self.cluster.api_deadline();
            let committed = self
                .cluster
                .retrying(deadline, offsets::OffsetsError::is_retriable, || async {
                    let coordinator = self.cluster.group_coordinator(group).await?;
                    // On the side connection, a request does not wait behind a JoinGroup of this client.
                    let connection = coordinator.side_connection().await?;
                    // A group without members accepts a commit without a member id and a generation.
                    let nobody = offsets::Committer::none();
                    // No topic ids are given, so the offsets go to whichever topics have these names.
                    let read_from = BTreeMap::new();
                    let commit = offsets::Commit {
                        offsets,
                        read_from: &read_from,
                    };
                    offsets::commit(
                        &self.cluster,
                        coordinator,
                        &connection,
                        group,
                        &nobody,
                        commit,
                    )
                    .await
                })
                .await
                .map_err(|error| offsets_error(group, error))?;

            let check =
                |(partition, code)| (partition, Refusal::check(code, /* message */ None::<&str>));
            Ok(committed.codes.into_iter().map(check).collect())
        }

        /// Deletes a group's offsets of partitions whose topic no member subscribes to.
        pub async fn delete_group_offsets(
            &self,
            group: &str,
            partitions: &[TopicPartition],
        ) -> Result<Outcomes<TopicPartition, ()>, AdminError> {
            let topics = by_topic(partitions.iter().map(|partition| (partition, ())))
                .into_iter()
                .map(|(name, partitions)| {
                    let partition =
                        |(partition_index, ())| OffsetDeleteRequestPartition { partition_index };
                    OffsetDeleteRequestTopic {
                        name: name.to_string().into(),
                        partitions: partitions.into_iter().map(partition).collect(),
                    }
                });
            let request = OffsetDeleteRequest {
                group_id: group.into(),
                topics: topics.collect(),
            };

            let (_, topics) = self
                .of_coordinator(group, &request, |response| {
                    Refusal::check(response.error_code, /* message */ None::<&str>)
                        .map(|()| response.topics)
                })
                .await?;

            let results = topics.into_iter().flat_map(|topic| {
                topic.partitions.into_iter().map(move |result| {
                    let partition = TopicPartition::new(&topic.name, result.partition_index);
                    (
                        partition,
                        Refusal::check(result.error_code, /* message */ None::<&str>),
                    )
                })
            });
            Ok(results.collect())
        }
    }
);

impl Admin {
    async fn describe_classic_group(&self, group: &str) -> Result<GroupDescription, AdminError> {
        let request = DescribeGroupsRequest {
            groups: vec![group.into()],
            ..Default::default()
        };
        let (coordinator, described) = self
            .of_coordinator(group, &request, |response| {
                let described = response.groups.into_iter().next();
                let code = described
                    .as_ref()
                    .map_or(ErrorCode::GROUP_ID_NOT_FOUND, |found| found.error_code);
                let message = described
                    .as_ref()
                    .and_then(|found| found.error_message.clone());
                Refusal::check(code, message).map(|()| described)
            })
            .await?;

        let missing = Refusal {
            code: ErrorCode::GROUP_ID_NOT_FOUND,
            message: None,
        };
        let described = described.ok_or_else(|| refused(group, missing.clone()))?;
        // Older brokers describe a group that does not exist as a dead one.
        if described.group_state == "Dead" {
            return Err(refused(group, missing));
        }
        Ok(description(described, coordinator))
    }

    /// Deletes groups that have no members, with their offsets.
    pub async fn delete_groups<S: AsRef<str>>(
        &self,
        groups: impl IntoIterator<Item = S>,
    ) -> Result<Outcomes<String, ()>, AdminError> {
        let mut outcomes = Vec::new();
        for group in groups {
            let group = group.as_ref();
            let request = DeleteGroupsRequest {
                groups_names: vec![group.into()],
            };
            let deleted = self
                .of_coordinator(group, &request, |response| {
                    response
                        .results
                        .into_iter()
                        .next()
                        .map_or(Ok(()), |result| {
                            Refusal::check(result.error_code, result.error_message)
                        })
                })
                .await;
            outcomes.push((group.to_owned(), refusal_of(deleted.map(|_| ()))?));
        }
        Ok(outcomes)
    }

    pub(crate) async fn fetch_group_offsets(
        &self,
        group: &str,
        member: Option<&offsets::Committer>,
        partitions: Option<&[TopicPartition]>,
        pending: offsets::PendingOffsetPolicy,
    ) -> Result<BTreeMap<TopicPartition, GroupOffset>, AdminError> {
        let cluster = &self.cluster;
        let fetched = cluster.retrying(
            cluster.api_deadline(),
            offsets::OffsetsError::is_retriable,
            || async {
                // A client that only watches offsets has no other way to learn that their coordinator is fenced.
                if cluster.metadata().generation > 0 && cluster.is_stale() {
                    cluster
                        .refresh(Topics::None, /* allow_auto_topic_creation */ false)
                        .await?;
                }
                offsets::fetch(cluster, group, member, partitions, pending).await
            },
        );
        fetched
            .await
            .map(|fetched| fetched.offsets)
            .map_err(|error| offsets_error(group, error))
    }

    /// Asks a group's coordinator, and retries after retriable errors. Returns the coordinator's id
    /// and the result of `check`.
    pub(super) async fn of_coordinator<R: Request, T>(
        &self,
        group: &str,
        request: &R,
        check: impl Fn(R::Response<'static>) -> Result<T, Refusal>,
    ) -> Result<(i32, T), AdminError> {
        self.cluster
            .retrying(
                self.cluster.api_deadline(),
                AdminError::is_retriable,
                || async {
                    let coordinator = self.cluster.group_coordinator(group).await?;
                    let checked = check(coordinator.side_connection().await?.call(request).await?);
                    let node = coordinator.node;
                    coordinator.answered(
                        checked
                            .as_ref()
                            .err()
                            .map_or(ErrorCode::NONE, |refusal| refusal.code),
                    );
                    Ok((node, checked.map_err(|refusal| refused(group, refusal))?))
                },
            )
            .await
    }
}

fn refused(group: &str, refusal: Refusal) -> AdminError {
    AdminError::refused(format!("group `{group}`"), refusal)
}

fn refusal_of(result: Result<(), AdminError>) -> Result<Result<(), Refusal>, AdminError> {
    match result {
        Ok(()) => Ok(Ok(())),
        Err(AdminError::Refused { refusal, .. }) => Ok(Err(refusal)),
        Err(error) => Err(error),
    }
}

fn offsets_error(group: &str, error: offsets::OffsetsError) -> AdminError {
    match error {
        offsets::OffsetsError::Request(error) => error.into(),
        offsets::OffsetsError::Refused(code) => refused(
            group,
            Refusal {
                code,
                message: None,
            },
        ),
    }
}

fn description(group: DescribedGroup<'_>, coordinator: i32) -> GroupDescription {
    let is_consumer = group.protocol_type == subscription::PROTOCOL_TYPE;
    GroupDescription {
        id: group.group_id.into_owned(),
        state: group.group_state.into_owned(),
        protocol_type: group.protocol_type.into_owned(),
        assignor: group.protocol_data.into_owned(),
        coordinator,
        members: group
            .members
            .into_iter()
            .map(|described| member(described, is_consumer))
            .collect(),
    }
}

fn member(member: DescribedGroupMember<'_>, is_consumer: bool) -> GroupMember {
    // Metadata that cannot be decoded belongs to another program, and is no error.
    let subscribed = if is_consumer {
        subscription::decode_subscription(&member.member_metadata).ok()
    } else {
        None
    };
    let assigned = if is_consumer {
        subscription::decode_assignment(&member.member_assignment).ok()
    } else {
        None
    };
    GroupMember {
        id: member.member_id.into_owned(),
        instance_id: super::owned(member.group_instance_id),
        client_id: member.client_id.into_owned(),
        client_host: member.client_host.into_owned(),
        subscribed_topics: subscribed.map(|member| member.topics).unwrap_or_default(),
        assignment: assigned.unwrap_or_default(),
    }
}
