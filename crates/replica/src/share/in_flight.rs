//! The records of a share partition that are neither finished nor untouched, as runs of equal state.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::record_state::RecordState;

/// Consecutive offsets with one state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) last: i64,
    pub(super) state: RecordState,
    pub(super) delivery_count: i16,
    /// The member that has acquired the records. It is kept until the next state is stored, so that
    /// the change can be undone.
    pub(super) holder: Option<Holder>,
    /// The write that stores the state; until then the state is provisional.
    pub(super) write: Option<u64>,
    /// How many records were acquired together with these at first.
    pub(super) acquired_with: i64,
    /// The end of the back-off. Only available records have one, and they are not delivered while they do.
    pub(super) waits_until_ms: Option<i64>,
}

/// A member and its acquisition lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Holder {
    pub(super) member_id: Arc<str>,
    pub(super) lock_deadline_ms: i64,
}

impl Run {
    /// A run that nobody holds.
    pub(super) fn free(first: i64, last: i64, state: RecordState, delivery_count: i16) -> Self {
        Self {
            last,
            state,
            delivery_count,
            holder: None,
            write: None,
            acquired_with: last - first + 1,
            waits_until_ms: None,
        }
    }

    pub(super) fn is_available(&self) -> bool {
        self.state == RecordState::Available
            && self.write.is_none()
            && self.waits_until_ms.is_none()
    }

    pub(super) fn is_acquired(&self) -> bool {
        self.state == RecordState::Acquired && self.write.is_none()
    }

    /// `None` unless a member holds the records.
    pub(super) fn lock_deadline_ms(&self) -> Option<i64> {
        let holder = self.holder.as_ref()?;
        if self.is_acquired() {
            Some(holder.lock_deadline_ms)
        } else {
            None
        }
    }

    pub(super) fn is_held_by(&self, member_id: &str) -> bool {
        self.is_acquired()
            && self
                .holder
                .as_ref()
                .is_some_and(|holder| &*holder.member_id == member_id)
    }

    /// Whether the start offset may pass the records.
    pub(super) fn is_finished(&self) -> bool {
        self.state.is_terminal() && self.write.is_none()
    }
}

/// All runs by their first offset. They never overlap; offsets between them are not in the log.
#[derive(Debug, Default)]
pub(super) struct InFlight {
    runs: BTreeMap<i64, Run>,
}

impl InFlight {
    pub(super) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    pub(super) fn run_count(&self) -> usize {
        self.runs.len()
    }

    pub(super) fn insert(&mut self, first: i64, run: Run) {
        debug_assert!(first <= run.last, "a run has at least one offset");
        self.runs.insert(first, run);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (i64, &Run)> {
        self.runs.iter().map(|(first, run)| (*first, run))
    }

    pub(super) fn first(&self) -> Option<(i64, &Run)> {
        self.iter().next()
    }

    pub(super) fn last_offset(&self) -> Option<i64> {
        self.runs.last_key_value().map(|(_, run)| run.last)
    }

    /// Returns the last run that begins below `offset`.
    pub(super) fn before(&self, offset: i64) -> Option<(i64, &Run)> {
        self.runs
            .range(..offset)
            .next_back()
            .map(|(first, run)| (*first, run))
    }

    /// Returns the first run that begins above `offset`.
    pub(super) fn after(&self, offset: i64) -> Option<&Run> {
        self.runs.range(offset + 1..).next().map(|(_, run)| run)
    }

    /// Joins finished runs that follow each other. Returns the number of offsets between them, which are not in
    /// the log and count as finished from now on.
    pub(super) fn merge_finished(&mut self) -> i64 {
        let mut absorbed = Vec::new();
        let mut offsets_between = 0;
        let mut previous: Option<&mut Run> = None;
        for (first, run) in &mut self.runs {
            match &mut previous {
                Some(previous) if run.is_finished() => {
                    offsets_between += first - previous.last - 1;
                    previous.last = run.last;
                    absorbed.push(*first);
                }
                _ => previous = run.is_finished().then_some(run),
            }
        }

        for first in absorbed {
            self.runs.remove(&first);
        }
        offsets_between
    }

    /// The runs that hold offsets of `first..=last`, each cut to that range.
    pub(super) fn within(&self, first: i64, last: i64) -> impl Iterator<Item = (i64, i64, &Run)> {
        let from = self.floor(first);
        let runs = self.runs.range(from..=last.max(from));
        runs.map(move |(start, run)| ((*start).max(first), run.last.min(last), run))
            .filter(|(start, end, _)| start <= end)
    }

    /// Returns the runs of `first..=last` for a change. Runs that cross its bounds are split first.
    pub(super) fn isolate(
        &mut self,
        first: i64,
        last: i64,
    ) -> impl Iterator<Item = (i64, &mut Run)> {
        self.split_at(first);
        self.split_at(last + 1);
        self.runs
            .range_mut(first..=last.max(first))
            .map(|(first, run)| (*first, run))
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (i64, &mut Run)> {
        self.runs.iter_mut().map(|(first, run)| (*first, run))
    }

    /// Drops everything below `offset` and returns it.
    pub(super) fn take_below(&mut self, offset: i64) -> impl Iterator<Item = (i64, Run)> + use<> {
        self.split_at(offset);
        let kept = self.runs.split_off(&offset);
        std::mem::replace(&mut self.runs, kept).into_iter()
    }

    /// Takes the first run out if it is finished.
    pub(super) fn pop_finished(&mut self) -> Option<(i64, Run)> {
        let first = self
            .runs
            .first_entry()
            .filter(|first| first.get().is_finished())?;
        Some(first.remove_entry())
    }

    /// The first offset of the run that holds `offset`, or `offset` itself.
    fn floor(&self, offset: i64) -> i64 {
        let before = self.runs.range(..=offset).next_back();
        before
            .filter(|(_, run)| run.last >= offset)
            .map_or(offset, |(first, _)| *first)
    }

    fn split_at(&mut self, offset: i64) {
        let first = self.floor(offset);
        if first < offset
            && let Some(run) = self.runs.get_mut(&first)
        {
            let rest = run.clone();
            run.last = offset - 1;
            self.runs.insert(offset, rest);
        }
    }
}
