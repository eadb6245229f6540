//! The failure of a request inside the client. The released [`Error`] cannot get a variant, and has only a text for
//! an answer without JSON.

use klamm_http::requester::StatusCode;

use crate::Error;

#[derive(Debug)]
pub(super) enum Failure {
    /// The answer is not a registry's. It may be the error page of a proxy or of a web server.
    NotJson {
        url: String,
        status: StatusCode,
    },
    Other(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::NotJson { url, status } => {
                Self::Unreachable(format!("{url} returned {status} without a JSON body"))
            }
            Failure::Other(error) => error,
        }
    }
}
