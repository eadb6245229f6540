//! A stream thread's current activity, which other threads can read while it is blocked.

use std::sync::OnceLock;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::task_id::TaskId;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Activity {
    /// It waits for brokers, or for nothing.
    #[default]
    Waiting,
    /// It runs a task's operators.
    Processing(TaskId),
    /// It blocks within an operator of a task, until an async call ends.
    Calling(TaskId),
    Committing,
}

#[derive(Default)]
pub(crate) struct Pulse {
    activity: Mutex<Activity>,
    /// The time by which the thread has to end, once it was told to.
    pub deadline: OnceLock<Instant>,
}

impl Pulse {
    /// Notes a new activity, and returns the one before.
    pub(crate) fn begin(&self, activity: Activity) -> Activity {
        std::mem::replace(&mut self.activity.lock(), activity)
    }

    pub(crate) fn activity(&self) -> Activity {
        *self.activity.lock()
    }

    pub(crate) fn is_overdue(&self) -> bool {
        self.deadline
            .get()
            .is_some_and(|deadline| Instant::now() >= *deadline)
    }
}
