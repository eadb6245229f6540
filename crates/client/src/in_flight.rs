//! Produce and fetch requests that wait for their responses. The client's own task polls them: a task for
//! each request would wake another thread of the runtime, which adds to every record's latency.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll};

use futures_core::future::BoxFuture;
use parking_lot::Mutex;

/// Requests by broker. A broker answers in order, so only its oldest request is polled.
pub(crate) struct InFlight<T> {
    /// Never locked: the mutex only lets the owner be borrowed across an `await`.
    brokers: Mutex<BTreeMap<i32, VecDeque<BoxFuture<'static, T>>>>,
}

impl<T> InFlight<T> {
    pub(crate) fn new() -> Self {
        Self {
            brokers: Mutex::default(),
        }
    }

    pub(crate) fn push(&mut self, broker: i32, request: impl Future<Output = T> + Send + 'static) {
        self.brokers
            .get_mut()
            .entry(broker)
            .or_default()
            .push_back(Box::pin(request));
    }

    /// Waits until a request has ended, and returns the results of all that have. Cancel safe.
    pub(crate) async fn ended(&mut self) -> Vec<T> {
        std::future::poll_fn(|cx| self.poll(cx)).await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Vec<T>> {
        let mut ended = Vec::new();
        for requests in self.brokers.get_mut().values_mut() {
            while let Some(Poll::Ready(result)) =
                requests.front_mut().map(|oldest| oldest.as_mut().poll(cx))
            {
                requests.pop_front();
                ended.push(result);
            }
        }
        if ended.is_empty() {
            Poll::Pending
        } else {
            Poll::Ready(ended)
        }
    }
}
