//! Refusals with Confluent's error codes and messages, which clients match on.

use crate::store::Version;
use crate::store::subject::scope;

pub(crate) type Result<T> = std::result::Result<T, Refusal>;

pub(crate) const SCHEMA_NOT_FOUND: u32 = 40403;
pub(crate) const INVALID_SCHEMA: u32 = 42201;

pub(crate) struct Refusal {
    /// An HTTP status, or one with two more digits.
    pub(crate) code: u32,
    pub(crate) message: String,
}

impl Refusal {
    pub(crate) fn new(code: u32, message: impl Into<String>) -> Self {
        Self {
            code,
            message: message.into(),
        }
    }

    pub(crate) fn http(status: axum::http::StatusCode) -> Self {
        Self::new(status.as_u16().into(), format!("HTTP {status}"))
    }

    pub(super) fn no_subject(subject: &str) -> Self {
        Self::new(40401, format!("Subject '{subject}' not found."))
    }

    pub(super) fn no_version(number: i32) -> Self {
        Self::new(40402, format!("Version {number} not found."))
    }

    pub(super) fn no_schema() -> Self {
        Self::new(SCHEMA_NOT_FOUND, "Schema not found")
    }

    pub(super) fn invalid_schema(message: impl Into<String>) -> Self {
        Self::new(INVALID_SCHEMA, message)
    }

    pub(super) fn not_permitted(message: impl Into<String>) -> Self {
        Self::new(42205, message)
    }

    pub(super) fn wrong_mode(subject: &str, how: &str) -> Self {
        let name = if subject.is_empty() { "null" } else { subject };
        Self::not_permitted(format!(
            "Subject {name} in context {} is {how} mode",
            scope(subject)
        ))
    }

    pub(super) fn referenced(
        Version {
            subject, number, ..
        }: &Version,
    ) -> Self {
        let key = format!("{{magic=1,keytype=SCHEMA,subject={subject},version={number}}}");
        Self::new(
            42206,
            format!("One or more references exist to the schema {key}."),
        )
    }

    pub(super) fn associated(subject: &str) -> Self {
        Self::new(
            40904,
            format!("An association already exists for subject '{subject}'"),
        )
    }

    pub(super) fn no_active_version(subject: &str) -> Self {
        Self::new(
            40907,
            format!("No active (non-deleted) version exists for subject '{subject}'"),
        )
    }
}
