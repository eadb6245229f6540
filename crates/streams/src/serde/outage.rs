//! Lets a serde wait for a service, such as a schema registry, without any record counting as bad.
//!
//! The serde blocks its thread, so nothing is processed twice or out of order. A wait that has to end leaves a
//! mark on the thread. No error handler is asked while it is there, and nothing is committed, even if a
//! processor has swallowed the serde's error.

use std::cell::{OnceCell, RefCell};
use std::time::Instant;

use klamm_client::unstable::Backoff;

use crate::error::SerdeError;
use crate::limits::{OUTAGE_PATIENCE, OUTAGE_PAUSE_MAX, OUTAGE_WARNING_INTERVAL, RETRY_PAUSE};

thread_local! {
    /// Set on stream threads. It is told of each failed attempt, and returns whether to go on waiting.
    static WATCHER: OnceCell<Box<dyn Fn() -> bool>> = const { OnceCell::new() };
    /// The error of a wait that was given up.
    static GIVEN_UP: RefCell<Option<SerdeError>> = const { RefCell::new(None) };
}

/// A serde's failure that is not the record's fault.
#[derive(Clone, Debug)]
pub struct Outage {
    reason: String,
    may_pass: bool,
}

impl Outage {
    /// A service does not answer, and is waited for. The reason should name its address.
    pub fn passing(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            may_pass: true,
        }
    }

    /// A service refuses, and would do so for every record. The stream thread fails at once.
    pub fn lasting(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
            may_pass: false,
        }
    }

    /// Repeats an attempt until it succeeds, and warns every 10 s. The instance is not ready meanwhile.
    ///
    /// # Errors
    /// If the outage is lasting, or the instance closes; outside a stream thread also after 30 s. Return that
    /// error from the serde. It fails the task, and no error handler can skip the record.
    pub fn wait_out<T>(mut attempt: impl FnMut() -> Result<T, Self>) -> Result<T, SerdeError> {
        let mut backoff = Backoff::new(RETRY_PAUSE, OUTAGE_PAUSE_MAX);
        let mut began = None;
        let mut warned = None::<Instant>;
        loop {
            let Self { reason, may_pass } = match attempt() {
                Ok(value) => return Ok(value),
                Err(outage) => outage,
            };
            if !may_pass {
                return Err(give_up(reason));
            }

            let waited = began.get_or_insert_with(Instant::now).elapsed();
            let goes_on = WATCHER.with(|watcher| match watcher.get() {
                Some(goes_on) => goes_on(),
                None => waited < OUTAGE_PATIENCE,
            });
            if !goes_on {
                return Err(give_up(format!(
                    "stopped waiting after {waited:.1?}: {reason}"
                )));
            }

            if warned.is_none_or(|at| at.elapsed() >= OUTAGE_WARNING_INTERVAL) {
                warned = Some(Instant::now());
                tracing::warn!(
                    ?waited,
                    "a serde is waiting for an external service: {reason}"
                );
            }
            std::thread::sleep(backoff.next_pause());
        }
    }
}

/// Returns an error that fails the task, whatever its error handlers decide.
pub(super) fn give_up(reason: String) -> SerdeError {
    let error = SerdeError::Unreadable(reason);
    GIVEN_UP.set(Some(error.clone()));
    error
}

/// Makes this thread a stream thread, on which serdes wait for as long as `goes_on` returns true.
pub(crate) fn watch_this_thread(goes_on: impl Fn() -> bool + 'static) {
    WATCHER.with(|watcher| _ = watcher.set(Box::new(goes_on)));
}

/// Returns the error of a wait that was given up on this thread, and removes the mark. The caller must fail.
pub(crate) fn take_failure() -> Option<SerdeError> {
    GIVEN_UP.take()
}

/// Returns whether this thread has the mark of a wait that was given up.
pub(crate) fn has_failure() -> bool {
    GIVEN_UP.with_borrow(Option::is_some)
}
