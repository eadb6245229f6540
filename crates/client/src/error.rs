//! Errors of talking to brokers. Errors of a single operation are defined beside that operation.

use std::fmt;
use std::sync::Arc;

use klamm_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode};

/// A broker as a person would name it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct BrokerName {
    /// The broker's id; a bootstrap server's is not known.
    pub id: Option<i32>,
    /// Host name or address.
    pub host: Arc<str>,
    /// Port.
    pub port: u16,
}

impl fmt::Display for BrokerName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { id, host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")?;
        } else {
            write!(f, "{host}:{port}")?;
        }
        if let Some(id) = id {
            write!(f, " (broker {id})")?;
        }
        Ok(())
    }
}

/// Why there is no connection to a broker.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The socket could not be opened, or the credentials could not be fetched.
    #[error("cannot connect to {broker}: {source}")]
    Dial {
        /// The broker.
        broker: BrokerName,
        /// The system's answer.
        source: Arc<std::io::Error>,
    },
    /// Either side refused a certificate or a login, or the settings for them cannot be used. No retry can fix that.
    #[error("cannot connect to {broker}: {reason}")]
    Authentication {
        /// The broker.
        broker: BrokerName,
        /// What went wrong.
        reason: String,
        /// The message with which the broker refused a SASL login, unchanged.
        sasl_message: Option<String>,
    },
    /// The client's task is gone.
    #[error(
        "cannot connect to {broker}: the tokio runtime on which this client was created has shut down"
    )]
    RuntimeEnded {
        /// A bootstrap server.
        broker: BrokerName,
    },
    /// The broker did not answer in time.
    #[error("cannot connect to {broker} within {after_ms} ms")]
    TimedOut {
        /// The broker.
        broker: BrokerName,
        /// `socket.connection.setup.timeout.ms`.
        after_ms: u64,
    },
    /// The broker ended the connection before it said what it supports: it is stopping, or not yet ready.
    #[error("{broker} closed the connection at once")]
    Closed {
        /// The broker.
        broker: BrokerName,
    },
    /// The peer does not speak Kafka's protocol, or no version that this client speaks.
    #[error("{broker} does not agree on a protocol version: {reason}")]
    Negotiation {
        /// The broker.
        broker: BrokerName,
        /// What went wrong.
        reason: String,
    },
    /// The controllers have no leader.
    #[error("the metadata quorum has no leader at the moment")]
    NoController,
    /// No broker is known under this id.
    #[error("broker {id} is not in the cluster")]
    UnknownBroker {
        /// The id.
        id: i32,
    },
}

impl ConnectError {
    /// Returns whether this is [`ConnectError::Authentication`].
    pub fn is_authentication(&self) -> bool {
        matches!(self, Self::Authentication { .. })
    }

    /// Returns the message with which the broker refused a SASL login, unchanged.
    pub fn sasl_message(&self) -> Option<&str> {
        match self {
            Self::Authentication { sasl_message, .. } => sasl_message.as_deref(),
            _ => None,
        }
    }
}

/// Why a request has no usable answer.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RequestError {
    /// There is no connection to send it over.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The connection ended before the answer came. The request may have been carried out.
    #[error("{broker} closed the connection before it answered {}", api.name())]
    Disconnected {
        /// The broker.
        broker: BrokerName,
        /// The request.
        api: ApiKey,
    },
    /// No answer within `request.timeout.ms`. The request may have been carried out.
    #[error("{broker} did not answer {} within {after_ms} ms", api.name())]
    TimedOut {
        /// The broker.
        broker: BrokerName,
        /// The request.
        api: ApiKey,
        /// The time limit in milliseconds.
        after_ms: u64,
    },
    /// Broker and client have no version of this request in common.
    #[error("{broker} does not support {} in any version that this client supports", api.name())]
    Unsupported {
        /// The broker.
        broker: BrokerName,
        /// The request.
        api: ApiKey,
    },
    /// The request cannot be expressed in the version the broker speaks.
    #[error("{} cannot be sent to {broker}: {source}", api.name())]
    Encode {
        /// The broker.
        broker: BrokerName,
        /// The request.
        api: ApiKey,
        /// Why.
        source: EncodeError,
    },
    /// The answer is malformed.
    #[error("{broker} sent a malformed response to {}: {source}", api.name())]
    Decode {
        /// The broker.
        broker: BrokerName,
        /// The request.
        api: ApiKey,
        /// Why.
        source: DecodeError,
    },
    /// The broker refused the request as a whole.
    #[error("{broker} answered {} with {code}", api.name())]
    Refused {
        /// The broker.
        broker: BrokerName,
        /// The request.
        api: ApiKey,
        /// The broker's answer.
        code: ErrorCode,
    },
}

impl RequestError {
    /// Returns whether the cause is a [`ConnectError::is_authentication`].
    pub fn is_authentication(&self) -> bool {
        matches!(self, Self::Connect(error) if error.is_authentication())
    }

    /// Returns whether the same request may succeed later, perhaps with another broker.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connect(
                ConnectError::Negotiation { .. }
                | ConnectError::Authentication { .. }
                | ConnectError::RuntimeEnded { .. },
            ) => false,
            Self::Connect(_) => true,
            Self::Disconnected { .. } | Self::TimedOut { .. } => true,
            Self::Refused { code, .. } => code.is_retriable(),
            Self::Unsupported { .. } | Self::Encode { .. } | Self::Decode { .. } => false,
        }
    }
}
