//! Passes time through repartition topics.
//!
//! Nothing is written to those topics for it, since Java's library would take it for data. A task
//! commits its watermarks in the [notes](crate::task::Notes) beside its offsets, so they are atomic with
//! its output. Each thread reads the notes of all others in a [`Survey`]. Invariants:
//!
//! - A repartition topic's watermark is that of its slowest writer. A writer that has died, or has
//!   committed nothing yet, holds it back.
//! - It counts only once the topic is read up to the end that it had after those commits. So it never
//!   overtakes a record.
//! - Only an input's own task declares it idle, and only after its leader has confirmed that it has no
//!   records. The input's time then follows that of the others, so its task closes its own windows
//!   before those downstream close.
//!
//! A pipeline is a window, join or `suppress` behind a repartition topic, with all inputs that lead to it.

mod repartition;
mod source;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{Admin, TopicPartition};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

pub(super) use self::repartition::RepartitionClock;
pub(super) use self::source::SourceClock;
use self::survey::Questions;
pub(super) use self::survey::{Front, Survey, TAG, tag};
use super::StreamsError;
use super::active::Active;
use super::plan::{PartitionCounts, Plan};
use crate::limits::{MEMBERS_CHECK_INTERVAL, SURVEY_INTERVAL, URGENT_SURVEY_INTERVAL};
use crate::task::{InputTime, TaskId};

/// The time of an input partition that a window behind a repartition topic depends on.
pub(super) enum InputClock {
    Source(SourceClock),
    Repartition(RepartitionClock),
}

impl InputClock {
    pub(super) fn time(&self) -> InputTime {
        match self {
            Self::Source(clock) => clock.time(),
            Self::Repartition(clock) => InputTime {
                time: clock.time(),
                idle: false,
            },
        }
    }
}

/// A thread's surveys, and what it has learned from them.
#[derive(Default)]
pub(super) struct Watermarks {
    /// The survey that is under way; there is at most one.
    pub survey: JoinSet<Result<Survey, StreamsError>>,
    surveyed_at: Option<Instant>,
    members_checked_at: Option<Instant>,
    /// The pipelines that go without watermarks, since a member or a right is lacking.
    unsupported: BTreeSet<usize>,
    /// The slowest input of each pipeline.
    pub holders: BTreeMap<usize, Holder>,
}

/// The input partition that holds a pipeline's time back.
pub(super) struct Holder {
    pub partition: TopicPartition,
    /// By how much it is behind the fastest one.
    pub behind_ms: i64,
    /// Since when it has been behind without moving.
    pub since: Instant,
    time: i64,
}

impl Watermarks {
    /// Returns the time until the next survey is due; `None` if one is under way or none is needed.
    pub(super) fn due_in(&self, tasks: &BTreeMap<TaskId, Active>) -> Option<Duration> {
        if !self.survey.is_empty() {
            return None;
        }
        let inputs = tasks.values().flat_map(|active| &active.inputs);
        let intervals = inputs.filter_map(|input| match input.clock.as_ref()? {
            InputClock::Source(clock) if clock.is_pressed() => Some(URGENT_SURVEY_INTERVAL),
            _ => Some(SURVEY_INTERVAL),
        });

        let interval = intervals.min()?;
        let since = self.surveyed_at.map_or(Duration::MAX, |at| at.elapsed());
        Some(interval.saturating_sub(since))
    }

    pub(super) fn start_survey(
        &mut self,
        admin: Admin,
        group: &str,
        plan: Arc<Plan>,
        counts: Arc<PartitionCounts>,
        tasks: &BTreeMap<TaskId, Active>,
    ) {
        let checks_members = self
            .members_checked_at
            .is_none_or(|at| at.elapsed() >= MEMBERS_CHECK_INTERVAL);
        let mut questions = Questions::new(group, plan, counts, checks_members);
        for active in tasks.values() {
            for input in &active.inputs {
                questions.add(input, &active.task);
            }
        }
        self.survey.spawn(questions.ask(admin));
    }

    /// Gives the tasks what a survey has found.
    pub(super) fn surveyed(
        &mut self,
        found: Result<Result<Survey, StreamsError>, JoinError>,
        tasks: &mut BTreeMap<TaskId, Active>,
    ) -> Result<(), StreamsError> {
        self.surveyed_at = Some(Instant::now());
        let survey = match found.map_err(|error| StreamsError::Panicked(error.to_string()))? {
            Ok(survey) => survey,
            // Time stands still meanwhile, which loses nothing. The thread's commits and look-ups go to
            // the same brokers, and report the trouble.
            Err(error) if error.is_recoverable() => {
                tracing::debug!(%error, "could not read the watermarks of other tasks; trying again");
                return Ok(());
            }
            // A lasting error, such as a missing right, would keep all windows open for ever.
            Err(error) => {
                let inputs = tasks.values().flat_map(|active| &active.inputs);
                let pipelines = inputs.filter_map(|input| input.pipeline).collect();
                self.go_without(pipelines, &format!("cannot read them: {error}"));
                // Only a check of the members ends this state, so the next survey has to make one.
                self.members_checked_at = None;
                Survey::default()
            }
        };

        // Only some surveys check the members. An empty set turns all watermarks on again.
        if let Some(unsupported) = &survey.unsupported {
            self.members_checked_at = Some(Instant::now());
            let reason =
                "a member of the group commits none, as Java's library and earlier versions do";
            self.go_without(unsupported.clone(), reason);
        }
        self.note_holders(&survey);
        for active in tasks.values_mut() {
            // The task passes the new times to its inputs' clocks, or ignores upstream time if it is unsupported.
            active.hear(&survey, &self.unsupported);
        }
        Ok(())
    }

    fn go_without(&mut self, pipelines: BTreeSet<usize>, reason: &str) {
        if !pipelines.is_subset(&self.unsupported) {
            tracing::warn!(
                "going on without watermarks: {reason}. Windows behind a repartition topic close by the \
                 fastest upstream task, so a backlog may drop records that were on time"
            );
        } else if pipelines.is_empty() && !self.unsupported.is_empty() {
            tracing::info!(
                "all members commit watermarks; windows close by the slowest upstream task"
            );
        }
        self.unsupported = pipelines;
    }

    fn note_holders(&mut self, survey: &Survey) {
        let before = std::mem::take(&mut self.holders);
        for (pipeline, front) in &survey.fronts {
            if self.unsupported.contains(pipeline) {
                continue;
            }

            let unmoved = before.get(pipeline).filter(|holder| {
                holder.behind_ms > 0
                    && holder.time == front.oldest
                    && holder.partition == front.holder
            });
            let holder = Holder {
                partition: front.holder.clone(),
                behind_ms: front.latest - front.oldest,
                since: unmoved.map_or_else(Instant::now, |holder| holder.since),
                time: front.oldest,
            };
            self.holders.insert(*pipeline, holder);
        }
    }
}
