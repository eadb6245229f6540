//! `ssl.enabled.protocols`, `ssl.protocol` and `ssl.cipher.suites`.
//!
//! Lists written for Java often name versions and suites that rustls lacks. They are skipped as long as one
//! is left.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{
    ConfigBuilder, ConfigSide, SupportedCipherSuite, SupportedProtocolVersion, WantsVerifier,
    WantsVersions,
};

use super::provider::{self, provider};
use crate::{SecuritySettings, SettingError};

const SUITES: &str = "ssl.cipher.suites";
const PROTOCOLS: &str = "ssl.enabled.protocols";

/// Begins a client's or a server's configuration with the versions and suites that the settings allow.
pub(super) fn choose<S: ConfigSide>(
    settings: &SecuritySettings,
    builder: fn(Arc<CryptoProvider>) -> ConfigBuilder<S, WantsVersions>,
) -> Result<ConfigBuilder<S, WantsVerifier>, SettingError> {
    let mut provider = provider();
    let wanted = settings.list(SUITES);
    if !wanted.is_empty() {
        let find = |name: &&str| {
            provider::SUITES
                .iter()
                .find(|suite| java_name(suite) == *name)
        };
        provider.cipher_suites = wanted.iter().filter_map(find).copied().collect();
    }

    builder(Arc::new(provider))
        .with_protocol_versions(&versions(settings)?)
        .map_err(|_| {
            let known: Vec<_> = provider::SUITES.iter().map(java_name).collect();
            SettingError::new(
                SUITES,
                format!(
                    "no listed cipher suite works with the enabled protocols; choose from {}",
                    known.join(", ")
                ),
            )
        })
}

fn versions(
    settings: &SecuritySettings,
) -> Result<Vec<&'static SupportedProtocolVersion>, SettingError> {
    let enabled = match settings.list(PROTOCOLS) {
        listed if !listed.is_empty() => listed,
        _ if settings.get("ssl.protocol") == Some("TLSv1.2") => vec!["TLSv1.2"],
        _ => vec!["TLSv1.2", "TLSv1.3"],
    };
    let known = [("TLSv1.3", &TLS13), ("TLSv1.2", &TLS12)].into_iter();
    let versions: Vec<_> = known
        .filter_map(|(name, version)| enabled.contains(&name).then_some(version))
        .collect();

    if versions.is_empty() {
        return Err(SettingError::new(
            PROTOCOLS,
            "enable TLSv1.2, TLSv1.3 or both",
        ));
    }
    Ok(versions)
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    suite
        .suite()
        .as_str()
        .unwrap_or_default()
        .replace("TLS13_", "TLS_")
}
