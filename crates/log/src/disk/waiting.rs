//! Lets a thread that serves connections read a log without waiting for the disk.
//!
//! A read passes through indexes, headers and checks, and any of them may need the device. So the rule is a state of
//! the thread, which the few places that touch files obey, and not an argument of every function on the way.

use std::cell::Cell;
use std::io;

use thiserror::Error;

use crate::bounds::CHECKED_WITHOUT_WAITING_BYTES_MAX;

thread_local! {
    /// The bytes that the thread may still check. `None` while it may wait.
    static CHECK_BYTES_LEFT: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Runs reads of logs that use only open files and the page cache, and check few bytes.
///
/// A read that needs more fails with an error that [would wait](crate::StorageError::would_wait). The caller
/// repeats it on another thread. `read` must not change a log.
pub fn without_waiting<T>(read: impl FnOnce() -> T) -> T {
    let _restore = Restore(CHECK_BYTES_LEFT.replace(Some(CHECKED_WITHOUT_WAITING_BYTES_MAX)));
    read()
}

/// Puts the thread's earlier state back, also after a panic.
struct Restore(Option<u64>);

impl Drop for Restore {
    fn drop(&mut self) {
        CHECK_BYTES_LEFT.set(self.0);
    }
}

/// The cause of a read that was given up. The system's own `WouldBlock` is a failure like any other.
#[derive(Debug, Error)]
#[error("this thread must not wait for the disk")]
struct WouldWait;

/// Returns the error of a read that this thread must not make.
pub(crate) fn refusal() -> io::Error {
    io::Error::new(io::ErrorKind::WouldBlock, WouldWait)
}

/// Whether the error is a [`refusal`].
pub(crate) fn is_refusal(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|cause| cause.is::<WouldWait>())
}

/// Whether this thread may wait for the disk.
pub(crate) fn may_wait() -> bool {
    CHECK_BYTES_LEFT.get().is_none()
}

/// Fails if this thread must not wait for the disk.
pub(crate) fn allow_wait() -> io::Result<()> {
    if may_wait() { Ok(()) } else { Err(refusal()) }
}

/// Counts the bytes of a check, and fails if they would hold this thread for too long.
pub(crate) fn allow_check(bytes: u64) -> io::Result<()> {
    if let Some(left) = CHECK_BYTES_LEFT.get() {
        let left = left.checked_sub(bytes).ok_or_else(refusal)?;
        CHECK_BYTES_LEFT.set(Some(left));
    }
    Ok(())
}
