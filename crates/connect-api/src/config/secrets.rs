//! The one rule for which settings are secret, in commands, pages and logs.

use std::cmp::Reverse;

use super::Settings;

/// The text that is shown instead of a secret.
pub const HIDDEN: &str = "[hidden]";

const SHORT_BYTES_MAX: usize = 5;

/// Parts of the names of secret settings.
const SECRET_WORDS: &[&str] = &[
    "pass",
    "pwd",
    "secret",
    "token",
    "credential",
    "jaas",
    "auth",
    "private",
    "headers",
    "http.header.",
    "cookie",
    "apikey",
    "keyfile",
];

/// Whether a setting's name or value looks like a secret: a password, a token, a key, or an address that may
/// hold one.
pub fn is_secret(name: &str, value: &str) -> bool {
    let name = name.to_lowercase();
    let value = value.to_lowercase();
    // Switches have such names too, and hiding their values would garble messages.
    if matches!(value.trim(), "true" | "false") {
        return false;
    }

    SECRET_WORDS.iter().any(|word| name.contains(word))
        || name.ends_with("key")
        || ["password=", "pwd=", "key=", "secret=", "token="]
            .iter()
            .any(|part| value.contains(part))
        || (value.contains("://") || value.starts_with("jdbc:")) && value.contains(['@', '?', ';'])
}

/// A connector's settings, divided into what may be shown and what may not.
pub struct Secrets {
    shown: Settings,
    /// The longest first, since a short secret may be a part of a long one.
    values: Vec<String>,
}

impl Secrets {
    /// Finds the settings that the plug-in declares as passwords, and those that [look secret](is_secret).
    pub fn of(settings: &Settings, is_declared: impl Fn(&str) -> bool) -> Self {
        let mut secrets = Self {
            shown: settings.clone(),
            values: Vec::new(),
        };
        for (name, value) in &mut secrets.shown {
            if !value.is_empty() && (is_declared(name) || is_secret(name, value)) {
                secrets
                    .values
                    .push(std::mem::replace(value, HIDDEN.to_owned()));
            }
        }

        secrets.values.sort_by_key(|secret| Reverse(secret.len()));
        secrets
    }

    /// Returns the settings with [`HIDDEN`] instead of each secret.
    pub fn shown(&self) -> &Settings {
        &self.shown
    }

    /// Returns a message or a trace without the secrets that it quotes.
    pub fn redact(&self, text: &str) -> String {
        self.values
            .iter()
            .fold(text.to_owned(), |text, secret| without(&text, secret))
    }
}

/// A short secret is replaced only where it is no part of a word, or a password `e` would garble every message.
fn without(text: &str, secret: &str) -> String {
    let mut out = String::new();
    let mut done = 0;
    for (start, _) in text.match_indices(secret) {
        let end = start + secret.len();
        let is_in_word = text[..start].ends_with(char::is_alphanumeric)
            || text[end..].starts_with(char::is_alphanumeric);
        if secret.len() > SHORT_BYTES_MAX || !is_in_word {
            out.extend([&text[done..start], HIDDEN]);
            done = end;
        }
    }
    out + &text[done..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Config, ConfigDef, Setting};

    #[test]
    fn headers_are_secret_and_quotes_of_secrets_are_hidden() {
        let settings = [
            ("http.header.Cookie", "crumbs"),
            ("header.converter", "Simple"),
            ("password", "e"),
        ];
        let secrets = Secrets::of(
            &settings
                .map(|(name, value)| (name.into(), value.into()))
                .into(),
            |_| false,
        );
        assert_eq!(
            Vec::from_iter(secrets.shown().values()),
            ["Simple", HIDDEN, HIDDEN]
        );
        assert!(!is_secret(
            "errors.deadletterqueue.context.headers.enable",
            "true"
        ));
        assert_eq!(
            secrets.redact("refused: e, 2crumbs"),
            "refused: [hidden], 2[hidden]"
        );
    }

    #[test]
    fn debug_output_has_no_secret() {
        let settings = [
            ("pin", "declared"),
            ("database.password", "named"),
            ("connection.url", "postgres://app:within@db/shop"),
            ("topic", "orders"),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = Config::new(
            ConfigDef::new().define(Setting::password("pin")),
            settings.into(),
        )
        .unwrap();
        let text = format!("{config:?}");
        assert!(
            ["declared", "named", "within"]
                .iter()
                .all(|secret| !text.contains(secret)),
            "{text}"
        );
        assert!(text.contains("orders"), "{text}");
    }
}
