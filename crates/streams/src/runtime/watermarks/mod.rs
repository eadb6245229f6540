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
//!   records. The input's time then follows that of the others. Time in which the brokers were
//!   unreachable does not count.
//!
//! A pipeline is a window, join or `suppress` behind a repartition topic, with all inputs that lead to it.
//! These invariants hold for each [pipeline](PipelineId) by itself.

mod repartition;
mod source;
mod survey;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{Admin, TopicPartition};
use tokio::task::{JoinError, JoinSet};
use tokio::time::Instant;

pub(super) use self::repartition::RepartitionClock;
pub(crate) use self::source::SourceClock;
pub(crate) use self::survey::Front;
use self::survey::{Questions, Support};
pub(super) use self::survey::{Survey, TAG, tag};
use super::StreamsError;
use super::active::ActiveTask;
use super::plan::{PartitionCounts, Plan};
use crate::limits::{
    IDLE_STEP_MAX, MEMBERS_CHECK_INTERVAL, SURVEY_INTERVAL, URGENT_SURVEY_INTERVAL,
};
use crate::task::{InputTime, PipelineId, TaskId};

/// The time of an input partition that a window behind a repartition topic depends on.
pub(super) enum InputClock {
    Source(SourceClock),
    Repartition(RepartitionClock),
}

impl InputClock {
    pub(super) fn time(&self) -> InputTime {
        match self {
            Self::Source(clock) => clock.time(),
            Self::Repartition(clock) => InputTime::at(clock.time()),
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
    /// Whether windows close as in Java, because a member commits no watermarks or a permission is missing.
    is_disabled: bool,
    /// A topic whose windows wait for the end of a deployment, and the start of that wait.
    pub awaited_topic: Option<(Arc<str>, Instant)>,
    /// The slowest input of each pipeline.
    pub holders: BTreeMap<PipelineId, Holder>,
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
    pub(super) fn due_in(&self, tasks: &BTreeMap<TaskId, ActiveTask>) -> Option<Duration> {
        if !self.survey.is_empty() {
            return None;
        }
        let tasks = tasks
            .values()
            .filter(|active| active.task.graph.config.uses_watermarks());
        let inputs = tasks.flat_map(|active| &active.inputs);
        let clocks = inputs.flat_map(|input| input.clocks.values());
        let intervals = clocks.map(|clock| match clock {
            InputClock::Source(clock) if clock.is_pressed() => URGENT_SURVEY_INTERVAL,
            _ => SURVEY_INTERVAL,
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
        tasks: &BTreeMap<TaskId, ActiveTask>,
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
        tasks: &mut BTreeMap<TaskId, ActiveTask>,
    ) -> Result<(), StreamsError> {
        let elapsed = self
            .surveyed_at
            .replace(Instant::now())
            .map(|at| at.elapsed());
        let mut survey = match found.map_err(|error| StreamsError::Panicked(error.to_string()))? {
            Ok(survey) => survey,
            // Time stands still meanwhile, which loses nothing. The thread's commits and look-ups go to
            // the same brokers, and report the trouble.
            Err(error) if error.is_recoverable() => {
                tracing::debug!(%error, "could not read the watermarks of other tasks; trying again");
                Survey::default()
            }
            // A lasting error, such as a missing right, would keep all windows open for ever.
            Err(error) => {
                self.disable(&format!("cannot read them: {error}"));
                // Only a check of the members ends this state, so the next survey has to make one.
                self.members_checked_at = None;
                Survey::default()
            }
        };

        if let Some(support) = survey.support.take() {
            self.note_support(support);
        }
        // A survey that has failed has no fronts.
        if !survey.fronts.is_empty() {
            survey.elapsed = elapsed.unwrap_or_default().min(IDLE_STEP_MAX);
            self.note_holders(&survey);
        }
        if self.is_disabled {
            self.forget_waits();
        }
        for active in tasks.values_mut() {
            active.hear(&survey, self.is_disabled);
        }
        Ok(())
    }

    /// Returns each holder once. A partition may be the slowest of several pipelines.
    pub(super) fn distinct_holders(&self) -> impl Iterator<Item = &Holder> {
        let mut furthest = BTreeMap::new();
        for holder in self.holders.values() {
            let known = furthest.entry(&holder.partition).or_insert(holder);
            if holder.behind_ms > known.behind_ms {
                *known = holder;
            }
        }
        furthest.into_values()
    }

    /// Stops reporting waits, when no task depends on a watermark any more.
    pub(super) fn forget_waits(&mut self) {
        self.holders.clear();
        self.awaited_topic = None;
    }

    fn note_support(&mut self, support: Support) {
        self.members_checked_at = Some(Instant::now());
        let since = self.awaited_topic.take().map(|(_, since)| since);
        match support {
            Support::Missing => {
                return self.disable(
                    "a group member does not commit watermarks (event-time progress); it runs the Java library, an \
                     earlier release or klamm.window.closing=java",
                );
            }
            Support::LacksTopic(topic) => {
                self.awaited_topic = Some((topic, since.unwrap_or_else(Instant::now)));
            }
            Support::Complete => {}
        }
        if std::mem::take(&mut self.is_disabled) {
            tracing::info!(
                "all members commit watermarks (event-time progress) again, so windows wait for the slowest upstream \
                 task before they close"
            );
        }
    }

    fn disable(&mut self, reason: &str) {
        if !std::mem::replace(&mut self.is_disabled, true) {
            tracing::warn!(
                "continuing without watermarks: {reason}. Windows downstream of a repartition topic close according \
                 to the fastest upstream task, so a backlog may drop records that were on time"
            );
        }
    }

    fn note_holders(&mut self, survey: &Survey) {
        let before = std::mem::take(&mut self.holders);
        for (pipeline, front) in &survey.fronts {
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
