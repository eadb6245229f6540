//! The parts of a JSON Web Token, and the claims that every check reads.

use std::collections::BTreeSet;

use base64::Engine;
use base64::alphabet::URL_SAFE;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use serde_json::{Map, Value};
use thiserror::Error;

use crate::Groups;

/// A token that was accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcceptedToken {
    /// The user's name.
    pub principal: String,
    /// When the token ends.
    pub expires_ms: i64,
    /// When it was issued, if it says so.
    pub issued_ms: Option<i64>,
    /// Its scopes.
    pub scope: BTreeSet<String>,
    /// The user's groups; none until the caller has read them with [`groups`].
    pub groups: Groups,
}

/// A token that was refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TokenRefusal {
    /// It is malformed or expired, or its signature is wrong.
    #[error("{0}")]
    InvalidToken(String),
    /// Its key is not in the key set, which may be out of date.
    #[error("the key that signed the token is not in the key set")]
    UnknownKey,
    /// It lacks one of these scopes.
    #[error("the token lacks one of the required scopes {0:?}")]
    InsufficientScope(Vec<String>),
}

impl TokenRefusal {
    pub(super) fn invalid(reason: &str) -> Self {
        Self::InvalidToken(reason.to_owned())
    }

    /// Returns the answer that the client gets.
    pub fn to_json(&self) -> String {
        match self {
            Self::InvalidToken(_) | Self::UnknownKey => r#"{"status":"invalid_token"}"#.to_owned(),
            Self::InsufficientScope(scope) => {
                format!(
                    r#"{{"status":"insufficient_scope", "scope":"[{}]"}}"#,
                    scope.join(", ")
                )
            }
        }
    }
}

/// Base64 as tokens use it, with or without padding.
pub(super) const BASE64: GeneralPurpose = GeneralPurpose::new(
    &URL_SAFE,
    GeneralPurposeConfig::new()
        .with_decode_padding_mode(DecodePaddingMode::Indifferent)
        .with_decode_allow_trailing_bits(true),
);

/// A token's three parts, decoded.
pub(super) struct Token<'a> {
    pub(super) header: Map<String, Value>,
    pub(super) claims: Claims,
    pub(super) signature: Vec<u8>,
    /// The text that the signature covers.
    pub(super) signed: &'a str,
}

pub(super) struct Claims(Map<String, Value>);

impl<'a> Token<'a> {
    pub(super) fn parse(text: &'a str) -> Result<Self, TokenRefusal> {
        let parts: Vec<_> = text.splitn(4, '.').collect();
        let &[header, claims, signature] = parts.as_slice() else {
            return Err(TokenRefusal::invalid("the token does not have three parts"));
        };
        let signature = BASE64.decode(signature);
        Ok(Self {
            header: object(header)?,
            claims: Claims(object(claims)?),
            signature: signature
                .map_err(|_| TokenRefusal::invalid("the token's signature is not valid base64"))?,
            signed: &text[..header.len() + 1 + claims.len()],
        })
    }

    /// Returns the algorithm that the header names.
    pub(super) fn algorithm(&self) -> &str {
        self.header
            .get("alg")
            .and_then(Value::as_str)
            .unwrap_or_default()
    }
}

fn object(part: &str) -> Result<Map<String, Value>, TokenRefusal> {
    let bytes = BASE64
        .decode(part)
        .map_err(|_| TokenRefusal::invalid("a part of the token is not valid base64"))?;
    serde_json::from_slice(&bytes)
        .map_err(|_| TokenRefusal::invalid("a part of the token is not a JSON object"))
}

impl Claims {
    /// Returns a claim of text; `None` if it is absent or blank.
    pub(super) fn text(&self, name: &str) -> Result<Option<&str>, TokenRefusal> {
        match self.0.get(name) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::String(text)) => {
                Ok(Some(text.as_str()).filter(|text| !text.trim().is_empty()))
            }
            Some(_) => Err(TokenRefusal::InvalidToken(format!(
                "claim {name} is not a string"
            ))),
        }
    }

    /// Returns a claim of a time, in seconds with fractions.
    pub(super) fn seconds(&self, name: &str) -> Result<Option<f64>, TokenRefusal> {
        match self.0.get(name) {
            None | Some(Value::Null) => Ok(None),
            Some(Value::Number(number)) => Ok(number.as_f64()),
            Some(_) => Err(TokenRefusal::InvalidToken(format!(
                "claim {name} is not a number"
            ))),
        }
    }

    /// Returns a claim that is a list of texts, or one text.
    pub(super) fn texts(&self, name: &str) -> Result<BTreeSet<String>, TokenRefusal> {
        let Some(Value::Array(list)) = self.0.get(name) else {
            return Ok(self
                .text(name)?
                .into_iter()
                .map(|text| text.trim().to_owned())
                .collect());
        };
        let texts = list.iter().filter_map(Value::as_str).map(str::trim);
        Ok(texts
            .filter(|text| !text.is_empty())
            .map(str::to_owned)
            .collect())
    }
}

/// Returns when a token says that it expires, without checking it; `None` if it is no JSON Web Token.
pub fn expiry_ms(token: &str) -> Option<i64> {
    Token::parse(token)
        .ok()?
        .claims
        .seconds("exp")
        .ok()?
        .map(to_ms)
}

/// Returns a claim of text without checking the token; `None` if it has no such claim.
pub fn text_claim(token: &str, name: &str) -> Option<String> {
    Token::parse(token)
        .ok()?
        .claims
        .text(name)
        .ok()?
        .map(str::to_owned)
}

/// Returns the groups in a claim of a token that was accepted: a list of texts, or one text. A `claim` that
/// the token does not have by that name is a path, as in `realm_access.roles`.
///
/// # Errors
/// If the groups cannot all be read, since a missing one would escape an ACL that denies.
pub fn groups(token: &str, claim: &str) -> Result<Groups, TokenRefusal> {
    let Claims(claims) = Token::parse(token)?.claims;
    let refused = |problem: &str| TokenRefusal::InvalidToken(format!("claim {claim} {problem}"));

    // Entra ID leaves a long list out, and says where to fetch it.
    let is_elsewhere = claims
        .get("_claim_names")
        .is_some_and(|names| names.get(claim).is_some())
        || (claim == "groups"
            && claims
                .get("hasgroups")
                .is_some_and(|has| has == true || has == "true"));
    if is_elsewhere {
        return Err(refused(
            "is not in the token, which only says where to fetch it (a distributed claim)",
        ));
    }

    let names = match find(&claims, claim) {
        None | Some(Value::Null) => &[],
        Some(Value::Array(list)) => list.as_slice(),
        Some(one) => std::slice::from_ref(one),
    };
    if names.len() > Groups::COUNT_MAX {
        return Err(refused(&format!(
            "has more than {} groups",
            Groups::COUNT_MAX
        )));
    }

    let names: Option<Vec<_>> = names.iter().map(Value::as_str).collect();
    let names = names.ok_or_else(|| refused("is neither a string nor a list of strings"))?;
    Ok(names.into_iter().filter(|name| !name.is_empty()).collect())
}

/// Follows a path whose names may have dots themselves, as URLs and clients' ids do.
fn find<'c>(claims: &'c Map<String, Value>, path: &str) -> Option<&'c Value> {
    let below = |(at, _)| find(claims.get(&path[..at])?.as_object()?, &path[at + 1..]);
    claims
        .get(path)
        .or_else(|| path.match_indices('.').find_map(below))
}

/// Converts seconds to milliseconds, rounded.
pub(super) fn to_ms(seconds: f64) -> i64 {
    (seconds * 1000.0).round() as i64
}
