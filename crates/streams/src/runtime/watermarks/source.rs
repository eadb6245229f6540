//! The time of a partition of an input topic: whether it is idle, and whether it is too far ahead.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::Front;
use crate::config::StreamsConfig;
use crate::limits::RECORDS_PER_TIME_SAMPLE;
use crate::task::{InputTime, NO_TIME};

pub(in crate::runtime) struct SourceClock {
    /// The highest timestamp that was read, or the time of the others while the partition is idle.
    time: i64,
    is_idle: bool,
    idle_after: Duration,
    /// Since when it has had no records while another input was ahead. Only that time counts: when all
    /// inputs were quiet and one begins again, the others get their full time to follow.
    behind_since: Option<Instant>,
    /// Since when no other input has been ahead of it.
    level_since: Option<Instant>,
    /// The time of the slowest input that is not idle.
    slowest: i64,
    /// The limit counts records and not time, since records are what fills the stores downstream. A
    /// limit in time would also take a round of commits for each step through a sparse backlog.
    records_ahead_max: u64,
    processed: u64,
    /// How many of the processed records the slowest input has passed.
    passed: u64,
    samples: VecDeque<Sample>,
}

/// The time that the partition had after so many records.
struct Sample {
    processed: u64,
    time: i64,
}

impl SourceClock {
    pub(in crate::runtime) fn new(time: i64, config: &StreamsConfig) -> Self {
        Self {
            time,
            is_idle: false,
            idle_after: config.input_idle,
            behind_since: None,
            level_since: None,
            slowest: NO_TIME,
            records_ahead_max: config.records_ahead_max,
            processed: 0,
            passed: 0,
            samples: VecDeque::new(),
        }
    }

    pub(super) fn time(&self) -> InputTime {
        InputTime {
            time: self.time,
            idle: self.is_idle,
        }
    }

    fn wake(&mut self) {
        self.is_idle = false;
        self.behind_since = None;
        self.level_since = None;
    }

    /// Notes how many records are processed, their highest timestamp, and that of the next record.
    pub(in crate::runtime) fn advance(&mut self, processed: u64, highest: i64, next: Option<i64>) {
        // Records that are skipped tell no time, so they do not keep the partition from being idle.
        if processed > self.processed || next.is_some() {
            self.wake();
        }
        self.processed = processed;
        self.time = self.time.max(highest).max(next.unwrap_or(NO_TIME));

        // The next record's time is preferred, so that one timestamp from the future does not make all
        // later records count as ahead.
        let time = next.unwrap_or(highest);
        let sampled = self
            .samples
            .back()
            .map_or(self.passed, |last| last.processed);
        if time <= self.slowest {
            self.passed = processed;
            self.samples.clear();
        } else if processed >= sampled + RECORDS_PER_TIME_SAMPLE
            && self.records_ahead_max < u64::MAX
        {
            self.samples.push_back(Sample { processed, time });
        }
    }

    /// Returns the highest timestamp that may be processed; `None` if there is no limit yet.
    ///
    /// The slowest input is never held back by this, since its time includes its next record.
    pub(in crate::runtime) fn limit(&self) -> Option<i64> {
        (self.processed - self.passed > self.records_ahead_max).then_some(self.slowest)
    }

    /// Returns whether the limit is near, so that news of the slowest input is urgent.
    pub(super) fn is_pressed(&self) -> bool {
        self.processed - self.passed > self.records_ahead_max / 2 && self.limit().is_none()
    }

    /// Returns whether the partition is idle if its leader confirms that it has no records.
    pub(super) fn may_be_idle(&self) -> bool {
        self.behind_since
            .is_some_and(|since| since.elapsed() >= self.idle_after)
    }

    /// Takes the time of the slowest input; `i64::MAX` if the others tell none.
    pub(in crate::runtime) fn follow(&mut self, slowest: i64) {
        self.slowest = slowest;
        let last_passed = self
            .samples
            .iter()
            .rposition(|sample| sample.time <= slowest);
        if let Some(sample) = last_passed.and_then(|last| self.samples.drain(..=last).next_back()) {
            self.passed = sample.processed;
        }
    }

    /// Takes the times of all inputs while this one has no records. `is_confirmed` says that its leader
    /// had none either, after those times were known.
    pub(in crate::runtime) fn wait_at_end(&mut self, front: &Front, is_confirmed: bool) {
        if self.time >= front.latest {
            let level_since = self.level_since.get_or_insert_with(Instant::now);
            if !self.is_idle || level_since.elapsed() >= self.idle_after {
                self.wake();
            }
            return;
        }

        self.level_since = None;
        if is_confirmed && self.may_be_idle() {
            self.is_idle = true;
            self.time = self.time.max(front.slowest);
        }
        self.behind_since.get_or_insert_with(Instant::now);
    }
}

#[cfg(test)]
mod tests {
    use klamm_client::TopicPartition;
    use tokio::time::sleep;

    use super::*;

    fn front(time: i64) -> Front {
        Front {
            holder: TopicPartition::new("t", 0),
            oldest: 0,
            slowest: time,
            latest: time,
            followed: NO_TIME,
            is_backdated: false,
        }
    }

    #[tokio::test(start_paused = true)]
    async fn an_input_follows_the_others_only_after_it_has_held_them_back() {
        let config = StreamsConfig::new("app", "");
        let mut clock = SourceClock::new(100, &config);
        clock.wait_at_end(&front(100), true);
        sleep(10 * config.input_idle).await;
        clock.wait_at_end(&front(200), true);
        assert_eq!(clock.time().time, 100, "the quiet time does not count");

        sleep(config.input_idle).await;
        clock.wait_at_end(&front(200), false);
        assert_eq!(clock.time().time, 100, "the leader has not confirmed it");
        clock.wait_at_end(&front(200), true);
        clock.wait_at_end(&front(200), true);
        clock.wait_at_end(&front(300), true);
        assert_eq!(clock.time().time, 300);

        clock.wait_at_end(&front(300), true);
        sleep(config.input_idle).await;
        clock.wait_at_end(&front(300), true);
        clock.wait_at_end(&front(400), true);
        assert_eq!(clock.time().time, 300, "all were quiet, so it waits again");
    }

    #[test]
    fn only_records_beyond_the_slowest_input_count_as_ahead() {
        let mut config = StreamsConfig::new("app", "");
        config.records_ahead_max = 1000;
        let mut clock = SourceClock::new(NO_TIME, &config);
        let far_future = 1 << 50;
        for processed in (300..=1200).step_by(300) {
            assert_eq!(clock.limit(), None);
            clock.advance(processed, far_future, Some(processed as i64));
        }
        assert_eq!(clock.limit(), Some(NO_TIME));
        clock.follow(299);
        assert_eq!(clock.limit(), Some(299));
        clock.follow(300);
        assert_eq!(clock.limit(), None);
    }
}
