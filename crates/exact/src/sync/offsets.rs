//! Copies the committed offsets of groups.
//!
//! An offset beyond the copy's end is committed as that end, and follows as records arrive. An offset on the
//! target goes back only after a new commit on the source, so a group may move to the target early.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster.

use std::collections::BTreeMap;
use std::convert::Infallible;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use klamm_client::{GroupOffset, TopicPartition};
use klamm_protocol::Uuid;
use tokio::time::{Instant, sleep};

use crate::Mirror;
use crate::cluster::groups::{Commit, Offsets};
use crate::cluster::site::PartitionView;
use crate::error::{Context, Error};
use crate::limits::{CONCURRENCY_MAX, OFFSETS_RECHECK};

/// Copies with their committed ends.
pub(crate) type Ends = BTreeMap<TopicPartition, (PartitionView, i64)>;

#[derive(Default)]
struct FollowedGroup {
    source_coordinator: Option<i32>,
    target_coordinator: Option<i32>,
    partitions: BTreeMap<TopicPartition, SourceOffset>,
}

/// An offset as the source last had it. It outlives the source, because its records may still be in flight.
struct SourceOffset {
    /// The copy's topic id and mirror epoch before the offset was read.
    copy: (Uuid, i32),
    offset: GroupOffset,
    /// Whether it was committed while the mirror watched, and is not on the target yet.
    is_fresh: bool,
    /// The offset that was last brought to the target, and when.
    applied: Option<(i64, Instant)>,
}

impl Mirror {
    pub(crate) async fn follow_offsets(&self) -> Infallible {
        let mut groups = BTreeMap::new();
        let mut list_at = Instant::now();
        loop {
            let began = Instant::now();
            let before = self.ends();
            if !before.is_empty() {
                let read = self.read_offsets(&mut groups, &before).await;
                self.progress.note("reading group offsets", read);
                self.progress.note(
                    "committing group offsets",
                    self.apply_offsets(&mut groups).await,
                );
                if list_at <= began {
                    self.progress
                        .note("listing groups", self.find_groups(&mut groups).await);
                    list_at = Instant::now() + self.flow.settings.groups_interval;
                }
            }
            sleep(self.flow.settings.offsets_interval).await;
        }
    }

    pub(crate) fn ends(&self) -> Ends {
        let all = self.progress.all().into_iter();
        all.filter_map(|(route, standing)| {
            Some((route.name().clone(), (route.copy, standing.end_offset?)))
        })
        .collect()
    }

    /// Lists the source's groups, and updates `groups` and the mirror's share groups. A broker's failure is
    /// returned only after the other brokers' lists are applied.
    async fn find_groups(&self, groups: &mut BTreeMap<String, FollowedGroup>) -> Result<(), Error> {
        let cluster = self
            .source
            .admin
            .describe_cluster(/* include_fenced */ false)
            .await
            .context(self.source.name())?;
        let lists = join_all(
            cluster
                .brokers
                .iter()
                .map(|node| self.source.list_groups(node.broker.id)),
        )
        .await;

        // A group is forgotten only if every broker has answered without it.
        let is_complete = lists.iter().all(Result::is_ok);
        let mut share_groups = self.share_groups.lock();
        if is_complete {
            share_groups.clear();
            for group in groups.values_mut() {
                group.source_coordinator = None;
            }
        }

        let listed = lists.iter().flatten().flatten();
        for group in listed.filter(|group| self.flow.groups.allows(&group.name)) {
            if group.is_share_group {
                // A share group has no committed offsets. Another task copies its state.
                share_groups.insert(group.name.clone());
            } else {
                let followed = groups.entry(group.name.clone()).or_default();
                followed.source_coordinator = Some(group.coordinator);
            }
        }
        groups.retain(|_, group| !is_complete || group.source_coordinator.is_some());
        lists.into_iter().try_for_each(|list| list.map(drop))
    }

    /// Reads all offsets with one request to each coordinator. One that fails is left out until the next listing.
    async fn read_offsets(
        &self,
        groups: &mut BTreeMap<String, FollowedGroup>,
        copies: &Ends,
    ) -> Result<(), Error> {
        let mut names: BTreeMap<i32, Vec<String>> = BTreeMap::new();
        // A group's coordinator is taken here, and put back only if it answers for the group.
        for (name, group) in groups.iter_mut() {
            if let Some(coordinator) = group.source_coordinator.take() {
                names.entry(coordinator).or_default().push(name.clone());
            }
        }

        let fetches = names.iter().map(|(coordinator, names)| {
            self.source
                .fetch_offsets(*coordinator, names, /* require_stable */ false)
        });
        let mut outcome = Ok(());
        for (coordinator, fetched) in names.keys().zip(join_all(fetches).await) {
            let fetched = match fetched {
                Ok(fetched) => fetched,
                Err(error) => {
                    outcome = Err(error);
                    continue;
                }
            };
            for (name, offsets) in fetched {
                // A group is missing only if the broker answers for one that was not asked for.
                let Some(group) = groups.get_mut(&name) else {
                    continue;
                };
                group.source_coordinator = Some(*coordinator);
                outcome = outcome.and(offsets.map(|offsets| group.see(offsets, copies)));
            }
        }
        outcome
    }

    async fn apply_offsets(
        &self,
        groups: &mut BTreeMap<String, FollowedGroup>,
    ) -> Result<(), Error> {
        let ends = self.ends();
        let applying =
            stream::iter(groups).map(|(name, group)| self.apply_group(name, group, &ends));
        let outcomes: Vec<_> = applying.buffer_unordered(CONCURRENCY_MAX).collect().await;
        outcomes.into_iter().collect()
    }

    /// Commits a group's due offsets on the target. Partitions that are not in `ends` are not being copied, and are
    /// left out.
    async fn apply_group(
        &self,
        name: &str,
        group: &mut FollowedGroup,
        ends: &Ends,
    ) -> Result<(), Error> {
        let known = group
            .partitions
            .iter_mut()
            .filter_map(|(partition, seen)| Some((seen, ends.get(partition)?)));
        let due: Vec<_> = known
            .filter(|(seen, (view, end))| seen.is_due(view, *end))
            .collect();
        if due.is_empty() {
            return Ok(());
        }

        // The coordinator is put back only on success, so that it is looked up again after a failure.
        let coordinator = match group.target_coordinator.take() {
            Some(known) => known,
            None => self.target.coordinator(name).await?,
        };
        let stored = self.target.offsets_of(coordinator, name).await?;
        let commits = due.iter().filter_map(|(seen, (view, end))| {
            Some((
                view.clone(),
                to_commit(&seen.offset, seen.is_fresh, *end, stored.get(&view.name))?,
            ))
        });
        self.target
            .commit(coordinator, name, &commits.collect::<Vec<_>>())
            .await?;

        // A group with members on the target refuses the commit, which is no error. Its offsets count as applied
        // too, until they change or `OFFSETS_RECHECK` has passed.
        for (seen, (_, end)) in due {
            seen.is_fresh = false;
            seen.applied = Some((seen.offset.offset.min(*end), Instant::now()));
        }
        group.target_coordinator = Some(coordinator);
        Ok(())
    }

    /// Copies all offsets once, those of transactions that have just ended included.
    pub(crate) async fn copy_offsets(
        &self,
        source_brokers: &[i32],
        ends: &Ends,
    ) -> Result<(), Error> {
        // Stable offsets are asked for below, group by group, so that one open transaction does not fail all.
        let mut groups = self
            .source
            .groups(source_brokers, /* require_stable */ false)
            .await?;
        let shares = self.copy_share_groups(&groups, ends).await;
        groups.retain(|group| {
            self.flow.groups.allows(&group.name)
                && group
                    .offsets
                    .keys()
                    .any(|partition| ends.contains_key(partition))
        });

        let copying = stream::iter(groups).map(async |group| {
            let mut stable = self
                .source
                .fetch_offsets(
                    group.coordinator,
                    std::slice::from_ref(&group.name),
                    /* require_stable */ true,
                )
                .await?;
            let stable = stable
                .remove(&group.name)
                .ok_or_else(|| self.source.silent())?;
            // Without stable offsets the listed ones are copied, and the error is still returned for a retry.
            let mut followed = FollowedGroup::default();
            followed.see(stable.clone().unwrap_or(group.offsets), ends);
            self.apply_group(&group.name, &mut followed, ends)
                .await
                .and(stable.map(drop))
        });
        let outcomes: Vec<_> = copying.buffer_unordered(CONCURRENCY_MAX).collect().await;
        outcomes.into_iter().chain([shares]).collect()
    }

    /// Sets the target's offsets that lie beyond these ends back to them. They would skip the records to come.
    pub(crate) async fn pull_back_offsets(
        &self,
        target_brokers: &[i32],
        ends: &Ends,
    ) -> Result<(), Error> {
        for group in self
            .target
            .groups(target_brokers, /* require_stable */ false)
            .await?
        {
            if group.is_share_group {
                self.pull_back_share_group(&group.name, ends).await?;
                continue;
            }

            let beyond = group.offsets.iter().filter_map(|(partition, stored)| {
                let (view, end) = ends
                    .get(partition)
                    .filter(|(_, end)| stored.offset > *end)?;
                Some((view.clone(), GroupOffset::new(*end)))
            });
            let beyond: Vec<_> = beyond.collect();

            if self
                .target
                .commit(group.coordinator, &group.name, &beyond)
                .await?
                == Commit::HasMembers
            {
                let group = group.name;
                let site = self.target.name();
                // An empty commit always counts as stored, so there is a first entry.
                let (view, end) = &beyond[0];
                return Err(Error::new(format!(
                    "group {group} has read {} beyond offset {}, where the mirrored log ends; stop its \
                     members in {site}",
                    view.name, end.offset
                )));
            }
        }
        Ok(())
    }
}

impl FollowedGroup {
    /// Replaces the known offsets by those just read from the source, and marks the changed ones as fresh.
    fn see(&mut self, offsets: Offsets, copies: &Ends) {
        let mut before = std::mem::take(&mut self.partitions);
        for (partition, offset) in offsets {
            let Some((view, _)) = copies.get(&partition) else {
                continue;
            };
            let copy = (view.topic_id, view.mirror_epoch);
            let seen = match before.remove(&partition).filter(|seen| seen.copy == copy) {
                Some(seen) if seen.offset == offset => seen,
                earlier => SourceOffset {
                    copy,
                    offset,
                    is_fresh: earlier.is_some(),
                    applied: None,
                },
            };
            self.partitions.insert(partition, seen);
        }
    }
}

impl SourceOffset {
    fn is_due(&self, view: &PartitionView, end_offset: i64) -> bool {
        let wanted = self.offset.offset.min(end_offset);
        self.copy == (view.topic_id, view.mirror_epoch)
            && self
                .applied
                .is_none_or(|(applied, at)| applied != wanted || at.elapsed() > OFFSETS_RECHECK)
    }
}

/// Returns the offset to commit on the target, if the stored one has to change.
fn to_commit(
    source: &GroupOffset,
    is_fresh: bool,
    end_offset: i64,
    stored: Option<&GroupOffset>,
) -> Option<GroupOffset> {
    // Metadata describes its own offset, not an earlier one.
    let wanted = if source.offset <= end_offset {
        source.clone()
    } else {
        GroupOffset::new(end_offset)
    };
    let replaces = |stored: &GroupOffset| {
        wanted.offset > stored.offset
            || is_fresh && source.offset <= stored.offset && source != stored
    };
    stored.is_none_or(replaces).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_stay_within_the_copy_and_go_back_only_with_the_source() {
        let cases = [
            ("a first offset", 5, false, None, Some(5)),
            ("beyond the copy", 15, false, Some(5), Some(10)),
            ("unchanged", 5, true, Some(5), None),
            ("the group has moved to the target", 5, false, Some(8), None),
            (
                "the group was reset on the source",
                5,
                true,
                Some(8),
                Some(5),
            ),
            ("another mirror has copied more", 15, true, Some(12), None),
        ];
        for (case, source, is_fresh, stored, expected) in cases {
            let commit = to_commit(
                &GroupOffset::new(source),
                is_fresh,
                10,
                stored.map(GroupOffset::new).as_ref(),
            );
            assert_eq!(commit.map(|it| it.offset), expected, "{case}");
        }
    }
}
