//! Watches the server beside the stream, which says nothing of a replaced table and is not read while the task is
//! paused.
//!
//! PostgreSQL does not shut down before its streams are read to their end. So while the stream is stalled, the
//! watch connects every second, and has the task hang up when the server refuses. It keeps no session, since a
//! smart shutdown would wait for that.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use klamm_connect_api::Error;
use tokio::sync::watch::Sender;

use super::connection::{Connection, SHUTTING_DOWN};
use super::identity::Identity;
use super::{Capture, publication};

const SUBJECT: &str = "watch";
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A large catalog is read less often, so that this takes a twentieth of the time at most.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(300);

/// Returns the reason for which the stream has to end.
pub(super) async fn run(capture: &Capture, identity: &Sender<Identity>, is_stalled: &AtomicBool) -> Error {
    let mut check_due = Instant::now();
    loop {
        if Instant::now() >= check_due || is_stalled.load(Ordering::Relaxed) {
            match visit(capture, identity, &mut check_due).await {
                Ok(()) => capture.warnings.clear(SUBJECT),
                Err(error) if error.is_halt() || error.chain().any(|it| it.class() == SHUTTING_DOWN) => {
                    return error;
                }
                Err(error) => {
                    capture
                        .warnings
                        .set(SUBJECT, &format!("a replaced table would go unnoticed for now: {error}"));
                }
            }
        }
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

/// Connects, and compares the tables with the identity if that is due.
async fn visit(capture: &Capture, identity: &Sender<Identity>, check_due: &mut Instant) -> Result<(), Error> {
    let mut connection = Connection::open(&capture.server, false).await?;
    let began = Instant::now();
    if began >= *check_due {
        let publication = publication::read(&mut connection, capture).await?;
        identity.borrow().check_publication(&publication).map_err(|reason| capture.halt(&reason))?;
        identity.send_modify(|it| it.adopt_tables(&publication, |name| capture.may_include(name)));
        publication::warn_of_unpublished(capture, &publication);
        *check_due = began + (began.elapsed() * PAUSE_FACTOR).clamp(CHECK_INTERVAL, PAUSE_MAX);
    }
    connection.close().await;
    Ok(())
}
