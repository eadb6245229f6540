//! Opens connections to other nodes with the certificate and the login of one listener.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_net::peer::{Link, LinkSecurity, PeerConnection, PeerError};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::environment::Environment;
use crate::limits::{PEER_FRAME_BYTES_MAX, PEER_REFUSAL_LOG_INTERVAL_MS};
use crate::worker_threads::worker_pool;

/// A listener's certificate and login, which may be reloaded at any time.
pub(crate) trait Outgoing: Send + Sync {
    /// Returns how this node secures a connection to another node's listener of this name.
    fn outgoing(&self) -> LinkSecurity;
}

pub(crate) struct Dialer {
    /// `None` dials in plaintext.
    listener: Option<Arc<dyn Outgoing>>,
    warned_at: Mutex<Option<Instant>>,
}

impl Dialer {
    pub(crate) fn new(listener: Option<Arc<dyn Outgoing>>) -> Self {
        Self { listener, warned_at: Mutex::default() }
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
        let security = self.listener.as_ref().map(|listener| listener.outgoing()).unwrap_or_default();
        let link = Link::dial(&*environment.network, host, port, client_id, &security, timeout).await;
        if let Err(error @ (PeerError::Authentication { .. } | PeerError::NoCredentials { .. })) = &link {
            self.warn(error);
        }
        Ok(PeerConnection::resume(link?, worker_pool(), PEER_FRAME_BYTES_MAX))
    }

    /// Callers retry quietly, as for a node that is down. A refusal needs the operator, so it is logged here.
    fn warn(&self, error: &PeerError) {
        let mut warned_at = self.warned_at.lock();
        if warned_at.is_none_or(|at| at.elapsed() >= Duration::from_millis(PEER_REFUSAL_LOG_INTERVAL_MS)) {
            *warned_at = Some(Instant::now());
            tracing::warn!("{error}");
        }
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dialer").finish_non_exhaustive()
    }
}
