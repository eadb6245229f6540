//! Watermarks within a task: the time by which each operator closes its windows.
//!
//! Without a clock, an operator goes by the highest timestamp that it has seen, as in Kafka. Behind a
//! repartition topic that is the time of the fastest upstream task, and the records of all others
//! would be late. So the operators there, and all that lead to them, have a clock.
//!
//! The runtime sets the clocks of the sources. [`Task::tick`](super::Task::tick) passes their time
//! down the graph. An operator that holds records back passes on an earlier time, so that a
//! watermark never overtakes a record.

use std::cell::Cell;

use super::graph::TaskGraph;
use crate::record::Headers;

/// The time of a clock that has heard nothing yet.
pub(crate) const NO_TIME: i64 = -1;

/// An operator's watermark. It never goes back.
pub(crate) struct Clock {
    /// The operators whose records reach this one.
    parents: Vec<usize>,
    /// The operators that write the windows or versions which this one reads, as the other side of a
    /// join does.
    writers: Vec<usize>,
    /// Whether records reach it through a repartition topic. Its watermark is then the only time that
    /// counts. Otherwise its own records are in their partition's order, and count too.
    is_behind_repartition: bool,
    arrived: Cell<i64>,
    /// The time that the wall clock had when a watermark from the future arrived. Such a one may stem
    /// from a single wrong timestamp, so beyond this it closes only what the operator's own records close.
    present: Cell<i64>,
    passed: Cell<i64>,
    /// The highest timestamp that a processor here has made up, as a heartbeat does.
    invented: Cell<i64>,
}

impl Clock {
    pub(crate) fn new(
        parents: Vec<usize>,
        writers: Vec<usize>,
        is_behind_repartition: bool,
    ) -> Self {
        Self {
            parents,
            writers,
            is_behind_repartition,
            arrived: Cell::new(NO_TIME),
            present: Cell::new(NO_TIME),
            passed: Cell::new(NO_TIME),
            invented: Cell::new(NO_TIME),
        }
    }

    /// Returns the watermark.
    pub(crate) fn time(&self) -> i64 {
        self.arrived.get()
    }

    pub(crate) fn advance_to(&self, time: i64) {
        self.arrived.update(|known| known.max(time));
    }
}

impl TaskGraph {
    pub(crate) fn clock(&self, node: usize) -> Option<&Clock> {
        self.nodes.get(node)?.clock.as_ref()
    }

    /// Returns the time by which an operator closes windows, given the highest timestamp that it has
    /// seen.
    pub(crate) fn closing_time(&self, node: usize, observed: i64) -> i64 {
        let Some(clock) = self.clock(node) else {
            return observed;
        };

        // A watermark is in the input's time. It says nothing about records that were moved into the
        // past, and would close all their windows.
        let time = if self.is_backdated.get() {
            observed
        } else {
            let is_future = clock.time() > self.wall_clock.get();
            observed.max(if is_future {
                clock.present.get()
            } else {
                clock.time()
            })
        };
        time.min(self.time_limit(node))
    }

    /// Returns the time beyond which an operator must close nothing; `i64::MAX` if there is none.
    fn time_limit(&self, node: usize) -> i64 {
        match self.clock(node) {
            Some(clock) if clock.is_behind_repartition && !self.ignores_upstream.get() => {
                clock.time()
            }
            _ => i64::MAX,
        }
    }

    /// Notes the timestamp that a processor gives a record. `caused_at` is that of its input record;
    /// `None` in a punctuation.
    pub(crate) fn note_timestamp(&self, node: usize, timestamp: i64, caused_at: Option<i64>) {
        let Some(clock) = self.clock(node) else {
            return;
        };

        if caused_at.is_none_or(|caused_at| timestamp > caused_at) {
            clock.invented.update(|known| known.max(timestamp));
        }
        if timestamp < caused_at.unwrap_or(clock.time()) && !self.is_backdated.replace(true) {
            tracing::warn!(
                task = %self.id,
                node = self.nodes[node].name,
                "a processor gives records earlier timestamps, so the windows behind it close by their \
                 own records and may drop some on a backlog; set the time in a timestamp extractor instead"
            );
        }
    }

    /// Advances an operator's clock to the slowest of those above it.
    pub(super) fn take_time(&self, node: usize) {
        let Some(clock) = self.clock(node) else {
            return;
        };

        let parents = clock.parents.iter().filter_map(|&other| self.clock(other));
        let writers = clock.writers.iter().filter_map(|&other| self.clock(other));
        let times = parents.map(|parent| parent.passed.get());
        if let Some(slowest) = times.chain(writers.map(Clock::time)).min() {
            // A watermark from the future tells that the present has come only if each input has reached
            // it by its own records. One that the task resumes after a restart is no news either.
            let now = self.wall_clock.get();
            let is_credible =
                slowest <= now || (self.has_ticked && self.followed_time.get() <= now);
            if slowest > clock.time() && is_credible {
                clock.present.set(slowest.min(now));
            }
            clock.advance_to(slowest);
        }
    }

    /// Lets an operator's children have its time, as far as it holds no older records.
    pub(super) fn pass_time(&self, node: usize) {
        let Some(clock) = self.clock(node) else {
            return;
        };

        let cached = self
            .stores
            .iter()
            .filter_map(|store| store.oldest_held(node));
        let time = cached.fold(clock.time(), i64::min);
        let context = self.context(node, time, Headers::NONE);
        let passed = self.nodes[node].node.borrow().passes(&context, time);
        clock
            .passed
            .update(|known| known.max(passed).max(clock.invented.get()));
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
}
