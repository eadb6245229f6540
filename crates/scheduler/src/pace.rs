//! How many records may be delivered now: the rate, and the search for a record that the target refuses.
//!
//! A refusal aborts the whole transaction, and does not say which record was at fault. So the transactions become
//! *trials*: one task delivers a few records and commits. Each refused trial is followed by ones of a sixteenth of
//! its size, until a single record is refused. That one goes to the dead letters, and the trials grow again.
//!
//! The caller passes the time, so this is a plain state machine.

use std::time::Duration;

use klamm_backlog::schedules::format::EntryKey;
use tokio::time::Instant;

use crate::limits::{PROBLEM_LIFE, REFUSAL_PAUSE, TURN_RECORDS_MAX};

const FIRST_TRIAL_RECORDS: usize = 256;
const NARROWING: usize = 16;
/// The rate allows bursts of this part of a second, which is about one transaction.
const BURST_SECONDS: f64 = 0.1;

#[derive(Default)]
pub(crate) struct Pace {
    /// `None` at full speed.
    search: Option<Search>,
    paused_until: Option<Instant>,
    /// The records that the rate still allows, and when that was.
    allowance: Option<(f64, Instant)>,
}

struct Search {
    trial_records: usize,
    /// Whether the refused record is still to be found. The trials do not grow until then.
    is_narrowing: bool,
    began: Instant,
    refused_at: Instant,
    trial: Option<Trial>,
    culprit: Option<Culprit>,
}

/// The deliveries of one transaction.
#[derive(Clone, Copy)]
struct Trial {
    partition: i32,
    first: EntryKey,
    count: usize,
    /// Whether its task was closed. A refusal may still follow, but no confirmation.
    is_abandoned: bool,
}

/// A record that the target has refused on its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Culprit {
    partition: i32,
    pub(crate) key: EntryKey,
    pub(crate) reason: String,
}

/// What a task may do in its turn.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Turn {
    pub(crate) records_max: usize,
    /// Whether it has to commit right afterwards.
    pub(crate) is_trial: bool,
    /// Its record that goes to the dead letters.
    pub(crate) culprit: Option<Culprit>,
}

impl Pace {
    /// Ends the trial of a task that is called again, which proves that its commit has succeeded. Returns whether
    /// there was one. The task then skips this turn, so that all tasks get trials.
    pub(crate) fn confirm(&mut self, partition: i32) -> bool {
        let Some(search) = &mut self.search else {
            return false;
        };
        let is_own = |trial: Trial| trial.partition == partition && !trial.is_abandoned;
        if !search.trial.is_some_and(is_own) {
            return false;
        }

        search.trial = None;
        if !search.is_narrowing {
            search.trial_records *= 2;
        }
        if search.trial_records > TURN_RECORDS_MAX {
            self.search = None;
        }
        true
    }

    /// Returns what a task may do in its turn; `None` if it must not deliver now.
    pub(crate) fn turn(
        &mut self,
        partition: i32,
        rate_max: Option<u32>,
        now: Instant,
    ) -> Option<Turn> {
        // No task delivers during a trial, or a refusal could not be traced to the trial's records.
        let is_busy = |search: &Search| search.trial.is_some_and(|trial| !trial.is_abandoned);
        if self.paused_until.is_some_and(|until| now < until)
            || self.search.as_ref().is_some_and(is_busy)
        {
            return None;
        }

        // A search without a recent refusal ends, since the refused record may have been cancelled, or its task moved.
        self.search
            .take_if(|search| now - search.refused_at > PROBLEM_LIFE);

        let allowed = self.allowed(rate_max, now);
        let search = self.search.as_ref();
        let records_max = search
            .map_or(TURN_RECORDS_MAX, |search| search.trial_records)
            .min(allowed);
        let culprit = search
            .and_then(|search| search.culprit.clone())
            .filter(|culprit| culprit.partition == partition);
        (records_max > 0).then_some(Turn {
            records_max,
            is_trial: search.is_some(),
            culprit,
        })
    }

    /// Notes that a task has sent `count` records in its turn, from `first` on.
    pub(crate) fn sent(&mut self, partition: i32, first: EntryKey, count: usize) {
        if let Some((records, _)) = &mut self.allowance {
            *records -= count as f64;
        }
        if let Some(search) = &mut self.search {
            search.trial = Some(Trial {
                partition,
                first,
                count,
                is_abandoned: false,
            });
        }
    }

    /// Notes that a task was closed, with or without its commit.
    pub(crate) fn abandon(&mut self, partition: i32) {
        if let Some(search) = &mut self.search
            && let Some(trial) = &mut search.trial
            && trial.partition == partition
        {
            trial.is_abandoned = true;
        }
    }

    /// Notes that the target has refused one of the records since the last commit. One refusal may
    /// be reported twice. Returns for how long the search has gone on.
    pub(crate) fn record_refused(&mut self, reason: String, now: Instant) -> Duration {
        let search = self.begin_search(now);
        match search.trial.take() {
            Some(Trial {
                partition,
                first,
                count: 1,
                ..
            }) => {
                search.culprit = Some(Culprit {
                    partition,
                    key: first,
                    reason,
                });
                search.trial_records = 1;
                search.is_narrowing = false;
            }
            Some(trial) => {
                search.trial_records = (trial.count / NARROWING).max(1);
                search.is_narrowing = true;
            }
            None => {}
        }
        now - search.began
    }

    /// Pauses deliveries after a transaction has failed for a reason that is no record's fault. A
    /// trial shows when that is over.
    pub(crate) fn pause(&mut self, now: Instant) {
        let search = self.begin_search(now);
        search.trial = None;
        search.is_narrowing = false;
        self.paused_until = Some(now + REFUSAL_PAUSE);
    }

    fn begin_search(&mut self, now: Instant) -> &mut Search {
        let new = Search {
            trial_records: FIRST_TRIAL_RECORDS,
            is_narrowing: true,
            began: now,
            refused_at: now,
            trial: None,
            culprit: None,
        };
        let search = self.search.get_or_insert(new);
        search.refused_at = now;
        search
    }

    fn allowed(&mut self, rate_max: Option<u32>, now: Instant) -> usize {
        let Some(rate) = rate_max.map(f64::from) else {
            return usize::MAX;
        };
        let (records, since) = self.allowance.get_or_insert((1.0, now));
        *records =
            (*records + rate * (now - *since).as_secs_f64()).min((rate * BURST_SECONDS).max(1.0));
        *since = now;
        *records as usize
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(sequence: usize) -> EntryKey {
        EntryKey {
            time_ms: 0,
            sequence: sequence as u64,
        }
    }

    /// Delivers `count` records to a target that refuses some. Returns those set aside, and the failed transactions.
    fn deliver(count: usize, refused: &[usize]) -> (Vec<usize>, usize) {
        let (mut pace, now) = (Pace::default(), Instant::now());
        let (mut next, mut set_aside, mut failures) = (0, Vec::new(), 0);
        while next < count {
            pace.confirm(0);
            let turn = pace.turn(0, None, now).unwrap();
            let records = next..count.min(next + turn.records_max);
            let is_culprit = |record: &usize| {
                turn.culprit
                    .as_ref()
                    .is_some_and(|culprit| culprit.key == key(*record))
            };
            pace.sent(0, key(next), records.len());
            if records
                .clone()
                .any(|record| refused.contains(&record) && !is_culprit(&record))
            {
                pace.record_refused("no".to_owned(), now);
                pace.abandon(0);
                pace.record_refused("no".to_owned(), now);
                failures += 1;
            } else {
                set_aside.extend(records.clone().filter(is_culprit));
                next = records.end;
            }
        }
        (set_aside, failures)
    }

    #[test]
    fn exactly_the_refused_records_are_set_aside_after_few_failures() {
        assert_eq!(deliver(5000, &[777]), (vec![777], 4));
        let refused = [0, 1, 2, 300, 301, 4999];
        assert_eq!(deliver(5000, &refused).0, refused);
    }

    #[test]
    fn a_trial_has_the_records_of_one_task() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        pace.record_refused("no".to_owned(), now);
        pace.sent(0, key(0), 1);
        assert!(!pace.confirm(1) && pace.turn(1, None, now).is_none());
        pace.abandon(0);
        assert!(!pace.confirm(0) && pace.turn(1, None, now).is_some());
    }

    #[test]
    fn the_rate_holds_over_time() {
        let (mut pace, began) = (Pace::default(), Instant::now());
        let mut count = 0;
        for ms in (0..=10_000).step_by(10) {
            let allowed = pace
                .turn(0, Some(50), began + Duration::from_millis(ms))
                .map_or(0, |turn| turn.records_max);
            pace.sent(0, key(count), allowed);
            count += allowed;
        }
        assert!((500..=501).contains(&count), "{count}");
    }
}
