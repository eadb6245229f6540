//! Finds out whether the node's other threads run, by giving each a task that does nothing. The thread
//! for heavy requests gets none, since it is late whenever it works.

use std::sync::Arc;

use crate::broker::Broker;
use crate::environment::{TaskMaker, TaskThread};

/// One round of such tasks at a time, for some of the threads.
pub(super) struct Pulse {
    threads: Vec<TaskThread>,
    is_stuck: bool,
    /// When the round began, and a value that each of its tasks holds until it has run.
    round: Option<(i64, Arc<()>)>,
    /// When a thread was last seen to be late.
    late_at_ms: i64,
}

impl Pulse {
    pub(super) fn of(threads: impl IntoIterator<Item = TaskThread>) -> Self {
        Self {
            threads: threads.into_iter().collect(),
            is_stuck: false,
            round: None,
            late_at_ms: 0,
        }
    }

    /// Begins a round if the last one is over. A node that suspects nothing leaves its threads asleep.
    pub(super) fn tick(&mut self, broker: &Broker, now_ms: i64, is_wanted: bool) {
        self.round
            .take_if(|(_, token)| Arc::strong_count(token) == 1);
        if self.round.is_some() || !is_wanted {
            return;
        }

        let token = Arc::new(());
        let executors = &broker.environment().executors;
        let task = || -> TaskMaker {
            let token = token.clone();
            Box::new(move || Box::pin(async move { drop(token) }))
        };
        for thread in &self.threads {
            executors.spawn(*thread, task());
        }
        self.round = Some((now_ms, token));
    }

    /// Returns for how long some thread has not run its task.
    pub(super) fn waited_ms(&self, now_ms: i64) -> i64 {
        self.round
            .as_ref()
            .map_or(0, |(began_ms, _)| now_ms - began_ms)
    }

    /// Whether a thread hangs in a disk, which it can only while one is late. Call it at each tick.
    pub(super) fn is_stuck(
        &mut self,
        now_ms: i64,
        timeout_ms: i64,
        is_any_disk_late: bool,
    ) -> bool {
        let is_late = self.waited_ms(now_ms) >= timeout_ms / 3;
        if is_late {
            self.late_at_ms = now_ms;
        }
        // A stuck thread that moves now and then must not open and close the node at each step.
        let lingers = self.is_stuck && now_ms - self.late_at_ms < timeout_ms;
        self.is_stuck = is_any_disk_late && (is_late || lingers);
        self.is_stuck
    }
}
