//! HTTPS for the REST API. The `listeners.https.ssl.*` settings apply if there are any, otherwise
//! the worker's `ssl.*`.

use klamm_net::SecuritySettings;
use klamm_net::tls::{TlsAcceptor, TlsConnector};

use crate::config::Config;
use crate::{Context, Error};

/// `setting` is `listeners` or `admin.listeners`.
pub(crate) fn acceptor(config: &Config, setting: &str) -> Result<TlsAcceptor, Error> {
    TlsAcceptor::new(&security(config, setting)).context(format!("Cannot serve HTTPS ({setting})"))
}

/// Returns a builder for the client with which this worker calls others.
pub(crate) fn peer_client(config: &Config) -> Result<reqwest::ClientBuilder, Error> {
    if !config
        .get::<String>("listeners")?
        .to_lowercase()
        .contains("https://")
    {
        return Ok(klamm_http::client_builder());
    }
    let connector = TlsConnector::reloading(&security(config, "listeners"))
        .context("Cannot call other workers over HTTPS")?;
    Ok(klamm_http::client_builder_with(&connector))
}

fn security(config: &Config, setting: &str) -> SecuritySettings {
    let own = config.with_prefix(&format!("{setting}.https."));
    let mut security = SecuritySettings::default();
    let chosen = if own.is_empty() {
        config.settings()
    } else {
        &own
    };
    for (name, value) in chosen {
        security.set(name, value);
    }
    security
}
