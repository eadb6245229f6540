//! `map_values_async`: many calls in flight, whose results are forwarded in the order of their records.
//!
//! The calls in flight are the operator's only state, and it is never stored. The task waits for them before each
//! commit, so no offset is committed before its result is forwarded.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, TryRecvError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Handle};
use tokio::task::AbortHandle;

use crate::error::{BoxError, ProcessError, ProcessResult};
use crate::limits::CALL_POLL_INTERVAL_MS;
use crate::record::Headers;
use crate::task::{CallOverlap, Context, Flow, Node, PunctuationId, PunctuationType, Source};

/// The limits of [`KStream::map_values_async`](crate::KStream::map_values_async).
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct AsyncCalls {
    in_flight_max: usize,
    timeout: Duration,
}

impl AsyncCalls {
    /// Allows at most this many calls in flight for each task. Each call has a time-out of 5 s.
    pub fn at_most(in_flight: usize) -> Self {
        Self {
            in_flight_max: in_flight.max(1),
            timeout: Duration::from_secs(5),
        }
    }

    /// Fails a call that takes longer. With exactly-once, keep it well below `transaction.timeout.ms`.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }
}

/// Starts the call for a record.
pub(crate) type CallFn<K, V, R> =
    Arc<dyn Fn(Option<&K>, &V) -> BoxFuture<'static, Result<R, BoxError>> + Send + Sync>;

pub(crate) struct AsyncMap<K, V, R> {
    start: CallFn<K, V, R>,
    limits: AsyncCalls,
    in_flight: VecDeque<InFlight<K, R>>,
    /// Forwards results while no records come; only scheduled while calls are in flight.
    polling: Option<PunctuationId>,
    /// Whether it counts among its task's `full_operators`.
    is_full: bool,
}

/// A record that waits for its result.
struct InFlight<K, R> {
    key: Option<K>,
    timestamp: i64,
    headers: Headers,
    source: Source,
    /// `None` for a null value, which only keeps its place.
    call: Option<Call<R>>,
}

struct Call<R> {
    result: Receiver<Result<R, BoxError>>,
    task: AbortHandle,
}

impl<R> Drop for Call<R> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<R> Call<R> {
    /// Returns the result; `None` if there is none yet and `waits` is false. A call's panic becomes the thread's.
    fn result(&self, waits: bool) -> Option<Result<R, BoxError>> {
        let received = if waits {
            self.result.recv().map_err(TryRecvError::from)
        } else {
            self.result.try_recv()
        };
        match received {
            Ok(result) => Some(result),
            Err(TryRecvError::Empty) => None,
            Err(TryRecvError::Disconnected) => panic!("a call of map_values_async panicked"),
        }
    }
}

/// Returns the runtime of all calls of the process. It has a thread of its own, since a stream thread blocks while
/// it waits for results, and since a call that computes must not delay heartbeats.
fn runtime() -> Result<&'static Handle, BoxError> {
    static RUNTIME: OnceLock<std::io::Result<Handle>> = OnceLock::new();
    let started = RUNTIME.get_or_init(|| {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let thread = std::thread::Builder::new().name("StreamsCalls".to_owned());
        thread.spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        Ok(handle)
    });
    started
        .as_ref()
        .map_err(|error| format!("cannot start the thread for async calls: {error}").into())
}

impl<K: Clone + 'static, V: 'static, R: Send + 'static> AsyncMap<K, V, R> {
    pub(crate) fn new(start: CallFn<K, V, R>, limits: AsyncCalls) -> Self {
        Self {
            start,
            limits,
            in_flight: VecDeque::new(),
            polling: None,
            is_full: false,
        }
    }

    fn call(&self, runtime: &Handle, key: Option<&K>, value: &V) -> Call<R> {
        // The closure may make timers or sockets before its future runs.
        let _current = runtime.enter();
        let call = (self.start)(key, value);

        let limit = self.limits.timeout;
        let (answer, result) = sync_channel(1);
        let task = runtime.spawn(async move {
            let ended = tokio::time::timeout(limit, call).await;
            // The receiver is gone if the task has closed meanwhile.
            let _ = answer.send(ended.unwrap_or_else(|_| {
                Err(format!("the call has not ended within {limit:?}").into())
            }));
        });

        Call {
            result,
            task: task.abort_handle(),
        }
    }

    /// Forwards the results that are ready, and waits for more until at most `left_max` calls are
    /// in flight.
    fn forward_results(&mut self, context: &Context<'_>, left_max: usize) -> ProcessResult {
        while let Some(oldest) = self.in_flight.front() {
            let waits = self.in_flight.len() > left_max;
            let result = match &oldest.call {
                Some(call) => match call.result(waits) {
                    Some(result) => result.map(Some),
                    None => break,
                },
                None => Ok(None),
            };
            let Some(InFlight {
                key,
                timestamp,
                headers,
                source,
                ..
            }) = self.in_flight.pop_front()
            else {
                break;
            };

            // An error, also of a sink below, is about this record and not about the one in process.
            let in_process = context.graph.source.replace(source);
            let context = context.at(timestamp, &headers);
            let flow = Flow::nothing(timestamp, &headers).with_key(key.as_ref());
            let forwarded = result
                .map_err(ProcessError::from_boxed)
                .and_then(|value| context.forward(flow.with_value(value.as_ref())));
            forwarded.or_else(|error| context.handle_error(flow, error))?;
            context.graph.source.replace(in_process);
        }

        let is_full = self.in_flight.len() >= self.limits.in_flight_max;
        let was_full = std::mem::replace(&mut self.is_full, is_full);
        context
            .graph
            .full_operators
            .update(|count| count + usize::from(is_full) - usize::from(was_full));

        if !self.in_flight.is_empty() {
            self.polling.get_or_insert_with(|| {
                context.schedule(CALL_POLL_INTERVAL_MS, PunctuationType::WallClockTime)
            });
        } else if let Some(polling) = self.polling.take() {
            context.graph.punctuations.borrow_mut().cancel(polling);
        }
        Ok(())
    }
}

impl<K: Clone + 'static, V: 'static, R: Send + 'static> Node for AsyncMap<K, V, R> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        let allowed = CallOverlap::of(context.graph, context.node);
        context
            .graph
            .call_overlap
            .update(|overlap| overlap.max(allowed));
        runtime().map(drop).map_err(ProcessError::from_boxed)
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let runtime = runtime().map_err(ProcessError::from_boxed)?;
        // A full task gets no input, so this waits only if one input record has caused several.
        self.forward_results(context, self.limits.in_flight_max - 1)?;
        self.in_flight.push_back(InFlight {
            key: flow.key::<K>().cloned(),
            timestamp: flow.timestamp,
            headers: flow.headers.clone(),
            source: context.graph.source.borrow().clone(),
            call: flow
                .value::<V>()
                .map(|value| self.call(runtime, flow.key(), value)),
        });
        self.forward_results(context, usize::MAX)
    }

    fn punctuate(&mut self, context: &Context<'_>, _: u64, _: i64) -> ProcessResult {
        self.forward_results(context, usize::MAX)
    }

    fn finish(&mut self, context: &Context<'_>) -> ProcessResult<bool> {
        let had_calls = !self.in_flight.is_empty();
        self.forward_results(context, 0).map(|()| had_calls)
    }
}
