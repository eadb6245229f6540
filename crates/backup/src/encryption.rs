//! Encrypts the objects of a backup with the user's key. The layout is a stored format.
//!
//! An object is a random salt, and then its content under AES-256-GCM with the tag at the end. Its own key comes from
//! the user's key, the salt and the object's name by HKDF-SHA-256. So no key is used twice and the nonce can be zero,
//! and an object that is moved to another name does not open.

use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use ring::hkdf::{HKDF_SHA256, Salt};
use ring::hmac;

use crate::Error;

const KEY_BYTES: usize = 32;
const SALT_BYTES: usize = 32;
const TAG_BYTES: usize = 16;
/// The bytes by which an encrypted object is larger than its content.
pub(crate) const OVERHEAD_BYTES: u64 = (SALT_BYTES + TAG_BYTES) as u64;
/// A key's id is the beginning of its HMAC of this text.
const ID_LABEL: &[u8] = b"klamm-backup key id";
const ID_BYTES: usize = 12;

/// The key of an encrypted backup.
#[derive(Clone)]
pub struct Key([u8; KEY_BYTES]);

/// A key never reaches a log.
impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Key({})", self.id())
    }
}

impl Key {
    /// Reads 32 bytes in Base64. A password is refused, because it could be guessed from the objects.
    ///
    /// # Errors
    /// The text is something else.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let bytes = STANDARD
            .decode(text.trim())
            .ok()
            .and_then(|bytes| bytes.try_into().ok());
        let advice = "the encryption key must be 32 random bytes in Base64; `openssl rand -base64 32` generates one";
        bytes
            .map(Self)
            .ok_or_else(|| Error::Refused(advice.to_owned()))
    }

    /// Returns a name that tells keys apart and reveals nothing about them.
    pub(crate) fn id(&self) -> String {
        STANDARD.encode(
            &hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), ID_LABEL).as_ref()[..ID_BYTES],
        )
    }

    /// Returns the object with this name for a content that comes in parts.
    pub(crate) fn seal<'p>(
        &self,
        name: &str,
        parts: impl Iterator<Item = &'p [u8]> + Clone,
    ) -> Result<Vec<u8>, Error> {
        let mut object = Vec::with_capacity(
            parts.clone().map(<[u8]>::len).sum::<usize>() + SALT_BYTES + TAG_BYTES,
        );
        object.resize(SALT_BYTES, 0);
        getrandom::fill(&mut object)
            .map_err(|error| Error::Refused(format!("cannot generate random numbers: {error}")))?;
        for part in parts {
            object.extend_from_slice(part);
        }

        let (salt, content) = object.split_at_mut(SALT_BYTES);
        let tag = self.of_object(name, salt).and_then(|key| {
            key.seal_in_place_separate_tag(nonce(), Aad::empty(), content)
                .ok()
        });
        let tag = tag.ok_or_else(|| Error::Refused(format!("{name} cannot be encrypted")))?;
        object.extend_from_slice(tag.as_ref());
        Ok(object)
    }

    /// Returns the content of the object with this name.
    pub(crate) fn open(&self, name: &str, mut object: Vec<u8>) -> Result<bytes::Bytes, Error> {
        let opened = object
            .split_at_mut_checked(SALT_BYTES)
            .and_then(|(salt, sealed)| {
                let key = self.of_object(name, salt)?;
                let content = key.open_in_place(nonce(), Aad::empty(), sealed).ok()?;
                Some(content.len())
            });
        let length = opened.ok_or_else(|| {
            Error::damaged(name, "was modified, or was encrypted with a different key")
        })?;
        Ok(bytes::Bytes::from(object).slice(SALT_BYTES..SALT_BYTES + length))
    }

    fn of_object(&self, name: &str, salt: &[u8]) -> Option<LessSafeKey> {
        let secret = Salt::new(HKDF_SHA256, salt).extract(&self.0);
        let name = [name.as_bytes()];
        Some(LessSafeKey::new(UnboundKey::from(
            secret.expand(&name, &AES_256_GCM).ok()?,
        )))
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_opens_only_unchanged_with_its_key_and_its_name() {
        let (key, other) = (Key([1; KEY_BYTES]), Key([2; KEY_BYTES]));
        let seal = || key.seal("a", [&b"sec"[..], b"ret"].into_iter()).unwrap();
        let object = seal();
        assert_eq!(key.open("a", object.clone()).unwrap(), "secret");
        assert_eq!(object.len() as u64, 6 + OVERHEAD_BYTES);
        assert_ne!(object[SALT_BYTES..], seal()[SALT_BYTES..]);
        assert!(key.open("b", object.clone()).is_err() && other.open("a", object.clone()).is_err());
        for at in 0..object.len() {
            let mut changed = object.clone();
            changed[at] ^= 1;
            assert!(
                key.open("a", changed).is_err() && key.open("a", object[..at].to_vec()).is_err(),
                "{at}"
            );
        }
    }

    #[test]
    fn a_key_is_32_bytes_in_base64() {
        let text = STANDARD.encode([7; KEY_BYTES]);
        assert_eq!(
            Key::parse(&format!(" {text}\r\n")).unwrap().0,
            [7; KEY_BYTES]
        );
        for wrong in [
            "",
            "a password",
            &STANDARD.encode([7; 31]),
            &"ab".repeat(KEY_BYTES),
        ] {
            assert!(Key::parse(wrong).is_err(), "{wrong}");
        }
    }
}
