//! Copies the state of share groups: their start offsets, and the later records that are finished or were delivered.
//!
//! The rules are those of committed offsets. No state reaches beyond the copy's end, a group with members on the target
//! is left alone, and one that is only ahead there goes back only after a change on the source.
//!
//! A *copy* is the topic in the target cluster that mirrors a topic of the source cluster. A `Carried` state is the
//! part that is copied: it has no locks and no waits.

use std::collections::BTreeMap;
use std::convert::Infallible;

use klamm_backlog::shares::{self, Carried, Destination, PartitionState, States};
use klamm_client::{AdminError, ErrorCode, TopicPartition};
use tokio::time::sleep;

use super::offsets::Ends;
use crate::Mirror;
use crate::cluster::groups::{Commit, Group};
use crate::cluster::site::{PartitionView, Site};
use crate::error::{Context, Error};
use crate::limits::SHARES_INTERVAL_MIN;

/// A group's states as the source last had them.
type SourceStates = BTreeMap<TopicPartition, Carried>;

/// How a group's state in a copy differs from that in its source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Gap {
    /// The finished records that the target would deliver again, and that a mirror can tell it of.
    pub(crate) missing: i64,
    /// Those, and the ones that the source counts without naming them.
    pub(crate) repeated: i64,
    pub(crate) is_copied: bool,
    /// Whether the target has finished records that the source has not.
    pub(crate) is_ahead: bool,
    /// Whether a write would bring the target closer to the source.
    is_behind: bool,
}

impl Gap {
    pub(crate) fn of(
        source: &PartitionState,
        copy: Option<&PartitionState>,
        end_offset: i64,
    ) -> Self {
        let whole = source.carried();
        let wanted = whole.up_to(end_offset);
        let stored = copy.map_or_else(|| Carried::new(0, []), PartitionState::carried);
        let missing = wanted.count_repeated_by(&stored);

        // A source that names no ranges may have finished these too. Its start offset even falls back, from its end
        // to the stored one, when a new record arrives.
        let surplus = stored.count_repeated_by(&whole);
        let unnamed = source.unnamed_finished_count;

        let differs = match copy {
            Some(copy) if copy.is_detailed => stored != wanted,
            Some(_) => stored.start_offset() < wanted.start_offset(),
            None => true,
        };
        Self {
            missing,
            repeated: missing + (unnamed - surplus).max(0),
            is_copied: copy.is_some(),
            is_ahead: surplus > unnamed,
            is_behind: differs && (surplus == 0 || missing > 0),
        }
    }
}

impl Site {
    /// Returns a share group's state in these partitions; none if this principal may not describe the group.
    pub(crate) async fn share_states(
        &self,
        group: &str,
        is_wanted: impl Fn(&TopicPartition) -> bool,
    ) -> Result<States, Error> {
        match shares::read(&self.admin, group).await {
            Err(error) if code_of(&error) == Some(ErrorCode::GROUP_AUTHORIZATION_FAILED) => {
                Ok(States::new())
            }
            read => {
                let mut states = read.context(self.name())?;
                states.retain(|partition, _| is_wanted(partition));
                Ok(states)
            }
        }
    }

    async fn write_shares(&self, group: &str, states: &[Destination]) -> Result<Commit, Error> {
        match shares::write(&self.admin, group, states).await {
            Err(error) if code_of(&error) == Some(ErrorCode::NON_EMPTY_GROUP) => {
                Ok(Commit::HasMembers)
            }
            written => written.map(|_| Commit::Stored).context(self.name()),
        }
    }
}

impl Mirror {
    pub(crate) async fn follow_share_groups(&self) -> Infallible {
        let mut seen = BTreeMap::new();
        loop {
            sleep(self.flow.settings.offsets_interval.max(SHARES_INTERVAL_MIN)).await;
            // The copies' epochs are those from before the states are read, so a promotion in between fences them.
            let ends = self.ends();
            if !ends.is_empty() {
                let outcome = self.follow_once(&mut seen, &ends).await;
                self.progress.note("copying share groups", outcome);
            }
        }
    }

    async fn follow_once(
        &self,
        seen: &mut BTreeMap<String, SourceStates>,
        ends: &Ends,
    ) -> Result<(), Error> {
        let names = self.share_groups.lock().clone();
        let mut earlier = std::mem::take(seen);
        let mut outcome = Ok(());
        for name in names {
            let mut states = earlier.remove(&name).unwrap_or_default();
            outcome = outcome.and(self.copy_share_group(&name, &mut states, ends).await);
            seen.insert(name, states);
        }
        outcome
    }

    /// Copies the states of the share groups among these once.
    pub(crate) async fn copy_share_groups(
        &self,
        groups: &[Group],
        ends: &Ends,
    ) -> Result<(), Error> {
        let mut outcome = Ok(());
        for group in groups {
            if group.is_share_group && self.flow.groups.allows(&group.name) {
                outcome = outcome.and(
                    self.copy_share_group(&group.name, &mut SourceStates::new(), ends)
                        .await,
                );
            }
        }
        outcome
    }

    /// Writes a group's states to the target where they are due. `ends` has the copied partitions with their
    /// committed ends.
    async fn copy_share_group(
        &self,
        group: &str,
        seen: &mut SourceStates,
        ends: &Ends,
    ) -> Result<(), Error> {
        let is_copied = |partition: &TopicPartition| ends.contains_key(partition);
        let sources = self.source.share_states(group, is_copied).await?;
        if sources.is_empty() {
            return Ok(());
        }
        let copies = self.target.share_states(group, is_copied).await?;

        let mut due = Vec::new();
        for (partition, source) in &sources {
            let (view, end_offset) = &ends[partition];
            let gap = Gap::of(source, copies.get(partition), *end_offset);
            let state = source.carried();
            let is_fresh = seen.get(partition).is_some_and(|earlier| *earlier != state);
            if gap.is_behind || gap.is_ahead && is_fresh {
                due.push(destination(view, state.up_to(*end_offset)));
            }
        }
        // A group with members on the target refuses the write, which is no error here.
        self.target.write_shares(group, &due).await?;

        // A change stays fresh until the target has answered its write.
        *seen = sources
            .into_iter()
            .map(|(partition, state)| (partition, state.carried()))
            .collect();
        Ok(())
    }

    /// Cuts a group's states on the target back to these ends. They would skip the records to come.
    pub(crate) async fn pull_back_share_group(
        &self,
        group: &str,
        ends: &Ends,
    ) -> Result<(), Error> {
        let is_copied = |partition: &TopicPartition| ends.contains_key(partition);
        let mut beyond = Vec::new();
        for (partition, state) in self.target.share_states(group, is_copied).await? {
            let (view, end_offset) = &ends[&partition];
            let state = state.carried();
            let inside = state.up_to(*end_offset);
            if inside != state {
                beyond.push(destination(view, inside));
            }
        }

        match self.target.write_shares(group, &beyond).await? {
            Commit::Stored => Ok(()),
            Commit::HasMembers => Err(Error::new(format!(
                "share group {group} has read beyond the end of a mirrored partition; stop its members in {}",
                self.target.name()
            ))),
        }
    }

    /// Compares a share group in each of its partitions that has one of these ends.
    pub(crate) async fn share_gaps(
        &self,
        group: &str,
        end_of: &dyn Fn(&TopicPartition) -> Option<i64>,
    ) -> Result<BTreeMap<TopicPartition, Gap>, Error> {
        let is_copied = |partition: &TopicPartition| end_of(partition).is_some();
        // The target comes first, so that it does not seem ahead of a source that goes on meanwhile.
        let copies = self.target.share_states(group, is_copied).await?;
        let sources = self.source.share_states(group, is_copied).await?;

        let gaps = sources.into_iter().filter_map(|(partition, source)| {
            let gap = Gap::of(&source, copies.get(&partition), end_of(&partition)?);
            Some((partition, gap))
        });
        Ok(gaps.collect())
    }
}

fn destination(view: &PartitionView, state: Carried) -> Destination {
    Destination::new(view.name.clone(), state).of_mirror(view.topic_id, view.mirror_epoch)
}

fn code_of(error: &klamm_backlog::Error) -> Option<ErrorCode> {
    match error {
        klamm_backlog::Error::Admin(AdminError::Refused { refusal, .. }) => Some(refusal.code),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use klamm_backlog::shares::{Range, Standing};

    use super::*;

    /// The record at the start offset is unfinished, and the later ones are finished up to `last_finished`.
    fn detailed(start_offset: i64, last_finished: i64) -> PartitionState {
        let mut state = PartitionState::default();
        state.start_offset = start_offset;
        state.is_detailed = true;
        if last_finished > start_offset {
            state.ranges = vec![Range::new(
                start_offset + 1,
                last_finished,
                Standing::Finished,
                0,
            )];
        }
        state
    }

    #[test]
    fn a_copy_follows_up_to_its_end_unless_it_has_finished_more() {
        let source = detailed(0, 99);
        let behind = Gap::of(&source, Some(&detailed(0, 9)), 50);
        assert!(behind.is_behind && behind.missing == 40, "{behind:?}");
        let level = Gap::of(&source, Some(&detailed(0, 49)), 50);
        assert!(
            !level.is_behind && !level.is_ahead && level.repeated == 0,
            "{level:?}"
        );
        let ahead = Gap::of(&source, Some(&detailed(50, 0)), 50);
        assert!(!ahead.is_behind && ahead.is_ahead, "{ahead:?}");
        assert!(Gap::of(&detailed(0, 0), None, 50).is_behind);
    }

    #[test]
    fn a_source_that_only_counts_its_finished_records_tells_how_many_repeat() {
        let mut source = PartitionState::default();
        source.start_offset = 10;
        source.unnamed_finished_count = 30;
        let level = Gap::of(&source, Some(&detailed(10, 0)), 50);
        assert!(
            !level.is_behind && level.missing == 0 && level.repeated == 30,
            "{level:?}"
        );

        // The copy was made while the source had finished all of its 40 records.
        let earlier = Gap::of(&source, Some(&detailed(40, 0)), 50);
        assert!(
            !earlier.is_behind && !earlier.is_ahead && earlier.repeated == 0,
            "{earlier:?}"
        );
    }
}
