//! The errors of the client, the serdes and their settings.

use crate::wire::SchemaId;

/// Why a request or a serde failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The address is not an HTTP URL.
    #[error("the address of a schema registry must look like http://host:8081")]
    Address,
    /// No node gave an answer of a schema registry.
    #[error("no answer from the schema registry: {0}")]
    Unreachable(String),
    /// The registry refused.
    #[error("the schema registry answered {code}: {message}")]
    Refused {
        /// Confluent's error code, such as 40401 for an unknown subject or 40901 for an incompatible schema.
        code: u32,
        /// The registry's message.
        message: String,
    },
    /// A registered schema cannot be used.
    #[error("the schema cannot be used: {0}")]
    Schema(String),
    /// The bytes were not written by a serializer of a schema registry.
    #[error("it does not begin with a schema id")]
    NoSchemaId,
    /// A value and its schema do not match.
    #[error("it does not fit schema {0}: {1}")]
    Value(SchemaId, String),
}

/// Why a setting is refused.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The registry has no such setting.
    #[error("{0} is not a setting of Klamm's schema registry")]
    Unknown(String),
    /// The value cannot be used.
    #[error("{name}: {problem}")]
    Invalid {
        /// The setting.
        name: String,
        /// The problem with its value.
        problem: String,
    },
}
