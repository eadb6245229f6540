//! Logs in with SCRAM-SHA-256 or SCRAM-SHA-1.
//!
//! Kafka's SCRAM in `klamm-security` has neither SHA-1 nor SASLprep, which MongoDB needs.

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine};
use bson::spec::BinarySubtype;
use bson::{Binary, RawDocument, Uuid, rawdoc};
use klamm_connect_api::{Context, Error};
use md5::{Digest, Md5};
use ring::{digest, hmac, pbkdf2};

use super::connection::{Connection, strings};
use super::failure::Failure;
use crate::types::to_hex;

pub(super) const SHA_256: &str = "SCRAM-SHA-256";
pub(super) const SHA_1: &str = "SCRAM-SHA-1";
/// The server chooses the number of iterations and the client has to compute them, so it is
/// bounded.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4096..=1_000_000;

#[derive(Clone)]
pub(super) struct Login {
    pub(super) user: String,
    pub(super) password: String,
    /// The database that has the user.
    pub(super) database: String,
    /// `None` takes the best one that the user has.
    pub(super) mechanism: Option<String>,
}

impl Login {
    /// `hello` is the reply to a `hello` that asked for the user's mechanisms.
    pub(super) async fn run(
        &self,
        connection: &mut Connection,
        hello: &RawDocument,
    ) -> Result<(), Error> {
        self.exchange(connection, hello)
            .await
            .map_err(|Failure { error, .. }| {
                if error.is_retriable() {
                    error
                } else {
                    Error::new(format!(
                        "cannot log in as {} with the authentication database {}",
                        self.user, self.database
                    ))
                    .caused_by(error)
                }
            })
    }

    async fn exchange(
        &self,
        connection: &mut Connection,
        hello: &RawDocument,
    ) -> Result<(), Failure> {
        // SHA-1 is chosen only if the user has nothing else.
        let best = if strings(hello, "saslSupportedMechs") == [SHA_1] {
            SHA_1
        } else {
            SHA_256
        };
        let mechanism = self.mechanism.as_deref().unwrap_or(best);

        // SCRAM escapes `=` and `,` in a name. The header `n,,` asks for no channel binding, and `skipEmptyExchange`
        // lets the server finish with its second reply.
        let nonce = to_hex(&Uuid::new().bytes());
        let first = format!(
            "n={},r={nonce}",
            self.user.replace('=', "=3D").replace(',', "=2C")
        );
        let start = rawdoc! {
            "saslStart": 1,
            "mechanism": mechanism,
            "payload": payload(&format!("n,,{first}")),
            "options": { "skipEmptyExchange": true },
        };
        let reply = connection.run(&self.database, start).await?;

        let challenge = String::from_utf8_lossy(reply.get_binary("payload")?.bytes).into_owned();
        let is_sha_1 = mechanism == SHA_1;
        let secret = self.secret(mechanism)?;
        // Up to a million iterations of the hash would hold up the thread's other tasks.
        let (proof, expected) = tokio::task::spawn_blocking(move || {
            prove(is_sha_1, &secret, &nonce, &first, &challenge)
        })
        .await
        .map_err(|error| Error::from(std::io::Error::from(error)))?
        .ok_or_else(|| Error::new("the server's challenge is malformed"))?;

        let id = reply.get_i32("conversationId")?;
        let last = rawdoc! { "saslContinue": 1, "conversationId": id, "payload": payload(&proof) };
        let reply = connection.run(&self.database, last).await?;
        if reply.get_binary("payload")?.bytes == expected.as_bytes() && reply.get_bool("done")? {
            Ok(())
        } else {
            Err(Error::new("the server could not prove that it knows the password").into())
        }
    }

    fn secret(&self, mechanism: &str) -> Result<String, Error> {
        if mechanism == SHA_1 {
            return Ok(to_hex(&Md5::digest(format!(
                "{}:mongo:{}",
                self.user, self.password
            ))));
        }
        // The library's error would quote a character of the password.
        let prepared = stringprep::saslprep(&self.password).map_err(
            |_| "it contains a character that SCRAM authentication (SASLprep) does not allow",
        );
        Ok(prepared
            .context("the password cannot be used")?
            .into_owned())
    }
}

/// Returns the client's last message, and the one that the server must answer with (RFC 5802). `first` is the client's
/// first message without its header. `None` if the challenge is not valid.
pub(super) fn prove(
    is_sha_1: bool,
    secret: &str,
    nonce: &str,
    first: &str,
    challenge: &str,
) -> Option<(String, String)> {
    let (derivation, algorithm) = if is_sha_1 {
        (
            pbkdf2::PBKDF2_HMAC_SHA1,
            hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        )
    } else {
        (pbkdf2::PBKDF2_HMAC_SHA256, hmac::HMAC_SHA256)
    };

    // The challenge has the client's nonce with the server's appended (`r`), the iterations (`i`) and the salt (`s`).
    let part = |name| {
        challenge
            .split(',')
            .find_map(|part| part.strip_prefix(name))
    };
    let both_nonces =
        part("r=").filter(|both| both.len() > nonce.len() && both.starts_with(nonce))?;
    let iterations = NonZeroU32::new(
        part("i=")?
            .parse()
            .ok()
            .filter(|count| ITERATIONS.contains(count))?,
    )?;

    let mut salted = vec![0; algorithm.digest_algorithm().output_len()];
    pbkdf2::derive(
        derivation,
        iterations,
        &BASE64_STANDARD.decode(part("s=")?).ok()?,
        secret.as_bytes(),
        &mut salted,
    );

    let sign =
        |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(algorithm, key), text.as_bytes());
    // `biws` is the header `n,,` in Base64.
    let last = format!("c=biws,r={both_nonces}");
    let whole = format!("{first},{challenge},{last}");

    // The proof is the client's key XOR a signature of all messages, made with the hash of that key.
    let key = sign(&salted, "Client Key");
    let signature = sign(
        digest::digest(algorithm.digest_algorithm(), key.as_ref()).as_ref(),
        &whole,
    );
    let proof: Vec<_> = key
        .as_ref()
        .iter()
        .zip(signature.as_ref())
        .map(|(left, right)| left ^ right)
        .collect();

    let expected = sign(sign(&salted, "Server Key").as_ref(), &whole);
    Some((
        format!("{last},p={}", BASE64_STANDARD.encode(proof)),
        format!("v={}", BASE64_STANDARD.encode(expected)),
    ))
}

fn payload(text: &str) -> Binary {
    Binary {
        subtype: BinarySubtype::Generic,
        bytes: text.into(),
    }
}
