//! Requests about groups and their committed offsets, without retries.
//!
//! A `Site` is one of a mirror's two clusters. A *copy* is the topic in the target cluster that mirrors a topic of
//! the source cluster. Its *mirror epoch* rises whenever its role changes, as when it is made writable.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{GroupOffset, TopicPartition};
use klamm_metadata::mirror_progress::GROUP_PREFIX;
use klamm_protocol::ErrorCode;
use klamm_protocol::extensions::MirrorCommitRequest;
use klamm_protocol::extensions::mirror_commit_request::{PartitionOffset, TopicOffsets};
use klamm_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use klamm_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use klamm_protocol::messages::{ListGroupsRequest, OffsetFetchRequest};

use super::requests::by_topic;
use super::site::{PartitionView, Site};
use crate::error::{Context, Error};

/// The last version of OffsetFetch that names topics.
const OFFSET_FETCH_BY_NAME: i16 = 9;

pub(crate) type Offsets = BTreeMap<TopicPartition, GroupOffset>;

/// A group with its committed offsets.
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) coordinator: i32,
    pub(crate) has_members: bool,
    pub(crate) is_share_group: bool,
    pub(crate) offsets: Offsets,
}

/// The outcome of a commit that reached its coordinator.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Commit {
    Stored,
    /// Only its members commit for a group that has some.
    HasMembers,
}

impl Site {
    /// Returns the groups of one coordinator, without their offsets.
    pub(crate) async fn list_groups(&self, coordinator: i32) -> Result<Vec<Group>, Error> {
        let connection = self.connection(Some(coordinator)).await?;
        let response = connection
            .call(&ListGroupsRequest::default())
            .await
            .context(self.name())?;
        self.check(response.error_code)?;
        let listed = response
            .groups
            .into_iter()
            .filter(|group| !group.group_id.starts_with(GROUP_PREFIX));
        let groups = listed.map(|group| Group {
            has_members: !matches!(&*group.group_state, "Empty" | "Dead"),
            is_share_group: group.protocol_type == "share",
            name: group.group_id.into_owned(),
            coordinator,
            offsets: Offsets::new(),
        });
        Ok(groups.collect())
    }

    /// Returns all groups of these brokers. With `require_stable` an open transaction's offsets are an error.
    pub(crate) async fn groups(
        &self,
        brokers: &[i32],
        require_stable: bool,
    ) -> Result<Vec<Group>, Error> {
        let mut all = Vec::new();
        for broker in brokers {
            let mut groups = self.list_groups(*broker).await?;
            let names: Vec<_> = groups
                .iter()
                .filter(|group| !group.is_share_group)
                .map(|group| group.name.clone())
                .collect();
            let mut fetched = self.fetch_offsets(*broker, &names, require_stable).await?;
            for group in &mut groups {
                group.offsets = fetched.remove(&group.name).transpose()?.unwrap_or_default();
            }
            all.extend(groups);
        }
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    pub(crate) async fn coordinator(&self, group: &str) -> Result<i32, Error> {
        self.admin
            .find_group_coordinator(group)
            .await
            .context(self.name())
    }

    pub(crate) async fn offsets_of(&self, coordinator: i32, group: &str) -> Result<Offsets, Error> {
        let mut fetched = self
            .fetch_offsets(
                coordinator,
                &[group.to_owned()],
                /* require_stable */ false,
            )
            .await?;
        fetched.remove(group).ok_or_else(|| self.silent())?
    }

    /// Returns all committed offsets of these groups, with one request. Each group may fail on its own.
    pub(crate) async fn fetch_offsets(
        &self,
        coordinator: i32,
        groups: &[String],
        require_stable: bool,
    ) -> Result<BTreeMap<String, Result<Offsets, Error>>, Error> {
        if groups.is_empty() {
            return Ok(BTreeMap::new());
        }

        let groups = groups.iter().map(|name| OffsetFetchRequestGroup {
            group_id: name.into(),
            topics: None,
            ..Default::default()
        });
        let request = OffsetFetchRequest {
            groups: groups.collect(),
            require_stable,
            ..Default::default()
        };

        let sent = self
            .connection(Some(coordinator))
            .await?
            .send(&request, OFFSET_FETCH_BY_NAME)
            .await;
        let frame = sent
            .context(self.name())?
            .response()
            .await
            .context(self.name())?;
        let response = frame
            .decode::<OffsetFetchRequest<'_>>()
            .context(self.name())?;

        let read = |group: &OffsetFetchResponseGroup<'_>| {
            let refused = |code| {
                Error::new(format!(
                    "{} returned {code} for group {}",
                    self.name(),
                    group.group_id
                ))
            };
            (group.group_id.to_string(), offsets(group).map_err(refused))
        };
        let mut offsets = BTreeMap::new();
        offsets.extend(response.groups.iter().map(read));
        Ok(offsets)
    }

    /// Commits offsets of copies. The target refuses those whose mirror epoch is stale, and stores the others
    /// without a leader epoch: the source's would make consumers suspect a truncation.
    pub(crate) async fn commit(
        &self,
        coordinator: i32,
        group: &str,
        offsets: &[(PartitionView, GroupOffset)],
    ) -> Result<Commit, Error> {
        if offsets.is_empty() {
            return Ok(Commit::Stored);
        }

        let partitions = offsets.iter().map(|(view, offset)| {
            let partition = PartitionOffset {
                index: view.name.partition,
                mirror_epoch: view.mirror_epoch,
                offset: offset.offset,
                metadata: offset.metadata.as_str().into(),
            };
            (view, partition)
        });
        let topics = by_topic(partitions, |view, partitions| TopicOffsets {
            topic_id: view.topic_id,
            partitions,
        });
        let request = MirrorCommitRequest {
            group_id: group.into(),
            topics,
        };

        let connection = self.connection(Some(coordinator)).await?;
        let response = connection.call(&request).await.context(self.name())?;
        let mut codes = response
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .map(|partition| partition.error_code);
        match codes.find(|code| code.is_error()).unwrap_or_default() {
            // The commit names no member, which a coordinator accepts only for an empty group.
            ErrorCode::UNKNOWN_MEMBER_ID => Ok(Commit::HasMembers),
            code => self
                .check(code)
                .map(|()| Commit::Stored)
                .context(format!("group {group}")),
        }
    }
}

fn offsets(group: &OffsetFetchResponseGroup<'_>) -> Result<Offsets, ErrorCode> {
    // A principal may list groups that it may not describe. Those are not mirrored.
    if !matches!(
        group.error_code,
        ErrorCode::GROUP_AUTHORIZATION_FAILED | ErrorCode::GROUP_ID_NOT_FOUND
    ) {
        group.error_code.check()?;
    }

    let mut offsets = Offsets::new();
    for topic in &group.topics {
        let name: Arc<str> = Arc::from(&*topic.name);
        for partition in &topic.partitions {
            partition.error_code.check()?;
            let metadata = partition.metadata.as_deref().unwrap_or_default().to_owned();
            let offset = GroupOffset {
                metadata,
                ..GroupOffset::new(partition.committed_offset)
            };
            let key = TopicPartition {
                topic: name.clone(),
                partition: partition.partition_index,
            };
            if offset.offset >= 0 {
                offsets.insert(key, offset);
            }
        }
    }
    Ok(offsets)
}
