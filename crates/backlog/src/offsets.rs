//! The offsets of partitions and of groups. Share groups have requests of their own, and look like any other
//! group here.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Admin, GroupOffset, IsolationLevel, OffsetSpec, Outcomes, TopicPartition};

use crate::error::all;
use crate::shares::{self, PROTOCOL_TYPE as SHARE};
use crate::{Error, Operation};

/// An offset for each partition.
pub type Offsets = BTreeMap<TopicPartition, i64>;

/// Looks up offsets that the caller will act on, so the refusal of one partition fails the call. A
/// partition is left out if it has no such offset, as for a time after its last record.
#[inline(never)]
pub fn look_up<'a>(
    admin: &'a Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: IsolationLevel,
) -> Operation<'a, Offsets> {
    let mut specs = BTreeMap::new();
    specs.extend(partitions.iter().map(|partition| (partition.clone(), spec)));
    Box::pin(async move {
        let listed = all(
            admin.list_offsets(&specs, isolation).await?,
            ToString::to_string,
        )?;
        let mut offsets = Offsets::new();
        offsets.extend(
            listed
                .into_iter()
                .filter_map(|(partition, listed)| Some((partition, listed.offset?))),
        );
        Ok(offsets)
    })
}

/// Looks up offsets that are only shown, so a partition that is refused is left out.
#[inline(never)]
pub fn known(
    admin: &Admin,
    partitions: Vec<TopicPartition>,
    spec: OffsetSpec,
) -> Operation<'_, Offsets> {
    Box::pin(async move {
        let specs: BTreeMap<_, _> = partitions
            .into_iter()
            .map(|partition| (partition, spec))
            .collect();
        let listed = admin
            .list_offsets(&specs, IsolationLevel::ReadUncommitted)
            .await?;
        Ok(listed
            .into_iter()
            .filter_map(|(partition, listed)| Some((partition, listed.ok()?.offset?)))
            .collect())
    })
}

/// A group whose offsets are looked at or changed.
#[derive(Clone, Copy)]
pub struct GroupOffsets<'a> {
    admin: &'a Admin,
    group: &'a str,
    is_share: bool,
}

impl<'a> GroupOffsets<'a> {
    /// Returns a group whose protocol type is known from a listing or a description.
    pub fn new(admin: &'a Admin, group: &'a str, protocol_type: &str) -> Self {
        Self {
            admin,
            group,
            is_share: protocol_type == SHARE,
        }
    }

    /// Looks up the group's kind. A group that does not exist yet counts as a consumer group.
    #[inline(never)]
    pub fn of(admin: &'a Admin, group: &'a str) -> Operation<'a, Self> {
        Box::pin(async move {
            let listed = admin.list_groups(&[], &[]).await?;
            let is_share = listed
                .iter()
                .any(|listing| listing.id == group && listing.kind.eq_ignore_ascii_case(SHARE));
            Ok(Self {
                admin,
                group,
                is_share,
            })
        })
    }

    /// Returns the partitions that the group has a state of, also those that it has yet to begin.
    #[inline(never)]
    pub fn progress(self) -> Operation<'a, BTreeMap<TopicPartition, Progress>> {
        Box::pin(async move {
            let mut progress = BTreeMap::new();
            if self.is_share {
                let summaries = self.admin.list_share_group_offsets(self.group).await?;
                // A stored start offset often names a finished record, whose age would pass for the group's lag.
                // The partitions' leaders know the first unfinished one. If they cannot be asked, the stored offset
                // stands.
                let states = shares::read(self.admin, self.group)
                    .await
                    .unwrap_or_default();
                for (partition, share) in summaries {
                    let first_unfinished = states.get(&partition).map(|state| state.start_offset);
                    progress.insert(
                        partition,
                        Progress {
                            offset: share.start_offset.max(first_unfinished),
                            share_lag: share.lag,
                        },
                    );
                }
            } else {
                for (partition, committed) in self
                    .admin
                    .list_group_offsets(self.group, /* partitions */ None)
                    .await?
                {
                    progress.insert(
                        partition,
                        Progress {
                            offset: Some(committed.offset),
                            share_lag: None,
                        },
                    );
                }
            }
            Ok(progress)
        })
    }

    /// Returns the committed offsets, or a share group's start offsets.
    #[inline(never)]
    pub fn list(self) -> Operation<'a, Offsets> {
        Box::pin(async move {
            let progress = self.progress().await?;
            let mut offsets = Offsets::new();
            offsets.extend(
                progress
                    .into_iter()
                    .filter_map(|(partition, progress)| Some((partition, progress.offset?))),
            );
            Ok(offsets)
        })
    }

    /// Sets offsets. The cluster refuses that while the group has members.
    #[inline(never)]
    pub fn alter(self, offsets: Offsets) -> Operation<'a, Outcomes<TopicPartition, ()>> {
        Box::pin(async move {
            if self.is_share {
                return Ok(self
                    .admin
                    .alter_share_group_offsets(self.group, &offsets)
                    .await?);
            }

            let mut commits = BTreeMap::new();
            commits.extend(
                offsets
                    .into_iter()
                    .map(|(partition, offset)| (partition, GroupOffset::new(offset))),
            );
            Ok(self.admin.alter_group_offsets(self.group, &commits).await?)
        })
    }

    /// Deletes offsets, and returns the outcomes by the name of the partition. A share group forgets whole
    /// topics only, so its outcomes are by topic.
    #[inline(never)]
    pub fn delete(self, partitions: &'a [TopicPartition]) -> Operation<'a, Outcomes<String, ()>> {
        Box::pin(async move {
            if !self.is_share {
                let outcomes = self
                    .admin
                    .delete_group_offsets(self.group, partitions)
                    .await?;
                return Ok(outcomes
                    .into_iter()
                    .map(|(name, outcome)| (name.to_string(), outcome))
                    .collect());
            }

            let mut topics = BTreeSet::new();
            topics.extend(
                partitions
                    .iter()
                    .map(|partition| partition.topic.to_string()),
            );
            // Deleting a topic's offsets must not take along a partition that the caller has not named.
            let mut known = self.progress().await?.into_keys();
            if let Some(spared) = known.find(|partition| {
                topics.contains(&*partition.topic) && !partitions.contains(partition)
            }) {
                return Err(Error::PartOfTopic(spared));
            }

            Ok(self
                .admin
                .delete_share_group_offsets(self.group, topics)
                .await?)
        })
    }
}

/// The progress of a group of any kind in a partition.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Progress {
    /// The committed offset; for a share group the first record that is not finished.
    pub offset: Option<i64>,
    /// Share groups finish records out of order, so only the broker knows their lag.
    share_lag: Option<i64>,
}

impl Progress {
    /// Returns the lag behind a partition's end offset. It is never negative, though the end may be older
    /// than the commit.
    pub fn lag(&self, end: Option<i64>) -> Option<i64> {
        self.share_lag
            .or_else(|| Some(end?.saturating_sub(self.offset?).max(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_the_distance_to_the_end_unless_the_broker_counts_it() {
        let lag = |offset, share_lag, end| Progress { offset, share_lag }.lag(end);
        assert_eq!(lag(Some(5), None, Some(18)), Some(13));
        assert_eq!(lag(Some(20), None, Some(18)), Some(0));
        assert_eq!(lag(Some(5), Some(2), Some(18)), Some(2));
        assert_eq!(
            (lag(None, None, Some(18)), lag(Some(5), None, None)),
            (None, None)
        );
    }
}
