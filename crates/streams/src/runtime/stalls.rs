//! Says when an instance makes no progress, and why.
//!
//! A thread reports its own waits. A thread that is blocked reports nothing, so the age of its last
//! report is a stall too.

use std::fmt;
use std::time::Duration;

use tokio::time::Instant;

use super::application::{Application, Board, ThreadLink};
use crate::limits::{STALL_PATIENCE, STALL_WARNING_INTERVAL};
use crate::task::{Activity, TaskId};

/// A wait of more than ten seconds that keeps an instance from making progress.
#[derive(Clone, Debug)]
pub struct Stall {
    thread: String,
    task: Option<TaskId>,
    cause: &'static str,
    reason: String,
    since: Instant,
}

/// Tells the stalls of an instance apart.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StallKey {
    thread: String,
    task: Option<TaskId>,
    cause: &'static str,
}

impl Stall {
    /// `None` if the wait is still too short to count.
    pub(super) fn after_patience(
        thread: &str,
        task: Option<TaskId>,
        cause: &'static str,
        since: Instant,
        reason: impl FnOnce() -> String,
    ) -> Option<Self> {
        (since.elapsed() >= STALL_PATIENCE).then(|| Self {
            thread: thread.to_owned(),
            task,
            cause,
            reason: reason(),
            since,
        })
    }

    /// Returns the name of the stream thread.
    pub fn thread(&self) -> &str {
        &self.thread
    }

    /// Returns the task that waits; `None` if the whole thread does.
    pub fn task(&self) -> Option<TaskId> {
        self.task
    }

    /// Returns one word for the kind of wait, which is also the label `cause` of the metric: `brokers`,
    /// `group`, `failures`, `processor`, `calls`, `input`, `ahead`, `watermark` or `memory`.
    pub fn cause(&self) -> &'static str {
        self.cause
    }

    /// Returns a sentence that names what is waited for.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns how long the wait has lasted.
    pub fn duration(&self) -> Duration {
        self.since.elapsed()
    }

    fn key(&self) -> StallKey {
        StallKey {
            thread: self.thread.clone(),
            task: self.task,
            cause: self.cause,
        }
    }
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(task) = self.task {
            write!(f, "task {task}: ")?;
        }
        // Under back-pressure a task may still move, at the pace of a slower input.
        let state = match self.cause {
            "ahead" => "throttled",
            "memory" => "over its limit",
            _ => "no progress",
        };
        write!(
            f,
            "{state} for {} s: {}",
            self.duration().as_secs(),
            self.reason
        )
    }
}

impl Application {
    pub(super) fn stalls(&self, board: &Board) -> Vec<Stall> {
        let of_thread = |(number, link): (&usize, &ThreadLink)| {
            // The report of a blocked thread is outdated.
            match blocked(&self.thread_name(*number), link) {
                Some(stall) => vec![stall],
                None => link.report.stalls.clone(),
            }
        };
        board.threads.iter().flat_map(of_thread).collect()
    }

    /// Logs each stall when it begins, and again every minute.
    pub(super) fn warn_of_stalls(&self) {
        let stalls = self.read(|board| self.stalls(board));
        let mut warned = self.warned_stalls.lock();
        warned.retain(|_, at| at.elapsed() < STALL_WARNING_INTERVAL);

        for stall in stalls {
            warned.entry(stall.key()).or_insert_with(|| {
                tracing::warn!(thread = stall.thread, cause = stall.cause, "{stall}");
                Instant::now()
            });
        }
    }
}

fn blocked(thread: &str, link: &ThreadLink) -> Option<Stall> {
    let (task, cause, reason) = match link.pulse.activity() {
        Activity::Processing(task) => (
            Some(task),
            "processor",
            "a processor, or a serde that is waiting for an external service, has not returned",
        ),
        Activity::Calling(task) => (
            Some(task),
            "calls",
            "one record or punctuation has caused more async calls than may be in flight, and the thread is waiting \
             for them; a punctuator can avoid this by returning when `context.must_pause()` is true",
        ),
        Activity::Committing => (
            None,
            "brokers",
            "the brokers have not acknowledged a commit",
        ),
        Activity::Waiting => (
            None,
            "brokers",
            "the thread is waiting for the brokers, or for a service that a serde uses",
        ),
    };
    Stall::after_patience(thread, task, cause, link.reported_at, || reason.to_owned())
}
