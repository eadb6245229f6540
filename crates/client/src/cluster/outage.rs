//! A cluster none of whose addresses takes a connection.
//!
//! A client that runs for long waits for its cluster to come back. A command-line user should learn at once
//! that no broker listens. `refusal_timeout_ms` ends such a wait, as long as the cluster has never answered.

use std::io::ErrorKind;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::ConnectError;

/// Whether every address refuses at the moment.
#[derive(Debug, Default)]
pub(super) struct Outage(Mutex<Option<RejectionStreak>>);

#[derive(Debug)]
struct RejectionStreak {
    since: Instant,
    /// The errors of the addresses; empty once they are logged.
    answers: Vec<ConnectError>,
}

impl Outage {
    /// Notes what every known address has answered. Silence is no refusal.
    pub(super) fn note(&self, answers: Vec<ConnectError>) {
        let mut refused = self.0.lock();
        let is_refusal = |answer: &ConnectError| match answer {
            // A dial that timed out still waits for the look-up of its name.
            ConnectError::Dial { source, .. } => source.kind() != ErrorKind::TimedOut,
            other => other.is_authentication(),
        };
        if !answers.iter().all(is_refusal) {
            *refused = None;
        } else if refused.is_none() {
            *refused = Some(RejectionStreak {
                since: Instant::now(),
                answers,
            });
        }
    }

    /// Notes that an address has taken a connection.
    pub(super) fn end(&self) {
        *self.0.lock() = None;
    }

    /// Logs which addresses refuse and why, once for each outage.
    pub(super) fn tell(&self) {
        let answers = self
            .0
            .lock()
            .as_mut()
            .map(|refused| std::mem::take(&mut refused.answers));
        for answer in answers.into_iter().flatten() {
            tracing::warn!("{answer}; trying again");
        }
    }

    pub(super) fn has_lasted(&self, limit: Duration) -> bool {
        self.0
            .lock()
            .as_ref()
            .is_some_and(|refused| refused.since.elapsed() >= limit)
    }
}
