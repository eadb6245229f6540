//! What the tasks on the stream thread and the loops beside Streams tell each other.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Config;
use crate::limits::{CANCELLATION_LEAD, PROBLEM_LIFE, REOPENING_PAUSE};
use crate::pace::Pace;
use crate::writable::{OwnTopics, Partitions};

/// The shared state of one scheduler. Nothing in it has to survive a restart.
pub(crate) struct Board {
    pub(crate) config: Config,
    notes: Mutex<Notes>,
    /// Notified when a task needs a tick earlier than it did.
    pub(crate) wants_tick: Notify,
}

#[derive(Default)]
pub(crate) struct Notes {
    /// The partitions whose tasks run here.
    pub(crate) clocks: BTreeMap<i32, Clock>,
    /// `None` while the target or the dead-letter topic cannot be written, and before the first look-up.
    pub(crate) target: Option<Arc<Target>>,
    pub(crate) own_topics: Arc<OwnTopics>,
    /// The greatest common divisor of all numbers of partitions that the inbox has had.
    pub(crate) key_modulus: i32,
    pub(crate) barrier: Barrier,
    /// The topic id of the changelog of the pending records. It is known before any task starts.
    pub(crate) changelog_id: String,
    pub(crate) pace: Pace,
    /// The partition for the record that a task is forwarding. A partitioner of Streams is not told its task.
    pub(crate) chosen_partition: Option<i32>,
    pub(crate) codec: Codec,
    /// Whether the running producer compresses.
    pub(crate) is_compressing: bool,
    /// The log start offset of each partition whose unread records were deleted.
    pub(crate) overtaken_to: BTreeMap<i32, i64>,
    /// The offsets below the group's in each partition whose totals were lost. They may be unread.
    pub(crate) skipped: Vec<(i32, Range<i64>)>,
    problems: BTreeMap<Cause, Problem>,
}

impl Notes {
    /// Returns whether other partitions may have cancellations for the task with this clock.
    pub(crate) fn awaits_others(&self, clock: &Clock) -> bool {
        clock.has_ids && self.own_topics.task_count > 1
    }

    pub(crate) fn needs_barrier(&self) -> bool {
        self.clocks.values().any(|clock| self.awaits_others(clock))
    }
}

/// What a task needs from the ticks.
#[derive(Clone, Copy, Default)]
pub(crate) struct Clock {
    /// When its first entry is due.
    pub(crate) next_due_ms: Option<i64>,
    /// Both clocks have passed this time, and the task has read all that was appended before.
    pub(crate) horizon_ms: i64,
    pub(crate) has_ids: bool,
}

/// Holds the ticks of partitions with ids back until the other partitions are read.
#[derive(Default)]
pub(crate) struct Barrier {
    /// All that was appended to the inbox before this moment has been read, and passed on.
    pub(crate) read_until: Option<Instant>,
    /// When each partition was last seen to take no writes. Other tasks may owe it cancellations.
    unwritable_at: BTreeMap<i32, Instant>,
}

impl Barrier {
    pub(crate) fn note_unwritable(&mut self, partition: i32, now: Instant) {
        self.unwritable_at.insert(partition, now);
    }

    /// Returns how far a partition's ticks must stay behind the clock; `None` if it may have none yet.
    pub(crate) fn lag(&self, partition: i32, now: Instant) -> Option<Duration> {
        let unwritable_at = self.unwritable_at.get(&partition);
        if unwritable_at.is_some_and(|at| now.duration_since(*at) < REOPENING_PAUSE) {
            return None;
        }
        let age = now.duration_since(self.read_until?);
        Some(age.saturating_sub(CANCELLATION_LEAD))
    }
}

/// The target's settings that show, without an attempt, that it would refuse a record.
#[derive(Default)]
pub(crate) struct Target {
    pub(crate) partitions: Partitions,
    pub(crate) dead_letters: Partitions,
    pub(crate) message_bytes_max: Option<usize>,
    pub(crate) needs_key: bool,
}

/// The producers' codec, as far as it is known.
#[derive(Default)]
pub(crate) struct Codec {
    /// The `compression.type` that was taken over.
    pub(crate) name: Option<String>,
    /// The largest record that was read since the last look. It stays until its batch is seen.
    pub(crate) sample: Option<Sample>,
}

/// A record of the inbox, with the size of its key and value.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Sample {
    pub(crate) partition: i32,
    pub(crate) offset: i64,
    pub(crate) bytes: usize,
}

impl Codec {
    pub(crate) fn note(&mut self, sample: Sample) {
        if self
            .sample
            .is_none_or(|largest| largest.bytes < sample.bytes)
        {
            self.sample = Some(sample);
        }
    }

    /// Returns whether a record of this size may yet turn out to have come compressed.
    pub(crate) fn is_open_for(&self, bytes: usize) -> bool {
        self.sample.is_some_and(|largest| largest.bytes >= bytes)
    }
}

/// Where a problem was noticed. If there are several problems, that of the first cause in this
/// order is reported.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    Changelog,
    Target,
    /// A partition of the inbox or of a changelog cannot be written.
    OwnTopics,
    Refusal,
    /// The next record of an inbox's partition waits for a partition that cannot be written.
    Unwritable(i32),
    /// Many records are refused.
    Search,
    Ticks,
    Clocks,
    /// The append times of a partition.
    Dates(i32),
}

struct Problem {
    text: String,
    confirmed_at: Instant,
}

impl Board {
    pub(crate) fn new(config: Config) -> Self {
        Self {
            config,
            notes: Mutex::default(),
            wants_tick: Notify::new(),
        }
    }

    pub(crate) fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock()
    }

    pub(crate) fn is_looking_for_codec(&self) -> bool {
        !self.config.names_codec() && !self.notes().is_compressing
    }

    /// Notes a problem, or with `None` its end, and logs each change.
    pub(crate) fn set_problem(&self, cause: Cause, text: Option<String>) {
        let inbox = self.config.inbox.name();
        let problems = &mut self.notes().problems;
        let before = problems
            .remove(&cause)
            .filter(|problem| problem.confirmed_at.elapsed() < PROBLEM_LIFE);

        match (text, before) {
            (Some(text), before) => {
                if before.is_none_or(|before| before.text != text) {
                    tracing::warn!("{inbox}: {text}");
                }
                problems.insert(
                    cause,
                    Problem {
                        text,
                        confirmed_at: Instant::now(),
                    },
                );
            }
            (None, Some(before)) => tracing::warn!("{inbox}: resolved: {}", before.text),
            (None, None) => {}
        }
    }

    pub(crate) fn problem(&self) -> Option<String> {
        let notes = self.notes();
        let current = notes
            .problems
            .values()
            .find(|problem| problem.confirmed_at.elapsed() < PROBLEM_LIFE);
        current.map(|problem| problem.text.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_lag_only_behind_old_backlogs_and_reopened_partitions() {
        let start = Instant::now();
        let mut barrier = Barrier::default();
        assert_eq!(barrier.lag(0, start), None);

        barrier.read_until = Some(start);
        let second = Duration::from_secs(1);
        assert_eq!(barrier.lag(0, start + second), Some(Duration::ZERO));
        assert_eq!(
            barrier.lag(0, start + CANCELLATION_LEAD + second),
            Some(second)
        );

        barrier.note_unwritable(1, start);
        assert_eq!(barrier.lag(0, start + second), Some(Duration::ZERO));
        assert_eq!(barrier.lag(1, start + second), None);
        assert!(barrier.lag(1, start + REOPENING_PAUSE).is_some());
    }
}
