//! The stored form of a password, and the functions that derive it.

use std::fmt;
use std::num::NonZeroU32;

use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;
use thiserror::Error;

/// The fewest iterations that Kafka accepts.
pub const ITERATIONS_MIN: u32 = 4096;

/// The most iterations that Kafka accepts for a new credential.
pub const ITERATIONS_MAX: u32 = 16_384;

/// The hash function of a SCRAM mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

impl Hash {
    /// Both.
    pub const ALL: &[Self] = &[Self::Sha256, Self::Sha512];

    /// Returns the mechanism's name.
    pub const fn mechanism_name(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// Returns the mechanism's number in requests and records.
    pub const fn code(self) -> i8 {
        match self {
            Self::Sha256 => 1,
            Self::Sha512 => 2,
        }
    }

    /// Returns the mechanism of a number.
    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.iter().copied().find(|hash| hash.code() == code)
    }

    pub(super) fn digest(self, bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha512 => &digest::SHA512,
        };
        digest::digest(algorithm, bytes).as_ref().to_vec()
    }

    pub(super) fn hmac(self, key: &[u8], bytes: &[u8]) -> Vec<u8> {
        let algorithm = match self {
            Self::Sha256 => hmac::HMAC_SHA256,
            Self::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), bytes)
            .as_ref()
            .to_vec()
    }

    const fn len(self) -> usize {
        match self {
            Self::Sha256 => 32,
            Self::Sha512 => 64,
        }
    }
}

/// SCRAM has no empty passwords.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the password is empty")]
pub struct EmptyPassword;

/// Returns the password, salted and hashed `iterations` times. All keys derive from it.
pub fn salted_password(
    hash: Hash,
    password: &str,
    salt: &[u8],
    iterations: NonZeroU32,
) -> Result<Vec<u8>, EmptyPassword> {
    if password.is_empty() {
        return Err(EmptyPassword);
    }
    let algorithm = match hash {
        Hash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
        Hash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
    };
    let mut salted = vec![0; hash.len()];
    pbkdf2::derive(
        algorithm,
        iterations,
        salt,
        password.as_bytes(),
        &mut salted,
    );
    Ok(salted)
}

/// A broker's stored form of a password: enough to check it, too little to log in with.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramCredential {
    /// Random bytes that were mixed into the password.
    pub salt: Vec<u8>,
    /// Hash of the client's key.
    pub stored_key: Vec<u8>,
    /// The server's key.
    pub server_key: Vec<u8>,
    /// How often the password was hashed.
    pub iterations: u32,
}

/// Keys never reach a log.
impl fmt::Debug for ScramCredential {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ScramCredential({} iterations)", self.iterations)
    }
}

impl ScramCredential {
    /// Returns the credential of a password.
    pub fn from_password(
        hash: Hash,
        password: &str,
        salt: &[u8],
        iterations: NonZeroU32,
    ) -> Result<Self, EmptyPassword> {
        let salted = salted_password(hash, password, salt, iterations)?;
        Ok(Self::from_salted(hash, &salted, salt, iterations.get()))
    }

    /// Returns the credential of a password that the client has salted and hashed.
    pub fn from_salted(hash: Hash, salted: &[u8], salt: &[u8], iterations: u32) -> Self {
        Self {
            salt: salt.to_vec(),
            stored_key: hash.digest(&client_key(hash, salted)),
            server_key: server_key(hash, salted),
            iterations,
        }
    }

    /// Returns whether `proof` was made with the password.
    pub(super) fn proves(&self, hash: Hash, proof: &[u8], auth_message: &str) -> bool {
        let signature = hash.hmac(&self.stored_key, auth_message.as_bytes());
        proof.len() == signature.len()
            && bool::from(hash.digest(&xor(&signature, proof)).ct_eq(&self.stored_key))
    }
}

pub(super) fn client_key(hash: Hash, salted: &[u8]) -> Vec<u8> {
    hash.hmac(salted, b"Client Key")
}

pub(super) fn server_key(hash: Hash, salted: &[u8]) -> Vec<u8> {
    hash.hmac(salted, b"Server Key")
}

pub(super) fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter()
        .zip(right)
        .map(|(left, right)| left ^ right)
        .collect()
}
