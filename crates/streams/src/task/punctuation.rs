//! Calls that processors have scheduled, by stream time or by the wall clock.
//!
//! Calls lie on a grid: start, start + interval, and so on. A jump in time gives one call, and the
//! next one is on the grid again.

use std::time::Duration;

/// By which clock a punctuation is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PunctuationType {
    /// The highest timestamp seen; it stands still while no records come.
    StreamTime,
    /// The machine's clock.
    WallClockTime,
}

/// A scheduled punctuation, to tell several apart and to cancel one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PunctuationId(pub(crate) u64);

#[derive(Debug)]
struct Schedule {
    id: u64,
    node: usize,
    kind: PunctuationType,
    next: i64,
    interval: i64,
    /// Whether the calls are wanted at certain times of the clock, and not only at an interval.
    is_anchored: bool,
}

/// All schedules of a task.
#[derive(Debug, Default)]
pub(crate) struct Punctuations {
    schedules: Vec<Schedule>,
    last_id: u64,
}

impl Punctuations {
    pub(crate) fn schedule(
        &mut self,
        node: usize,
        kind: PunctuationType,
        first: i64,
        interval: i64,
        is_anchored: bool,
    ) -> PunctuationId {
        self.last_id += 1;
        self.schedules.push(Schedule {
            id: self.last_id,
            node,
            kind,
            next: first,
            interval: interval.max(1),
            is_anchored,
        });
        PunctuationId(self.last_id)
    }

    pub(crate) fn cancel(&mut self, id: PunctuationId) {
        self.schedules.retain(|schedule| schedule.id != id.0);
    }

    pub(crate) fn is_scheduled(&self, id: u64) -> bool {
        self.schedules.iter().any(|schedule| schedule.id == id)
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = (PunctuationId, Duration, PunctuationType)> {
        self.schedules.iter().map(|schedule| {
            (
                PunctuationId(schedule.id),
                Duration::from_millis(schedule.interval as u64),
                schedule.kind,
            )
        })
    }

    /// Returns the node and the id of the earliest call that is due, and moves its schedule beyond
    /// that node's time.
    pub(crate) fn take_due(
        &mut self,
        kind: PunctuationType,
        time_of: impl Fn(usize) -> i64,
    ) -> Option<(usize, u64)> {
        if kind == PunctuationType::WallClockTime {
            // A clock that was set back must not stop the calls for that long.
            for schedule in self
                .schedules
                .iter_mut()
                .filter(|schedule| schedule.kind == kind && !schedule.is_anchored)
            {
                let now = time_of(schedule.node);
                schedule.next = schedule.next.min(now.saturating_add(schedule.interval));
            }
        }

        // A schedule stays at the end of time once it is there, and would be due for ever.
        let due = self.schedules.iter_mut().filter(|schedule| {
            schedule.kind == kind && schedule.next <= time_of(schedule.node).min(i64::MAX - 1)
        });
        let schedule = due.min_by_key(|schedule| schedule.next)?;
        schedule.next = next_on_grid(schedule.next, schedule.interval, time_of(schedule.node));
        Some((schedule.node, schedule.id))
    }

    /// When the next call by the wall clock is due.
    pub(crate) fn next_wall_clock(&self) -> Option<i64> {
        let wall = self
            .schedules
            .iter()
            .filter(|schedule| schedule.kind == PunctuationType::WallClockTime);
        wall.map(|schedule| schedule.next).min()
    }
}

/// Returns the first time after `now` on the grid that starts at `start`.
pub(crate) fn next_on_grid(start: i64, interval: i64, now: i64) -> i64 {
    let passed = (now - start) / interval;
    start.saturating_add(passed.saturating_add(1).saturating_mul(interval))
}

#[cfg(test)]
mod tests {
    use super::PunctuationType::{StreamTime, WallClockTime};
    use super::*;

    #[test]
    fn the_highest_timestamp_causes_one_call() {
        let mut punctuations = Punctuations::default();
        let PunctuationId(id) = punctuations.schedule(1, StreamTime, 0, 1, false);
        assert_eq!(
            punctuations.take_due(StreamTime, |_| i64::MAX),
            Some((1, id))
        );
        assert_eq!(punctuations.take_due(StreamTime, |_| i64::MAX), None);
    }

    #[test]
    fn a_clock_that_is_set_back_delays_only_calls_at_certain_times() {
        let mut punctuations = Punctuations::default();
        let PunctuationId(id) = punctuations.schedule(1, WallClockTime, 10_100, 100, false);
        punctuations.schedule(2, WallClockTime, 10_100, 100, true);
        assert_eq!(punctuations.take_due(WallClockTime, |_| 5000), None);
        assert_eq!(
            punctuations.take_due(WallClockTime, |_| 5100),
            Some((1, id))
        );
        assert_eq!(punctuations.take_due(WallClockTime, |_| 5100), None);
    }
}
