//! Watches the server beside the stream, which says nothing of a replaced table and is not read while the task is
//! paused.
//!
//! PostgreSQL does not shut down before its streams are read to their end. It ends other sessions first, so this
//! one learns of a shutdown at once and has the task hang up.

use std::time::{Duration, Instant};

use klamm_connect_api::Error;
use tokio::sync::watch::Sender;
use tokio::time::{sleep, timeout};

use super::connection::{Connection, SHUTTING_DOWN};
use super::identity::Identity;
use super::{Capture, publication};

const SUBJECT: &str = "watch";
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A large catalog is read less often, so that this takes a twentieth of the time at most.
const PAUSE_FACTOR: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(300);
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

/// Returns the reason for which the stream has to end.
pub(super) async fn run(capture: &Capture, identity: &Sender<Identity>) -> Error {
    loop {
        let error = match Connection::open(&capture.server, false).await {
            Err(error) if is_shutdown(&error) => return error,
            Err(error) => error,
            Ok(mut connection) => loop {
                if let Err(error) = check(&mut connection, capture, identity).await {
                    break error;
                }
            },
        };
        if error.is_halt() {
            return error;
        }
        // An administrator may have ended only this session. The next connection tells.
        if !is_shutdown(&error) {
            capture.warnings.set(SUBJECT, &format!("a replaced table would go unnoticed for now: {error}"));
            sleep(RECONNECT_PAUSE).await;
        }
    }
}

/// Compares the tables with the identity, and waits until the next time.
async fn check(
    connection: &mut Connection,
    capture: &Capture,
    identity: &Sender<Identity>,
) -> Result<(), Error> {
    let began = Instant::now();
    let publication = publication::read(connection, capture).await?;
    identity.borrow().check_publication(&publication).map_err(|reason| capture.halt(&reason))?;
    identity.send_modify(|it| it.adopt_tables(&publication, |name| capture.may_include(name)));
    publication::warn_of_unpublished(capture, &publication);
    capture.warnings.clear(SUBJECT);
    let pause = (began.elapsed() * PAUSE_FACTOR).clamp(CHECK_INTERVAL, PAUSE_MAX);
    timeout(pause, connection.ended()).await.map_or(Ok(()), Err)
}

fn is_shutdown(error: &Error) -> bool {
    error.chain().any(|error| error.class() == SHUTTING_DOWN)
}
