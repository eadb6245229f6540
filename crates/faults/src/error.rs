//! Why a fault was not injected or not hit.

use klamm_client::AdminError;

/// Why a call had no effect.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The call can never succeed as it is, for this reason.
    #[error("{0}")]
    Invalid(String),
    /// The cluster did not do it, for this reason.
    #[error("{0}")]
    Failed(String),
    /// A fault was not used up in time.
    #[error(
        "timed out waiting for an injected fault: the fault was hit {hits} of {times} times: {fault}"
    )]
    #[non_exhaustive]
    NotHit {
        /// The fault's description.
        fault: String,
        /// The requests that it has hit.
        hits: u32,
        /// The requests that it should hit.
        times: u32,
    },
}

impl From<AdminError> for Error {
    fn from(error: AdminError) -> Self {
        Self::Failed(error.to_string())
    }
}
