//! Kafka's `ssl.*` and `sasl.*` settings as text, in the one form that brokers and clients share.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// Names and values of security settings. `{:?}` prints only the names, since values include passwords and
/// keys.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecuritySettings(BTreeMap<String, String>);

/// A security setting that cannot be used. The text never holds a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct SettingError {
    /// The setting to change.
    pub name: &'static str,
    /// The fault, and what to do about it.
    pub reason: String,
}

impl SecuritySettings {
    /// Sets a value.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.trim().to_owned());
    }

    /// Returns a value; `None` if it is unset or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.get_even_empty(name).filter(|value| !value.is_empty())
    }

    /// Returns a value; `None` if it is unset.
    pub fn get_even_empty(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Returns the items of a value that is a comma-separated list.
    pub fn list(&self, name: &str) -> Vec<&str> {
        let items = self.get(name).unwrap_or_default().split(',');
        items.map(str::trim).filter(|item| !item.is_empty()).collect()
    }

    /// Returns whether a value is `true`, in any case.
    pub fn is_true(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// Returns a value that is a number.
    ///
    /// # Errors
    /// When it is no number of this type.
    pub fn number<T: FromStr>(&self, name: &'static str, default: T) -> Result<T, SettingError> {
        let Some(text) = self.get(name) else { return Ok(default) };
        text.parse().map_err(|_| SettingError::new(name, format!("{text} is not a valid number")))
    }
}

impl<N: AsRef<str>, V: AsRef<str>> FromIterator<(N, V)> for SecuritySettings {
    fn from_iter<I: IntoIterator<Item = (N, V)>>(pairs: I) -> Self {
        let mut settings = Self::default();
        pairs.into_iter().for_each(|(name, value)| settings.set(name.as_ref(), value.as_ref()));
        settings
    }
}

impl fmt::Debug for SecuritySettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl SettingError {
    /// Returns an error of the setting `name`.
    pub fn new(name: &'static str, reason: impl fmt::Display) -> Self {
        Self { name, reason: reason.to_string() }
    }
}
