//! `map_values_async`: many calls in flight, whose results are forwarded in the order of their records.
//!
//! The calls in flight are the operator's only state, and it is never stored. The task waits for them before each
//! commit, so no offset is committed before its result is forwarded.

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::{Builder, Handle};
use tokio::task::AbortHandle;

use crate::error::{BoxError, ProcessError, ProcessResult, panic_message};
use crate::limits::IDLE_MAX;
use crate::record::Headers;
use crate::task::{Activity, CallOverlap, Context, Flow, Node, Source, Watermark};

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

    /// Fails a call that takes longer. With retries, each attempt has this time.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Awaits one attempt within the time-out.
    pub(crate) async fn attempt<R, E: Into<BoxError>>(
        self,
        call: impl Future<Output = Result<R, E>>,
    ) -> Result<R, BoxError> {
        match tokio::time::timeout(self.timeout, call).await {
            Ok(result) => result.map_err(Into::into),
            Err(_) => Err(format!("the call did not complete within {:?}", self.timeout).into()),
        }
    }
}

/// Starts the call for a record. Its future keeps the time-out.
pub(crate) type CallFn<K, V, R> =
    Arc<dyn Fn(Option<&K>, &V) -> BoxFuture<'static, Result<R, BoxError>> + Send + Sync>;

pub(crate) struct AsyncMap<K, V, R> {
    start: CallFn<K, V, R>,
    in_flight_max: usize,
    in_flight: VecDeque<InFlight<K, R>>,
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
    /// The outer error is a panic.
    result: Receiver<std::thread::Result<Result<R, BoxError>>>,
    task: AbortHandle,
}

impl<R> Drop for Call<R> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl<K, R> InFlight<K, R> {
    /// Returns the result; `None` if there is none within `patience`. A call's panic becomes the thread's.
    fn result(&self, patience: Duration) -> Option<Result<Option<R>, BoxError>> {
        let Some(call) = &self.call else {
            return Some(Ok(None));
        };
        let message = match call.result.recv_timeout(patience) {
            Ok(Ok(result)) => return Some(result.map(Some)),
            Err(RecvTimeoutError::Timeout) => return None,
            Ok(Err(panic)) => panic_message(&*panic).to_owned(),
            Err(RecvTimeoutError::Disconnected) => {
                "the runtime for async calls has shut down".to_owned()
            }
        };

        let record = match &self.source.topic {
            Some(topic) => {
                let Source {
                    partition, offset, ..
                } = self.source;
                format!(" for offset {offset} of {topic}-{partition}")
            }
            None => String::new(),
        };
        panic!("a call of map_values_async panicked{record}: {message}")
    }

    /// Blocks until the result is there, or the time that the instance has for closing is over.
    fn await_result(&self, context: &Context<'_>) -> ProcessResult<Result<Option<R>, BoxError>> {
        let pulse = &context.graph.pulse;
        let before = pulse.begin(Activity::Calling(context.graph.id));
        while !pulse.is_overdue() {
            if let Some(result) = self.result(IDLE_MAX) {
                pulse.begin(before);
                return Ok(result);
            }
        }

        let cause = "the instance closed before the call completed".into();
        Err(context
            .graph
            .fatal(context.node, self.source.clone(), cause))
    }
}

/// Returns the runtime of all calls of the process. It has a thread of its own, since a stream thread may block
/// while it waits for results, and since a call that computes must not delay heartbeats.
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
            in_flight_max: limits.in_flight_max,
            in_flight: VecDeque::new(),
            is_full: false,
        }
    }

    fn call(&self, runtime: &Handle, key: Option<&K>, value: &V) -> Call<R> {
        // The closure may make timers or sockets before its future runs.
        let _current = runtime.enter();
        let call = (self.start)(key, value);

        let (answer, result) = sync_channel(1);
        let task = runtime.spawn(async move {
            // The receiver is gone if the task has closed meanwhile.
            let _ = answer.send(AssertUnwindSafe(call).catch_unwind().await);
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
            let result = match oldest.result(Duration::ZERO) {
                Some(result) => result,
                None if self.in_flight.len() > left_max => oldest.await_result(context)?,
                None => break,
            };
            // This is `oldest`, so the queue is not empty.
            let Some(record) = self.in_flight.pop_front() else {
                break;
            };
            context.graph.calls_in_flight.update(|count| count - 1);
            context.graph.calls_ended.update(|count| count + 1);

            // An error, also of a sink below, is about this record and not about the one in process.
            let in_process = context.graph.source.replace(record.source);
            let context = context.at(record.timestamp, &record.headers);
            // `Flow::nothing` makes a record without a key and a value.
            let flow =
                Flow::nothing(record.timestamp, &record.headers).with_key(record.key.as_ref());
            let forwarded = result
                .map_err(ProcessError::from_boxed)
                .and_then(|value| context.forward(flow.with_value(value.as_ref())));
            // The processing error handler either skips the record or fails the task.
            forwarded.or_else(|error| context.handle_error(flow, error))?;
            context.graph.source.replace(in_process);
        }

        // The task takes no input while it counts a full operator.
        let is_full = self.in_flight.len() >= self.in_flight_max;
        let was_full = std::mem::replace(&mut self.is_full, is_full);
        context
            .graph
            .full_operators
            .update(|count| count + usize::from(is_full) - usize::from(was_full));
        Ok(())
    }
}

impl<K: Clone + 'static, V: 'static, R: Send + 'static> Node for AsyncMap<K, V, R> {
    fn init(&mut self, context: &Context<'_>) -> ProcessResult {
        let graph = context.graph;
        let allowed = CallOverlap::of(graph, context.node);
        graph.call_overlap.update(|overlap| overlap.max(allowed));
        graph.note_calls(context.node, self.in_flight_max);
        runtime().map(drop).map_err(ProcessError::from_boxed)
    }

    fn process(&mut self, context: &Context<'_>, flow: Flow<'_>) -> ProcessResult {
        let runtime = runtime().map_err(ProcessError::from_boxed)?;
        // A full task gets no input, and its caches and windows pause. So this waits only for a burst
        // that cannot pause, such as that of `flat_map`.
        self.forward_results(context, self.in_flight_max - 1)?;

        self.in_flight.push_back(InFlight {
            key: flow.key::<K>().cloned(),
            timestamp: flow.timestamp,
            headers: flow.headers.clone(),
            source: context.graph.source.borrow().clone(),
            call: flow
                .value::<V>()
                .map(|value| self.call(runtime, flow.key(), value)),
        });
        context.graph.calls_in_flight.update(|count| count + 1);
        self.forward_results(context, usize::MAX)
    }

    fn passes(&self, _: &Context<'_>, watermark: Watermark) -> i64 {
        let timestamps = self.in_flight.iter().map(|record| record.timestamp);
        timestamps.fold(watermark.time, i64::min)
    }

    fn collect(&mut self, context: &Context<'_>) -> ProcessResult {
        self.forward_results(context, usize::MAX)
    }

    fn finish(&mut self, context: &Context<'_>) -> ProcessResult {
        self.forward_results(context, 0)
    }
}
