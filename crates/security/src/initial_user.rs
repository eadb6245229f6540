//! SCRAM users that a cluster begins with, as `kafka-storage format --add-scram` takes them:
//! `SCRAM-SHA-256=[name=alice,password=secret]`.
//!
//! Errors never quote the text, since any part of it may be a piece of a password.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use klamm_protocol::messages::UserScramCredentialRecord;
use thiserror::Error;

use crate::sasl::scram::{Hash, ITERATIONS_MAX, ITERATIONS_MIN, ScramCredential};

const FIELDS: [&str; 5] = ["name", "password", "iterations", "salt", "saltedpassword"];

/// A user and its credential for one mechanism.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialUser {
    name: String,
    hash: Hash,
    credential: ScramCredential,
}

/// Why a text describes no user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InvalidUser {
    /// Mechanism or brackets are missing.
    #[error("expected SCRAM-SHA-256=[name=NAME,password=PASSWORD], or the same with SCRAM-SHA-512")]
    Shape,
    /// The field at this position, counted from 1, is unknown or repeated.
    #[error(
        "field {0} is unknown or repeated; the valid fields are {fields}, and a value with a comma needs \
         double quotes",
        fields = FIELDS.join(", ")
    )]
    Field(usize),
    /// The user has no name.
    #[error("the name is missing")]
    Name,
    /// The user has no password.
    #[error("specify a non-empty password, or both salt and saltedpassword")]
    Password,
    /// The number of iterations is out of range.
    #[error("iterations must be from {ITERATIONS_MIN} to {ITERATIONS_MAX}")]
    Iterations,
    /// This field is not Base64.
    #[error("{0} must be Base64")]
    Base64(&'static str),
}

impl InitialUser {
    /// Reads a user. `random_salt` is used unless the text has a salt.
    pub fn parse(text: &str, random_salt: &[u8]) -> Result<Self, InvalidUser> {
        let parts = text
            .trim()
            .strip_suffix(']')
            .and_then(|text| text.split_once("=["));
        let (mechanism, list) = parts.ok_or(InvalidUser::Shape)?;
        let hash = *Hash::ALL
            .iter()
            .find(|hash| hash.mechanism_name() == mechanism)
            .ok_or(InvalidUser::Shape)?;

        let fields = fields(list)?;
        let name = fields
            .get("name")
            .filter(|name| !name.is_empty())
            .ok_or(InvalidUser::Name)?;
        Ok(Self {
            name: (*name).to_owned(),
            hash,
            credential: credential(hash, &fields, random_salt)?,
        })
    }

    /// Returns the metadata record that creates the user.
    pub fn to_record(&self) -> UserScramCredentialRecord<'static> {
        let ScramCredential {
            salt,
            stored_key,
            server_key,
            iterations,
        } = self.credential.clone();
        UserScramCredentialRecord {
            name: self.name.clone().into(),
            mechanism: self.hash.code(),
            salt: salt.into(),
            stored_key: stored_key.into(),
            server_key: server_key.into(),
            iterations: iterations as i32,
        }
    }
}

/// Splits `name=value,name=value`. A value in double quotes may contain commas.
fn fields(mut rest: &str) -> Result<BTreeMap<&str, &str>, InvalidUser> {
    let mut fields = BTreeMap::new();
    while !rest.is_empty() {
        let invalid = InvalidUser::Field(fields.len() + 1);
        let (name, tail) = rest.split_once('=').ok_or(invalid)?;
        let quoted = tail.strip_prefix('"');
        let quoted = quoted.and_then(|tail| {
            tail.split_once("\",")
                .or_else(|| Some((tail.strip_suffix('"')?, "")))
        });
        let value;
        (value, rest) = quoted
            .or_else(|| tail.split_once(','))
            .unwrap_or((tail, ""));

        if !FIELDS.contains(&name.trim()) || fields.insert(name.trim(), value).is_some() {
            return Err(invalid);
        }
    }
    Ok(fields)
}

fn credential(
    hash: Hash,
    fields: &BTreeMap<&str, &str>,
    random_salt: &[u8],
) -> Result<ScramCredential, InvalidUser> {
    let bytes = |name: &'static str| {
        fields
            .get(name)
            .map(|text| STANDARD.decode(text))
            .transpose()
            .map_err(|_| InvalidUser::Base64(name))
    };

    let iterations = fields
        .get("iterations")
        .map_or(Some(ITERATIONS_MIN), |text| text.parse().ok());
    let iterations = iterations.filter(|count| (ITERATIONS_MIN..=ITERATIONS_MAX).contains(count));
    let iterations = iterations
        .and_then(NonZeroU32::new)
        .ok_or(InvalidUser::Iterations)?;

    match (
        fields.get("password"),
        bytes("salt")?,
        bytes("saltedpassword")?,
    ) {
        (Some(password), salt, _) => {
            let salt = salt.as_deref().unwrap_or(random_salt);
            ScramCredential::from_password(hash, password, salt, iterations)
                .map_err(|_| InvalidUser::Password)
        }
        (None, Some(salt), Some(salted)) if !salted.is_empty() => Ok(ScramCredential::from_salted(
            hash,
            &salted,
            &salt,
            iterations.get(),
        )),
        _ => Err(InvalidUser::Password),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sasl::scram::salted_password;

    fn parse(list: &str) -> Result<InitialUser, InvalidUser> {
        InitialUser::parse(&format!("SCRAM-SHA-256=[{list}]"), b"salt")
    }

    #[test]
    fn a_password_and_its_salted_form_give_the_same_user() {
        let salted =
            salted_password(Hash::Sha256, "a,b=]", b"salt", 4096.try_into().unwrap()).unwrap();
        let salted = format!(
            "name=\"u\",salt=c2FsdA==,saltedpassword={}",
            STANDARD.encode(salted)
        );
        assert_eq!(
            parse("name=u,password=\"a,b=]\"").unwrap(),
            parse(&salted).unwrap()
        );
    }

    #[test]
    fn mistakes_are_named() {
        for (list, error) in [
            ("password=p", InvalidUser::Name),
            ("name=u,password=", InvalidUser::Password),
            ("name=u,saltedpassword=AA==", InvalidUser::Password),
            ("name=u,password=half,other", InvalidUser::Field(3)),
            ("name=u,name=v", InvalidUser::Field(2)),
            ("name=u,password=p,iterations=1", InvalidUser::Iterations),
            ("name=u,password=p,salt=?", InvalidUser::Base64("salt")),
        ] {
            assert_eq!(parse(list), Err(error), "{list}");
        }
        assert_eq!(
            InitialUser::parse("PLAIN=[name=u,password=p]", b""),
            Err(InvalidUser::Shape)
        );
    }

    #[test]
    fn no_list_without_a_password_is_accepted() {
        const PIECES: [&str; 7] = ["name", "salt", "=", ",", "\"", "]", "ü"];
        for number in 0..PIECES.len().pow(5) {
            let list: String = (0..5)
                .map(|place| PIECES[number / PIECES.len().pow(place) % PIECES.len()])
                .collect();
            assert!(parse(&list).is_err(), "{list}");
        }
    }
}
