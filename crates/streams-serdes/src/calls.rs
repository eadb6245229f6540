//! Runs the registry's async client for serdes, which are synchronous.
//!
//! A call is polled on the caller's thread, so one that finds its schema cached costs no switch of threads.
//! Sockets and timers belong to a runtime with a thread of its own. So it also works inside another runtime,
//! as a test driver in an async test needs it.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

use klamm_serdes::Error;
use klamm_streams::{Outage, SerdeError};
use tokio::runtime::{Builder, Handle};

/// A call that takes longer counts as an outage: the instance warns, is not ready, and may close.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Confluent's error code for an id that names no schema.
pub(crate) const SCHEMA_NOT_FOUND: u32 = 40403;

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

thread_local! {
    static WAKER: Waker = Waker::from(Arc::new(Unpark(std::thread::current())));
}

/// Repeats a call until it succeeds, as [`Outage::wait_out`] does.
pub(crate) fn wait_out<T>(call: impl AsyncFnMut() -> Result<T, Outage>) -> Result<T, SerdeError> {
    wait_out_with(SILENCE_MAX, call)
}

/// Like [`wait_out`], with this limit for an attempt. A slow call is not started again: it would
/// never end if the registry needs longer than one attempt.
fn wait_out_with<T>(
    silence_max: Duration,
    mut call: impl AsyncFnMut() -> Result<T, Outage>,
) -> Result<T, SerdeError> {
    let failure = Cell::new(None);
    let mut calls = pin!(async {
        loop {
            match call().await {
                Ok(value) => return value,
                Err(outage) => failure.set(Some(outage)),
            }
            // The next call begins only in the next attempt, after its pause.
            tokio::task::yield_now().await;
        }
    });

    Outage::wait_out(|| {
        let attempt = poll_fn(|context| match calls.as_mut().poll(context) {
            Poll::Ready(value) => Poll::Ready(Ok(value)),
            Poll::Pending => failure
                .take()
                .map_or(Poll::Pending, |outage| Poll::Ready(Err(outage))),
        });
        run(silence_max, attempt)?
    })
}

/// Blocks until a call has ended, for at most this time.
fn run<T>(silence_max: Duration, call: impl Future<Output = T>) -> Result<T, Outage> {
    let _current = runtime()?.enter();
    // A task of the caller's runtime may have used up its budget, and could not yield here.
    let mut call = pin!(tokio::task::unconstrained(tokio::time::timeout(
        silence_max,
        call
    )));

    let ended = WAKER.with(|waker| {
        loop {
            match call.as_mut().poll(&mut Context::from_waker(waker)) {
                Poll::Ready(ended) => break ended,
                Poll::Pending => std::thread::park(),
            }
        }
    });
    ended.map_err(|_| {
        Outage::passing(format!(
            "no answer from the schema registry within {silence_max:?}"
        ))
    })
}

/// Turns a failed call's error into an outage, which is passing if it is worth waiting out.
/// Confluent's codes begin with the HTTP status.
pub(crate) fn outage(error: &Error, attempt: &str) -> Outage {
    let reason = format!("{attempt}: {error}");
    match error {
        Error::Unreachable(_)
        | Error::Refused {
            code: 408 | 429 | 500..600 | 40800..40900 | 42900..43000 | 50000..,
            ..
        } => Outage::passing(reason),
        _ => Outage::lasting(reason),
    }
}

/// Returns whether the record is at fault. Treating any other refusal as such, such as that of a
/// login, would make every record look bad.
pub(crate) fn is_records_fault(error: &Error) -> bool {
    matches!(
        error,
        Error::NoSchemaId
            | Error::Value(..)
            | Error::Refused {
                code: SCHEMA_NOT_FOUND,
                ..
            }
    )
}

fn runtime() -> Result<&'static Handle, Outage> {
    static RUNTIME: OnceLock<std::io::Result<Handle>> = OnceLock::new();
    let started = RUNTIME.get_or_init(|| {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let thread = std::thread::Builder::new().name("StreamsRegistry".to_owned());
        thread.spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        Ok(handle)
    });
    started.as_ref().map_err(|error| {
        Outage::lasting(format!(
            "cannot start the thread for the schema registry: {error}"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_call_goes_on_and_only_a_failed_one_is_repeated() {
        const SILENCE: Duration = Duration::from_millis(1);
        let mut started = 0;
        let ended = wait_out_with(SILENCE, async || {
            started += 1;
            tokio::time::sleep(50 * SILENCE).await;
            if started == 1 {
                Err(Outage::passing("no node answers"))
            } else {
                Ok(started)
            }
        });
        assert_eq!(ended.unwrap(), 2);
    }
}
