//! A first snapshot whose records are not taken, as in a pause, releases its locks if other
//! statements wait for them.
//!
//! The connector drops its connection and the unsent records. It later starts again from the stored
//! offsets, as after any other interruption. A snapshot that blocks no other statement keeps its
//! transaction, and so stays consistent.

use std::time::Duration;

use klamm_connect_api::{Error, Outbox, SourceRecord, Warnings};

/// The time between two checks for waiting statements.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const GAVE_WAY: &str = "java.sql.SQLTransientException";

/// Sends the records, unless `blocking` completes first, which means that the snapshot blocks
/// another statement.
pub(crate) async fn send(
    outbox: &mut Outbox,
    records: Vec<SourceRecord>,
    blocking: impl Future<Output = ()>,
) -> Result<(), Error> {
    tokio::select! {
        biased;
        sent = outbox.send(records) => sent,
        () = blocking => Err(Error::of_class(GAVE_WAY, "the snapshot has released its locks")),
    }
}

/// Handles the error of [`send`] by waiting until the offsets of all sent records are stored, so
/// that the restart continues behind them. Any other error is returned.
pub(crate) async fn sit_out(
    error: Error,
    outbox: &Outbox,
    warnings: &Warnings,
) -> Result<(), Error> {
    const SUBJECT: &str = "stalled snapshot";
    if !error.chain().any(|cause| cause.class() == GAVE_WAY) {
        return Err(error);
    }

    let message = "the snapshot was blocking the database while its records were not being accepted, so it has \
        released its locks; it resumes from its stored offset";
    warnings.set(SUBJECT, message);
    while outbox.stored() < outbox.sent() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    warnings.clear(SUBJECT);
    Ok(())
}
