//! Refusals with the error codes of Confluent's REST proxy, which clients match on.

use std::fmt::Display;

use axum::http::StatusCode;
use klamm_callers::NoCaller;
use klamm_client::{
    AdminError, CommitError, ConsumeError, DeliveryError, ErrorCode, RequestError, SendError,
};
use serde_json::{Value, json};

pub(crate) type Result<T> = std::result::Result<T, Problem>;

pub(crate) const UNAUTHENTICATED: u32 = 40101;
pub(crate) const FORBIDDEN: u32 = 40301;
pub(crate) const NO_TOPIC: u32 = 40401;
pub(crate) const NO_PARTITION: u32 = 40402;
pub(crate) const ILLEGAL_STATE: u32 = 40903;
pub(crate) const UNFIT_VALUE: u32 = 42203;
pub(crate) const INVALID_SCHEMA: u32 = 42205;
pub(crate) const KAFKA_ERROR: u32 = 50002;
pub(crate) const RETRIABLE: u32 = 50003;

#[derive(Debug, Clone)]
pub(crate) struct Problem {
    /// An HTTP status, or one with two more digits.
    pub(crate) code: u32,
    pub(crate) message: String,
    /// Whether a record was left out to keep the order, which says nothing against the records after it.
    pub(crate) is_passed: bool,
}

impl Problem {
    pub(crate) fn new(code: u32, message: impl Display) -> Self {
        Self {
            code,
            message: message.to_string(),
            is_passed: false,
        }
    }

    pub(crate) fn status(&self) -> StatusCode {
        let status = if self.code < 1000 {
            self.code
        } else {
            self.code / 100
        };
        StatusCode::from_u16(status as u16).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({"error_code": self.code, "message": self.message})
    }

    pub(crate) fn of_kafka(code: ErrorCode, message: impl Display) -> Self {
        let code = match code {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
            | ErrorCode::GROUP_AUTHORIZATION_FAILED
            | ErrorCode::CLUSTER_AUTHORIZATION_FAILED => FORBIDDEN,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION | ErrorCode::UNKNOWN_TOPIC_ID => NO_TOPIC,
            ErrorCode::INVALID_TOPIC_EXCEPTION
            | ErrorCode::INVALID_RECORD
            | ErrorCode::INVALID_TIMESTAMP
            | ErrorCode::INVALID_GROUP_ID => 40002,
            ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE => 413,
            code if code.is_retriable() => RETRIABLE,
            _ => KAFKA_ERROR,
        };
        Self::new(code, message)
    }
}

impl From<StatusCode> for Problem {
    fn from(status: StatusCode) -> Self {
        Self::new(status.as_u16().into(), format!("HTTP {status}"))
    }
}

impl From<serde_json::Error> for Problem {
    fn from(error: serde_json::Error) -> Self {
        Self::new(
            if error.is_data() { 422 } else { 400 },
            format!("The body cannot be read: {error}"),
        )
    }
}

impl From<NoCaller> for Problem {
    fn from(error: NoCaller) -> Self {
        Self::new(
            if matches!(error, NoCaller::Refused) {
                UNAUTHENTICATED
            } else {
                503
            },
            error,
        )
    }
}

impl From<klamm_client::ConfigError> for Problem {
    fn from(error: klamm_client::ConfigError) -> Self {
        Self::new(42204, format!("Invalid consumer configuration: {error}"))
    }
}

impl From<RequestError> for Problem {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::Refused { code, .. } => Self::of_kafka(code, error),
            _ if error.is_authentication() => Self::new(UNAUTHENTICATED, "Unauthorized"),
            _ => Self::new(
                if error.is_retriable() {
                    RETRIABLE
                } else {
                    KAFKA_ERROR
                },
                error,
            ),
        }
    }
}

impl From<klamm_client::Refusal> for Problem {
    fn from(refusal: klamm_client::Refusal) -> Self {
        Self::of_kafka(refusal.code, refusal)
    }
}

impl From<AdminError> for Problem {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Request(error) => error.into(),
            AdminError::Refused { ref refusal, .. } => Self::of_kafka(refusal.code, error),
        }
    }
}

impl From<SendError> for Problem {
    fn from(error: SendError) -> Self {
        match error {
            SendError::UnknownTopic { code, .. } => Self::of_kafka(code, error),
            SendError::NoSuchPartition { .. } => Self::new(NO_PARTITION, error),
            SendError::TooLarge { .. } => Self::new(413, error),
            SendError::Lookup { source, .. } => source.into(),
            SendError::BufferFull { .. } | SendError::Closed => Self::new(RETRIABLE, error),
            SendError::NoTransaction { .. } => Self::new(KAFKA_ERROR, error),
        }
    }
}

impl From<DeliveryError> for Problem {
    fn from(error: DeliveryError) -> Self {
        match &error {
            DeliveryError::Refused { code, .. } => Self::of_kafka(*code, error),
            // A user that may write to no topic gets no producer id.
            DeliveryError::NoProducerId { .. }
                if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) =>
            {
                Self::new(FORBIDDEN, error)
            }
            _ => Self::new(RETRIABLE, error),
        }
    }
}

impl From<ConsumeError> for Problem {
    fn from(error: ConsumeError) -> Self {
        match error {
            ConsumeError::Partition { code, .. } | ConsumeError::Group { code, .. } => {
                Self::of_kafka(code, error)
            }
            ConsumeError::NotAssigned { .. } | ConsumeError::NoGroup => {
                Self::new(ILLEGAL_STATE, format!("Illegal state: {error}"))
            }
            ConsumeError::Request(error) => error.into(),
            _ => Self::new(KAFKA_ERROR, error),
        }
    }
}

impl From<CommitError> for Problem {
    fn from(error: CommitError) -> Self {
        match error {
            CommitError::Refused { code, .. } => Self::of_kafka(code, error),
            CommitError::Request(error) => error.into(),
            CommitError::NoGroup => Self::new(ILLEGAL_STATE, error),
        }
    }
}

impl From<klamm_serdes::Error> for Problem {
    fn from(error: klamm_serdes::Error) -> Self {
        use klamm_serdes::Error;
        let code = match error {
            Error::Refused {
                code: 401 | 403 | 40100..40200 | 40300..40400,
                ..
            } => FORBIDDEN,
            Error::Address
            | Error::Unreachable(_)
            | Error::Refused {
                code: 500..600 | 50000..,
                ..
            } => RETRIABLE,
            Error::Schema(_) | Error::Refused { code: 42201, .. } => INVALID_SCHEMA,
            Error::Refused { .. } => 42207,
            Error::NoSchemaId | Error::Value(..) => UNFIT_VALUE,
        };
        Self::new(code, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_no_missing_right_whatever_the_broker_is_called() {
        let reason = "cannot connect to CLUSTER_AUTHORIZATION_FAILED:9092 within 10 ms".to_owned();
        let problem = Problem::from(DeliveryError::NoProducerId { reason, code: None });
        assert_eq!(problem.code, RETRIABLE);
    }
}
