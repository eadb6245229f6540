//! TLS with stores that OpenSSL and keytool made (`stores/make.sh`).

mod formats;
mod hostile;
mod java;
mod provider;
mod reloading;
mod revocation;
mod transfer;
mod trust;

use std::io;

use klamm_net::tls::{TlsAcceptor, TlsConnector};
use klamm_net::{SecuritySettings, Stream};

fn path(file: &str) -> String {
    format!("{}/tests/tls/stores/{file}", env!("CARGO_MANIFEST_DIR"))
}

/// Settings for either side of mutual TLS.
fn stores(key_store: &str, trust_store: &str) -> SecuritySettings {
    SecuritySettings::from_iter([
        ("ssl.keystore.location", path(key_store).as_str()),
        ("ssl.keystore.password", "store-secret"),
        ("ssl.key.password", "key-secret"),
        ("ssl.truststore.location", path(trust_store).as_str()),
        ("ssl.truststore.password", "store-secret"),
        ("ssl.client.auth", "required"),
    ])
}

fn usual() -> SecuritySettings {
    stores("server.pem", "ca.pem")
}

fn with(mut settings: SecuritySettings, name: &str, value: &str) -> SecuritySettings {
    settings.set(name, value);
    settings
}

/// Returns what the server and the client get out of a handshake, over a pipe that holds less than a record.
async fn connect(
    server: &SecuritySettings,
    client: &SecuritySettings,
) -> (io::Result<(Stream, Option<String>)>, io::Result<Stream>) {
    let (acceptor, connector) = (
        TlsAcceptor::new(server).unwrap(),
        TlsConnector::new(client).unwrap(),
    );
    let (one, other) = tokio::io::duplex(10_007);
    let (one, other) = (Stream::Other(Box::new(one)), Stream::Other(Box::new(other)));
    tokio::join!(acceptor.accept(one), connector.connect(other, "localhost"))
}

fn outcome<T>(result: Result<T, impl ToString>) -> String {
    result.map_or_else(|error| error.to_string(), |_| "accepted".to_owned())
}

#[track_caller]
fn assert_says(text: &str, part: &str) {
    assert!(text.contains(part), "`{part}` is not in `{text}`");
}
