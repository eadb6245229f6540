//! Keys and parts of stores that are encrypted by a password: PBES2, and the older schemes that Java reads.
//!
//! Several of these ciphers are broken. They only open files that the operator has put there.

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit, StreamCipher};
use md5::{Digest, Md5};
use pkcs8::der::Decode;
use pkcs8::pkcs5::pbes2;
use pkcs12::kdf::{self, Pkcs12KeyType};
use sha1::Sha1;

use super::ber::Element;
use super::store::StoreError;
use super::x509::asn1::{self, is_id};

/// As in Java.
const ITERATIONS_MAX: usize = 5_000_000;
const SCRYPT_BYTES_MAX: u64 = 1 << 30;
const SEQUENCE_TAG: u8 = 0x30;

const MALFORMED: StoreError = StoreError::Malformed("PKCS#8");
const UNSUPPORTED: StoreError = StoreError::Unusable(
    "its encryption is not supported; convert it with `openssl pkcs8 -topk8` or `keytool -importkeystore`",
);
const TOO_COSTLY: StoreError = StoreError::Unusable(
    "decrypting it would exceed the limit of 5,000,000 iterations for password-based key derivation",
);

/// The schemes of PKCS#12 (RFC 7292, C), with the bytes of their keys.
const PKCS12_SCHEMES: [(&str, Cipher, usize); 6] = [
    ("1.2.840.113549.1.12.1.1", rc4, 16),
    ("1.2.840.113549.1.12.1.2", rc4, 5),
    ("1.2.840.113549.1.12.1.3", cbc::<des::TdesEde3>, 24),
    ("1.2.840.113549.1.12.1.4", cbc::<des::TdesEde2>, 16),
    ("1.2.840.113549.1.12.1.5", cbc::<rc2::Rc2>, 16),
    ("1.2.840.113549.1.12.1.6", cbc::<rc2::Rc2>, 5),
];
const PBES2: &str = "1.2.840.113549.1.5.13";
const MD5_DES: &str = "1.2.840.113549.1.5.3";
/// The scheme of JCEKS stores.
const MD5_TRIPLE_DES: &str = "1.3.6.1.4.1.42.2.19.1";

/// Takes a key, an initialisation vector and the ciphertext.
type Cipher = fn(&[u8], &[u8], &[u8]) -> Option<Vec<u8>>;

/// Decrypts an `EncryptedPrivateKeyInfo`.
pub(super) fn decrypt_key(encrypted: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let parts = Element::parse(encrypted)
        .and_then(Element::items)
        .unwrap_or_default();
    let [scheme, data] = parts[..] else {
        return Err(MALFORMED);
    };
    decrypt(scheme, &data.octets().ok_or(MALFORMED)?, password)?.ok_or(StoreError::KeyPassword)
}

/// Decrypts `data`, whose plaintext is an ASN.1 sequence; `None` if the password is wrong. `scheme` is an
/// `AlgorithmIdentifier`: an object id and its parameters.
pub(super) fn decrypt(
    scheme: Element<'_>,
    data: &[u8],
    password: &str,
) -> Result<Option<Vec<u8>>, StoreError> {
    let [id, parameters] = scheme.items().unwrap_or_default()[..] else {
        return Err(UNSUPPORTED);
    };
    // A wrong password often leaves a valid padding, and a stream cipher has none.
    let is_sequence = |plain: &Vec<u8>| {
        plain.starts_with(&[SEQUENCE_TAG])
            && Element::parse(plain)
                .is_some_and(|value| value.whole.len() == plain.len() && value.items().is_some())
    };

    if is_id(id.content, PBES2) {
        return Ok(pbes2_parameters(parameters)?
            .decrypt(password, data)
            .ok()
            .filter(is_sequence));
    }

    // All older schemes have these two parameters.
    let [salt, count] = parameters.items().unwrap_or_default()[..] else {
        return Err(UNSUPPORTED);
    };
    let salt = salt.content;
    let rounds = iterations(count)?;
    if is_id(id.content, MD5_DES) {
        // This is PBKDF1 (RFC 8018, 5.1). The digest is 8 bytes of key, followed by the initialisation vector.
        let derived = (1..rounds).fold(md5(&[password.as_bytes(), salt]), |last, _| md5(&[&last]));
        return Ok(cbc::<des::Des>(&derived[..8], &derived[8..], data).filter(is_sequence));
    }
    if is_id(id.content, MD5_TRIPLE_DES) && salt.len() == 8 {
        // Each half of the salt gives one digest. Together they are 24 bytes of key, followed by the vector.
        let half = |half: &[u8]| {
            (0..rounds).fold(half.to_vec(), |last, _| md5(&[&last, password.as_bytes()]))
        };
        let derived = [half(&salt[..4]), half(&salt[4..])].concat();
        return Ok(cbc::<des::TdesEde3>(&derived[..24], &derived[24..], data).filter(is_sequence));
    }

    let known = PKCS12_SCHEMES
        .into_iter()
        .find(|(known, ..)| is_id(id.content, known));
    let (_, cipher, key_bytes) = known.ok_or(UNSUPPORTED)?;
    Ok(spellings(password).into_iter().find_map(|password| {
        let derive = |kind, size| kdf::derive_key::<Sha1>(&password, salt, kind, rounds, size).ok();
        let key = derive(Pkcs12KeyType::EncryptionKey, key_bytes)?;
        let block_bytes = 8;
        let vector = derive(Pkcs12KeyType::Iv, block_bytes)?;
        cipher(&key, &vector, data).filter(is_sequence)
    }))
}

/// Returns a password as PKCS#12 takes it: UTF-16 with a zero at the end. An empty one may lack that zero.
pub(super) fn spellings(password: &str) -> Vec<Vec<u8>> {
    let usual = password
        .encode_utf16()
        .chain([0])
        .flat_map(u16::to_be_bytes)
        .collect();
    if password.is_empty() {
        vec![usual, Vec::new()]
    } else {
        vec![usual]
    }
}

pub(super) fn iterations(count: Element<'_>) -> Result<i32, StoreError> {
    match asn1::count(count.content) {
        Ok(count @ 1..=ITERATIONS_MAX) => Ok(count as i32),
        Ok(0) | Err(_) => Err(UNSUPPORTED),
        Ok(_) => Err(TOO_COSTLY),
    }
}

fn pbes2_parameters(parameters: Element<'_>) -> Result<pbes2::Parameters, StoreError> {
    let parameters = pbes2::Parameters::from_der(parameters.whole).map_err(|_| UNSUPPORTED)?;
    match &parameters.kdf {
        pbes2::Kdf::Pbkdf2(kdf) if kdf.iteration_count as usize > ITERATIONS_MAX => Err(TOO_COSTLY),
        pbes2::Kdf::Scrypt(kdf) => {
            let bytes_each = 128 * u64::from(kdf.block_size) * u64::from(kdf.parallelization);
            let is_bounded = kdf.cost_parameter.saturating_mul(bytes_each) <= SCRYPT_BYTES_MAX;
            if is_bounded {
                Ok(parameters)
            } else {
                Err(UNSUPPORTED)
            }
        }
        _ => Ok(parameters),
    }
}

fn md5(parts: &[&[u8]]) -> Vec<u8> {
    Md5::digest(parts.concat()).to_vec()
}

fn cbc<C: KeyInit + BlockCipherDecrypt>(key: &[u8], vector: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    cbc::Decryptor::<C>::new_from_slices(key, vector)
        .ok()?
        .decrypt_padded_vec::<Pkcs7>(data)
        .ok()
}

fn rc4(key: &[u8], _vector: &[u8], data: &[u8]) -> Option<Vec<u8>> {
    let mut plain = data.to_vec();
    rc4::Rc4::new_from_slice(key)
        .ok()?
        .apply_keystream(&mut plain);
    Some(plain)
}
