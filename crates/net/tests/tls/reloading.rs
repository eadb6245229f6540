//! Certificates over time: files that are replaced, and authorities that expire.

use std::fs;

use klamm_net::tls::{TlsAcceptor, TlsConnector};
use klamm_net::{SecuritySettings, Stream};

use crate::java::{path, side};
use crate::usual;

fn chain(name: &str) -> String {
    fs::read_to_string(path(&format!("chains/{name}.pem"))).unwrap()
}

/// Returns the client's name if both sides accept each other.
async fn handshake(server: &SecuritySettings, connector: &TlsConnector) -> Option<String> {
    let acceptor = TlsAcceptor::new(server).unwrap();
    let (one, other) = tokio::io::duplex(1 << 16);
    let one = Stream::Other(Box::new(one));
    let other = Stream::Other(Box::new(other));
    let (accepted, _stream) =
        tokio::join!(acceptor.accept(one), connector.connect(other, "localhost"));
    accepted.ok()?.1
}

#[tokio::test]
async fn a_reloading_connector_follows_a_change_of_the_authority() {
    let folder = tempfile::tempdir().unwrap();
    let key_store = folder.path().join("key");
    let trust_store = folder.path().join("trust");
    let old_chain = chain("ordinary");
    let (old_identity, old_root) = old_chain.split_once("TRUSTED").unwrap();
    fs::write(&key_store, old_identity).unwrap();
    fs::write(&trust_store, old_root).unwrap();
    let connector = TlsConnector::reloading(&SecuritySettings::from_iter([
        ("ssl.keystore.location", key_store.to_str().unwrap()),
        ("ssl.truststore.location", trust_store.to_str().unwrap()),
        ("ssl.key.password", "key-secret"),
        ("ssl.endpoint.identification.algorithm", ""),
    ]))
    .unwrap();
    let old_server = side("ordinary.pem", "ordinary.pem");
    let new_server = usual();
    let old_name = handshake(&old_server, &connector).await;
    assert_eq!(old_name.as_deref(), Some("CN=ordinary"));
    assert_eq!(handshake(&new_server, &connector).await, None);

    // A half-written file changes nothing.
    fs::write(&trust_store, "-----BEGIN CERT").unwrap();
    assert_eq!(handshake(&old_server, &connector).await, old_name);

    fs::copy(crate::path("ca.pem"), &trust_store).unwrap();
    fs::copy(crate::path("server.pem"), &key_store).unwrap();
    let new_name = TlsAcceptor::new(&new_server).unwrap().names().clone();
    assert_eq!(
        handshake(&new_server, &connector).await,
        Some(new_name.subject)
    );
    assert_eq!(handshake(&old_server, &connector).await, None);
}

#[test]
fn an_authority_in_the_key_store_can_expire_before_the_certificate() {
    let acceptor = |name: &str| TlsAcceptor::new(&side(name, name)).unwrap();

    let ordinary = acceptor("ordinary.pem");
    assert_eq!(ordinary.first_to_expire(), ordinary.names());

    let expired = acceptor("middle-expired.pem");
    assert_eq!(expired.first_to_expire().subject, "CN=middle-expired-ca");
    assert!(expired.first_to_expire().expires_ms < expired.names().expires_ms);
}

#[test]
fn an_issuer_that_is_only_in_the_trust_store_counts_and_a_stranger_does_not() {
    const CHAIN: &str = "ssl.keystore.certificate.chain";
    let expired = side("middle-expired.pem", "middle-expired.pem");
    let first_to_expire = |name: &str| {
        let mut settings = side(name, name);
        let mut chain = settings
            .get(CHAIN)
            .unwrap()
            .split_inclusive("END CERTIFICATE-----");
        let own = chain.next().unwrap().to_owned();
        settings.set(CHAIN, &own);
        settings.set("ssl.truststore.certificates", expired.get(CHAIN).unwrap());
        TlsAcceptor::new(&settings)
            .unwrap()
            .first_to_expire()
            .subject
            .clone()
    };

    assert_eq!(
        first_to_expire("middle-expired.pem"),
        "CN=middle-expired-ca"
    );
    assert_ne!(first_to_expire("ordinary.pem"), "CN=middle-expired-ca");
}
