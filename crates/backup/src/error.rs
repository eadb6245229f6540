//! The failures of backups and restores, grouped by their remedy.

use std::fmt::{self, Display};
use std::sync::Arc;

use klamm_client::unstable::ReadError;
use klamm_client::{AdminError, ErrorCode, Refusal, RequestError};

/// The reason why a backup, a restore or a check has stopped.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A request to the store failed. Trying again may help.
    #[error("{0}")]
    Store(String),
    /// A request to the cluster failed. [`ClusterError::is_retriable`] says whether trying again may help.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// An object is missing, or is not what was written.
    #[error("the backup is damaged: {object} {fault}")]
    Damaged {
        /// The object's name within the backup location.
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

    /// Returns the error for a state of the cluster that is expected to pass, such as a partition without a leader.
    pub(crate) fn not_ready(text: impl Display) -> Self {
        ClusterError::not_ready(text).into()
    }

    /// Returns whether a continuous backup tries again. It retries after any failure of the store.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Store(_) => true,
            Self::Cluster(error) => error.is_retriable(),
            Self::Damaged { .. } | Self::Refused(_) => false,
        }
    }
}

impl From<AdminError> for Error {
    fn from(error: AdminError) -> Self {
        Self::Cluster(error.into())
    }
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        Self::Cluster(error.into())
    }
}

impl From<klamm_backlog::Error> for Error {
    fn from(error: klamm_backlog::Error) -> Self {
        Self::Cluster(error.into())
    }
}

/// A failure of the cluster. Its source is the client's error, if there is one.
#[derive(Debug, Clone)]
pub struct ClusterError {
    /// The whole sentence, which includes that of the source.
    text: String,
    is_retriable: bool,
    source: Option<Arc<dyn std::error::Error + Send + Sync>>,
}

impl ClusterError {
    /// Returns whether the same request may succeed later. It does not after a missing right, a failed login or an
    /// invalid request.
    pub fn is_retriable(&self) -> bool {
        self.is_retriable
    }

    pub(crate) fn not_ready(text: impl Display) -> Self {
        Self {
            text: text.to_string(),
            is_retriable: true,
            source: None,
        }
    }

    /// Returns the error for the code with which a partition's leader has answered.
    pub(crate) fn of_leader(code: ErrorCode) -> Self {
        Self::from(code).after("its leader returned ")
    }

    /// Puts words before the sentence.
    pub(crate) fn after(self, words: impl Display) -> Self {
        Self {
            text: format!("{words}{}", self.text),
            ..self
        }
    }

    /// Makes a refusal with this code retriable, for a request to which the code is a temporary
    /// answer.
    pub(crate) fn retriable_on(mut self, code: ErrorCode) -> Self {
        let refusal = self
            .source
            .as_deref()
            .and_then(|source| source.downcast_ref::<Refusal>());
        self.is_retriable |= refusal.is_some_and(|refusal| refusal.code == code);
        self
    }

    fn new(source: impl std::error::Error + Send + Sync + 'static, is_retriable: bool) -> Self {
        Self {
            text: source.to_string(),
            is_retriable,
            source: Some(Arc::new(source)),
        }
    }
}

impl Display for ClusterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for ClusterError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(self.source.as_deref()?)
    }
}

impl From<ErrorCode> for ClusterError {
    fn from(code: ErrorCode) -> Self {
        Refusal {
            code,
            message: None,
        }
        .into()
    }
}

impl From<Refusal> for ClusterError {
    fn from(refusal: Refusal) -> Self {
        let is_retriable = may_pass(refusal.code);
        Self::new(refusal, is_retriable)
    }
}

impl From<RequestError> for ClusterError {
    fn from(error: RequestError) -> Self {
        AdminError::Request(error).into()
    }
}

impl From<ReadError> for ClusterError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Request(error) => error.into(),
            ReadError::Refused(code) => Self::of_leader(code),
            ReadError::Damaged(_) | ReadError::NoData { .. } => Self::not_ready(error),
        }
    }
}

impl From<AdminError> for ClusterError {
    fn from(error: AdminError) -> Self {
        let is_retriable = admin_error_may_pass(&error);
        Self::new(error, is_retriable)
    }
}

impl From<klamm_backlog::Error> for ClusterError {
    fn from(error: klamm_backlog::Error) -> Self {
        use klamm_backlog::Error::{Admin, Refused, Registry};

        let is_retriable = match &error {
            Admin(error) => admin_error_may_pass(error),
            Refused(items) => items.iter().all(|(_, refusal)| may_pass(refusal.code)),
            Registry(klamm_registry::Error::Unreachable(_)) => true,
            _ => false,
        };
        Self::new(error, is_retriable)
    }
}

fn admin_error_may_pass(error: &AdminError) -> bool {
    match error {
        AdminError::Refused { refusal, .. } => may_pass(refusal.code),
        AdminError::Request(RequestError::Refused { code, .. }) => may_pass(*code),
        AdminError::Request(error) => error.is_retriable(),
    }
}

/// `UNKNOWN_SERVER_ERROR` does not blame the request, and also stands for an item that an answer leaves out.
fn may_pass(code: ErrorCode) -> bool {
    code.is_retriable() || code == ErrorCode::UNKNOWN_SERVER_ERROR
}

#[cfg(test)]
mod tests {
    use std::error::Error as _;

    use klamm_client::{BrokerName, ConnectError};
    use klamm_protocol::ApiKey;

    use super::*;

    fn refused(code: ErrorCode) -> AdminError {
        AdminError::Refused {
            what: "topic `AUTHORIZATION`".to_owned(),
            refusal: Refusal {
                code,
                message: None,
            },
        }
    }

    #[test]
    fn the_code_of_a_refusal_decides_and_the_name_of_a_topic_does_not() {
        let codes = [
            (ErrorCode::NOT_LEADER_OR_FOLLOWER, true),
            (ErrorCode::UNKNOWN_TOPIC_ID, true),
            (ErrorCode::UNKNOWN_SERVER_ERROR, true),
            (ErrorCode::TOPIC_AUTHORIZATION_FAILED, false),
            (ErrorCode::SASL_AUTHENTICATION_FAILED, false),
            (ErrorCode::INVALID_REQUEST, false),
            (ErrorCode::MESSAGE_TOO_LARGE, false),
        ];
        for (code, is_transient) in codes {
            let of_items = vec![(
                "AUTHORIZATION".to_owned(),
                Refusal {
                    code,
                    message: None,
                },
            )];
            let errors: [Error; 4] = [
                refused(code).into(),
                klamm_backlog::Error::Admin(refused(code)).into(),
                klamm_backlog::Error::Refused(of_items).into(),
                ClusterError::of_leader(code)
                    .after("AUTHORIZATION-0: ")
                    .into(),
            ];
            for error in errors {
                assert_eq!(error.is_transient(), is_transient, "{error}");
            }
        }
    }

    #[test]
    fn an_outage_is_transient_and_a_broker_that_is_too_old_is_not() {
        let broker = BrokerName {
            id: Some(1),
            host: "localhost".into(),
            port: 9092,
        };
        let outage = RequestError::Connect(ConnectError::Closed {
            broker: broker.clone(),
        });
        let too_old = RequestError::Unsupported {
            broker,
            api: ApiKey::Produce,
        };

        assert!(Error::from(outage).is_transient());
        assert!(!Error::from(too_old).is_transient());
    }

    #[test]
    fn an_error_keeps_the_message_and_the_error_of_the_client() {
        let cause = refused(ErrorCode::INVALID_REQUEST);
        let error = Error::from(ClusterError::from(cause.clone()).after("first: "));

        assert_eq!(error.to_string(), format!("first: {cause}"));
        assert!(error.source().unwrap().is::<AdminError>());
    }

    #[test]
    fn a_request_can_make_one_code_retriable() {
        let after =
            |code| ClusterError::of_leader(code).retriable_on(ErrorCode::OFFSET_OUT_OF_RANGE);

        assert!(after(ErrorCode::OFFSET_OUT_OF_RANGE).is_retriable());
        assert!(after(ErrorCode::NOT_ENOUGH_REPLICAS).is_retriable());
        assert!(!after(ErrorCode::INVALID_RECORD).is_retriable());
    }
}
