//! Clients that break the rules of TLS itself.

use std::future::poll_fn;
use std::io::Write;
use std::os::unix::net::UnixStream;
use std::sync::Arc;

use klamm_net::Stream;
use klamm_net::tls::{TlsAcceptor, TlsConnector};
use ring::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, ConnectionTrafficSecrets};

use crate::{assert_says, outcome, path, usual, with};

fn config(name: &str, value: &str) -> ClientConfig {
    ClientConfig::clone(
        &TlsConnector::new(&with(usual(), name, value))
            .unwrap()
            .config(),
    )
}

fn session(config: ClientConfig) -> ClientConnection {
    ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap()
}

/// Returns how the server's handshake and first read end.
async fn serve(client: impl FnOnce(UnixStream) + Send + 'static) -> String {
    let (own, other) = UnixStream::pair().unwrap();
    own.set_nonblocking(true).unwrap();
    let client = std::thread::spawn(|| client(other));
    let served = async {
        let stream = Stream::Other(Box::new(tokio::net::UnixStream::from_std(own)?));
        let (mut stream, _) = TlsAcceptor::new(&usual()).unwrap().accept(stream).await?;
        poll_fn(|cx| stream.poll_read(cx, &mut [0])).await
    };
    let said = outcome(served.await);
    client.join().unwrap();
    said
}

#[tokio::test]
async fn a_certificate_is_of_no_use_without_its_key() {
    for file in ["version-1.pem", "common-name.pem"] {
        for version in ["TLSv1.2", "TLSv1.3"] {
            let mut config = config("ssl.enabled.protocols", version);
            let key = PrivateKeyDer::from_pem_file(path("self-signed.pem")).unwrap();
            let key = config
                .crypto_provider()
                .key_provider
                .load_private_key(key)
                .unwrap();
            let copied = CertifiedKey::new(
                vec![CertificateDer::from_pem_file(path(file)).unwrap()],
                key,
            );
            config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(copied));
            let said = serve(|mut socket| drop(session(config).complete_io(&mut socket))).await;
            assert_says(&said, "this server refused the client's certificate");
        }
    }
}

#[tokio::test]
async fn renegotiation_is_refused() {
    // Klamm's provider hands out no secrets.
    let mut provider = crate::provider::theirs();
    provider.cipher_suites =
        vec![rustls::crypto::ring::cipher_suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256];
    let mut roots = rustls::RootCertStore::empty();
    roots
        .add(CertificateDer::from_pem_file(path("ca.pem")).unwrap())
        .unwrap();
    let builder =
        ClientConfig::builder_with_provider(provider.into()).with_safe_default_protocol_versions();
    let identity = config("ssl.enabled.protocols", "TLSv1.2").client_auth_cert_resolver;
    let mut config = builder
        .unwrap()
        .with_root_certificates(roots)
        .with_client_cert_resolver(identity);
    config.enable_secret_extraction = true;
    let mut hello = Vec::new();
    session(config.clone()).write_tls(&mut hello).unwrap();
    let said = serve(move |mut socket| {
        let mut session = session(config);
        session.complete_io(&mut socket).unwrap();
        let (sequence, secrets) = session.dangerous_extract_secrets().unwrap().tx;
        let hellos = [sequence, sequence + 1]
            .map(|sequence| handshake_record(&secrets, sequence, &hello[5..]));
        socket.write_all(&hellos.concat()).unwrap();
    });
    assert_says(&said.await, "TooManyRenegotiationRequests");
}

/// Encrypts a record of TLS 1.2 (RFC 5288).
fn handshake_record(secrets: &ConnectionTrafficSecrets, sequence: u64, message: &[u8]) -> Vec<u8> {
    let ConnectionTrafficSecrets::Aes128Gcm { key, iv } = secrets else {
        panic!("another suite was chosen")
    };
    let key = LessSafeKey::new(UnboundKey::new(&AES_128_GCM, key.as_ref()).unwrap());
    let head = |size: usize| [22, 3, 3, (size >> 8) as u8, size as u8];
    let (sequence, mut sealed) = (sequence.to_be_bytes(), message.to_vec());
    let nonce = Nonce::try_assume_unique_for_key(&[&iv.as_ref()[..4], &sequence].concat()).unwrap();
    key.seal_in_place_append_tag(
        nonce,
        Aad::from([&sequence[..], &head(message.len())].concat()),
        &mut sealed,
    )
    .unwrap();
    [&head(sequence.len() + sealed.len())[..], &sequence, &sealed].concat()
}
