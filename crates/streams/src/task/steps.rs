//! The work of a task that no input record drives: passing time, and going on with a burst.
//!
//! One record can close thousands of windows. An operator therefore pauses when its task is congested,
//! and the task takes no input until [`Task::tick`] has let it finish. A paused operator's state is in
//! its store and in the task's notes, so the task can commit between two steps.
//!
//! A cache pauses too while async calls are backed up. But it holds what no changelog has, so the task
//! has to [settle](Task::settle) it before a commit.

use super::failure::{self, FailedStep};
use super::graph::Source;
use super::punctuation::PunctuationType;
use super::{NO_NODE, NO_TIME, Task};
use crate::error::TaskError;
use crate::record::Headers;
use crate::serde::outage;

/// A call of a punctuator.
#[derive(Clone, Copy)]
pub(super) struct Call {
    node: usize,
    id: u64,
    timestamp: i64,
}

impl Task {
    /// Passes the sources' watermarks down the graph, and lets each operator send what is due. It
    /// stops at the first operator that pauses, so the clocks below that one do not pass its records.
    pub(crate) fn tick(&mut self, now: i64) -> Result<(), TaskError> {
        self.graph.wall_clock.set(now);
        self.graph.has_paused.set(false);
        if let Some(call) = self.paused_call.take()
            && self.graph.punctuations.borrow().is_scheduled(call.id)
        {
            self.punctuate_once(call)?;
        }

        for node in 0..self.graph.nodes.len() {
            if self.graph.has_paused.get() {
                return Ok(());
            }
            self.graph.take_time(node);
            self.emit_due(node, now)?;
            if !self.graph.has_paused.get() {
                self.graph.pass_time(node);
            }
        }

        self.graph.timing.inherited_watermark = None;
        self.graph.limit_stores();
        self.call(PunctuationType::StreamTime)
    }

    fn emit_due(&self, node: usize, now: i64) -> Result<(), TaskError> {
        // No input record causes this, so an error must not name the last one.
        self.graph.source.replace(Source::none());
        let context = self.graph.context(node, now, Headers::NONE);
        let emitted = self.graph.nodes[node].node.borrow_mut().emit_due(&context);
        emitted
            .or_else(|error| failure::handle(&context, FailedStep::Punctuation, error))
            .map_err(|error| self.error(node, error))
    }

    /// Calls the punctuations by wall clock that are due.
    pub(crate) fn punctuate(&mut self, now: i64) -> Result<(), TaskError> {
        self.graph.wall_clock.set(now);
        self.call(PunctuationType::WallClockTime)
    }

    pub(super) fn call(&mut self, kind: PunctuationType) -> Result<(), TaskError> {
        while self.paused_call.is_none() {
            // The borrow ends before the call, because a punctuator may schedule or cancel others.
            let due = self
                .graph
                .punctuations
                .borrow_mut()
                .take_due(kind, |node| self.time_of(kind, node));
            let Some((node, id)) = due else { break };

            // A punctuator by stream time expects all records up to that time.
            if kind == PunctuationType::StreamTime {
                while self.finish_calls()? {}
            }
            let timestamp = self.time_of(kind, node);
            self.punctuate_once(Call {
                node,
                id,
                timestamp,
            })?;
        }
        Ok(())
    }

    /// Returns the time by which an operator's punctuations are due.
    fn time_of(&self, kind: PunctuationType, node: usize) -> i64 {
        if kind == PunctuationType::WallClockTime {
            return self.graph.wall_clock.get();
        }

        // The first call comes with the first record, also if the task has resumed a stream time.
        let observed = match self.last_source {
            NO_NODE => NO_TIME,
            _ => self.graph.stream_time.get(),
        };
        self.graph.closing_time(node, observed)
    }

    fn punctuate_once(&mut self, call: Call) -> Result<(), TaskError> {
        self.graph.repeats_punctuation.set(false);
        self.graph
            .punctuate(call.node, call.id, call.timestamp)
            .map_err(|error| self.error(call.node, error))?;

        if self.graph.repeats_punctuation.get() {
            self.paused_call = Some(call);
            self.graph.has_paused.set(true);
        }
        Ok(())
    }

    /// Forwards the results of async calls that have ended, and goes on with paused caches.
    pub(crate) fn collect_results(&mut self, now: i64) -> Result<(), TaskError> {
        self.graph.wall_clock.set(now);
        if self.has_calls() {
            for (node, slot) in self.graph.nodes.iter().enumerate() {
                let context = self.graph.context(node, now, Headers::NONE);
                let collected = slot.node.borrow_mut().collect(&context);
                collected.map_err(|error| self.error(node, error))?;
            }
        }

        if self.is_flushing() {
            self.flush_caches()?;
        }
        Ok(())
    }

    /// Returns whether async calls are in flight.
    pub(crate) fn has_calls(&self) -> bool {
        self.graph.calls_in_flight.get() > 0
    }

    /// Returns whether a cache has paused in its flush.
    pub(crate) fn is_flushing(&self) -> bool {
        self.graph.stores.iter().any(|store| store.is_flushing())
    }

    /// Works towards a commit without blocking. Returns true once the outputs reflect every processed
    /// record, so that its offset may be committed with them.
    pub(crate) fn settle(&mut self, now: i64) -> Result<bool, TaskError> {
        self.graph.commit_requested.set(false);
        self.collect_results(now)?;

        // A flush lets the clocks pass the cached changes, and the windows that close then may fill
        // further caches.
        let mut has_ticked = false;
        loop {
            self.flush_caches()?;
            if self.has_calls() || self.is_flushing() {
                return Ok(false);
            }
            if has_ticked || self.graph.has_paused.get() {
                break;
            }

            self.tick(now)?;
            has_ticked = self.graph.stores.iter().all(|store| !store.has_changes());
        }
        self.check_serdes().map(|()| true)
    }

    /// Does what [`Task::settle`] does for a task that never pauses, and blocks for its calls.
    pub(crate) fn prepare_commit(&mut self) -> Result<(), TaskError> {
        self.graph.commit_requested.set(false);
        // A flush may start calls, and their results may fill caches.
        self.flush_caches()?;
        while self.finish_calls()? {
            self.flush_caches()?;
        }
        self.check_serdes()
    }

    /// A processor may have ignored a serde that gave up, and gone on without a row.
    fn check_serdes(&self) -> Result<(), TaskError> {
        match outage::take_failure() {
            Some(failure) => Err(self.error(NO_NODE, failure.into())),
            None => Ok(()),
        }
    }

    /// Waits for the async calls in flight, and forwards their results. Returns whether there were any.
    pub(super) fn finish_calls(&self) -> Result<bool, TaskError> {
        if !self.has_calls() {
            return Ok(false);
        }

        for (node, slot) in self.graph.nodes.iter().enumerate() {
            let context = self
                .graph
                .context(node, self.graph.wall_clock.get(), Headers::NONE);
            let finished = slot.node.borrow_mut().finish(&context);
            finished.map_err(|error| self.error(node, error))?;
        }
        Ok(true)
    }

    pub(crate) fn flush_caches(&mut self) -> Result<(), TaskError> {
        self.graph
            .flush_stores()
            .map_err(|error| self.error(NO_NODE, error))
    }
}
