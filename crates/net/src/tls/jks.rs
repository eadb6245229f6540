//! Java's own key store formats, JKS and JCEKS, version 2. They differ in how a key is protected.
//!
//! After a magic number, the version and a count come the entries: a tag, an alias, a date, and then a
//! certificate, or a protected key with its chain. The file ends with a SHA-1 digest over the password, a
//! fixed phrase and all bytes before it.

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_cert::der::Decode;
use x509_cert::der::asn1::AnyRef;

use super::encryption::decrypt_key;
use super::store::{Store, StoreError, StoreOptions};

const MALFORMED: StoreError = StoreError::Malformed("JKS");
const VERSION: usize = 2;
const KEY_ENTRY: usize = 1;
const CERTIFICATE_ENTRY: usize = 2;
const SECRET_ENTRY: usize = 3;
/// 1.3.6.1.4.1.42.2.17.1.1, the protection of keys in JKS.
const JKS_PROTECTION: &[u8] = &[0x06, 0x0a, 0x2b, 6, 1, 4, 1, 42, 2, 17, 1, 1];
const DIGEST_PHRASE: &[u8] = b"Mighty Aphrodite";

/// Returns the first key with its chain if `opening` wants a key, and otherwise the trusted certificates. Without a
/// password the digest is not checked, as in Java.
pub(super) fn parse(bytes: &[u8], opening: StoreOptions<'_>) -> Result<Store, StoreError> {
    let (body, expected) = bytes
        .split_last_chunk::<SHA1_OUTPUT_LEN>()
        .ok_or(MALFORMED)?;
    if opening
        .store_password
        .is_some_and(|password| sha1(password, &[DIGEST_PHRASE, body].concat()) != expected)
    {
        return Err(StoreError::StorePassword);
    }

    let mut fields = Fields(body);
    // The caller has recognised the format by the magic number.
    let (_magic, VERSION) = (fields.take(4)?, fields.number(4)?) else {
        return Err(MALFORMED);
    };

    let mut trusted = Vec::new();
    for _ in 0..fields.number(4)? {
        let tag = fields.number(4)?;
        let _alias = fields.sized(2)?;
        let _date = fields.take(8)?;
        match tag {
            CERTIFICATE_ENTRY => trusted.push(fields.certificate()?),
            KEY_ENTRY => {
                let protected = fields.sized(4)?;
                let chain: Vec<_> = (0..fields.number(4)?)
                    .map(|_| fields.certificate())
                    .collect::<Result<_, _>>()?;
                if opening.wants_key {
                    let key = unprotect(protected, opening.key_password.unwrap_or_default())?;
                    return Ok(Store {
                        key: Some(key),
                        certificates: chain,
                        ..Store::default()
                    });
                }
                // As in Java, a key's own certificate is trusted, and the rest of its chain is not.
                trusted.extend(chain.into_iter().next());
            }
            SECRET_ENTRY => {
                return Err(StoreError::Unusable(
                    "it holds a secret key, which only Java reads; convert it with `keytool -importkeystore`",
                ));
            }
            _ => return Err(MALFORMED),
        }
    }

    Ok(Store {
        certificates: trusted,
        ..Store::default()
    })
}

/// A key of JKS is a salt, the key XORed with a chain of digests that starts from the salt, and a digest
/// of the key.
fn unprotect(der: &[u8], password: &str) -> Result<PrivateKeyDer<'static>, StoreError> {
    let parts = Vec::<AnyRef<'_>>::from_der(der).map_err(|_| MALFORMED)?;
    let [algorithm, data] = parts[..] else {
        return Err(MALFORMED);
    };
    // JCEKS protects a key with a cipher, in an ordinary `EncryptedPrivateKeyInfo`.
    if !algorithm.value().starts_with(JKS_PROTECTION) {
        return Ok(PrivateKeyDer::Pkcs8(decrypt_key(der, password)?.into()));
    }

    let (salt, rest) = data
        .value()
        .split_first_chunk::<SHA1_OUTPUT_LEN>()
        .ok_or(MALFORMED)?;
    let (encrypted, expected) = rest
        .split_last_chunk::<SHA1_OUTPUT_LEN>()
        .ok_or(MALFORMED)?;
    let masks = std::iter::successors(Some(sha1(password, salt)), |last| {
        Some(sha1(password, last))
    });
    let key: Vec<u8> = encrypted
        .iter()
        .zip(masks.flatten())
        .map(|(byte, mask)| byte ^ mask)
        .collect();

    if sha1(password, &key) == expected {
        Ok(PrivateKeyDer::Pkcs8(key.into()))
    } else {
        Err(StoreError::KeyPassword)
    }
}

fn sha1(password: &str, bytes: &[u8]) -> Vec<u8> {
    let mut input: Vec<u8> = password.encode_utf16().flat_map(u16::to_be_bytes).collect();
    input.extend_from_slice(bytes);
    digest(&SHA1_FOR_LEGACY_USE_ONLY, &input).as_ref().to_vec()
}

/// The unread part of a store.
struct Fields<'b>(&'b [u8]);

impl<'b> Fields<'b> {
    fn take(&mut self, size: usize) -> Result<&'b [u8], StoreError> {
        self.0.split_off(..size).ok_or(MALFORMED)
    }

    /// Reads a big-endian number of `size` bytes.
    fn number(&mut self, size: usize) -> Result<usize, StoreError> {
        Ok(self
            .take(size)?
            .iter()
            .fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Reads a length of `prefix_size` bytes, and then that many bytes.
    fn sized(&mut self, prefix_size: usize) -> Result<&'b [u8], StoreError> {
        let size = self.number(prefix_size)?;
        self.take(size)
    }

    fn certificate(&mut self) -> Result<CertificateDer<'static>, StoreError> {
        let _type = self.sized(2)?;
        Ok(self.sized(4)?.to_vec().into())
    }
}
