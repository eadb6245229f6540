//! Stores of every format, saved in every way, and damaged.

use std::fs;

use klamm_net::tls::{RenewingAcceptor, TlsAcceptor};
use klamm_net::{SecuritySettings, SettingError};

use crate::{assert_says, connect, outcome, path, stores, usual, with};

fn load(bytes: &[u8], settings: SecuritySettings) -> Result<TlsAcceptor, SettingError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, bytes).unwrap();
    TlsAcceptor::new(&with(
        settings,
        "ssl.keystore.location",
        file.path().to_str().unwrap(),
    ))
}

#[tokio::test]
async fn every_format_gives_the_key_with_its_chain() {
    let pairs = [
        ("server.jks", "ca.jks"),
        ("server.p12", "ca.p12"),
        ("server-legacy.p12", "ca.pem"),
        ("server-encrypted.pem", "ca.pem"),
        ("server-pkcs1.pem", "ca.pem"),
    ];
    for (key_store, trust_store) in pairs {
        let (accepted, _) = connect(&usual(), &stores(key_store, trust_store)).await;
        assert_eq!(
            accepted.unwrap().1.as_deref(),
            Some("CN=server"),
            "{key_store}"
        );
    }
}

#[test]
fn pem_is_read_however_it_was_saved() {
    let text = fs::read_to_string(path("server.pem")).unwrap();
    let windows = format!("\u{feff}Bag Attributes\n\n{text}").replace('\n', "\r\n");
    let utf_16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [windows.as_bytes(), &utf_16] {
        assert_eq!(load(bytes, usual()).unwrap().names().subject, "CN=server");
    }
    let line = text.replace('\n', " ");
    let (key, chain) = line.split_at(line.find("-----BEGIN CERT").unwrap());
    let inline = SecuritySettings::from_iter([
        ("ssl.keystore.key", key),
        ("ssl.keystore.certificate.chain", chain),
    ]);
    assert_eq!(
        TlsAcceptor::new(&inline).unwrap().names().subject,
        "CN=server"
    );
}

#[test]
fn errors_name_the_cause_and_no_secret() {
    let cases = [
        (
            "server.jks",
            "ssl.keystore.password",
            "server.jks: the store's password is missing or wrong",
        ),
        (
            "server.p12",
            "ssl.keystore.password",
            "the store's password is missing or wrong",
        ),
        (
            "server.jks",
            "ssl.key.password",
            "ssl.key.password is missing or wrong",
        ),
        (
            "server-encrypted.pem",
            "ssl.key.password",
            "ssl.key.password is missing or wrong",
        ),
        ("ca.jks", "ssl.key.password", "holds no private key"),
        (
            "missing.pem",
            "ssl.key.password",
            "missing.pem: No such file",
        ),
        (
            "make.sh",
            "ssl.key.password",
            "not valid PEM, PKCS#12 or JKS",
        ),
        ("server.pem", "ssl.keystore.key", "set either"),
        ("server.pem", "ssl.cipher.suites", "choose from TLS_"),
        ("server.pem", "ssl.enabled.protocols", "enable TLSv1.2"),
    ];
    for (key_store, name, expected) in cases {
        let settings = with(stores(key_store, "ca.pem"), name, "other-secret");
        let said = format!("{} {settings:?}", outcome(TlsAcceptor::new(&settings)));
        assert_says(&said, expected);
        assert!(!said.contains("-secret"), "{said}");
    }
}

#[test]
fn damaged_stores_are_refused_without_a_panic() {
    for file in ["server.jks", "server.p12", "version-1.pem"] {
        let bytes = fs::read(path(file)).unwrap();
        // Without the store's password no digest keeps the damage from the JKS parser.
        let settings = SecuritySettings::from_iter([("ssl.key.password", "key-secret")]);
        for at in (0..40).chain((40..bytes.len() - 30).step_by(97)) {
            assert!(
                load(&bytes[..at], settings.clone()).is_err(),
                "{file} cut at {at}"
            );
            let mut changed = bytes.clone();
            changed[at] ^= 0xff;
            drop(load(&changed, settings.clone()));
        }
    }
}

#[tokio::test]
async fn a_replaced_store_is_served_if_it_is_usable_and_valid() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::copy(path("server.pem"), &file).unwrap();
    let settings = with(
        usual(),
        "ssl.keystore.location",
        file.path().to_str().unwrap(),
    );
    let acceptor = RenewingAcceptor::new(TlsAcceptor::new(&settings).unwrap());
    let first = acceptor.config().await;
    for (store, is_served) in [
        ("../java/make.sh", false),
        ("../java/chains/not-yet.pem", false),
        ("../java/chains/expired.pem", false),
        ("server.jks", true),
    ] {
        fs::write(&file, fs::read(path(store)).unwrap()).unwrap();
        assert_eq!(
            !std::sync::Arc::ptr_eq(&first, &acceptor.config().await),
            is_served,
            "{store}"
        );
    }
}
