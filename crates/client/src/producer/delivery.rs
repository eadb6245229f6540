//! The outcome of a send: one shared state for all records of a batch, one cheap future for each of them.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use klamm_protocol::ErrorCode;
use parking_lot::Mutex;

/// Where an acknowledged record is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Delivered {
    /// The partition it went to.
    pub partition: i32,
    /// Its offset; unknown with `acks=0`, and for a retry whose original the broker no longer remembers.
    pub offset: Option<i64>,
    /// Its timestamp in milliseconds: the broker's on topics with LogAppendTime, otherwise the record's own.
    pub timestamp_ms: i64,
}

/// Why a record that was accepted by `send` is not, or not surely, in the log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    /// The broker refused its batch with a permanent error.
    #[error("{topic}-{partition}: the broker answered {code}{}", detail(message))]
    Refused {
        /// The topic.
        topic: Arc<str>,
        /// The partition.
        partition: i32,
        /// The broker's answer.
        code: ErrorCode,
        /// The broker's error message.
        message: Option<String>,
    },
    /// No acknowledgement came within `delivery.timeout.ms`, or all retries are used up. The record may be in
    /// the log all the same.
    #[error("{topic}-{partition}: not acknowledged within {after_ms} ms, last answer: {last}")]
    TimedOut {
        /// The topic.
        topic: Arc<str>,
        /// The partition.
        partition: i32,
        /// Time since `send`.
        after_ms: i64,
        /// The latest obstacle.
        last: String,
    },
    /// The cluster gave the producer no id to write idempotently with.
    #[error("no producer id: {reason}")]
    NoProducerId {
        /// Why.
        reason: String,
        /// The broker's answer, if one has refused the request.
        code: Option<ErrorCode>,
    },
    /// The record's transaction was aborted before the record was sent.
    #[error("the transaction was aborted before the record was sent")]
    Aborted,
    /// The producer or its runtime ended before the record was sent.
    #[error("the producer was closed before the record was sent")]
    Closed,
}

impl DeliveryError {
    /// Returns the code with which a broker refused the batch or the producer id.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            Self::NoProducerId { code, .. } => *code,
            Self::TimedOut { .. } | Self::Aborted | Self::Closed => None,
        }
    }
}

fn detail(message: &Option<String>) -> String {
    message
        .as_ref()
        .map_or(String::new(), |message| format!(": {message}"))
}

/// A batch's acknowledgement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BatchAck {
    pub(crate) base_offset: Option<i64>,
    pub(crate) log_append_time_ms: Option<i64>,
}

/// The outcome that the records of one batch wait for. It is set once.
#[derive(Debug, Default)]
pub(crate) struct BatchOutcome {
    state: OnceLock<BatchDecision>,
    wakers: Mutex<Vec<Waker>>,
    /// Whether a [`Delivery`] has returned the batch's failure.
    is_failure_seen: AtomicBool,
}

impl Drop for BatchOutcome {
    fn drop(&mut self) {
        if let Some(error) = self.unseen_failure() {
            tracing::warn!(
                "records were not delivered, and the application did not await their Delivery: {error}"
            );
        }
    }
}

/// How a batch has ended.
#[derive(Debug)]
enum BatchDecision {
    Settled(Result<BatchAck, DeliveryError>),
    /// The batch was split in two. The second part begins with the record at index `at`.
    Split {
        first: Arc<BatchOutcome>,
        second: Arc<BatchOutcome>,
        at: u32,
    },
}

impl BatchOutcome {
    /// Decides the outcome and wakes all that wait for it. Only the first decision counts.
    pub(crate) fn complete(&self, result: Result<BatchAck, DeliveryError>) {
        self.decide(BatchDecision::Settled(result));
    }

    /// Makes the records before `at` wait for the first outcome, and the others for the second.
    pub(crate) fn split(&self, at: u32, [first, second]: [Arc<Self>; 2]) {
        self.decide(BatchDecision::Split { first, second, at });
    }

    pub(crate) fn is_decided(&self) -> bool {
        self.state.get().is_some()
    }

    /// Returns the failure if no delivery has returned it. An abort is no failure, since the
    /// program asked for it.
    fn unseen_failure(&self) -> Option<&DeliveryError> {
        let BatchDecision::Settled(Err(error)) = self.state.get()? else {
            return None;
        };
        (*error != DeliveryError::Aborted && !self.is_failure_seen.load(Ordering::Relaxed))
            .then_some(error)
    }

    fn decide(&self, state: BatchDecision) {
        if self.state.set(state).is_ok() {
            let wakers = std::mem::take(&mut *self.wakers.lock());
            for waker in wakers {
                waker.wake();
            }
        }
    }

    fn poll(&self, cx: &mut Context<'_>) -> Poll<&BatchDecision> {
        if self.state.get().is_none() {
            let mut wakers = self.wakers.lock();
            // Checked again under the lock: `decide` takes the wakers after it has set the state.
            if self.state.get().is_none() {
                if !wakers.iter().any(|waker| waker.will_wake(cx.waker())) {
                    wakers.push(cx.waker().clone());
                }
                return Poll::Pending;
            }
        }
        self.state.get().map_or(Poll::Pending, Poll::Ready)
    }
}

/// The future acknowledgement of one record. Dropping it does not recall the record.
///
/// A failure that no delivery of its batch has returned is logged as a warning.
#[must_use = "the broker may still reject the record: await this, or drop it and call `Producer::try_flush`"]
#[derive(Debug, Clone)]
pub struct Delivery {
    pub(crate) outcome: Arc<BatchOutcome>,
    pub(crate) partition: i32,
    pub(crate) index: u32,
    pub(crate) timestamp_ms: i64,
}

impl Delivery {
    fn locate(&self, ack: &BatchAck) -> Delivered {
        Delivered {
            partition: self.partition,
            offset: ack.base_offset.map(|base| base + i64::from(self.index)),
            timestamp_ms: ack.log_append_time_ms.unwrap_or(self.timestamp_ms),
        }
    }

    /// Returns the outcome if it is already known.
    pub fn try_get(&self) -> Option<Result<Delivered, DeliveryError>> {
        if let BatchDecision::Settled(Ok(ack)) = self.outcome.state.get()? {
            return Some(Ok(self.locate(ack)));
        }

        let mut waiting = self.clone();
        loop {
            let outcome = Arc::clone(&waiting.outcome);
            if let Some(result) = waiting.follow(outcome.state.get()?) {
                return Some(result);
            }
        }
    }

    /// Returns the result. If the batch was split, returns `None` and moves this delivery to the
    /// part that holds its record.
    fn follow(&mut self, state: &BatchDecision) -> Option<Result<Delivered, DeliveryError>> {
        match state {
            BatchDecision::Settled(Ok(ack)) => return Some(Ok(self.locate(ack))),
            BatchDecision::Settled(Err(error)) => {
                self.outcome.is_failure_seen.store(true, Ordering::Relaxed);
                return Some(Err(error.clone()));
            }
            BatchDecision::Split { first, at, .. } if self.index < *at => {
                self.outcome = Arc::clone(first)
            }
            BatchDecision::Split { second, at, .. } => {
                self.outcome = Arc::clone(second);
                self.index -= at;
            }
        }
        None
    }
}

impl Future for Delivery {
    type Output = Result<Delivered, DeliveryError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        loop {
            let outcome = Arc::clone(&self.outcome);
            let Poll::Ready(state) = outcome.poll(cx) else {
                return Poll::Pending;
            };
            if let Some(result) = self.follow(state) {
                return Poll::Ready(result);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_unseen_until_a_delivery_of_its_part_has_returned_it() {
        let (whole, parts) = (
            Arc::new(BatchOutcome::default()),
            [Arc::default(), Arc::default()],
        );
        whole.split(1, parts.clone());
        parts
            .iter()
            .for_each(|part: &Arc<BatchOutcome>| part.complete(Err(DeliveryError::Closed)));
        let second = Delivery {
            outcome: whole,
            partition: 0,
            index: 1,
            timestamp_ms: 0,
        };
        assert_eq!(second.try_get(), Some(Err(DeliveryError::Closed)));
        assert_eq!(
            parts.each_ref().map(|part| part.unseen_failure().is_some()),
            [true, false]
        );
    }
}
