//! The certificates and credentials of a client's connections.
//!
//! They are loaded for the first connection, and again once a store's file or a followed secret has changed, so a
//! long-lived client picks up a renewed certificate or password.

use klamm_net::peer::LinkSecurity;
use klamm_net::{CredentialCache, SecuritySettings, SettingError};

#[derive(Default)]
pub(crate) struct SecurityCache(CredentialCache<LinkSecurity>);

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
        self.0.get(settings, klamm_login::link_security).await
    }
}
