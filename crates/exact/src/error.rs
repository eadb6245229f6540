//! The error of a mirror. It is logged or shown in a status, and the work is tried again, so it is a sentence with
//! its source.

use std::fmt;
use std::sync::Arc;

use klamm_client::{ErrorCode, Refusal};
use klamm_metadata::mirror_state::MIRROR_STATE;

/// The words with which Apache Kafka, and a release of Klamm without exact mirrors, refuse a
/// setting that they do not know. The code is the same as for a wrong value, so only this text
/// tells the two apart.
const UNKNOWN_SETTING: &str = "Unknown topic config name: ";

/// Why a step of a mirror failed.
#[derive(Debug, Clone)]
pub struct Error {
    /// The whole sentence, which includes that of the source.
    text: String,
    source: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

impl Error {
    /// Returns an error with this sentence.
    pub fn new(message: impl Into<String>) -> Self {
        Self {
            text: message.into(),
            source: None,
        }
    }

    /// Returns whether the cause is a refusal for which [`lacks_exact_mirrors`] holds.
    pub(crate) fn is_lack_of_exact_mirrors(&self) -> bool {
        self.refusals().any(lacks_exact_mirrors)
    }

    /// Returns whether the cause is a rule for topics.
    pub(crate) fn is_policy_violation(&self) -> bool {
        self.refusals()
            .any(|refusal| refusal.code == ErrorCode::POLICY_VIOLATION)
    }

    fn refusals(&self) -> impl Iterator<Item = &Refusal> {
        let causes =
            std::iter::successors(std::error::Error::source(self), |&cause| cause.source());
        causes.filter_map(|cause| cause.downcast_ref::<Refusal>())
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.source.as_deref()?)
    }
}

/// Returns whether a cluster refused the mirror state as a setting that it does not know, as Apache Kafka does.
pub fn lacks_exact_mirrors(refusal: &Refusal) -> bool {
    let message = refusal.message.as_deref().unwrap_or_default();
    refusal.code == ErrorCode::INVALID_CONFIG
        && message.contains(&format!("{UNKNOWN_SETTING}{MIRROR_STATE}"))
}

/// Says where an error of any kind came up.
pub(crate) trait Context<T> {
    /// Puts the message before the error's own, and its causes after it unless it repeats them.
    fn context(self, message: impl Into<String>) -> Result<T, Error>;
}

impl<T, E: Into<Box<dyn std::error::Error + Send + Sync>>> Context<T> for Result<T, E> {
    fn context(self, message: impl Into<String>) -> Result<T, Error> {
        self.map_err(|error| {
            let error: Box<dyn std::error::Error + Send + Sync> = error.into();
            let mut text = format!("{}: {error}", message.into());
            let mut next = error.source();
            while let Some(cause) = next {
                let more = cause.to_string();
                if !text.contains(&more) {
                    text = format!("{text}: {more}");
                }
                next = cause.source();
            }

            Error {
                text,
                source: Some(error.into()),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(code: ErrorCode, message: &str) -> Error {
        let message = Some(message.to_owned());
        let outcome: Result<(), _> = Err(Refusal { code, message });
        outcome
            .context("east refuses")
            .context("topic orders")
            .unwrap_err()
    }

    #[test]
    fn only_a_refusal_of_the_setting_itself_shows_a_cluster_without_exact_mirrors() {
        let of_kafka = format!("Unknown topic config name: {MIRROR_STATE}");
        let error = refused(ErrorCode::INVALID_CONFIG, &of_kafka);
        assert!(error.is_lack_of_exact_mirrors());
        assert_eq!(
            error.to_string(),
            format!("topic orders: east refuses: INVALID_CONFIG: {of_kafka}")
        );

        let of_other = "Unknown topic config name: retention.days";
        assert!(!refused(ErrorCode::INVALID_CONFIG, of_other).is_lack_of_exact_mirrors());
        assert!(!refused(ErrorCode::POLICY_VIOLATION, &of_kafka).is_lack_of_exact_mirrors());
        assert!(!Error::new(of_kafka).is_lack_of_exact_mirrors());
    }
}
