//! Watermarks within a task: the time by which each operator closes its windows.
//!
//! An operator's stream time is the highest timestamp that it has seen, as in Java. Downstream of a
//! repartition topic that is the time of the fastest upstream task, and the records of all others
//! would be late. So by default an operator there closes windows by **the earlier of its stream
//! time and its watermark**. [`TaskGraph::closing_time`] is the only place that applies this rule.
//!
//! The caller sets the clocks of the sources. [`Task::tick`](super::Task::tick) passes their time
//! down the graph. An operator that holds records back passes on an earlier time, so that a
//! watermark does not overtake a record.
//!
//! Two waits could otherwise last for ever where Java has results, so both end after the idle time:
//!
//! - An operator that gets no later record never sends its last window. It becomes idle, and stops
//!   holding back the watermark of the operators downstream. Time on a backlog does not count.
//! - A future timestamp does not advance the watermark. If no input has anything else to deliver,
//!   the operator that received it closes its windows without one.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use super::graph::TaskGraph;
use super::notes::{NameHash, Notes, OperatorTime};
use super::watermark::{InputSummary, Lane, PipelineId, Watermark};
use crate::config::WindowClosing;
use crate::limits::CLOCK_ERROR_MS_MAX;
use crate::record::Headers;

/// The time of a clock that has heard nothing yet.
pub(crate) const NO_TIME: i64 = -1;

/// The properties of a clock that follow from the topology.
pub(crate) struct ClockSpec {
    /// The operators whose records reach this one.
    pub parents: Vec<usize>,
    /// The operators that write the windows or versions which this one reads, as the other side of a
    /// join does.
    pub writers: Vec<usize>,
    /// Identifies the operator in the task's notes; `None` if it has no store that depends on time.
    pub id: Option<NameHash>,
    /// One for each of its pipelines. The first is that of the main pipeline.
    pub lanes: Vec<Lane>,
    /// The index of the lane that has exactly the operator's own inputs.
    pub own_lane: usize,
}

/// An operator's times. None of them ever decreases.
pub(crate) struct Clock {
    spec: ClockSpec,
    /// The highest timestamp that a processor here has made up, as a heartbeat does.
    invented: Cell<i64>,
    /// The highest timestamp that it has seen, including under earlier owners.
    stream_time: Cell<i64>,
    /// Windows were closed up to this time by an earlier owner, or without a watermark.
    closed: Cell<i64>,
}

impl Clock {
    pub(crate) fn new(spec: ClockSpec) -> Self {
        Self {
            spec,
            invented: Cell::new(NO_TIME),
            stream_time: Cell::new(NO_TIME),
            closed: Cell::new(NO_TIME),
        }
    }

    fn main_lane(&self) -> &Lane {
        &self.spec.lanes[0]
    }

    fn close_until(&self, time: i64) {
        self.closed.update(|known| known.max(time));
    }
}

/// The state that all clocks of a task share.
#[derive(Default)]
pub(crate) struct Timing {
    /// Whether a processor here or upstream has given a record an earlier timestamp.
    pub is_backdated: Cell<bool>,
    /// Whether no timestamp lies in the future. A test driver's wall clock may start in 1970.
    pub is_undated: bool,
    /// Whether the task may be paused for a slower input, because all its outputs depend on windows.
    pub allows_back_pressure: bool,
    /// Whether the task has state from release 0.3, and no closing mode was configured since.
    inherits_eager: bool,
    /// The watermark that release 0.3 has committed, until a tick has applied it to all operators.
    pub(super) inherited_watermark: Option<i64>,
    /// Whether some upstream tasks commit no watermarks.
    ignores_upstream: bool,
    /// Whether all records in the task's repartition topics were processed at the last survey.
    is_drained: bool,
}

impl TaskGraph {
    fn clock(&self, node: usize) -> Option<&Clock> {
        self.nodes.get(node)?.clock.as_ref()
    }

    /// `None` if the operator is not in the pipeline.
    pub(crate) fn lane(&self, node: usize, pipeline: PipelineId) -> Option<&Lane> {
        let mut lanes = self.clock(node)?.spec.lanes.iter();
        lanes.find(|lane| lane.pipeline == pipeline)
    }

    /// Returns the pipelines of all operators, with repetitions.
    pub(crate) fn pipelines(&self) -> impl Iterator<Item = PipelineId> {
        let lanes = self.clocks().flat_map(|(_, clock)| &clock.spec.lanes);
        lanes.map(|lane| lane.pipeline)
    }

    /// Returns the lane whose watermark closes an operator's windows. Release 0.3 had only main lanes.
    fn closing_lane<'c>(&self, clock: &'c Clock) -> &'c Lane {
        if self.window_closing() == WindowClosing::Eager {
            clock.main_lane()
        } else {
            &clock.spec.lanes[clock.spec.own_lane]
        }
    }

    /// Returns the closing mode that is in effect.
    pub(crate) fn window_closing(&self) -> WindowClosing {
        match self.config.window_closing {
            _ if self.timing.ignores_upstream => WindowClosing::Java,
            Some(configured) => configured,
            None if self.timing.inherits_eager => WindowClosing::Eager,
            None => WindowClosing::Watermark,
        }
    }

    /// Returns the time after which the future begins.
    pub(crate) fn present(&self) -> i64 {
        if self.timing.is_undated {
            i64::MAX
        } else {
            self.wall_clock.get()
        }
    }

    /// Returns the time by which an operator closes windows, given the highest timestamp that it has
    /// seen.
    pub(crate) fn closing_time(&self, node: usize, observed: i64) -> i64 {
        let Some(clock) = self.clock(node) else {
            return observed;
        };

        clock.stream_time.update(|known| known.max(observed));
        // Java's operators forget their stream time at a restart.
        let resumes_time = self.has_repartitioned_windows(node) && self.config.uses_watermarks();
        let mut time = if resumes_time {
            clock.stream_time.get()
        } else {
            observed
        };
        if self.window_closing() == WindowClosing::Eager {
            time = time.max(self.eager_time(clock.main_lane().time()));
        }
        time.max(clock.closed.get()).min(self.time_limit(node))
    }

    /// Other operators have a clock only to pass the watermark on, which must not change their results.
    fn has_repartitioned_windows(&self, node: usize) -> bool {
        self.clock(node)
            .is_some_and(|clock| clock.spec.id.is_some() && self.nodes[node].is_behind_repartition)
    }

    /// Returns the time up to which a watermark alone closes windows in eager mode.
    fn eager_time(&self, watermark: i64) -> i64 {
        // A watermark says nothing about records that were moved into the past.
        if self.timing.is_backdated.get() {
            NO_TIME
        } else {
            watermark.min(self.present())
        }
    }

    /// Returns the time beyond which an operator must close nothing; `i64::MAX` if there is none.
    fn time_limit(&self, node: usize) -> i64 {
        let waits = match self.window_closing() {
            WindowClosing::Watermark => self.has_repartitioned_windows(node),
            WindowClosing::Eager => self.nodes[node].is_behind_repartition,
            WindowClosing::Java => false,
        };
        let clock = if waits { self.clock(node) } else { None };
        clock.map_or(i64::MAX, |clock| {
            self.closing_lane(clock).time().max(clock.closed.get())
        })
    }

    /// Returns whether Java would accept a late record whose window closed at the time `closed_at`.
    ///
    /// Every late record passes through here, so debug builds check the rule in all tests.
    pub(super) fn is_on_time_in_java(&self, node: usize, closed_at: i64) -> bool {
        let Some(clock) = self.clock(node) else {
            return false;
        };

        let is_on_time = clock.stream_time.get() < closed_at;
        debug_assert!(
            closed_at <= self.time_limit(node),
            "a record is late before its watermark"
        );
        debug_assert!(
            !is_on_time
                || self.window_closing() == WindowClosing::Eager
                || closed_at <= clock.closed.get(),
            "a record is late before Java's stream time"
        );
        is_on_time
    }

    /// Notes the timestamp that a processor gives a record. `caused_at` is that of its input record;
    /// `None` in a punctuation.
    pub(crate) fn note_timestamp(&self, node: usize, timestamp: i64, caused_at: Option<i64>) {
        let Some(clock) = self.clock(node) else {
            return;
        };

        // A punctuation by stream time may only repeat the time of the fastest upstream task, or a
        // future timestamp. Neither must advance the watermark.
        let known_time = caused_at.unwrap_or(self.stream_time.get());
        if timestamp > known_time {
            clock.invented.update(|known| known.max(timestamp));
        }
        let watermark = self.closing_lane(clock).time();
        let expected =
            caused_at.unwrap_or_else(|| self.closing_time(node, known_time).min(watermark));
        if timestamp < expected && !self.timing.is_backdated.replace(true) {
            tracing::warn!(
                task = %self.id,
                node = self.nodes[node].name,
                "a processor gives records earlier timestamps, so downstream windows close by stream time instead of \
                 waiting for the watermark, and may drop records when processing a backlog; set the time in a \
                 timestamp extractor instead"
            );
        }
    }

    /// Switches to Java's mode while some upstream tasks commit no watermarks, and back afterwards.
    pub(crate) fn ignore_upstream(&mut self, ignores: bool) {
        if self.timing.ignores_upstream == ignores {
            return;
        }
        for (node, clock) in self.clocks() {
            if clock.spec.id.is_some() {
                clock.close_until(self.closing_time(node, NO_TIME));
            }
        }
        self.timing.ignores_upstream = ignores;
        self.limit_stores();
    }

    /// Adds time in which the brokers were reachable to the operators' waits.
    pub(crate) fn measure_waits(
        &mut self,
        elapsed: Duration,
        inputs: impl Fn(PipelineId) -> InputSummary,
        is_drained: bool,
    ) {
        self.timing.is_drained = is_drained;
        for (_, clock) in self.clocks() {
            for lane in &clock.spec.lanes {
                let inputs = inputs(lane.pipeline);
                lane.measure_waits(clock.stream_time.get(), self.present(), inputs, elapsed);
            }
        }
    }

    /// Returns the longest wait for an operator that would be idle if there were no backlog, and
    /// that operator's name.
    pub(crate) fn backlog_wait(&self) -> Option<(Duration, &str)> {
        let mut longest = None;
        for (node, clock) in self.clocks() {
            for lane in clock.spec.lanes.iter().filter(|lane| lane.has_children) {
                let duration = lane.backlog_wait.duration_at(clock.stream_time.get());
                let duration = duration.filter(|duration| *duration >= lane.idle_after);
                if let Some(duration) = duration
                    && self.passes(node, lane, /* is_idle */ false)
                        < self.passes(node, lane, /* is_idle */ true)
                {
                    longest = longest.max(Some((duration, &*self.nodes[node].name)));
                }
            }
        }
        longest
    }

    /// Advances an operator's watermarks to the slowest of those above it.
    pub(super) fn take_time(&self, node: usize) {
        let Some(clock) = self.clock(node) else {
            return;
        };

        for lane in &clock.spec.lanes {
            let of_other = |other: &usize| self.lane(*other, lane.pipeline);
            let parents = clock.spec.parents.iter().filter_map(of_other);
            let writers = clock.spec.writers.iter().filter_map(of_other);
            let times = parents.map(|parent| parent.passed.get());
            if let Some(slowest) = times.chain(writers.map(Lane::time)).min() {
                lane.advance_to(slowest);
            }
        }

        if let Some(inherited) = self.timing.inherited_watermark
            && clock.spec.id.is_some()
        {
            clock.close_until(self.eager_time(inherited.min(clock.main_lane().time())));
        }
        self.end_watermark_wait(clock);
    }

    fn end_watermark_wait(&self, clock: &Clock) {
        let is_over = self.closing_lane(clock).has_awaited_watermark();
        // Unread records and cached changes may belong to the windows that would close.
        if !is_over
            || !self.timing.is_drained
            || self.stores.iter().any(|store| store.has_changes())
        {
            return;
        }

        // An absurd timestamp counts as the present, so that live records stay on time.
        let time = clock.stream_time.get();
        let is_absurd = time > self.present().saturating_add(CLOCK_ERROR_MS_MAX);
        clock.close_until(if is_absurd { self.present() } else { time });
    }

    /// Lets an operator's children have its time, as far as it holds no older records.
    pub(super) fn pass_time(&self, node: usize) {
        let Some(clock) = self.clock(node) else {
            return;
        };

        for lane in clock.spec.lanes.iter().filter(|lane| lane.has_children) {
            let waited = lane.record_wait.duration_at(clock.stream_time.get());
            let passed = self.passes(node, lane, waited >= Some(lane.idle_after));
            lane.passed
                .update(|known| known.max(passed).max(clock.invented.get()));
        }
    }

    fn passes(&self, node: usize, lane: &Lane, is_idle: bool) -> i64 {
        let cached = self
            .stores
            .iter()
            .filter_map(|store| store.oldest_held(node));
        let time = cached.fold(lane.time(), i64::min);
        let context = self.context(node, time, Headers::NONE);
        let operator = self.nodes[node].node.borrow();
        operator.passes(&context, Watermark { time, is_idle })
    }

    /// Keeps each store from forgetting rows that its slowest user still needs.
    pub(super) fn limit_stores(&self) {
        for store in &self.stores {
            let users = (0..self.nodes.len())
                .filter(|&node| self.nodes[node].stores.contains(&store.spec.name));
            let limit = users.map(|node| self.time_limit(node)).min();
            store.set_watermark(limit.unwrap_or(i64::MAX));
        }
    }

    /// Returns the part of the task's notes that [`TaskGraph::resume_clocks`] reads.
    pub(super) fn clock_notes(&self) -> Notes {
        let mut operators = BTreeMap::new();
        for (node, clock) in self.clocks() {
            let Some(id) = clock.spec.id else { continue };
            let time = OperatorTime {
                seen: clock.stream_time.get(),
                closed: self.closing_time(node, NO_TIME),
            };
            // Other operators restart as they would without a clock, unless they have closed eagerly.
            let restarts_at = if self.has_repartitioned_windows(node) {
                NO_TIME
            } else {
                time.seen
            };
            if time.seen.max(time.closed) > restarts_at {
                operators.insert(id, time);
            }
        }

        // Until an inherited watermark is applied, the next owner has to inherit it too.
        let is_known = self.clocks().next().is_some() && self.timing.inherited_watermark.is_none();
        Notes {
            backdated: self.timing.is_backdated.get(),
            eager: self.timing.inherits_eager,
            java: !self.config.uses_watermarks(),
            operators: is_known.then_some(operators),
            ..Notes::default()
        }
    }

    /// Continues from the notes of one input, so that closed windows stay closed. Only Java's mode
    /// reopens the windows that it has closed itself.
    pub(super) fn resume_clocks(&mut self, notes: &Notes) {
        let inherited = if notes.operators.is_none() {
            notes.input
        } else {
            None
        };
        let timing = &mut self.timing;
        *timing.is_backdated.get_mut() |= notes.backdated;
        timing.inherits_eager |=
            self.config.window_closing.is_none() && (notes.eager || inherited.is_some());
        timing.inherited_watermark = timing
            .inherited_watermark
            .max(inherited.map(|input| input.time));

        // Java's mode closes all windows up to stream time, whether it is entered or left.
        let changes_mode = notes.java == self.config.uses_watermarks();
        for (_, clock) in self.clocks() {
            let noted = clock
                .spec
                .id
                .and_then(|id| notes.operators.as_ref()?.get(&id));
            if let Some(noted) = noted {
                clock.stream_time.update(|known| known.max(noted.seen));
                clock.close_until(noted.closed);
                if changes_mode {
                    clock.close_until(noted.seen);
                }
            }
        }
    }

    fn clocks(&self) -> impl Iterator<Item = (usize, &Clock)> {
        (0..self.nodes.len()).filter_map(|node| Some((node, self.clock(node)?)))
    }
}
