//! The texts of a SCRAM exchange.
//!
//! The proof covers the messages as they were sent, so each parser keeps the part that counts.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// `n=user,r=nonce`, with its header and extensions.
#[derive(Debug, PartialEq)]
pub(super) struct ClientFirst<'a> {
    pub(super) authorization_id: &'a str,
    pub(super) name: &'a str,
    pub(super) nonce: &'a str,
    pub(super) is_token: bool,
    /// Everything after the header.
    pub(super) bare: &'a str,
}

/// `r=nonce,s=salt,i=iterations`.
#[derive(Debug, PartialEq)]
pub(super) struct ServerFirst<'a> {
    pub(super) nonce: &'a str,
    pub(super) salt: Vec<u8>,
    pub(super) iterations: u32,
}

/// `c=binding,r=nonce,p=proof`.
#[derive(Debug, PartialEq)]
pub(super) struct ClientFinal<'a> {
    pub(super) nonce: &'a str,
    pub(super) proof: Vec<u8>,
    /// Everything before the proof.
    pub(super) without_proof: &'a str,
}

/// Returns a user's name as it is written in a message.
pub fn escape_name(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

/// Returns the name that was escaped; `None` if an equals sign begins anything but `=2C` and `=3D`.
pub fn unescape_name(escaped: &str) -> Option<String> {
    let name = escaped.replace("=2C", ",");
    (!name.replace("=3D", "").contains('=')).then(|| name.replace("=3D", "="))
}

fn is_value(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| (1..0x80).contains(&byte) && byte != b',')
}

fn is_name(text: &str) -> bool {
    is_value(text) && unescape_name(text).is_some()
}

fn is_nonce(text: &str) -> bool {
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| (0x21..=0x7e).contains(&byte) && byte != b',')
}

fn is_extension(text: &str) -> bool {
    let parts = text.split_once('=');
    parts.is_some_and(|(name, value)| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphabetic()) && is_value(value)
    })
}

impl<'a> ClientFirst<'a> {
    /// Only the header `n`, which asks for no channel binding, is supported.
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let (authorization, bare) = std::str::from_utf8(message)
            .ok()?
            .strip_prefix("n,")?
            .split_once(',')?;
        let authorization_id = match authorization {
            "" => "",
            named => named.strip_prefix("a=").filter(|name| is_name(name))?,
        };

        // The reserved attribute `m=` may precede the name, and is skipped.
        let mut parts = bare.split(',').peekable();
        parts.next_if(|part| part.strip_prefix("m=").is_some_and(is_value));
        let name = parts
            .next()?
            .strip_prefix("n=")
            .filter(|name| is_name(name))?;
        let nonce = parts
            .next()?
            .strip_prefix("r=")
            .filter(|nonce| is_nonce(nonce))?;

        let extensions: Vec<_> = parts.collect();
        let is_token = extensions
            .iter()
            .any(|text| text.eq_ignore_ascii_case("tokenauth=true"));
        extensions
            .iter()
            .all(|text| is_extension(text))
            .then_some(Self {
                authorization_id,
                name,
                nonce,
                is_token,
                bare,
            })
    }
}

impl<'a> ServerFirst<'a> {
    pub(super) fn parse(message: &'a str) -> Option<Self> {
        let mut parts = message.split(',').peekable();
        parts.next_if(|part| part.starts_with("m="));
        let nonce = parts
            .next()?
            .strip_prefix("r=")
            .filter(|nonce| is_nonce(nonce))?;
        let salt = STANDARD.decode(parts.next()?.strip_prefix("s=")?).ok()?;
        let iterations = parts.next()?.strip_prefix("i=")?.parse().ok()?;
        Some(Self {
            nonce,
            salt,
            iterations,
        })
    }

    pub(super) fn write(nonce: &str, salt: &[u8], iterations: u32) -> String {
        format!("r={nonce},s={},i={iterations}", STANDARD.encode(salt))
    }
}

impl<'a> ClientFinal<'a> {
    pub(super) fn parse(message: &'a [u8]) -> Option<Self> {
        let (without_proof, proof) = std::str::from_utf8(message).ok()?.rsplit_once(",p=")?;
        let mut parts = without_proof.split(',');
        STANDARD.decode(parts.next()?.strip_prefix("c=")?).ok()?;
        let nonce = parts
            .next()?
            .strip_prefix("r=")
            .filter(|nonce| is_nonce(nonce))?;
        let proof = STANDARD.decode(proof).ok()?;
        parts.all(is_extension).then_some(Self {
            nonce,
            proof,
            without_proof,
        })
    }
}
