//! The addresses whose connections or requests fail at the moment.
//!
//! Clients retry in the background, where no caller sees an error. So every failure is noted here, and one that
//! lasts is logged with its address. Only an answer ends a trouble: a port with another security protocol takes
//! the connection, and closes it at the first request.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use klamm_protocol::ApiKey;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::error::{BrokerName, ConnectError, RequestError};

/// An address that has failed for so long is warned of.
const WARN_AFTER: Duration = Duration::from_secs(5);
/// The warning is repeated this often, and an address that was not tried for so long is forgotten.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// The troubles of one client.
#[derive(Debug, Default)]
pub(crate) struct Troubles {
    by_address: Mutex<BTreeMap<(Arc<str>, u16), Trouble>>,
    /// Spares a healthy client's answers the lock.
    has_any: AtomicBool,
    failures: AtomicU64,
}

#[derive(Debug)]
struct Trouble {
    since: Instant,
    last_at: Instant,
    warned_at: Option<Instant>,
    last: RequestError,
}

impl Troubles {
    /// Notes an attempt that began at `began` and has failed.
    pub(super) fn failed(&self, broker: &BrokerName, began: Instant, error: RequestError) {
        self.failures.fetch_add(1, Ordering::Relaxed);
        if let Some(warning) = self.note(broker, began, Instant::now(), error) {
            tracing::warn!("{warning}");
        }
    }

    /// Records a failure of the broker's address. Returns a warning if one is due.
    fn note(
        &self,
        broker: &BrokerName,
        began: Instant,
        now: Instant,
        error: RequestError,
    ) -> Option<String> {
        let mut troubles = self.by_address.lock();
        // The pause counts up to this attempt's start, so that a slow attempt does not make its address forgotten.
        troubles
            .retain(|_, trouble| began.saturating_duration_since(trouble.last_at) < REPEAT_AFTER);
        self.has_any.store(true, Ordering::Relaxed);

        let first = || Trouble {
            since: began,
            last_at: now,
            warned_at: None,
            last: error.clone(),
        };
        let trouble = troubles
            .entry((Arc::clone(&broker.host), broker.port))
            .or_insert_with(first);
        trouble.last_at = now;
        trouble.last = error;

        let lasted = now - trouble.since;
        if lasted < WARN_AFTER || trouble.warned_at.is_some_and(|at| now - at < REPEAT_AFTER) {
            return None;
        }
        trouble.warned_at = Some(now);
        Some(format!(
            "{}; failing for {} s{}",
            trouble.last,
            lasted.as_secs(),
            advice(&trouble.last)
        ))
    }

    /// Notes an answer.
    pub(super) fn answered(&self, broker: &BrokerName) {
        if self.has_any.load(Ordering::Relaxed) {
            let mut troubles = self.by_address.lock();
            troubles.remove(&(Arc::clone(&broker.host), broker.port));
            self.has_any.store(!troubles.is_empty(), Ordering::Relaxed);
        }
    }

    /// Returns the number of all failures so far.
    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    /// Returns the latest failure of an address that has not answered since.
    pub(crate) fn last(&self) -> Option<RequestError> {
        let troubles = self.by_address.lock();
        let recent = troubles
            .values()
            .filter(|trouble| trouble.last_at.elapsed() < REPEAT_AFTER);
        recent
            .max_by_key(|trouble| trouble.last_at)
            .map(|trouble| trouble.last.clone())
    }
}

/// Returns the usual cause of a lasting failure, to follow its message.
fn advice(error: &RequestError) -> &'static str {
    match error {
        _ if error.is_authentication() => "",
        RequestError::Connect(
            ConnectError::Dial { broker, .. } | ConnectError::TimedOut { broker, .. },
        ) if broker.id.is_some() => "; if the broker runs, check its advertised.listeners",
        RequestError::Connect(ConnectError::Closed { .. } | ConnectError::Negotiation { .. })
        | RequestError::Disconnected {
            api: ApiKey::Metadata | ApiKey::FindCoordinator,
            ..
        } => "; if the broker runs, check that security.protocol matches this listener",
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_warned_of_when_it_lasts_and_forgotten_with_an_answer() {
        let (troubles, start) = (Troubles::default(), Instant::now());
        let broker = BrokerName {
            id: Some(1),
            host: "kafka".into(),
            port: 9092,
        };
        let fail_at = |second| {
            let error = ConnectError::TimedOut {
                broker: broker.clone(),
                after_ms: 10,
            };
            let at = start + Duration::from_secs(second);
            troubles.note(&broker, at, at, error.into())
        };
        assert_eq!([fail_at(0), fail_at(4)], [None, None]);
        let expected = "cannot connect to kafka:9092 (broker 1) within 10 ms; failing for 5 s; \
                        if the broker runs, check its advertised.listeners";
        assert_eq!(fail_at(5).as_deref(), Some(expected));
        assert_eq!(
            [fail_at(30).is_some(), fail_at(65).is_some()],
            [false, true]
        );
        assert!(troubles.last().is_some());
        troubles.answered(&broker);
        assert!(troubles.last().is_none());
        assert_eq!(fail_at(66), None);
    }
}
