//! HTTP Basic authentication against the password file of Confluent's registry: `user: password,role,…`.
//!
//! A setting or a line that cannot be used stops the start, so the registry is never open by accident.

use std::collections::HashMap;
use std::path::Path;

use axum::http::HeaderValue;
use base64::prelude::{BASE64_STANDARD, Engine};
use klamm_net::SettingError;
use klamm_text::properties;
use md5::{Digest, Md5};
use subtle::ConstantTimeEq;

use crate::api::Refusal;
use crate::config::{LoginConfig, USERS_FILE, items};

pub(super) struct Login {
    /// The value of `WWW-Authenticate`.
    pub(super) challenge: HeaderValue,
    users: HashMap<String, User>,
}

struct User {
    password: Password,
    has_role: bool,
}

enum Password {
    Plain(Vec<u8>),
    Md5([u8; 16]),
}

impl Login {
    /// Reads the users; `None` if no login is required.
    pub(super) fn load(config: &LoginConfig) -> Result<Option<Self>, SettingError> {
        let users = match (&config.users_file, config.is_required) {
            (None, false) => return Ok(None),
            (None, true) => Err(
                "authentication.method=BASIC needs this file, with lines `user: password,role`"
                    .to_owned(),
            ),
            (Some(_), false) => Err("set authentication.method=BASIC too".to_owned()),
            (Some(path), true) => read_users(path, &config.roles)
                .map_err(|problem| format!("{}: {problem}", path.display())),
        };

        let challenge = HeaderValue::try_from(format!("Basic realm={:?}", config.realm));
        Ok(Some(Self {
            users: users.map_err(|problem| SettingError::new(USERS_FILE, problem))?,
            challenge: challenge
                .map_err(|error| SettingError::new("authentication.realm", error))?,
        }))
    }

    /// Returns the name of the user.
    pub(super) fn check(&self, authorization: Option<&HeaderValue>) -> Result<&str, Refusal> {
        match authorization.and_then(|header| self.user(header)) {
            Some((name, user)) if user.has_role => Ok(name),
            Some(_) => Err(Refusal::new(
                403,
                "The user has none of the roles in authentication.roles",
            )),
            None => Err(Refusal::new(401, "Unauthorized")),
        }
    }

    fn user(&self, authorization: &HeaderValue) -> Option<(&String, &User)> {
        let (scheme, encoded) = authorization.to_str().ok()?.split_once(' ')?;
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        let bytes = BASE64_STANDARD.decode(encoded.trim()).ok()?;

        // A properties file is ISO 8859-1, and clients send that or UTF-8.
        let latin_1: String = bytes.iter().copied().map(char::from).collect();
        [str::from_utf8(&bytes).ok(), Some(&latin_1)]
            .into_iter()
            .flatten()
            .find_map(|credentials| {
                let (name, password) = credentials.split_once(':')?;
                self.users
                    .get_key_value(name)
                    .filter(|(_, user)| user.password.matches(password.as_bytes()))
            })
    }
}

/// Whether one of `authentication.skip.paths` covers a path.
pub(super) fn is_open(open_paths: &[String], path: &str) -> bool {
    open_paths.iter().any(|open| match open.strip_suffix("/*") {
        Some(folder) => path
            .strip_prefix(folder)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
        None => open == path,
    })
}

fn read_users(path: &Path, allowed: &[String]) -> Result<HashMap<String, User>, String> {
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    let allows = |role: &str| allowed.iter().any(|allowed| allowed == role);
    let mut users = HashMap::new();
    for property in properties::parse(&bytes).map_err(|error| error.to_string())? {
        let (password, roles) = property
            .value
            .split_once(',')
            .unwrap_or((&property.value, ""));
        let password = Password::parse(password.trim()).ok_or_else(|| {
            format!(
                "line {}: write the password as plain text, MD5:… or OBF:…",
                property.line
            )
        })?;
        let has_role = allows("**") || items(roles).any(|role| allows("*") || allows(role));
        users.insert(property.key, User { password, has_role });
    }
    Ok(users)
}

impl Password {
    fn parse(text: &str) -> Option<Self> {
        match text.split_once(':') {
            Some(("MD5", hex)) if hex.len() == 32 => {
                Some(Self::Md5(u128::from_str_radix(hex, 16).ok()?.to_be_bytes()))
            }
            Some(("OBF", groups)) if !groups.is_empty() => groups
                .as_bytes()
                .chunks(4)
                .map(reveal)
                .collect::<Option<_>>()
                .map(Self::Plain),
            // Taken for plain text, a hash would itself be the password.
            Some(("MD5" | "OBF" | "CRYPT" | "MD", _)) => None,
            _ => (!text.is_empty()).then(|| Self::Plain(text.into())),
        }
    }

    fn matches(&self, given: &[u8]) -> bool {
        match self {
            Self::Plain(password) => password.ct_eq(given).into(),
            Self::Md5(digest) => digest[..].ct_eq(&Md5::digest(given)[..]).into(),
        }
    }
}

/// Jetty hides an ASCII character in four digits of base 36: two bytes whose mean is the character plus 127.
fn reveal(group: &[u8]) -> Option<u8> {
    let digits = str::from_utf8(group)
        .ok()
        .filter(|digits| digits.len() == 4)?;
    let number = u32::from_str_radix(digits, 36).ok()?;
    u8::try_from((number / 256).midpoint(number % 256).checked_sub(127)?).ok()
}
