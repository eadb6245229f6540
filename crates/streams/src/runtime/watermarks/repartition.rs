//! The time of a partition of a repartition topic.

use std::collections::VecDeque;

use crate::limits::{NOTED_MARKS_MAX, WAITING_MARKS_MAX};
use crate::task::Mark;

pub(in crate::runtime) struct RepartitionClock {
    time: i64,
    /// The watermarks whose records are not all processed, in ascending order.
    waiting: VecDeque<Mark>,
}

impl RepartitionClock {
    pub(in crate::runtime) fn new(time: i64, waiting: &[Mark]) -> Self {
        Self {
            time,
            waiting: waiting.iter().copied().collect(),
        }
    }

    pub(super) fn time(&self) -> i64 {
        self.time
    }

    /// Returns the newest watermark that it has heard of.
    pub(super) fn newest(&self) -> i64 {
        self.waiting.back().map_or(self.time, |mark| mark.time)
    }

    pub(in crate::runtime) fn push(&mut self, mark: Mark) {
        if mark.time <= self.newest() {
            return;
        }
        if self.waiting.len() >= WAITING_MARKS_MAX {
            self.waiting = thinned(&self.waiting, WAITING_MARKS_MAX / 2).into();
        }
        self.waiting.push_back(mark);
    }

    /// Lets the watermarks count whose records all lie before the next offset to process.
    pub(in crate::runtime) fn advance(&mut self, position: i64) {
        while let Some(mark) = self.waiting.pop_front_if(|mark| mark.offset <= position) {
            self.time = self.time.max(mark.time);
        }
    }

    /// Returns the watermarks to commit. Without them, the task's next owner could close no window
    /// until it had read all of the topic.
    pub(in crate::runtime) fn to_commit(&self) -> Vec<Mark> {
        thinned(&self.waiting, NOTED_MARKS_MAX)
    }
}

/// Returns at most so many marks, evenly spread, with the last one. Leaving one out only delays time.
fn thinned(marks: &VecDeque<Mark>, count_max: usize) -> Vec<Mark> {
    let step = marks.len().div_ceil(count_max).max(1);
    marks.iter().rev().step_by(step).rev().copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_watermark_counts_before_its_records_however_many_wait() {
        let mut clock = RepartitionClock::new(0, &[]);
        for offset in 1..=5000 {
            clock.push(Mark {
                offset,
                time: offset,
            });
        }
        assert!(clock.waiting.len() <= WAITING_MARKS_MAX);

        let mut next_owner = RepartitionClock::new(0, &clock.to_commit());
        for position in 0..=5000 {
            clock.advance(position);
            next_owner.advance(position);
            assert!(next_owner.time() <= clock.time() && clock.time() <= position);
        }
        assert_eq!([clock.time(), next_owner.time()], [5000, 5000]);
    }
}
