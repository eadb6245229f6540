//! PKCS#12 stores (RFC 7292), read as Java reads them.
//!
//! A store is a list of safes and a MAC. A safe, which may be encrypted, is a list of bags, each with a key or
//! a certificate. A key may have a password of its own. Without the store's password the MAC is not checked,
//! and encrypted safes are passed over.

use hmac::digest::block_api::BlockSizeUser;
use hmac::digest::{Digest, FixedOutputReset};
use hmac::{KeyInit, Mac, SimpleHmac};
use pkcs12::kdf::{self, Pkcs12KeyType};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::ber::Element;
use super::encryption::{self, decrypt_key};
use super::store::{Store, StoreError, StoreOptions};
use super::x509::asn1::is_id;
use super::x509::certificate::Certificate;

const MALFORMED: StoreError = StoreError::Malformed("PKCS#12");
const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const ALIAS: &str = "1.2.840.113549.1.9.20";
const KEY_ID: &str = "1.2.840.113549.1.9.21";
const TRUSTED: &str = "2.16.840.1.113894.746875.1.1";

/// Takes a password, a salt, the iterations, the data and its MAC.
type MacCheck = fn(&[u8], &[u8], i32, &[u8], &[u8]) -> bool;

const MACS: [(&str, MacCheck); 7] = [
    ("1.3.14.3.2.26", has_mac::<sha1::Sha1>),
    ("2.16.840.1.101.3.4.2.1", has_mac::<sha2::Sha256>),
    ("2.16.840.1.101.3.4.2.2", has_mac::<sha2::Sha384>),
    ("2.16.840.1.101.3.4.2.3", has_mac::<sha2::Sha512>),
    ("2.16.840.1.101.3.4.2.4", has_mac::<sha2::Sha224>),
    ("2.16.840.1.101.3.4.2.5", has_mac::<sha2::Sha512_224>),
    ("2.16.840.1.101.3.4.2.6", has_mac::<sha2::Sha512_256>),
];

#[derive(Default)]
struct Bags {
    keys: Vec<Bag>,
    certificates: Vec<Bag>,
    /// Whether a safe was passed over for lack of a password.
    is_partial: bool,
}

struct Bag {
    value: Vec<u8>,
    is_encrypted: bool,
    alias: Option<Vec<u8>>,
    /// A key and its certificate have the same id.
    key_id: Option<Vec<u8>>,
    is_trusted: bool,
}

/// Returns a key with its chain if `opening` wants a key, and otherwise the trusted certificates.
pub(super) fn parse(bytes: &[u8], opening: StoreOptions<'_>) -> Result<Store, StoreError> {
    // The layout is `(version, (content type, [0] safes), optional MAC)`. `item` picks a value by its index, and the
    // tag `[0]` is one more level around its value.
    let store = Element::parse(bytes).ok_or(MALFORMED)?;
    let safes = store
        .item(1)
        .and_then(|info| info.item(1)?.item(0)?.octets())
        .ok_or(MALFORMED)?;
    if let (Some(mac), Some(password)) = (store.item(2), opening.store_password) {
        check_mac(mac, &safes, password)?;
    }

    let mut bags = Bags::default();
    for safe in Element::parse(&safes)
        .and_then(Element::items)
        .ok_or(MALFORMED)?
    {
        match open_safe(safe, opening.store_password.unwrap_or_default())? {
            Some(contents) => bags.add(&contents).ok_or(MALFORMED)?,
            None if opening.store_password.is_none() => bags.is_partial = true,
            None => return Err(StoreError::StorePassword),
        }
    }

    // A safe that stayed closed may hold the key or its chain. A trust store can do with the certificates it shows.
    if bags.is_partial && (opening.wants_key || bags.certificates.is_empty()) {
        return Err(StoreError::StorePassword);
    }
    if opening.wants_key {
        bags.identity(opening)
    } else {
        Ok(bags.trusted())
    }
}

fn check_mac(mac: Element<'_>, data: &[u8], password: &str) -> Result<(), StoreError> {
    let parts = || {
        Some((
            mac.item(0)?.item(0)?.item(0)?,
            mac.item(0)?.item(1)?,
            mac.item(1)?,
        ))
    };
    let (hash, expected, salt) = parts().ok_or(MALFORMED)?;
    let rounds = mac.item(2).map_or(Ok(1), encryption::iterations)?;

    let (_, has_mac) = MACS
        .into_iter()
        .find(|(id, _)| is_id(hash.content, id))
        .ok_or(StoreError::Unusable(
            "its MAC is not supported; convert it with `keytool -importkeystore`",
        ))?;
    let fits = |password: &Vec<u8>| has_mac(password, salt.content, rounds, data, expected.content);
    if encryption::spellings(password).iter().any(fits) {
        Ok(())
    } else {
        Err(StoreError::StorePassword)
    }
}

fn has_mac<D: Digest + FixedOutputReset + BlockSizeUser>(
    password: &[u8],
    salt: &[u8],
    rounds: i32,
    data: &[u8],
    expected: &[u8],
) -> bool {
    let key = kdf::derive_key::<D>(
        password,
        salt,
        Pkcs12KeyType::Mac,
        rounds,
        <D as Digest>::output_size(),
    );
    let mac = key
        .ok()
        .and_then(|key| SimpleHmac::<D>::new_from_slice(&key).ok());
    mac.is_some_and(|mac| Mac::chain_update(mac, data).verify_slice(expected).is_ok())
}

/// `None` if the password is wrong.
fn open_safe(safe: Element<'_>, password: &str) -> Result<Option<Vec<u8>>, StoreError> {
    let (kind, content) = safe
        .item(0)
        .zip(safe.item(1).and_then(|tagged| tagged.item(0)))
        .ok_or(MALFORMED)?;
    if is_id(kind.content, DATA) {
        content.octets().map(Some).ok_or(MALFORMED)
    } else if is_id(kind.content, ENCRYPTED_DATA) {
        let encrypted = content
            .item(1)
            .and_then(|info| Some((info.item(1)?, info.item(2)?.octets()?)));
        let (scheme, data) = encrypted.ok_or(MALFORMED)?;
        encryption::decrypt(scheme, &data, password)
    } else {
        Err(StoreError::Unusable(
            "it is protected by a key, not by a password, which is not supported",
        ))
    }
}

impl Bags {
    /// Adds the keys and certificates of one opened safe, and skips other bags. `None` if the safe is malformed.
    fn add(&mut self, contents: &[u8]) -> Option<()> {
        for bag in Element::parse(contents)?.items()? {
            // A bag is `(kind, [0] value, optional attributes)`, and an attribute is `(id, set of values)`.
            let kind = bag.item(0)?.content;
            let value = bag.item(1)?.item(0)?;
            let attributes = bag.item(2).and_then(Element::items).unwrap_or_default();
            let attribute = |id: &str| {
                let has_id = |attribute: &&Element<'_>| {
                    attribute.item(0).is_some_and(|own| is_id(own.content, id))
                };
                attributes.iter().find(has_id)?.item(1)?.item(0)?.octets()
            };

            let alias = attribute(ALIAS);
            let key_id = attribute(KEY_ID);
            let is_trusted = attribute(TRUSTED).is_some();
            let is_encrypted = is_id(kind, ENCRYPTED_KEY_BAG);
            if is_encrypted || is_id(kind, KEY_BAG) {
                self.keys.push(Bag {
                    value: value.whole.to_vec(),
                    is_encrypted,
                    alias,
                    key_id,
                    is_trusted,
                });
            } else if is_id(kind, CERTIFICATE_BAG) {
                // This bag's value is `(certificate type, [0] DER bytes)`.
                let value = value.item(1)?.item(0)?.octets()?;
                self.certificates.push(Bag {
                    value,
                    is_encrypted,
                    alias,
                    key_id,
                    is_trusted,
                });
            }
        }
        Some(())
    }

    /// As in Java, a key's own certificate is trusted, and the rest of its chain is not.
    fn trusted(self) -> Store {
        let is_trusted = |bag: &Bag| self.keys.is_empty() || bag.is_trusted || bag.key_id.is_some();
        let certificates = self
            .certificates
            .into_iter()
            .filter(is_trusted)
            .map(|bag| bag.value.into());
        Store {
            certificates: certificates.collect(),
            ..Store::default()
        }
    }

    /// Returns the key whose alias sorts first, with its chain.
    fn identity(&self, opening: StoreOptions<'_>) -> Result<Store, StoreError> {
        let Some(bag) = self.keys.iter().min_by_key(|key| &key.alias) else {
            return Ok(Store::default());
        };
        let decrypt =
            |password: Option<&str>| decrypt_key(&bag.value, password.unwrap_or_default());
        let key = if bag.is_encrypted {
            decrypt(opening.key_password).or_else(|_| decrypt(opening.store_password))?
        } else {
            bag.value.clone()
        };

        let own = self
            .certificates
            .iter()
            .position(|own| own.key_id.is_some() && own.key_id == bag.key_id);
        let certificates = match own {
            Some(own) => self.chain(own),
            None => self
                .certificates
                .iter()
                .map(|bag| bag.value.clone().into())
                .collect(),
        };
        Ok(Store {
            key: Some(PrivateKeyDer::Pkcs8(key.into())),
            certificates,
            ..Store::default()
        })
    }

    /// Returns the certificate at index `own`, followed by its issuers as far as the store has
    /// them.
    fn chain(&self, own: usize) -> Vec<CertificateDer<'static>> {
        let parsed: Vec<_> = self
            .certificates
            .iter()
            .map(|bag| Certificate::parse(&bag.value).ok())
            .collect();

        let mut chain = vec![own];
        while let Some(last) = parsed[chain[chain.len() - 1]]
            .as_ref()
            .filter(|last| !last.is_self_issued())
        {
            // A store may hold an authority's old and new certificate under one name.
            let has_signed = |issuer: &Certificate| {
                issuer.subject == last.issuer && last.signed.is_by(&issuer.key) != Ok(false)
            };
            match (0..parsed.len())
                .find(|at| !chain.contains(at) && parsed[*at].as_ref().is_some_and(has_signed))
            {
                Some(issuer) => chain.push(issuer),
                None => break,
            }
        }

        chain
            .into_iter()
            .map(|at| self.certificates[at].value.clone().into())
            .collect()
    }
}
