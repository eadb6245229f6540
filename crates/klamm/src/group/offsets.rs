//! The offsets of a consumer group or a share group.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Admin, GroupOffset, Refusal, TopicPartition};

use crate::failure::Failure;

/// The kind of share groups, as they are listed.
const SHARE: &str = "share";

/// A group whose offsets are looked at or changed.
pub(super) struct GroupOffsets<'a> {
    admin: &'a Admin,
    group: &'a str,
    is_share: bool,
}

impl<'a> GroupOffsets<'a> {
    pub(super) async fn of(admin: &'a Admin, group: &'a str) -> Result<Self, Failure> {
        let listed = admin.list_groups(&[], &[]).await?;
        let is_share = listed.iter().any(|known| known.id == group && known.kind.eq_ignore_ascii_case(SHARE));
        Ok(Self { admin, group, is_share })
    }

    /// The committed offsets, or where a share group begins.
    pub(super) async fn list(&self) -> Result<BTreeMap<TopicPartition, GroupOffset>, Failure> {
        if !self.is_share {
            return Ok(self.admin.list_group_offsets(self.group, None).await?);
        }
        let offsets = self.admin.list_share_group_offsets(self.group).await?;
        let known =
            offsets.into_iter().filter_map(|(partition, offset)| Some((partition, offset.start_offset?)));
        Ok(known.map(|(partition, offset)| (partition, at(offset))).collect())
    }

    /// Returns the partitions that the group has a state of, also those that it has yet to begin.
    pub(super) async fn partitions(&self) -> Result<Vec<TopicPartition>, Failure> {
        match self.is_share {
            true => Ok(self.admin.list_share_group_offsets(self.group).await?.into_keys().collect()),
            false => Ok(self.list().await?.into_keys().collect()),
        }
    }

    pub(super) async fn alter(
        &self,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> Result<Vec<(TopicPartition, Result<(), Refusal>)>, Failure> {
        if !self.is_share {
            return Ok(self.admin.alter_group_offsets(self.group, offsets).await?);
        }
        let offsets = offsets.iter().map(|(partition, offset)| (partition.clone(), offset.offset)).collect();
        Ok(self.admin.alter_share_group_offsets(self.group, &offsets).await?)
    }

    /// A share group forgets whole topics only.
    pub(super) async fn delete(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<Vec<(String, Result<(), Refusal>)>, Failure> {
        if !self.is_share {
            let outcomes = self.admin.delete_group_offsets(self.group, partitions).await?;
            return Ok(outcomes
                .into_iter()
                .map(|(partition, outcome)| (partition.to_string(), outcome))
                .collect());
        }
        let topics: BTreeSet<&str> = partitions.iter().map(|partition| &*partition.topic).collect();
        let is_spared =
            |known: &TopicPartition| topics.contains(&*known.topic) && !partitions.contains(known);
        if let Some(spared) = self.partitions().await?.into_iter().find(is_spared) {
            return Err(Failure::new(format!(
                "a share group forgets whole topics only, and would forget {spared} too; name the topic without partitions"
            )));
        }
        Ok(self.admin.delete_share_group_offsets(self.group, topics).await?)
    }
}

fn at(offset: i64) -> GroupOffset {
    GroupOffset { offset, leader_epoch: None, metadata: String::new() }
}
