//! The errors of a build without GSSAPI.

use std::sync::Arc;

use klamm_net::peer::Authenticator;
use klamm_net::{SecuritySettings, SettingError};
use klamm_security::jaas::LoginModule;

use super::Service;

const REASON: &str = "GSSAPI, the default SASL mechanism, needs a build with the cargo feature `gssapi`; this build \
    supports PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER";

/// Reads a server's key from its keytab.
///
/// # Errors
/// Always, in this build.
pub fn service(_: &LoginModule) -> Result<Box<dyn Service>, SettingError> {
    Err(SettingError::new("sasl.enabled.mechanisms", REASON))
}

pub(crate) fn initiator(
    _: &SecuritySettings,
    _: &LoginModule,
) -> Result<Arc<dyn Authenticator>, SettingError> {
    Err(SettingError::new("sasl.mechanism", REASON))
}
