//! The certificates and credentials of a client's connections.
//!
//! They are loaded for the first connection, and again once a store's file or a followed secret has changed, so a
//! long-lived client picks up a renewed certificate or password.

use klamm_net::peer::LinkSecurity;
use klamm_net::tls::StoreDigest;
use klamm_net::{SecuritySettings, SettingError};
use tokio::sync::Mutex;

/// The loaded certificates and login, and the inputs that they were loaded from.
#[derive(Clone)]
struct Credentials {
    settings: SecuritySettings,
    digest: StoreDigest,
    security: LinkSecurity,
}

#[derive(Default)]
pub(crate) struct SecurityCache(Mutex<Option<Credentials>>);

impl SecurityCache {
    /// Returns how to secure a new connection.
    pub(super) async fn get(
        &self,
        settings: &SecuritySettings,
    ) -> Result<LinkSecurity, SettingError> {
        const PROTOCOL: &str = "security.protocol";
        if settings
            .get(PROTOCOL)
            .is_none_or(|protocol| protocol.eq_ignore_ascii_case("PLAINTEXT"))
        {
            return Ok(LinkSecurity::default());
        }

        let mut cached = self.0.lock().await;
        let settings = settings.clone();
        let before = cached.clone();
        let loaded = tokio::task::spawn_blocking(move || load(&settings, before)).await;
        let credentials =
            cached.insert(loaded.map_err(|error| SettingError::new(PROTOCOL, error))??);
        Ok(credentials.security.clone())
    }
}

fn load(
    settings: &SecuritySettings,
    before: Option<Credentials>,
) -> Result<Credentials, SettingError> {
    let settings = match (settings.current(), &before) {
        (Err(error), Some(before)) => {
            tracing::warn!("{error}; keeping the credentials that were loaded before");
            return Ok(before.clone());
        }
        (current, _) => current?,
    };

    let digest = StoreDigest::read(&settings);
    let security = match before {
        None => klamm_login::link_security(&settings)?,
        Some(known) if known.digest == digest && known.settings == settings => known.security,
        Some(known) => klamm_login::link_security(&settings).unwrap_or_else(|error| {
            tracing::warn!("{error}; keeping the certificates that were loaded before");
            known.security
        }),
    };
    Ok(Credentials {
        settings,
        digest,
        security,
    })
}
