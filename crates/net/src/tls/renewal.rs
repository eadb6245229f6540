//! A server's stores over time, for servers whose settings never change: those of HTTPS.
//!
//! The files are compared before each handshake. One that cannot be used leaves the certificates as they were,
//! and a new certificate waits until it is valid.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::UnixTime;
use tokio::sync::Mutex;

use super::{StoreDigest, TlsAcceptor};

/// An acceptor that follows its files.
pub struct RenewingAcceptor(Mutex<Stores>);

struct Stores {
    current: TlsAcceptor,
    /// Loaded, but perhaps not valid yet.
    next: Option<TlsAcceptor>,
    /// Of the files that were last tried.
    tried: StoreDigest,
}

impl RenewingAcceptor {
    /// Begins with `current`.
    pub fn new(current: TlsAcceptor) -> Self {
        Self(Mutex::new(Stores { tried: current.digest.clone(), current, next: None }))
    }

    /// Returns the configuration for a new connection.
    pub async fn config(&self) -> Arc<ServerConfig> {
        let mut stores = self.0.lock().await;
        let (settings, tried) = (stores.current.settings.clone(), stores.tried.clone());
        let changed = tokio::task::spawn_blocking(move || {
            let digest = StoreDigest::read(&settings);
            (digest != tried).then(|| (digest, TlsAcceptor::new(&settings)))
        });
        if let Ok(Some((digest, loaded))) = changed.await {
            stores.tried = digest;
            stores.next = loaded
                .inspect_err(|error| tracing::warn!("{error}; keeping the certificates from before"))
                .ok();
        }
        let now_ms = UnixTime::now().as_secs() as i64 * 1000;
        let is_due = |next: &mut TlsAcceptor| next.names().begins_ms <= now_ms;
        if let Some(next) = stores.next.take_if(is_due) {
            stores.current = next;
        }
        stores.current.config()
    }
}
