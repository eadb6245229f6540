//! Has brokers check all their logs now, and follows the scrubs and the repairs that they cause.
//!
//! A round is one pass of a broker over its logs, and `Copies` is the broker's report on its replicas. A flaw is a
//! range of offsets that a replica lacks or may lack. It is a suspect until it is repaired or known to be lost.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_backlog::{Error, Operation};
use klamm_client::Admin;
use klamm_protocol::extensions::AlterCopiesRequest;
use tokio::time::{Instant, sleep};

use super::{Copies, Flaw, Round, Survey, alter, of_brokers, survey};
use crate::nodes::Answer;

/// The time between two questions to the brokers.
const LOOK: Duration = Duration::from_millis(500);
/// A broker that gives no answer for this long is no longer followed.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Replicas that inspect their copies at the same time wait for each other, but not for longer than this.
const WAITING_REPAIR_TIME_MAX: Duration = Duration::from_secs(10);
/// A repair copies a whole segment before its flaw changes. One that takes longer is not waited for.
const REPAIR_STEP_TIME_MAX: Duration = Duration::from_secs(60);

/// Which brokers scrub, and how fast.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Options {
    /// The brokers' ids. Without any, all brokers scrub.
    pub brokers: Vec<i32>,
    /// The rate of each broker; 0 is no limit. The default is its `klamm.scrub.bytes.per.second`.
    pub bytes_per_second: Option<i64>,
}

/// The scrubs that [`start`] has asked for.
#[derive(Debug)]
pub struct Started {
    /// What each scrubbing broker had said just before.
    before: BTreeMap<i32, Copies>,
    outcome: Outcome,
}

/// How far the scrubs have come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Progress {
    /// Some brokers still read.
    #[non_exhaustive]
    Reading {
        /// The bytes that all brokers have checked.
        done_bytes: u64,
        /// The size of their logs.
        total_bytes: u64,
    },
    /// All have read, and this many replicas are suspect.
    Repairing(usize),
}

/// The result of the scrubs.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Outcome {
    /// The rounds that have ended, by broker.
    pub rounds: BTreeMap<i32, Round>,
    /// The offsets that each of these brokers has fetched from other replicas meanwhile.
    pub repaired_offsets: BTreeMap<i32, u64>,
    /// The brokers that cannot scrub, because they are Apache Kafka or an earlier release.
    pub unable: Vec<i32>,
    /// The brokers whose scrub did not begin or was not seen to end, each with the reason.
    pub failed: BTreeMap<i32, String>,
    /// The copies of all brokers, after the repairs.
    pub survey: Survey,
}

/// Where a broker's round is.
#[derive(Debug, PartialEq)]
enum Stage<'a> {
    Requested,
    Running(&'a Round),
    Ended(&'a Round),
    /// The broker has restarted, and forgotten the request.
    Forgotten,
}

/// Asks brokers to begin a round now, in place of one that is under way. They go on without the caller.
#[inline(never)]
pub fn start<'a>(admin: &'a Admin, options: &'a Options) -> Operation<'a, Started> {
    Box::pin(async move {
        let mut answers = of_brokers(admin).await?;
        if let Some(unknown) = options.brokers.iter().find(|id| !answers.contains_key(id)) {
            return Err(Error::NoSuchBroker(*unknown));
        }
        answers.retain(|id, _| options.brokers.is_empty() || options.brokers.contains(id));

        let request = AlterCopiesRequest {
            starts_scrub: true,
            scrub_bytes_per_second: options.bytes_per_second.unwrap_or(-1),
            ..AlterCopiesRequest::default()
        };
        let mut before = BTreeMap::new();
        let mut outcome = Outcome::default();
        for (id, answer) in answers {
            match answer {
                Answer::Known(copies) => {
                    alter(admin, id, &request).await?;
                    before.insert(id, copies);
                }
                Answer::NotAvailable => outcome.unable.push(id),
                untold => outcome
                    .failed
                    .extend(untold.why_unknown().map(|why| (id, why))),
            }
        }
        Ok(Started { before, outcome })
    })
}

impl Started {
    /// Returns the brokers that scrub.
    pub fn brokers(&self) -> Vec<i32> {
        self.before.keys().copied().collect()
    }

    /// Waits until the rounds have ended, and the repairs have ended or stand still.
    #[inline(never)]
    pub fn finish<'a>(
        mut self,
        admin: &'a Admin,
        progress: &'a mut (dyn FnMut(Progress) + Send),
    ) -> Operation<'a, Outcome> {
        Box::pin(async move {
            self.follow_rounds(admin, progress).await?;
            self.follow_repairs(admin, progress).await?;
            Ok(self.outcome)
        })
    }

    /// Polls the brokers until each has ended its round, has restarted, or has been silent for too long.
    async fn follow_rounds(
        &mut self,
        admin: &Admin,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<(), Error> {
        // The brokers that still read, each with the time of its last answer.
        let mut reading: BTreeMap<i32, Instant> =
            self.before.keys().map(|id| (*id, Instant::now())).collect();
        let mut latest = BTreeMap::<i32, Round>::new();

        while !reading.is_empty() {
            sleep(LOOK).await;
            let answers = of_brokers(admin).await?;
            reading.retain(|id, answered| {
                let answer = answers.get(id);
                let Some(copies) = answer.and_then(Answer::known) else {
                    let is_given_up = answered.elapsed() > SILENCE_MAX;
                    if is_given_up {
                        let why = answer.and_then(Answer::why_unknown);
                        let why = why.unwrap_or_else(|| "has left the cluster".to_owned());
                        self.outcome.failed.insert(*id, why);
                    }
                    return !is_given_up;
                };

                *answered = Instant::now();
                match stage(&self.before[id], copies) {
                    Stage::Requested => true,
                    Stage::Running(round) => {
                        latest.insert(*id, round.clone());
                        true
                    }
                    Stage::Ended(round) => {
                        latest.insert(*id, round.clone());
                        self.outcome.rounds.insert(*id, round.clone());
                        false
                    }
                    Stage::Forgotten => {
                        let why = "restarted during its scrub".to_owned();
                        self.outcome.failed.insert(*id, why);
                        false
                    }
                }
            });

            progress(Progress::Reading {
                done_bytes: latest.values().map(|round| round.done_bytes).sum(),
                // The progress must not show more bytes done than there are in all.
                total_bytes: latest
                    .values()
                    .map(|round| round.total_bytes.max(round.done_bytes))
                    .sum(),
            });
        }
        Ok(())
    }

    /// Polls the brokers until no suspect is left, or the suspects have stopped changing.
    async fn follow_repairs(
        &mut self,
        admin: &Admin,
        progress: &mut (dyn FnMut(Progress) + Send),
    ) -> Result<(), Error> {
        let mut changed = Instant::now();
        loop {
            let answers = of_brokers(admin).await?;
            for id in self.outcome.rounds.keys() {
                if let Some(copies) = answers.get(id).and_then(Answer::known) {
                    let repaired = copies
                        .repaired_offsets
                        .saturating_sub(self.before[id].repaired_offsets);
                    self.outcome.repaired_offsets.insert(*id, repaired);
                }
            }

            let survey = survey(&answers);
            if survey.suspects != self.outcome.survey.suspects {
                changed = Instant::now();
            }
            self.outcome.survey = survey;

            let suspects = &self.outcome.survey.suspects;
            // A waiting repair cannot go on until another broker or tiered storage answers.
            let patience = if suspects.iter().all(Flaw::is_waiting) {
                WAITING_REPAIR_TIME_MAX
            } else {
                REPAIR_STEP_TIME_MAX
            };
            let mut reports = answers.values().filter_map(Answer::known);
            let is_repairing = reports.any(|copies| copies.is_repairing);
            if suspects.is_empty() && !is_repairing || changed.elapsed() > patience {
                return Ok(());
            }
            progress(Progress::Repairing(
                self.outcome.survey.suspect_replica_count(),
            ));
            sleep(LOOK).await;
        }
    }
}

/// Judges by the broker's own clock, so a round that had ended before the request is not taken for its result.
fn stage<'a>(before: &Copies, now: &'a Copies) -> Stage<'a> {
    if now.scrub.is_requested {
        return Stage::Requested;
    }
    match now
        .scrub
        .round
        .as_ref()
        .filter(|round| round.began_ms >= before.at_ms)
    {
        Some(round) if round.is_running => Stage::Running(round),
        Some(round) => Stage::Ended(round),
        None => Stage::Forgotten,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_round_that_began_after_the_request_is_its_result() {
        let before = Copies {
            at_ms: 100,
            ..Copies::default()
        };
        let mut now = Copies::default();
        assert_eq!(stage(&before, &now), Stage::Forgotten);

        let mut round = Round {
            began_ms: 99,
            ..Round::default()
        };
        now.scrub.round = Some(round.clone());
        assert_eq!(stage(&before, &now), Stage::Forgotten);
        now.scrub.is_requested = true;
        assert_eq!(stage(&before, &now), Stage::Requested);

        round.began_ms = 100;
        now.scrub.round = Some(round.clone());
        now.scrub.is_requested = false;
        assert_eq!(stage(&before, &now), Stage::Ended(&round));
    }
}
