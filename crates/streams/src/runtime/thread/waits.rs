//! The waits that a stream thread can see for itself, as the stalls of its report.

use tokio::time::Instant;

use super::StreamThread;
use crate::limits::STALL_WARNING_INTERVAL;
use crate::runtime::active::{ActiveTask, Wait};
use crate::runtime::{Stall, StreamsError};

/// The failures since the last commit that has moved anything.
pub(super) struct Failures {
    first_at: Instant,
    last_at: Instant,
    count: u32,
    last_error: String,
}

impl StreamThread {
    /// Notes an error after which the thread goes back to its last commit.
    pub(super) fn note_failure(&mut self, error: &StreamsError) {
        let now = Instant::now();
        let before = self.failures.take().filter(Failures::is_recent);
        self.failures = Some(Failures {
            first_at: before.as_ref().map_or(now, |before| before.first_at),
            last_at: now,
            count: before.map_or(1, |before| before.count + 1),
            last_error: error.to_string(),
        });
    }

    /// Returns the waits of the thread and its tasks that have lasted long enough to be reported.
    pub(in crate::runtime) fn stalls(&self) -> Vec<Stall> {
        // This gives `None` for a wait that is still short.
        let stall = |cause, since, reason: &dyn Fn() -> String| {
            Stall::after_patience(&self.name, /* task */ None, cause, since, reason)
        };
        let mut stalls = Vec::new();

        // One failure is ordinary, and an idle thread has no commit that would end it.
        if let Some(failures) = self
            .failures
            .as_ref()
            .filter(|failures| failures.is_recent())
            && failures.count > 1
        {
            stalls.extend(stall("failures", failures.first_at, &|| {
                self.explain_failures(failures)
            }));
        }
        if let Some(since) = self.unanswered_since {
            stalls.extend(stall("brokers", since, &|| {
                "the brokers have not returned the tasks' topics and offsets; a previous owner's open transaction \
                 can delay that until it times out"
                    .to_owned()
            }));
        }
        if let Some((_, detail, since)) = &self.obstacle {
            stalls.extend(stall("group", *since, &|| {
                format!("the group has not assigned any tasks: {detail}")
            }));
        }

        // A holder is the slowest input of a window. It holds nothing back if it is level with the fastest one.
        for holder in self
            .watermarks
            .distinct_holders()
            .filter(|holder| holder.behind_ms > 0)
        {
            stalls.extend(stall("watermark", holder.since, &|| {
                format!(
                    "partition {} is holding back the watermark, so windows downstream of a repartition topic cannot \
                     close; its task is not running, it has an open transaction, or its records have no later \
                     timestamps",
                    holder.partition
                )
            }));
        }

        if let Some((topic, since)) = &self.watermarks.awaited_topic {
            stalls.extend(stall("watermark", *since, &|| {
                format!(
                    "another version of the application commits no watermarks (event-time progress) for {topic}, so \
                     the windows downstream of that topic stay open until the deployment is complete"
                )
            }));
        }

        // The tasks of a paused application get no turns, so their last waits are outdated.
        if !self.is_paused() {
            for active in self.active.values() {
                stalls.extend(self.stall_of(active));
                stalls.extend(self.backlog_stall_of(active));
                stalls.extend(self.memory_stall_of(active));
            }
        }
        stalls
    }

    fn explain_failures(&self, failures: &Failures) -> String {
        let Failures {
            count, last_error, ..
        } = failures;
        let hint = if self.transaction_size.has_timed_out() {
            "; a transaction has outlasted transaction.timeout.ms"
        } else {
            ""
        };
        format!(
            "the thread has rolled back to its last commit {count} times, most recently after: {last_error}{hint}"
        )
    }

    fn backlog_stall_of(&self, active: &ActiveTask) -> Option<Stall> {
        let (duration, operator) = active.task.graph.backlog_wait()?;
        let since = Instant::now().checked_sub(duration)?;
        Stall::after_patience(
            &self.name,
            Some(active.task.id()),
            "watermark",
            since,
            || {
                format!(
                    "{operator} is holding results until a later record releases them, so downstream windows stay \
                     open until such a record arrives or the backlog is processed"
                )
            },
        )
    }

    fn memory_stall_of(&self, active: &ActiveTask) -> Option<Stall> {
        let since = active.overfull_since?;
        let store = active
            .stores
            .slots
            .iter()
            .find(|store| store.is_overfull())?;
        Stall::after_patience(&self.name, Some(active.task.id()), "memory", since, || {
            format!(
                "store {} has {} rows in memory that are only waiting for the event-time watermark to close their \
                 windows; set state.dir so that they can spill to disk",
                store.spec.name(),
                store.held_rows()
            )
        })
    }

    fn stall_of(&self, active: &ActiveTask) -> Option<Stall> {
        let (wait, since) = active.wait.as_ref()?;
        let (cause, reason) = match wait {
            Wait::Calls => (
                "calls",
                "the task's oldest async call has not completed".to_owned(),
            ),
            Wait::Input(partition) => (
                "input",
                format!(
                    "the task is waiting for records from {partition}, which has not been read to its end"
                ),
            ),
            Wait::Ahead(pipeline) => {
                let holder = &self.watermarks.holders.get(pipeline)?.partition;
                let reason = format!(
                    "the task is too far ahead of partition {holder}, the slowest input of its downstream windows; \
                     klamm.max.records.ahead=-1 removes this limit, at the cost of more open windows"
                );
                ("ahead", reason)
            }
        };
        Stall::after_patience(&self.name, Some(active.task.id()), cause, *since, || reason)
    }
}

impl Failures {
    fn is_recent(&self) -> bool {
        self.last_at.elapsed() < STALL_WARNING_INTERVAL
    }
}
