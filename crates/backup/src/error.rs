//! The failures of backups and restores, by what helps against them.

use std::fmt::Display;

use klamm_client::{AdminError, RequestError};

/// The reason why a backup, a restore or a check has stopped.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A request to the store failed. Trying again may help.
    #[error("{0}")]
    Store(String),
    /// A request to the cluster failed. Trying again may help.
    #[error("{0}")]
    Cluster(String),
    /// An object is missing, or is not what was written.
    #[error("the backup is damaged: {object} {fault}")]
    Damaged {
        /// The object's name within the place.
        object: String,
        /// The rest of the sentence, such as `is missing`.
        fault: String,
    },
    /// Going on would be wrong. The text says what to do.
    #[error("{0}")]
    Refused(String),
}

impl Error {
    pub(crate) fn damaged(object: &str, fault: impl Display) -> Self {
        Self::Damaged {
            object: object.to_owned(),
            fault: fault.to_string(),
        }
    }

    pub(crate) fn missing(object: &str) -> Self {
        Self::damaged(object, "is missing")
    }

    pub(crate) fn is_transient(&self) -> bool {
        matches!(self, Self::Store(_) | Self::Cluster(_))
    }
}

impl From<AdminError> for Error {
    fn from(error: AdminError) -> Self {
        Self::Cluster(error.to_string())
    }
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        Self::Cluster(error.to_string())
    }
}

impl From<klamm_operations::Error> for Error {
    fn from(error: klamm_operations::Error) -> Self {
        Self::Cluster(error.to_string())
    }
}
