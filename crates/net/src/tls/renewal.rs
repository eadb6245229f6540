//! A server's stores over time, for servers whose settings never change: those of HTTPS.
//!
//! The files are compared before each handshake. One that cannot be used leaves the certificates as they were,
//! and is tried again. A new certificate is served only while it is valid, and revocation lists never wait for it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use tokio::sync::Mutex;

use super::{StoreDigest, TlsAcceptor};

const RETRY_AFTER: Duration = Duration::from_secs(10);

/// An acceptor that follows its files.
pub struct RenewingAcceptor(Mutex<Stores>);

struct Stores {
    current: TlsAcceptor,
    /// Loaded, but perhaps not valid yet.
    next: Option<TlsAcceptor>,
    /// The digest of the files that were last tried.
    tried: StoreDigest,
    /// When they could not be used.
    failed_at: Option<Instant>,
}

impl RenewingAcceptor {
    /// Begins with `current`.
    pub fn new(current: TlsAcceptor) -> Self {
        Self(Mutex::new(Stores {
            tried: current.digest.clone(),
            current,
            next: None,
            failed_at: None,
        }))
    }

    /// Returns the configuration for a new connection.
    pub async fn config(&self) -> Arc<ServerConfig> {
        // The lock is held while the files are read, so that only one connection loads a change.
        let mut stores = self.0.lock().await;
        let current = stores.current.clone();
        let tried = stores.tried.clone();
        let retries = stores
            .failed_at
            .is_some_and(|at| at.elapsed() >= RETRY_AFTER);

        let changed = tokio::task::spawn_blocking(move || {
            let settings = &*current.settings;
            let digest = StoreDigest::read(&current.settings);
            // The acceptor in use gets the new revocation lists first, even if the new key store is then refused.
            let load = || {
                current
                    .reload_revocations(settings)
                    .and_then(|()| TlsAcceptor::new(settings))
            };
            if retries || digest != tried {
                Some((digest, load()))
            } else {
                None
            }
        });
        // If the task has panicked or was cancelled, the next connection compares the files again.
        if let Ok(Some((digest, loaded))) = changed.await {
            stores.tried = digest;
            stores.failed_at = loaded.is_err().then(Instant::now);
            stores.next = loaded
                .inspect_err(|error| tracing::warn!("{error}; keeping the previous certificates"))
                .ok();
        }

        let now_ms = UnixTime::now().as_secs() as i64 * 1000;
        let is_due = |next: &mut TlsAcceptor| {
            (next.names().begins_ms..=next.names().expires_ms).contains(&now_ms)
        };
        if let Some(next) = stores.next.take_if(is_due) {
            stores.current = next;
        }
        stores.current.config()
    }
}
