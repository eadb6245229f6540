//! Klamm's provider of cryptography against the one that rustls has for ring.

use std::io::{Read, Write};
use std::sync::Arc;

use klamm_net::tls::TlsConnector;
use rcgen::{CertificateParams, KeyPair};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{
    ClientConfig, ClientConnection, Connection, Error, RootCertStore, ServerConfig,
    ServerConnection,
};

use crate::{path, usual};

fn own() -> CryptoProvider {
    CryptoProvider::clone(
        TlsConnector::new(&usual())
            .unwrap()
            .config()
            .crypto_provider(),
    )
}

#[allow(deprecated, reason = "ring has no post-quantum key exchange")]
pub(crate) fn theirs() -> CryptoProvider {
    ring::default_provider()
}

/// A certificate for `localhost` that is its own authority, and its key.
struct Identity(CertificateDer<'static>, PrivateKeyDer<'static>);

fn identity(key: &KeyPair) -> Identity {
    let certificate = CertificateParams::new(["localhost".to_owned()])
        .unwrap()
        .self_signed(key)
        .unwrap();
    Identity(
        certificate.der().clone(),
        PrivateKeyDer::Pkcs8(key.serialize_der().into()),
    )
}

fn rsa_key() -> PrivateKeyDer<'static> {
    PrivateKeyDer::from_pem_file(path("server-pkcs1.pem")).unwrap()
}

fn curve_keys() -> [KeyPair; 3] {
    [
        &rcgen::PKCS_ECDSA_P256_SHA256,
        &rcgen::PKCS_ECDSA_P384_SHA384,
        &rcgen::PKCS_ED25519,
    ]
    .map(|algorithm| KeyPair::generate_for(algorithm).unwrap())
}

fn deliver(bytes: &[u8], to: &mut Connection, plain: &mut Vec<u8>) -> Result<(), Error> {
    let mut rest = bytes;
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        let waiting = to.process_new_packets()?.plaintext_bytes_to_read();
        to.reader().take(waiting as u64).read_to_end(plain).unwrap();
    }
    Ok(())
}

fn flight(from: &mut Connection) -> Vec<u8> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    bytes
}

fn connect(
    client: CryptoProvider,
    server: CryptoProvider,
    authority: &CertificateDer<'static>,
    own: &Identity,
) -> [Connection; 2] {
    let mut roots = RootCertStore::empty();
    roots.add(authority.clone()).unwrap();
    let client =
        ClientConfig::builder_with_provider(Arc::new(client)).with_safe_default_protocol_versions();
    let client = client
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let version = [server.cipher_suites[0].version()];
    let server =
        ServerConfig::builder_with_provider(Arc::new(server)).with_protocol_versions(&version);
    let server = server
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![own.0.clone()], own.1.clone_key());
    let mut sides = [
        Connection::from(
            ClientConnection::new(Arc::new(client), "localhost".try_into().unwrap()).unwrap(),
        ),
        Connection::from(ServerConnection::new(Arc::new(server.unwrap())).unwrap()),
    ];
    for from in [0, 1].repeat(4) {
        deliver(
            &flight(&mut sides[from]),
            &mut sides[1 - from],
            &mut Vec::new(),
        )
        .unwrap();
    }
    assert!(sides.iter().all(|side| !side.is_handshaking()));
    sides
}

#[test]
fn it_offers_what_rustls_offers() {
    let listed = |provider: CryptoProvider| {
        let suites = provider.cipher_suites.iter().map(|suite| match suite {
            rustls::SupportedCipherSuite::Tls12(it) => {
                (it.common.suite, it.common.confidentiality_limit, it.sign)
            }
            rustls::SupportedCipherSuite::Tls13(it) => {
                (it.common.suite, it.common.confidentiality_limit, &[][..])
            }
        });
        let groups: Vec<_> = provider
            .kx_groups
            .iter()
            .map(|group| group.name())
            .collect();
        let signatures = provider.signature_verification_algorithms;
        format!(
            "{:?} {groups:?} {:?}",
            suites.collect::<Vec<_>>(),
            signatures.mapping
        )
    };
    assert_eq!(listed(own()), listed(theirs()));
}

#[test]
fn each_suite_group_and_key_works_with_rustls_on_the_other_side_and_no_changed_record_opens() {
    let text: Vec<u8> = (0..10_000_u32).flat_map(u32::to_le_bytes).collect();
    let rsa = Identity(
        CertificateDer::from_pem_file(path("server-pkcs1.pem")).unwrap(),
        rsa_key(),
    );
    let (authority, curves) = (
        CertificateDer::pem_file_iter(path("server.pem"))
            .unwrap()
            .last()
            .unwrap()
            .unwrap(),
        curve_keys().map(|key| identity(&key)),
    );
    for (suite, group, is_own_client) in (0..54).map(|case| (case / 6, case / 2 % 3, case % 2 == 0))
    {
        let mut providers = [own(), theirs()];
        providers.rotate_left(usize::from(!is_own_client));
        let [client, mut server] = providers;
        server.cipher_suites = vec![server.cipher_suites[suite]];
        server.kx_groups = vec![server.kx_groups[group]];
        let case = format!(
            "{:?} {:?} {is_own_client}",
            server.cipher_suites, server.kx_groups
        );
        let (authority, own) = if case.contains("_RSA_") {
            (&authority, &rsa)
        } else {
            (&curves[group].0, &curves[group])
        };
        let mut sides = connect(client, server, authority, own);
        for from in [0, 1, 0, 1] {
            let mut read = Vec::new();
            sides[from].writer().write_all(&text).unwrap();
            deliver(&flight(&mut sides[from]), &mut sides[1 - from], &mut read).unwrap();
            assert!(read == text, "{case}");
        }
        let from = usize::from(is_own_client);
        sides[from].writer().write_all(b"one more").unwrap();
        let mut record = flight(&mut sides[from]);
        match group {
            0 => record[5] ^= 1,
            1 => *record.last_mut().unwrap() ^= 1,
            _ => record = vec![23, 3, 3, 0, 3, 1, 2, 3],
        }
        assert_eq!(
            deliver(&record, &mut sides[1 - from], &mut Vec::new()),
            Err(Error::DecryptError),
            "{case}"
        );
    }
}

/// Returns the key of SEC 1 that a key of PKCS#8 holds as its last field.
fn inner_key(pkcs8: &[u8]) -> PrivateKeyDer<'static> {
    let is_last_field = |at: &usize| {
        let rest = pkcs8.len() - at;
        matches!(pkcs8[at - 3..=*at], [_, 4, length, 0x30] | [4, 0x81, length, 0x30] if usize::from(length) == rest)
    };
    PrivateKeyDer::Sec1(
        pkcs8[(3..pkcs8.len()).find(is_last_field).unwrap()..]
            .to_vec()
            .into(),
    )
}

#[test]
fn a_key_in_any_form_has_the_public_key_and_the_schemes_that_it_has_in_rustls() {
    let curves = curve_keys().map(|key| key.serialize_der());
    let mut keys = vec![
        rsa_key(),
        PrivateKeyDer::from_pem_file(path("server.pem")).unwrap(),
    ];
    keys.extend(curves[..2].iter().map(|key| inner_key(key)));
    keys.extend(curves.map(|key| PrivateKeyDer::Pkcs8(key.into())));
    for der in keys {
        let [own, other] =
            [own(), theirs()].map(|it| it.key_provider.load_private_key(der.clone_key()).unwrap());
        assert_eq!(
            (own.public_key(), own.algorithm()),
            (other.public_key(), other.algorithm())
        );
        let info = own.public_key().unwrap();
        let public = webpki::RawPublicKeyEntity::try_from(&info).unwrap();
        for (scheme, checks) in theirs().signature_verification_algorithms.mapping {
            let signer = own.choose_scheme(&[*scheme]);
            assert_eq!(
                signer.is_some(),
                other.choose_scheme(&[*scheme]).is_some(),
                "{scheme:?}"
            );
            if let Some(signer) = signer {
                public
                    .verify_signature(checks[0], b"text", &signer.sign(b"text").unwrap())
                    .unwrap();
            }
        }
    }
}

#[test]
fn a_bad_share_of_the_peer_is_refused() {
    for group in own().kx_groups {
        let good = group.start().unwrap().pub_key().to_vec();
        let compressed = [&[2], &good[1..=good.len() / 2]].concat();
        for share in [
            Vec::new(),
            vec![0; good.len()],
            good[1..].to_vec(),
            compressed,
        ] {
            assert!(
                group.start().unwrap().complete(&share).is_err(),
                "{:?}: {share:?}",
                group.name()
            );
        }
    }
}
