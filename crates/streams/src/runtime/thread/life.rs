//! The life of a stream thread: start, recovery, failure, replacement and shutdown.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;
use tokio::sync::{SetOnce, mpsc, oneshot};
use tokio::time::{sleep, sleep_until, timeout};

use super::{Question, StreamThread};
use crate::error::panic_message;
use crate::limits::{FAREWELL_PATIENCE, RETRY_PAUSE};
use crate::runtime::application::Application;
use crate::runtime::{FailureResponse, StreamsError};
use crate::task::Pulse;

/// A thread's ends of the channels from its instance.
pub(in crate::runtime) struct Orders {
    pub number: usize,
    pub questions: mpsc::UnboundedReceiver<Question>,
    /// Tells the thread to close, and how much time it has for that.
    pub stop: oneshot::Receiver<Duration>,
    /// Shared with the instance, which sets the deadline for closing in it.
    pub pulse: Arc<Pulse>,
}

struct Life<'l> {
    application: &'l Arc<Application>,
    number: usize,
    questions: &'l mut mpsc::UnboundedReceiver<Question>,
    stopping: &'l SetOnce<()>,
    pulse: &'l Arc<Pulse>,
}

/// Runs a stream thread, and those that replace it, to the end.
// The future is erased, so that other crates do not compile the whole runtime again.
#[inline(never)]
pub(in crate::runtime) fn run(
    application: Arc<Application>,
    orders: Orders,
) -> LocalBoxFuture<'static, ()> {
    Box::pin(async move {
        let Orders {
            number,
            mut questions,
            stop,
            pulse,
        } = orders;
        let stopping = SetOnce::new();
        let life = Life {
            application: &application,
            number,
            questions: &mut questions,
            stopping: &stopping,
            pulse: &pulse,
        };

        let deadline = async {
            // If the sender is dropped, the thread gets no time to close.
            let patience = stop.await.unwrap_or_default();
            let _ = stopping.set(());
            // The deadline counts from the request, which a blocked thread hears late. There is none if the
            // sender was dropped, or if the patience overflows an `Instant`.
            match pulse.deadline.get() {
                Some(deadline) => sleep_until(*deadline).await,
                None => sleep(patience).await,
            }
            StreamsError::CloseTimedOut(patience)
        };

        // A thread that has finished wins over its deadline. The box keeps its large state out of this future.
        let result = tokio::select! {
            biased;
            result = Box::pin(without_panics(life.live())) => result,
            error = deadline => Err(error),
        };
        // This removes the thread from its instance. An error closes the other threads too.
        application.change(|board| board.dismiss(number, result));
    })
}

impl Life<'_> {
    /// Runs a `StreamThread`, and a new one after each failure that the handler answers with `ReplaceThread`.
    async fn live(mut self) -> Result<(), StreamsError> {
        // A replacement inherits both, so that it tells the coordinator that it rejoins, and so that
        // repeated failures are reported as one series.
        let mut has_joined = false;
        let mut failures = None;
        loop {
            let mut thread = tokio::select! {
                biased;
                _ = self.stopping.wait() => return Ok(()),
                opened = StreamThread::open(self.application.clone(), self.number, self.pulse.clone()) => opened?,
            };
            thread.deployment.has_joined = has_joined;
            thread.failures = failures;
            let result = without_panics(self.work(&mut thread)).await;
            has_joined = thread.deployment.has_joined;
            if result.is_err() && self.pulse.is_overdue() {
                // The time for closing is over, which fails an operator that waits for an async call. No handler is
                // asked: the deadline in `run` fires next, and reports the time-out.
                return std::future::pending().await;
            }

            let response = result.as_ref().err().map(|error| self.decide(error));
            if let Err(error) = &result {
                thread.note_failure(error);
                // This aborts the transaction and drops the running tasks.
                thread.give_up(error).await;
            }
            failures = thread.failures.take();
            if let Some(member) = thread.member.take() {
                let leaving = member.leave(response == Some(FailureResponse::ShutDownApplication));
                // A member that could not leave is removed when its session ends.
                let _ = timeout(FAREWELL_PATIENCE, leaving).await;
            }

            if response != Some(FailureResponse::ReplaceThread) {
                return result;
            }
            if self.stopping.initialized() {
                // A thread that is being removed gets no replacement. Its error would end the instance,
                // against the handler's choice, so only an instance that is closing anyway gets it.
                let is_closing = self.application.read(|board| board.is_closing);
                return if is_closing { result } else { Ok(()) };
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn work(&mut self, thread: &mut StreamThread) -> Result<(), StreamsError> {
        while !self.stopping.initialized() {
            let result = self.turn(thread).await;
            thread.recover(result).await?;
        }
        thread.commit_or_roll_back(|_| true).await?;
        thread.keep_only(&BTreeMap::new())
    }

    async fn turn(&mut self, thread: &mut StreamThread) -> Result<(), StreamsError> {
        let is_busy = self.watched_round(thread).await?;
        for _ in 0..self.questions.len() {
            if let Ok(question) = self.questions.try_recv() {
                thread.take_question(question);
            }
        }

        if is_busy {
            // The clients' own tasks run on this thread, too.
            tokio::task::yield_now().await;
            return Ok(());
        }
        tokio::select! {
            biased;
            _ = self.stopping.wait() => {}
            result = thread.wait() => result?,
            Some(question) = self.questions.recv() => thread.take_question(question),
        }
        Ok(())
    }

    /// Does a round. The instance is not ready while the round waits too long for brokers, as in a commit.
    async fn watched_round(&self, thread: &mut StreamThread) -> Result<bool, StreamsError> {
        let patience = thread.request_timeout;
        let mut round = pin!(thread.round());
        if let Ok(result) = timeout(patience, &mut round).await {
            return result;
        }
        self.application.note_outage(self.number);
        round.await
    }

    /// Counts and logs a failure, and asks the failure handler what follows. A shutdown that
    /// another instance has requested bypasses the handler.
    fn decide(&self, error: &StreamsError) -> FailureResponse {
        self.application.change(|board| board.failed_threads += 1);
        let handler = if matches!(error, StreamsError::ShutdownRequested(_)) {
            None
        } else {
            self.application.config.failure_handler.as_ref()
        };
        let mut response = handler.map(|handler| handler(error)).unwrap_or_default();
        if response == FailureResponse::ReplaceThread && error.refuses_version() {
            response = FailureResponse::ShutDownInstance;
        }
        tracing::error!(thread = self.application.thread_name(self.number), %error, ?response, "a stream thread failed");
        response
    }
}

/// Turns a panic into an error. The tasks that it may have left half changed are discarded afterwards.
async fn without_panics(
    work: impl Future<Output = Result<(), StreamsError>>,
) -> Result<(), StreamsError> {
    let result = AssertUnwindSafe(work).catch_unwind().await;
    result.unwrap_or_else(|panic| Err(StreamsError::Panicked(panic_message(&*panic).to_owned())))
}
