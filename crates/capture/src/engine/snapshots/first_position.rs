//! A task's first position is stored before any row is sent.
//!
//! A task that was killed without a stored position starts again at a later one. If it had already
//! sent rows, the rows deleted between the two positions would stay in the topics permanently.
//! PostgreSQL needs no such wait, since its slot keeps the position. MySQL also waits for its deferred checks.

use std::pin::pin;
use std::time::Duration;

use klamm_connect_api::{Error, Outbox, Warnings};

/// A longer wait is shown in the status.
const QUIET_WAIT: Duration = Duration::from_secs(5);

/// Waits until the position that was sent last is stored.
pub(crate) async fn store_position(outbox: &mut Outbox, warnings: &Warnings) -> Result<(), Error> {
    const SUBJECT: &str = "first position";
    let mut storing = pin!(outbox.store());
    if let Ok(stored) = tokio::time::timeout(QUIET_WAIT, &mut storing).await {
        return stored;
    }

    warnings.set(
        SUBJECT,
        "the task sends no rows until the worker has stored its offset",
    );
    storing.await.inspect(|()| warnings.clear(SUBJECT))
}
