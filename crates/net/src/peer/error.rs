//! Why a node did not answer.

use std::fmt;
use std::io;
use std::time::Duration;

use klamm_protocol::{ApiKey, DecodeError, EncodeError};

use crate::tls::TlsFailure;

/// Where another node is reached.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PeerAddress {
    /// Host name or address.
    pub host: String,
    /// Port.
    pub port: u16,
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

/// Why a request to another node has no usable answer.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// Nothing listens at the address: the process has ended, or has not started yet.
    #[error("{peer} refuses connections")]
    Refused {
        /// The node.
        peer: PeerAddress,
        /// The system's answer.
        source: io::Error,
    },
    /// The connection was closed or reset before the answer came. The request may have been carried out.
    #[error("{peer} closed the connection: {source}")]
    Disconnected {
        /// The node.
        peer: PeerAddress,
        /// How it ended.
        source: io::Error,
    },
    /// The node's name is unknown, or the network has no route to it.
    #[error("{peer} cannot be reached: {source}")]
    Unreachable {
        /// The node.
        peer: PeerAddress,
        /// Why.
        source: io::Error,
    },
    /// One side refused the other's certificate or login.
    #[error("authentication with {peer} failed: {reason}")]
    Authentication {
        /// The node.
        peer: PeerAddress,
        /// The side that refused, and why.
        reason: String,
        /// The message with which the server ended a SASL exchange, unchanged. For OAUTHBEARER it is JSON.
        sasl_message: Option<String>,
    },
    /// The token or ticket for the login cannot be fetched at the moment.
    #[error("cannot log in to {peer}: {reason}")]
    NoCredentials {
        /// The node.
        peer: PeerAddress,
        /// Why.
        reason: String,
    },
    /// No answer in time. The request may have been carried out.
    #[error("{peer} did not answer within {after_ms} ms")]
    TimedOut {
        /// The node.
        peer: PeerAddress,
        /// The time limit in milliseconds.
        after_ms: u64,
    },
    /// The two have no version of this request in common.
    #[error("{peer} and this node have no common version of {api}")]
    Unsupported {
        /// The node.
        peer: PeerAddress,
        /// The request.
        api: ApiKey,
    },
    /// The request cannot be expressed in the version that both know.
    #[error("{api} cannot be sent to {peer}: {source}")]
    Encode {
        /// The node.
        peer: PeerAddress,
        /// The request.
        api: ApiKey,
        /// Why.
        source: EncodeError,
    },
    /// The bytes that came back are no answer to this request.
    #[error("{peer} sent an invalid {api} response: {reason}")]
    Unreadable {
        /// The node.
        peer: PeerAddress,
        /// The request.
        api: ApiKey,
        /// What is wrong with it.
        reason: Unreadable,
    },
}

impl PeerError {
    pub(super) fn timed_out(peer: &PeerAddress, timeout: Duration) -> Self {
        Self::TimedOut {
            peer: peer.clone(),
            after_ms: timeout.as_millis() as u64,
        }
    }

    /// Returns the error for a stream that failed while it was set up.
    pub(super) fn broken(peer: &PeerAddress, source: io::Error) -> Self {
        match TlsFailure::within(&source) {
            Some(failure) => Self::Authentication {
                peer: peer.clone(),
                reason: failure.to_string(),
                sasl_message: None,
            },
            None => Self::Disconnected {
                peer: peer.clone(),
                source,
            },
        }
    }
}

/// What can be wrong with an answer.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    /// Its length prefix is impossible.
    #[error(transparent)]
    Frame(#[from] crate::FrameError),
    /// Its header or body cannot be decoded.
    #[error(transparent)]
    Body(#[from] DecodeError),
    /// It answers another request.
    #[error("its correlation id is {found}, expected {expected}")]
    Correlation {
        /// The id that was sent.
        expected: i32,
        /// The id that came back.
        found: i32,
    },
    /// It refuses to say which versions it has.
    #[error("it returned {0}")]
    Refusal(klamm_protocol::ErrorCode),
}
