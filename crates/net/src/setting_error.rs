//! The error for a TLS or SASL setting.

use std::fmt;

/// A security setting that cannot be used. The text never holds a secret.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name}: {reason}")]
pub struct SettingError {
    /// The setting to change.
    pub name: &'static str,
    /// The fault, and what to do about it.
    pub reason: String,
}

impl SettingError {
    /// Returns an error of the setting `name`.
    pub fn new(name: &'static str, reason: impl fmt::Display) -> Self {
        Self {
            name,
            reason: reason.to_string(),
        }
    }
}
