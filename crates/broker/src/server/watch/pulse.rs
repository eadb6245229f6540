//! Finds out whether the node's other threads run, by giving each a task that does nothing. The thread
//! for heavy requests gets none, since it is late whenever it works.

use std::sync::Arc;

use crate::broker::Broker;
use crate::condition::DiskState;
use crate::environment::{TaskMaker, TaskThread};
use crate::limits::SLOW_DISK_TIMEOUTS_MAX;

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
    ///
    /// Appends to a slow disk wait for the file system's journal now and then. Workers that `only_follow` get more
    /// time for that. Their node has no leader to give up, and would leave and join all its ISRs at each wait.
    pub(super) fn is_stuck(
        &mut self,
        now_ms: i64,
        timeout_ms: i64,
        slowest_disk: DiskState,
        only_follow: bool,
    ) -> bool {
        let wait_ms_max = if slowest_disk == DiskState::Slow && only_follow {
            SLOW_DISK_TIMEOUTS_MAX * timeout_ms
        } else {
            timeout_ms / 3
        };
        let is_late = self.waited_ms(now_ms) >= wait_ms_max;
        if is_late {
            self.late_at_ms = now_ms;
        }

        // A stuck thread that moves now and then must not open and close the node at each step.
        let lingers = self.is_stuck && now_ms - self.late_at_ms < timeout_ms;
        self.is_stuck = slowest_disk != DiskState::Well && (is_late || lingers);
        self.is_stuck
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_followers_on_a_slow_disk_may_hang_for_seconds() {
        let stuck_after_ms = |disk, only_follow| {
            let mut pulse = Pulse::of([]);
            pulse.round = Some((0, Arc::new(())));
            (0..60_000).find(|now_ms| pulse.is_stuck(*now_ms, 1500, disk, only_follow))
        };

        assert_eq!(stuck_after_ms(DiskState::Slow, true), Some(4500));
        assert_eq!(stuck_after_ms(DiskState::Slow, false), Some(500));
        assert_eq!(stuck_after_ms(DiskState::Silent, true), Some(500));
        assert_eq!(stuck_after_ms(DiskState::Well, false), None);
    }
}
