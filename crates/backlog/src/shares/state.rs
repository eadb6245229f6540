//! A share group's records in one partition, and the part of that which another cluster can take over.

use std::iter::Sum;

/// Where records stand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Standing {
    /// They were delivered before, and go to the next member that asks.
    Ready,
    /// A member holds them.
    Running,
    /// They wait for their next delivery.
    Waiting,
    /// They were given up, and are not in the dead-letter topic yet.
    Unwritten,
    /// They are never delivered again.
    Finished,
}

/// Consecutive records that stand alike.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Range {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// Where they stand.
    pub standing: Standing,
    /// How often they were delivered; 0 for finished records.
    pub delivery_count: i16,
    /// The time that is left of their wait.
    pub wait_ms: i64,
}

/// A share group's records in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionState {
    /// All records below it are finished.
    pub start_offset: i64,
    /// The high watermark.
    pub end_offset: i64,
    /// The later records that were delivered, in the order of their offsets.
    pub ranges: Vec<Range>,
    /// Whether the leader has named the ranges.
    pub is_detailed: bool,
    /// The finished records behind the start offset that no range names, since the leader does not name any.
    pub unnamed_finished_count: i64,
    /// Whether so many records are in flight that no new one is delivered.
    pub is_full: bool,
    /// Why the last attempt to write a dead letter has failed.
    pub dead_letter_problem: Option<String>,
    /// Retention has deleted the records below it, finished or not.
    pub log_start_offset: i64,
}

/// The unfinished records by where they stand. Transaction markers count as ready until a member has passed them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counts {
    /// The records that a member may get now, the new ones included.
    pub ready: i64,
    /// The records that members hold.
    pub running: i64,
    /// The records that wait for their next delivery.
    pub waiting: i64,
    /// The records whose dead letters are not written yet.
    pub unwritten: i64,
}

/// The state that outlasts members and leaders: no locks and no waits. Equal states have equal values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Carried {
    start_offset: i64,
    ranges: Vec<Range>,
}

impl Range {
    /// Returns records that do not wait.
    pub fn new(
        first_offset: i64,
        last_offset: i64,
        standing: Standing,
        delivery_count: i16,
    ) -> Self {
        Self {
            first_offset,
            last_offset,
            standing,
            delivery_count,
            wait_ms: 0,
        }
    }

    /// Returns the number of its offsets.
    pub fn count(&self) -> i64 {
        self.count_within(i64::MIN, i64::MAX)
    }

    fn count_within(&self, start_offset: i64, end_offset: i64) -> i64 {
        let end_offset = end_offset.min(self.last_offset.saturating_add(1));
        end_offset
            .saturating_sub(self.first_offset.max(start_offset))
            .max(0)
    }
}

impl PartitionState {
    /// Counts the unfinished records that the log still has.
    pub fn counts(&self) -> Counts {
        let start_offset = self.start_offset.max(self.log_start_offset);
        let count = |standing| {
            let ranges = self
                .ranges
                .iter()
                .filter(|range| range.standing == standing);
            let counts = ranges.map(|range| range.count_within(start_offset, i64::MAX));
            counts.sum::<i64>()
        };

        let running = count(Standing::Running);
        let waiting = count(Standing::Waiting);
        let unwritten = count(Standing::Unwritten);
        let finished = count(Standing::Finished) + self.unnamed_finished_count;
        let ready = self.end_offset - start_offset - finished - running - waiting - unwritten;
        Counts {
            ready: ready.max(0),
            running,
            waiting,
            unwritten,
        }
    }

    /// Returns whether records that no member holds take so many locks that no new record is delivered.
    pub fn is_held_up(&self) -> bool {
        let counts = self.counts();
        self.is_full && counts.ready > 0 && counts.waiting + counts.unwritten > counts.running
    }

    /// Returns the first offset that a member could get; the end offset if there is none.
    pub fn first_ready_offset(&self) -> i64 {
        let mut offset = self.start_offset;
        for range in &self.ranges {
            if range.first_offset > offset || range.standing == Standing::Ready {
                break;
            }
            offset = range.last_offset + 1;
        }
        offset
    }

    /// Returns what a copy of the group takes over.
    pub fn carried(&self) -> Carried {
        Carried::new(self.start_offset, self.ranges.iter().copied())
    }
}

impl Sum for Counts {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| Self {
            ready: sum.ready + part.ready,
            running: sum.running + part.running,
            waiting: sum.waiting + part.waiting,
            unwritten: sum.unwritten + part.unwritten,
        })
    }
}

impl Carried {
    /// Takes ranges from the start offset on, in the order of their offsets.
    pub fn new(start_offset: i64, ranges: impl IntoIterator<Item = Range>) -> Self {
        let mut carried = Self {
            start_offset,
            ranges: Vec::new(),
        };
        for range in ranges {
            // A delivery whose outcome nobody knows does not count, as after a change of the leader.
            let (standing, delivery_count) = match range.standing {
                Standing::Running => (Standing::Ready, range.delivery_count - 1),
                Standing::Ready | Standing::Waiting => (Standing::Ready, range.delivery_count),
                Standing::Unwritten => (Standing::Unwritten, range.delivery_count),
                Standing::Finished => (Standing::Finished, 0),
            };
            if standing != Standing::Ready || delivery_count > 0 {
                carried.push(Range::new(
                    range.first_offset,
                    range.last_offset,
                    standing,
                    delivery_count,
                ));
            }
        }
        carried
    }

    fn push(&mut self, range: Range) {
        let is_continuation = |last: &Range| {
            last.last_offset + 1 == range.first_offset
                && last.standing == range.standing
                && last.delivery_count == range.delivery_count
        };
        match self.ranges.last_mut() {
            Some(last) if is_continuation(last) => last.last_offset = range.last_offset,
            None if range.standing == Standing::Finished
                && range.first_offset == self.start_offset =>
            {
                self.start_offset = range.last_offset + 1;
            }
            _ => self.ranges.push(range),
        }
    }

    /// Returns the first offset that is not finished.
    pub fn start_offset(&self) -> i64 {
        self.start_offset
    }

    /// Returns the later records that are finished, were delivered before, or wait for their dead letters.
    pub fn ranges(&self) -> &[Range] {
        &self.ranges
    }

    /// Returns the state for a log that ends here. A finished offset beyond the end would skip a new record.
    #[must_use]
    pub fn up_to(&self, end_offset: i64) -> Self {
        let inside = self
            .ranges
            .iter()
            .filter(|range| range.first_offset < end_offset);
        let ranges = inside.map(|range| Range {
            last_offset: range.last_offset.min(end_offset - 1),
            ..*range
        });
        Self {
            start_offset: self.start_offset.min(end_offset),
            ranges: ranges.collect(),
        }
    }

    /// Counts the offsets that are done with here, and that `other` would deliver.
    pub fn count_repeated_by(&self, other: &Self) -> i64 {
        let is_done = |range: &&Range| range.standing != Standing::Ready;
        let below_start = Range::new(0, self.start_offset - 1, Standing::Finished, 0);
        let theirs: Vec<_> = other.ranges.iter().filter(is_done).collect();

        let mut count = 0;
        for own in [&below_start]
            .into_iter()
            .chain(self.ranges.iter().filter(is_done))
        {
            let from = theirs.partition_point(|range| range.last_offset < own.first_offset);
            let overlapping = theirs[from..]
                .iter()
                .take_while(|range| range.first_offset <= own.last_offset);
            let shared = overlapping
                .map(|range| own.count_within(range.first_offset, range.last_offset + 1));
            count += own.count_within(other.start_offset, i64::MAX) - shared.sum::<i64>();
        }
        count
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Finished, Ready, Running, Unwritten, Waiting};
    use super::*;

    fn state() -> PartitionState {
        PartitionState {
            start_offset: 10,
            end_offset: 100,
            ranges: vec![
                Range::new(10, 10, Waiting, 2),
                Range::new(11, 11, Running, 3),
                Range::new(12, 49, Finished, 0),
                Range::new(50, 50, Unwritten, 5),
                Range::new(51, 59, Running, 1),
                Range::new(60, 69, Finished, 0),
            ],
            ..PartitionState::default()
        }
    }

    #[test]
    fn each_unfinished_record_is_counted_once() {
        let expected = Counts {
            ready: 30,
            running: 10,
            waiting: 1,
            unwritten: 1,
        };
        assert_eq!(state().counts(), expected);
        assert_eq!(state().first_ready_offset(), 70);
    }

    #[test]
    fn a_copy_has_no_locks_or_waits_and_nothing_beyond_its_end() {
        let carried = state().carried();
        let expected = [
            Range::new(10, 11, Ready, 2),
            Range::new(12, 49, Finished, 0),
            Range::new(50, 50, Unwritten, 5),
            Range::new(60, 69, Finished, 0),
        ];
        assert_eq!(carried.ranges(), expected);
        assert_eq!(
            carried.up_to(20).ranges(),
            [expected[0], Range::new(12, 19, Finished, 0)]
        );
        assert_eq!(carried.up_to(5), Carried::new(5, []));
        assert_eq!(
            Carried::new(0, [Range::new(0, 4, Finished, 1)]),
            Carried::new(5, [])
        );
    }

    #[test]
    fn repeats_are_the_finished_records_that_the_other_state_lacks() {
        let carried = state().carried();
        assert_eq!(carried.count_repeated_by(&carried), 0);
        assert_eq!(carried.count_repeated_by(&Carried::new(10, [])), 49);
        assert_eq!(carried.count_repeated_by(&Carried::new(4, [])), 55);
        assert_eq!(carried.count_repeated_by(&carried.up_to(20)), 41);
        assert_eq!(Carried::new(100, []).count_repeated_by(&carried), 41);
        assert_eq!(carried.up_to(20).count_repeated_by(&carried), 0);
    }
}
