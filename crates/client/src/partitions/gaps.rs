//! Which offsets of a partition are done, while records are acknowledged in any order: sans-IO.
//!
//! The offsets that are not done are *marks*. The first mark is the offset to commit. The last is
//! the *end*: nothing from there on is done. Every offset between them that is no mark is done, or
//! has no record.
//!
//! Invariants:
//! - There is always a mark.
//! - `bits` is at least what the marks take in an offset's metadata, and an acknowledgement never
//!   raises it. So the records that are open may be acknowledged in any order, and still fit.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

use super::metadata::{AcknowledgedOffsets, bits_reserved};

#[derive(Debug)]
pub(super) struct Gaps {
    marks: BTreeSet<i64>,
    /// The sum of [`bits_reserved`] over the distances between the marks.
    bits: usize,
    /// The offset behind what this consumer has read. Later marks are from the committed metadata.
    read_to: i64,
    /// The highest leader epoch of the records before the end.
    leader_epoch: i32,
}

impl Gaps {
    /// Returns the gaps of a partition that has nothing done from `offset` on.
    pub(super) fn at(offset: i64) -> Self {
        Self {
            marks: BTreeSet::from([offset]),
            bits: 0,
            read_to: offset,
            leader_epoch: -1,
        }
    }

    /// Returns the gaps that an earlier owner of the partition has committed.
    pub(super) fn inherited(acknowledged: &AcknowledgedOffsets) -> Self {
        let mut gaps = Self::at(acknowledged.base_offset);
        gaps.leader_epoch = acknowledged.leader_epoch;
        for mark in &acknowledged.marks {
            gaps.insert(*mark);
        }
        gaps
    }

    /// Notes that the log has no further record before `offset`, as behind transaction markers or
    /// a compaction.
    pub(super) fn pass(&mut self, offset: i64) {
        if offset <= self.read_to {
            return;
        }

        if offset > self.end() {
            self.insert(offset);
        }
        while let Some(&gone) = self.marks.range(self.read_to..offset).next() {
            self.remove(gone);
        }
        self.read_to = offset;
    }

    /// Takes the log's next record. Returns whether an earlier owner has acknowledged it.
    pub(super) fn reach(&mut self, offset: i64, leader_epoch: i32) -> bool {
        self.pass(offset);

        // The earlier owner saw no record of this leader. If it has acknowledged this offset, that
        // was another record, and the log was truncated since.
        if leader_epoch > self.leader_epoch {
            self.leader_epoch = leader_epoch;
            self.insert(offset);
            while self.end() > offset {
                self.remove(self.end());
            }
        }
        !self.marks.contains(&offset)
    }

    /// Opens the record that was reached. Returns false if the marks could then exceed `bits_max`.
    pub(super) fn open(&mut self, offset: i64, bits_max: usize) -> bool {
        if offset == self.end() {
            if self.bits + bits_reserved(1) > bits_max {
                return false;
            }
            self.insert(offset + 1);
        }
        self.read_to = offset + 1;
        true
    }

    /// Takes the acknowledgement of an open record.
    pub(super) fn done(&mut self, offset: i64) {
        self.remove(offset);
    }

    /// Returns the offset of the first record that is open.
    pub(super) fn oldest_open(&self) -> Option<i64> {
        self.marks.range(..self.read_to).next().copied()
    }

    /// Returns what a commit says of the partition.
    pub(super) fn acknowledged(&self) -> AcknowledgedOffsets {
        let mut marks = Vec::from_iter(self.marks.iter().copied());
        // Open records directly before the end say no more than an earlier end does.
        while matches!(marks[..], [.., before, end] if before + 1 == end) {
            marks.pop();
        }
        AcknowledgedOffsets {
            base_offset: marks.remove(0),
            leader_epoch: self.leader_epoch,
            marks,
        }
    }

    fn end(&self) -> i64 {
        *self.marks.last().expect("there is always a mark")
    }

    fn insert(&mut self, mark: i64) {
        if self.marks.insert(mark) {
            self.bits += self.bits_of(mark);
        }
    }

    fn remove(&mut self, mark: i64) {
        if self.marks.remove(&mark) {
            self.bits -= self.bits_of(mark);
        }
    }

    /// Returns the bits that a mark adds to those of the others.
    fn bits_of(&self, mark: i64) -> usize {
        let before = self.marks.range(..mark).next_back();
        let after = self.marks.range((Excluded(mark), Unbounded)).next();
        let between = |from: i64, to: i64| bits_reserved(to.abs_diff(from));
        match (before, after) {
            (Some(&before), Some(&after)) => {
                between(before, mark) + between(mark, after) - between(before, after)
            }
            (Some(&only), None) | (None, Some(&only)) => between(only, mark),
            (None, None) => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Offsets 10 and 13 are open, and the others before 16 are done.
    fn inherited() -> Gaps {
        Gaps::inherited(&AcknowledgedOffsets {
            base_offset: 10,
            leader_epoch: 3,
            marks: vec![13, 16],
        })
    }

    fn opened(gaps: &mut Gaps, offsets: std::ops::Range<i64>, leader_epoch: i32) -> Vec<i64> {
        let is_opened = |offset: &i64| !gaps.reach(*offset, leader_epoch) && gaps.open(*offset, 99);
        offsets.filter(is_opened).collect()
    }

    #[test]
    fn records_that_replace_acknowledged_ones_are_not_skipped() {
        assert_eq!(opened(&mut inherited(), 10..18, 3), [10, 13, 16, 17]);

        let mut gaps = inherited();
        assert_eq!(opened(&mut gaps, 10..12, 3), [10]);
        assert_eq!(opened(&mut gaps, 12..18, 4), [12, 13, 14, 15, 16, 17]);
    }

    #[test]
    fn an_open_record_that_was_compacted_away_holds_no_commit_back() {
        let mut gaps = inherited();
        assert_eq!(opened(&mut gaps, 14..17, 3), [16]);
        assert_eq!(gaps.acknowledged().base_offset, 16);
    }
}
