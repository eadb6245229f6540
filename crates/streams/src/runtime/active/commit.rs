//! A task's part in a commit: when it needs one, how it settles, and the offsets that it names.
//!
//! Notes are the metadata that is committed with each offset, such as watermarks and the descriptions of stores. An
//! input is filling while a table that has gained a store reads the records below the committed offset again.

use std::collections::BTreeMap;

use klamm_client::{Consumer, GroupOffset, TopicPartition};
use tokio::time::Instant;

use super::{ActiveTask, Wait};
use crate::limits::{
    CALL_ROUNDS_PER_STEP, HOUSEKEEPING_INTERVAL, NOTES_INTERVAL, WATERMARK_COMMIT_INTERVAL,
};
use crate::runtime::StreamsError;
use crate::runtime::input::Input;
use crate::runtime::takeover::with_evidence;
use crate::task::{NameHash, Notes, Outputs, PipelineId, Task};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::runtime) enum Phase {
    Working,
    /// It takes no input, and waits for its async calls and the caches above them.
    Settling,
    /// Its outputs reflect all processed records. The next commit includes it.
    Settled,
}

/// How much a task may take on between two commits.
pub(super) struct Steps {
    /// The changes that caches above async calls may hold; `None` without such calls.
    ///
    /// A commit waits for the call of each change, so small steps give results early. But only a large
    /// cache saves calls. So the limit doubles for as long as it is what ends a step.
    changes_max: Option<usize>,
    first_changes_max: usize,
    changes: usize,
    pub is_full: bool,
    committed_at: Instant,
    /// When notes were last committed for their own sake. The time of an idle input changes with every
    /// survey, and a commit for each change would flood the offsets topic.
    noted_at: Option<Instant>,
    /// Whether the commit that is under way includes inputs of which only the notes have changed.
    commits_notes: bool,
    /// The records that the task had processed at its last commit.
    processed_before: u64,
}

impl Steps {
    pub(super) fn new(task: &Task) -> Self {
        let calls_max = task.graph.calls_max.get();
        let changes_max = calls_max.map(|calls| calls.saturating_mul(CALL_ROUNDS_PER_STEP));
        Self {
            changes_max,
            first_changes_max: changes_max.unwrap_or(0),
            changes: 0,
            is_full: false,
            committed_at: Instant::now(),
            noted_at: None,
            commits_notes: false,
            processed_before: 0,
        }
    }

    pub(super) fn note_caches(&mut self, task: &Task) {
        if let Some(changes_max) = self.changes_max {
            let stores = task
                .graph
                .stores
                .iter()
                .filter(|store| store.feeds_calls.get());
            self.changes = stores.map(|store| store.changed_keys()).sum();
            self.is_full = self.changes >= changes_max;
        }
    }

    fn begin_next(&mut self, processed: u64) {
        if let Some(changes_max) = &mut self.changes_max {
            if self.is_full {
                *changes_max = changes_max.saturating_mul(2);
            } else if self.changes < *changes_max / 4 {
                *changes_max = (*changes_max / 2).max(self.first_changes_max);
            }
        }
        self.changes = 0;
        self.is_full = false;
        self.committed_at = Instant::now();
        self.processed_before = processed;
    }
}

impl ActiveTask {
    /// Returns whether the task needs a commit before the thread's next one is due.
    pub(in crate::runtime) fn needs_commit(&self) -> bool {
        if self.phase != Phase::Working {
            return self.phase == Phase::Settled;
        }

        // Other tasks see its time only in its commits, and stop when they are too far ahead of that.
        let config = &self.task.graph.config;
        let is_outdated = !config.is_exactly_once()
            && self.steps.committed_at.elapsed() >= WATERMARK_COMMIT_INTERVAL;
        let is_far = self.processed - self.steps.processed_before > config.records_ahead_max / 2;

        let mut fills = self.inputs.iter().filter_map(|input| input.fill.as_ref());
        self.steps.is_full
            || (self.shares_time() && (is_outdated || is_far))
            || fills.any(|fill| !fill.is_noted)
    }

    fn shares_time(&self) -> bool {
        self.task.graph.config.uses_watermarks() && self.part.tells_time()
    }

    /// Stops taking input. Returns false if the task has done so already. `is_last` says that the task
    /// closes after this commit.
    pub(in crate::runtime) fn begin_commit(&mut self, is_last: bool) -> bool {
        let is_working = self.phase == Phase::Working;
        if is_working {
            self.phase = Phase::Settling;
            self.set_clocks();

            let interval = if self.shares_time() {
                NOTES_INTERVAL
            } else {
                HOUSEKEEPING_INTERVAL
            };
            let is_due = self
                .steps
                .noted_at
                .is_none_or(|at| at.elapsed() >= interval);
            self.steps.commits_notes = is_due || is_last || self.is_filling();
        }
        is_working
    }

    /// Works towards [`Phase::Settled`] without blocking.
    pub(in crate::runtime) fn settle(&mut self, now_ms: i64) -> Result<(), StreamsError> {
        if self.phase != Phase::Settling {
            return Ok(());
        }

        // A task that has not begun must forward nothing.
        let has_begun = self.is_positioned() && !self.is_filling();
        self.task.graph.commit_requested.set(false);
        if !has_begun || self.task.settle(now_ms)? {
            self.phase = Phase::Settled;
        }
        if self.phase == Phase::Settling {
            self.note_wait(Some(Wait::Calls));
        }
        Ok(())
    }

    /// Keeps the task's outputs until its commit.
    pub(in crate::runtime) fn withhold(&mut self) {
        if !self.task.graph.outputs.borrow().is_empty() {
            self.withheld.push(self.task.take_outputs());
        }
    }

    pub(in crate::runtime) fn withheld_bytes(&self) -> usize {
        self.withheld.iter().map(Outputs::size).sum()
    }

    /// Returns the offsets to commit. A task that has only sent records names its offsets, too, since
    /// the coordinator fences a zombie by them. It leaves out topics that may be gone, which would fail the commit.
    pub(in crate::runtime) fn offsets(
        &self,
        consumer: &Consumer,
    ) -> impl Iterator<Item = (TopicPartition, GroupOffset)> {
        let of_task = self.notes();
        self.inputs.iter().filter_map(move |input| {
            if input.is_replaced {
                // Without an offset the next owner would apply the reset policy, and `latest` would skip records.
                return Some((input.partition.clone(), GroupOffset::new(0)));
            }

            let notes = self.notes_of(input, &of_task);
            let offset = input.position(&self.task)?;
            self.is_due(input, offset, &notes).then(|| {
                let metadata = self.task.progress(input.queue, notes);
                (
                    input.partition.clone(),
                    input.group_offset(offset, metadata, consumer),
                )
            })
        })
    }

    fn is_due(&self, input: &Input, offset: i64, notes: &Notes) -> bool {
        let committed = input.committed_notes.as_ref();
        let has_news = if input.is_later {
            // Of such an input, other tasks need to know only whether they must wait for it.
            let states = |notes: &Notes| {
                let subsets = notes.subsets.values().map(|subset| subset.input);
                let times = notes.input.into_iter().chain(subsets);
                Vec::from_iter(times.map(|input| (input.idle, input.backlog)))
            };
            self.renews_offsets || committed.map(states).unwrap_or_default() != states(notes)
        } else {
            self.has_sent || (self.steps.commits_notes && committed != Some(notes))
        };
        has_news || Some(offset) != input.committed
    }

    /// Returns the notes that all its inputs share.
    fn notes(&self) -> Notes {
        Notes {
            sinks: self.sink_times(|pipeline| pipeline.subset.is_none()),
            stores: Some(with_evidence(&self.part.descriptions, &self.stores.slots)),
            ..self.task.notes()
        }
    }

    fn notes_of(&self, input: &Input, of_task: &Notes) -> Notes {
        input.notes(of_task, |own| self.sink_times(|pipeline| pipeline == own))
    }

    /// Returns the task's watermark for each repartition topic of the wanted pipelines.
    fn sink_times(&self, is_wanted: impl Fn(PipelineId) -> bool) -> BTreeMap<NameHash, i64> {
        let mut times = BTreeMap::new();
        for sink in &self.part.timed_sinks {
            if is_wanted(sink.pipeline)
                && let Some(lane) = self.task.graph.lane(sink.node, sink.pipeline)
            {
                // Several sinks may write to one topic.
                let time = times
                    .entry(NameHash::of(&sink.topic))
                    .or_insert(lane.time());
                *time = lane.time().min(*time);
            }
        }
        times
    }

    /// Goes back to work after a commit. Returns whether that has covered any records or results.
    pub(in crate::runtime) fn note_committed(&mut self) -> bool {
        let has_moved = self.has_sent || self.processed > self.steps.processed_before;
        let of_task = self.notes();
        for index in 0..self.inputs.len() {
            let input = &self.inputs[index];
            let notes = self.notes_of(input, &of_task);
            let position = input.position(&self.task);
            // This repeats the choice that `offsets` has made, and skips the inputs that were not in the commit.
            let Some(position) = position.filter(|at| self.is_due(input, *at, &notes)) else {
                continue;
            };
            if self.steps.commits_notes {
                self.steps.noted_at = Some(Instant::now());
            }

            let input = &mut self.inputs[index];
            input.committed = Some(position);
            input.committed_notes = Some(notes);
            // The fill may begin now. After a crash, the notes show that the store is incomplete.
            if let Some(fill) = &mut input.fill {
                fill.is_noted = true;
            }

            // A store that has this input as its changelog reflects it up to the commit.
            for store in &self.stores.slots {
                if store.restored_from.as_ref() == Some(&input.partition.topic) {
                    store.offset.set(position);
                }
            }
        }

        for store in &self.stores.slots {
            store.note_keys_committed();
        }

        self.phase = Phase::Working;
        self.has_sent = false;
        // The thread asks for this from time to time, so that unchanged offsets do not expire.
        self.renews_offsets = false;
        self.steps.begin_next(self.processed);
        has_moved
    }
}
