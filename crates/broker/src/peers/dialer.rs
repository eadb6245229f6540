//! Opens connections to other nodes with the certificate and the login of one listener.
//!
//! Callers retry quietly. So the dialer keeps each address's last error, and logs one that lasts.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::BrokerConfig;
use klamm_net::Backoff;
use klamm_net::peer::{Link, LinkSecurity, PeerAddress, PeerConnection, PeerError};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::environment::Environment;
use crate::limits::{PEER_FRAME_BYTES_MAX, PEER_REFUSAL_LOG_INTERVAL_MS};
use crate::worker_threads::worker_pool;

/// A node that restarts is back sooner than this, and is not warned of.
const WARN_AFTER: Duration = Duration::from_secs(5);
/// The warning is repeated this often, and an address that was not dialled for so long is forgotten.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// A listener's certificate and login, which may be reloaded at any time.
pub(crate) trait OutgoingSecurity: Send + Sync {
    /// Returns how this node secures a connection to another node's listener of this name.
    fn outgoing(&self) -> LinkSecurity;
}

pub(crate) struct Dialer {
    /// `None` dials in plaintext.
    listener: Option<Arc<dyn OutgoingSecurity>>,
    /// How long a socket may take to open. It doubles with each failure, up to `setup_timeout_max`.
    setup_timeout: Duration,
    setup_timeout_max: Duration,
    failures: Mutex<BTreeMap<PeerAddress, Failure>>,
}

/// The dials of one address that have failed since the last that did not.
struct Failure {
    count: u32,
    since: Instant,
    last_at: Instant,
    warned_at: Option<Instant>,
    last_error: String,
}

impl Dialer {
    pub(crate) fn new(listener: Option<Arc<dyn OutgoingSecurity>>) -> Self {
        Self {
            listener,
            setup_timeout: Duration::MAX,
            setup_timeout_max: Duration::MAX,
            failures: Mutex::default(),
        }
    }

    /// Applies `socket.connection.setup.timeout.ms` and its maximum. Values below 1 set no limit.
    pub(crate) fn with_setup_timeouts(self, config: &BrokerConfig) -> Self {
        let limit = |ms: i64| match ms {
            1.. => Duration::from_millis(ms.unsigned_abs()),
            _ => Duration::MAX,
        };
        Self {
            setup_timeout: limit(config.socket_connection_setup_timeout_ms),
            setup_timeout_max: limit(config.socket_connection_setup_timeout_max_ms),
            ..self
        }
    }

    /// Whether connections use TLS or SASL.
    pub(crate) fn authenticates(&self) -> bool {
        self.listener.as_ref().is_some_and(|listener| {
            let security = listener.outgoing();
            security.tls.is_some() || security.sasl.is_some()
        })
    }

    /// Opens a connection. `client_id` is how this node names itself.
    pub(crate) async fn dial(
        &self,
        environment: &Environment,
        host: &str,
        port: u16,
        client_id: &str,
        timeout: Duration,
    ) -> Result<PeerConnection, PeerError> {
        let security = self
            .listener
            .as_ref()
            .map(|listener| listener.outgoing())
            .unwrap_or_default();
        let address = PeerAddress {
            host: host.to_owned(),
            port,
        };
        let began = Instant::now();
        let link = Link::dial_within(
            &*environment.network,
            host,
            port,
            client_id,
            &security,
            self.next_setup_timeout(&address).min(timeout),
            timeout,
        )
        .await;

        match &link {
            Ok(_) => drop(self.failures.lock().remove(&address)),
            Err(error) => {
                if let Some(warning) = self.note(address, error, began, Instant::now()) {
                    tracing::warn!("{warning}");
                }
            }
        }

        // A link is a connection without receive buffers. It takes them from this thread's pool.
        Ok(PeerConnection::resume(
            link?,
            worker_pool(),
            PEER_FRAME_BYTES_MAX,
        ))
    }

    /// Returns the last error of each address that cannot be dialled at present; `None` if there is none.
    pub(crate) fn last_errors(&self) -> Option<String> {
        let failures = self.failures.lock();
        let present = failures
            .values()
            .filter(|failure| failure.last_at.elapsed() < REPEAT_AFTER);
        let errors: Vec<_> = present.map(|failure| failure.last_error.as_str()).collect();
        (!errors.is_empty()).then(|| errors.join("; "))
    }

    fn next_setup_timeout(&self, address: &PeerAddress) -> Duration {
        let failed = self
            .failures
            .lock()
            .get(address)
            .map_or(0, |failure| failure.count);
        Backoff::within(self.setup_timeout, self.setup_timeout_max).pause_after(failed)
    }

    /// Notes a failed dial. Returns the warning that is due.
    fn note(
        &self,
        address: PeerAddress,
        error: &PeerError,
        began: Instant,
        now: Instant,
    ) -> Option<String> {
        let mut failures = self.failures.lock();
        failures
            .retain(|_, failure| began.saturating_duration_since(failure.last_at) < REPEAT_AFTER);

        let first = Failure {
            count: 0,
            since: began,
            last_at: now,
            warned_at: None,
            last_error: String::new(),
        };
        let failure = failures.entry(address).or_insert(first);
        failure.count = failure.count.saturating_add(1);
        failure.last_at = now;
        failure.last_error = error.to_string();

        let is_unwarned_for = |interval| failure.warned_at.is_none_or(|at| now - at >= interval);
        let lasted = now - failure.since;
        let warning = match error {
            // A refused login needs the operator, so it is logged at once.
            PeerError::Authentication { .. } | PeerError::NoCredentials { .. } => {
                is_unwarned_for(Duration::from_millis(PEER_REFUSAL_LOG_INTERVAL_MS))
                    .then(|| error.to_string())
            }
            _ => (lasted >= WARN_AFTER && is_unwarned_for(REPEAT_AFTER))
                .then(|| format!("{error}; still retrying after {} s", lasted.as_secs())),
        }?;
        failure.warned_at = Some(now);
        Some(warning)
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_to_open_a_socket_doubles_up_to_its_maximum() {
        let config = BrokerConfig::new(&klamm_config::Layers::default()).unwrap();
        let dialer = Dialer::new(None).with_setup_timeouts(&config);
        let peer = PeerAddress {
            host: "node.test".to_owned(),
            port: 9093,
        };
        let error = PeerError::Refused {
            peer: peer.clone(),
            source: std::io::ErrorKind::ConnectionRefused.into(),
        };
        for seconds in [10, 20].into_iter().chain([30; 40]) {
            assert_eq!(dialer.next_setup_timeout(&peer).as_secs(), seconds);
            dialer.note(peer.clone(), &error, Instant::now(), Instant::now());
        }
    }

    #[test]
    fn a_failure_that_lasts_is_named_once_a_minute() {
        let (dialer, start) = (Dialer::new(None), Instant::now());
        let peer = PeerAddress {
            host: "node.test".to_owned(),
            port: 9093,
        };
        let error = PeerError::Refused {
            peer: peer.clone(),
            source: std::io::ErrorKind::ConnectionRefused.into(),
        };
        let warning_at = |seconds| {
            let now = start + Duration::from_secs(seconds);
            dialer.note(peer.clone(), &error, now, now)
        };
        let warnings: Vec<_> = [0, 4, 5, 6, 64, 65, 200]
            .into_iter()
            .filter_map(warning_at)
            .collect();
        let expected = [5, 65].map(|seconds| {
            format!("node.test:9093 refuses connections; still retrying after {seconds} s")
        });
        assert_eq!(warnings, expected);
        assert_eq!(
            dialer.last_errors().unwrap(),
            "node.test:9093 refuses connections"
        );
    }
}
