//! Key stores and trust stores.
//!
//! A file's first bytes decide its format, not `ssl.keystore.type`: `keytool` has long written PKCS#12 into
//! files that everybody names `.jks`, and Java reads them under either type.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;

use ring::digest::{SHA256, digest};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use x509_cert::der::Decode;
use x509_cert::der::asn1::AnyRef;

use super::x509::certificate::Certificate;
use super::x509::signature::PublicKey;
use super::{CertificateNames, jks, pem, pkcs12, rare};
use crate::{SecuritySettings, SettingError};

const KEY_STORE: &str = "ssl.keystore.location";
const KEY: &str = "ssl.keystore.key";
const CHAIN: &str = "ssl.keystore.certificate.chain";
pub(super) const TRUST_STORE: &str = "ssl.truststore.location";
const TRUSTED: &str = "ssl.truststore.certificates";
/// A client's name for the file of revocation lists, which is librdkafka's, and a node's.
const REVOKED: [&str; 2] = ["ssl.crl.location", "klamm.ssl.crl.location"];

/// All public authorities together have about 200 KiB.
const STORE_BYTES_MAX: u64 = 16 * 1024 * 1024;

/// The contents of a store of any format.
#[derive(Default)]
pub(super) struct Store {
    /// The first key, if keys were asked for.
    pub(super) key: Option<PrivateKeyDer<'static>>,
    /// With a key, its chain; otherwise all trusted certificates.
    pub(super) certificates: Vec<CertificateDer<'static>>,
    pub(super) revocation_lists: Vec<Vec<u8>>,
}

/// How to open a store.
#[derive(Clone, Copy)]
pub(super) struct StoreOptions<'p> {
    pub(super) wants_key: bool,
    pub(super) store_password: Option<&'p str>,
    pub(super) key_password: Option<&'p str>,
}

/// Why a store cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum StoreError {
    #[error(transparent)]
    File(#[from] io::Error),
    #[error("the store's password is missing or wrong, or the file is damaged")]
    StorePassword,
    #[error("the key is encrypted, and ssl.key.password is missing or wrong")]
    KeyPassword,
    #[error("this is not valid {0}")]
    Malformed(&'static str),
    #[error("{0}")]
    Unusable(&'static str),
}

/// A private key with its certificates.
pub(super) struct Identity {
    pub(super) resolver: Arc<SingleCertAndKey>,
    pub(super) names: CertificateNames,
    pub(super) certificates: Vec<CertificateDer<'static>>,
}

/// A digest of the files that the settings name. It differs once one of them was replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreDigest([Option<Vec<u8>>; 5]);

impl StoreDigest {
    /// Reads the key store, the trust store, the revocation lists and an object store's credentials. Waits for the
    /// disk.
    pub fn read(settings: &SecuritySettings) -> Self {
        let of = |name| {
            Some(
                digest(&SHA256, &read_file(settings.get(name)?).ok()?)
                    .as_ref()
                    .to_vec(),
            )
        };
        let credentials = "klamm.remote.credentials.file";
        Self([KEY_STORE, TRUST_STORE, REVOKED[0], REVOKED[1], credentials].map(of))
    }
}

impl Identity {
    /// Reads the key store; `None` if the settings name none.
    pub(super) fn load(settings: &SecuritySettings) -> Result<Option<Self>, SettingError> {
        let store_password = settings.get("ssl.keystore.password");
        let key_password = settings.get("ssl.key.password").or(store_password);
        let opening = StoreOptions {
            wants_key: true,
            store_password,
            key_password,
        };

        match (
            settings.get(KEY_STORE),
            settings.get(KEY),
            settings.get(CHAIN),
        ) {
            (None, None, None) => Ok(None),
            (Some(path), None, None) => {
                let identity = open(path, opening).and_then(Self::new);
                identity
                    .map(Some)
                    .map_err(|error| SettingError::new(KEY_STORE, format!("{path}: {error}")))
            }
            (None, Some(key), Some(chain)) => {
                let identity =
                    pem::parse([key, chain].concat().as_bytes(), opening).and_then(Self::new);
                identity
                    .map(Some)
                    .map_err(|error| SettingError::new(KEY, error))
            }
            _ => Err(SettingError::new(
                KEY,
                format!("set either {KEY_STORE}, or both {KEY} and {CHAIN}"),
            )),
        }
    }

    /// Pairs a store's private key with the certificate that has its public key.
    fn new(
        Store {
            key,
            mut certificates,
            ..
        }: Store,
    ) -> Result<Self, StoreError> {
        let key = key.ok_or(StoreError::Unusable(
            "it holds no private key; put the key in the same file as its certificates",
        ))?;
        // `rare` reads the keys that ring refuses, such as P-521. It needs the feature `pkcs12`.
        let key = super::provider::signing_key(&key).or_else(|| rare::signing_key(&key));
        let key = key.ok_or(StoreError::Unusable(if cfg!(feature = "pkcs12") {
            "the key is not RSA of 2048 to 4096 bits, ECDSA P-256, P-384 or P-521, or Ed25519"
        } else {
            "the key is not RSA of 2048 to 4096 bits, ECDSA P-256 or P-384, or Ed25519"
        }))?;

        let public = key
            .public_key()
            .and_then(|info| AnyRef::from_der(&info).and_then(PublicKey::parse).ok());
        let parsed = certificates
            .iter()
            .map(|der| Certificate::parse(der))
            .collect::<Vec<_>>();
        let is_own = |own: &Certificate| {
            public
                .as_ref()
                .is_some_and(|public| public.bytes == own.key.bytes)
        };
        let own = parsed
            .iter()
            .enumerate()
            .find_map(|(at, own)| Some((at, own.as_ref().ok().filter(|own| is_own(own))?)));
        // If a certificate cannot be read, it may be the missing one.
        let (at, own) = own.ok_or(if parsed.iter().all(Result::is_ok) {
            StoreError::Unusable("it holds no certificate that belongs to the private key")
        } else {
            StoreError::Malformed("X.509")
        })?;

        // TLS wants the key's own certificate first, and a store may have it anywhere.
        certificates[..=at].rotate_right(1);
        let resolver = Arc::new(CertifiedKey::new(certificates.clone(), key).into());
        Ok(Self {
            resolver,
            names: CertificateNames::of(own),
            certificates,
        })
    }

    /// Returns the certificate that expires first, of its own and those that it depends on. The root is usually only
    /// in the trust store. The other authorities there do not count, since an unused one may expire.
    pub(super) fn first_to_expire(&self, settings: &SecuritySettings) -> CertificateNames {
        let mut certificates = self.certificates.clone();
        // A listener that asks for no client certificates works without a usable trust store.
        if !is_default(settings)
            && let Ok(store) = trusted(settings)
        {
            certificates.extend(store.certificates);
        }

        let parsed = certificates
            .iter()
            .filter_map(|der| Certificate::parse(der).ok());
        let parsed = Vec::from_iter(parsed);
        match parsed.first() {
            Some(own) => CertificateNames::of(first_to_expire(own, &Vec::from_iter(&parsed))),
            None => self.names.clone(),
        }
    }
}

/// Follows the issuers of `own` through a store, and returns the certificate on that path that expires first.
fn first_to_expire<'c>(own: &'c Certificate, store: &[&'c Certificate]) -> &'c Certificate {
    // A store may hold an authority's old certificate next to its renewed one.
    let issuer_of = |issued: &&'c Certificate| {
        let is_self_signed = issued.issuer == issued.subject;
        let issuers = store.iter().filter(|other| other.subject == issued.issuer);
        let newest = issuers.max_by_key(|issuer| issuer.expires_s);
        if is_self_signed {
            None
        } else {
            newest.copied()
        }
    };
    // Authorities that have signed each other would make the path endless.
    let path = std::iter::successors(Some(own), issuer_of).take(store.len());
    path.min_by_key(|found| found.expires_s).unwrap_or(own)
}

/// Reads the trust store. Without one, the machine's root certificates are trusted.
pub(super) fn trusted(settings: &SecuritySettings) -> Result<Store, SettingError> {
    let store_password = settings.get("ssl.truststore.password");
    let opening = StoreOptions {
        wants_key: false,
        store_password,
        key_password: None,
    };
    let certificates = |store: Store| {
        if store.certificates.is_empty() {
            Err(StoreError::Unusable("it holds no certificate"))
        } else {
            Ok(store)
        }
    };

    match (settings.get(TRUST_STORE), settings.get(TRUSTED)) {
        (None, None) => Ok(Store {
            certificates: rustls_native_certs::load_native_certs().certs,
            ..Store::default()
        }),
        (Some(path), None) => open(path, opening)
            .and_then(certificates)
            .map_err(|error| SettingError::new(TRUST_STORE, format!("{path}: {error}"))),
        (None, Some(text)) => pem::parse(text.as_bytes(), opening)
            .and_then(certificates)
            .map_err(|error| SettingError::new(TRUSTED, error)),
        (Some(_), Some(_)) => Err(SettingError::new(
            TRUSTED,
            format!("set either this or {TRUST_STORE}"),
        )),
    }
}

/// Returns whether the settings name no trust store.
pub(super) fn is_default(settings: &SecuritySettings) -> bool {
    settings
        .get(TRUST_STORE)
        .or(settings.get(TRUSTED))
        .is_none()
}

/// Reads the file of revocation lists, in PEM or DER. Also returns the setting that names it.
pub(super) fn revocation_lists(
    settings: &SecuritySettings,
) -> Result<(&'static str, Vec<Vec<u8>>), SettingError> {
    let Some((name, path)) = REVOKED
        .into_iter()
        .find_map(|name| Some((name, settings.get(name)?)))
    else {
        return Ok((REVOKED[0], Vec::new()));
    };

    let refused =
        |reason: &dyn std::fmt::Display| SettingError::new(name, format!("{path}: {reason}"));
    let bytes = read_file(path).map_err(|error| refused(&error))?;
    if AnyRef::from_der(&bytes).is_ok() {
        return Ok((name, vec![bytes]));
    }
    match pem::parse(
        &bytes,
        StoreOptions {
            wants_key: false,
            store_password: None,
            key_password: None,
        },
    ) {
        Ok(store) if !store.revocation_lists.is_empty() => Ok((name, store.revocation_lists)),
        _ => Err(refused(&"it holds no revocation list in PEM or DER")),
    }
}

/// Reads the certificates that the owner of a file would show, its own first. In PEM no key is needed.
pub(super) fn chain(
    path: &str,
    password: Option<&str>,
) -> Result<Vec<CertificateDer<'static>>, StoreError> {
    let bytes = read_file(path)?;
    let opening = StoreOptions {
        wants_key: true,
        store_password: password,
        key_password: password,
    };
    let store = match pem::parse(
        &bytes,
        StoreOptions {
            wants_key: false,
            ..opening
        },
    ) {
        Ok(store) => store,
        Err(_) => parse(&bytes, opening)?,
    };

    if store.certificates.is_empty() {
        Err(StoreError::Unusable(
            "it holds neither a key with its certificates, nor certificates in PEM",
        ))
    } else {
        Ok(store.certificates)
    }
}

fn open(path: &str, opening: StoreOptions<'_>) -> Result<Store, StoreError> {
    parse(&read_file(path)?, opening)
}

pub(super) fn parse(bytes: &[u8], opening: StoreOptions<'_>) -> Result<Store, StoreError> {
    match bytes {
        // The magic numbers of JKS and JCEKS.
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => jks::parse(bytes, opening),
        // An ASN.1 sequence with a long length, which no text begins with.
        [0x30, 0x80..=0x84, ..] if Certificate::parse(bytes).is_ok() => Ok(Store {
            certificates: vec![bytes.to_vec().into()],
            ..Store::default()
        }),
        [0x30, 0x80..=0x84, ..] => pkcs12::parse(bytes, opening),
        _ => pem::parse(bytes, opening),
    }
}

fn read_file(path: &str) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let size = File::open(path)?
        .take(STORE_BYTES_MAX + 1)
        .read_to_end(&mut bytes)?;
    if size as u64 > STORE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "a key store or trust store must not exceed {STORE_BYTES_MAX} bytes"
        )));
    }
    Ok(bytes)
}
