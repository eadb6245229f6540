//! The one rule for which settings are secret, in commands, pages and logs.

use std::cmp::Reverse;

use super::Settings;

/// What is shown in the place of a secret.
pub const HIDDEN: &str = "[hidden]";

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
    "apikey",
    "keyfile",
];

/// Whether a setting's name or value looks like a secret: a password, a token, a key, or an address that may
/// hold one.
pub fn is_secret(name: &str, value: &str) -> bool {
    let (name, value) = (name.to_lowercase(), value.to_lowercase());
    SECRET_WORDS.iter().any(|word| name.contains(word))
        || name.ends_with("key")
        || ["password=", "pwd=", "key=", "secret=", "token="].iter().any(|part| value.contains(part))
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
        let mut secrets = Self { shown: settings.clone(), values: Vec::new() };
        for (name, value) in &mut secrets.shown {
            if !value.is_empty() && (is_declared(name) || is_secret(name, value)) {
                secrets.values.push(std::mem::replace(value, HIDDEN.to_owned()));
            }
        }
        secrets.values.sort_by_key(|secret| Reverse(secret.len()));
        secrets
    }

    /// Returns the settings with [`HIDDEN`] in the place of each secret.
    pub fn shown(&self) -> &Settings {
        &self.shown
    }

    /// Returns a message or a trace without the secrets that it quotes.
    pub fn redact(&self, text: &str) -> String {
        let secrets = self.values.iter().filter(|secret| !HIDDEN.contains(secret.as_str()));
        secrets.fold(text.to_owned(), |text, secret| text.replace(secret, HIDDEN))
    }
}

#[cfg(test)]
mod tests {
    use crate::config::{Config, ConfigDef, Setting};

    #[test]
    fn debug_output_has_no_secret() {
        let settings = [
            ("pin", "declared"),
            ("database.password", "named"),
            ("connection.url", "postgres://app:within@db/shop"),
            ("topic", "orders"),
        ];
        let settings = settings.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = Config::new(ConfigDef::new().define(Setting::password("pin")), settings.into()).unwrap();
        let text = format!("{config:?}");
        assert!(["declared", "named", "within"].iter().all(|secret| !text.contains(secret)), "{text}");
        assert!(text.contains("orders"), "{text}");
    }
}
