//! One error type for applications, into which those of all operations convert.

use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;

use klamm_protocol::ErrorCode;
use klamm_records::RecordError;

use crate::admin::{AdminError, Refusal};
use crate::close_error::CloseError;
use crate::config::ConfigError;
use crate::consumer::{CommitError, ConsumeError};
use crate::error::{ConnectError, RequestError};
use crate::producer::{DeliveryError, ProduceError, SendError, TransactionError};

/// Any error of a client. Each converts into it with `?`, and keeps its message.
///
/// ```
/// use klamm_client::{Error, ErrorKind, Producer, ProducerConfig, ProducerRecord};
///
/// async fn greet(servers: &str) -> Result<(), Error> {
///     let producer = Producer::new(ProducerConfig::new(servers)?)?;
///     producer.send(ProducerRecord::new("greetings").value("hello")).await?.await?;
///     Ok(())
/// }
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// assert_eq!(greet("no port").await.unwrap_err().kind(), ErrorKind::Config);
/// # }
/// ```
#[derive(Clone)]
pub struct Error {
    kind: ErrorKind,
    inner: Arc<dyn StdError + Send + Sync>,
}

/// What an [`Error`] means for the application.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A setting is unknown, invalid or missing.
    Config,
    /// The call does not fit the client's state, an argument is invalid, or the application has given a record up.
    Usage,
    /// A login or a certificate was refused.
    Authentication,
    /// The principal lacks a right.
    Authorization,
    /// A broker cannot be reached, or cannot serve at the moment. A later attempt may succeed.
    Unavailable,
    /// The operation timed out. It may have happened all the same.
    TimedOut,
    /// The broker is too old for this, or does not speak Kafka's protocol.
    Unsupported,
    /// The topic, the partition or the group does not exist.
    NotFound,
    /// The record is too large.
    TooLarge,
    /// `buffer.memory` stayed full.
    BufferFull,
    /// Fetched records are damaged.
    Corrupt,
    /// A partition has no valid offset to continue from.
    NoOffset,
    /// A rebalance or a seek has taken the partitions from this work. Its records are delivered again.
    Rebalanced,
    /// A newer producer or member has this one's id.
    Fenced,
    /// The transaction was aborted, or must be.
    Aborted,
    /// The client or its runtime has ended.
    Closed,
    /// The broker refuses for another reason.
    Refused,
}

impl Error {
    /// Returns what the error means.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// Returns the error that this was made from, if it has this type.
    pub fn downcast_ref<E: StdError + 'static>(&self) -> Option<&E> {
        self.inner.downcast_ref()
    }

    pub(crate) fn caused_by(kind: ErrorKind, cause: impl StdError + Send + Sync + 'static) -> Self {
        Self {
            kind,
            inner: Arc::new(cause),
        }
    }

    pub(crate) fn new(kind: ErrorKind, message: String) -> Self {
        Self {
            kind,
            inner: Box::<dyn StdError + Send + Sync>::from(message).into(),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

/// Shows the message, since `main` prints its error this way.
impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}", self.kind, self.inner)
    }
}

impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        self.inner.source()
    }
}

macro_rules! conversions {
    ($($type:ty => $kind:expr),* $(,)?) => {
        $(impl From<$type> for Error {
            fn from(error: $type) -> Self {
                let kind: fn(&$type) -> ErrorKind = $kind;
                Self { kind: kind(&error), inner: Arc::new(error) }
            }
        })*
    };
}

conversions! {
    AdminError => of_admin,
    CloseError => of_close,
    CommitError => of_commit,
    ConfigError => |_| ErrorKind::Config,
    ConnectError => of_connect,
    ConsumeError => of_consume,
    DeliveryError => of_delivery,
    RecordError => of_record,
    Refusal => |refusal| of_code(refusal.code),
    RequestError => of_request,
    SendError => of_send,
    TransactionError => of_transaction,
}

impl From<ProduceError> for Error {
    fn from(error: ProduceError) -> Self {
        match error {
            ProduceError::Send(error) => error.into(),
            ProduceError::Delivery(error) => error.into(),
        }
    }
}

/// Returns what an error code means for the application.
pub fn of_code(code: ErrorCode) -> ErrorKind {
    match code {
        ErrorCode::SASL_AUTHENTICATION_FAILED => ErrorKind::Authentication,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        | ErrorCode::UNKNOWN_TOPIC_ID
        | ErrorCode::GROUP_ID_NOT_FOUND => ErrorKind::NotFound,
        ErrorCode::INVALID_TOPIC_EXCEPTION => ErrorKind::Usage,
        ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE => ErrorKind::TooLarge,
        ErrorCode::CORRUPT_MESSAGE => ErrorKind::Corrupt,
        ErrorCode::UNSUPPORTED_VERSION => ErrorKind::Unsupported,
        ErrorCode::REQUEST_TIMED_OUT => ErrorKind::TimedOut,
        ErrorCode::ILLEGAL_GENERATION
        | ErrorCode::UNKNOWN_MEMBER_ID
        | ErrorCode::REBALANCE_IN_PROGRESS
        | ErrorCode::STALE_MEMBER_EPOCH
        | ErrorCode::FENCED_MEMBER_EPOCH => ErrorKind::Rebalanced,
        ErrorCode::PRODUCER_FENCED | ErrorCode::FENCED_INSTANCE_ID => ErrorKind::Fenced,
        ErrorCode::TRANSACTION_ABORTABLE => ErrorKind::Aborted,
        ErrorCode::TOPIC_AUTHORIZATION_FAILED
        | ErrorCode::GROUP_AUTHORIZATION_FAILED
        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
        | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
        | ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED => ErrorKind::Authorization,
        _ if code.is_retriable() => ErrorKind::Unavailable,
        _ => ErrorKind::Refused,
    }
}

fn of_connect(error: &ConnectError) -> ErrorKind {
    match error {
        ConnectError::Authentication { .. } => ErrorKind::Authentication,
        ConnectError::RuntimeEnded { .. } => ErrorKind::Closed,
        ConnectError::Negotiation { .. } => ErrorKind::Unsupported,
        _ => ErrorKind::Unavailable,
    }
}

fn of_request(error: &RequestError) -> ErrorKind {
    match error {
        RequestError::Connect(error) => of_connect(error),
        RequestError::Disconnected { .. } => ErrorKind::Unavailable,
        RequestError::TimedOut { .. } => ErrorKind::TimedOut,
        RequestError::Unsupported { .. }
        | RequestError::Encode { .. }
        | RequestError::Decode { .. } => ErrorKind::Unsupported,
        RequestError::Refused { code, .. } => of_code(*code),
    }
}

fn of_admin(error: &AdminError) -> ErrorKind {
    match error {
        AdminError::Request(error) => of_request(error),
        AdminError::Refused { refusal, .. } => of_code(refusal.code),
    }
}

fn of_send(error: &SendError) -> ErrorKind {
    match error {
        SendError::UnknownTopic { code, .. } => of_code(*code),
        SendError::NoSuchPartition { .. } => ErrorKind::NotFound,
        SendError::TooLarge { .. } => ErrorKind::TooLarge,
        SendError::BufferFull { .. } => ErrorKind::BufferFull,
        SendError::Lookup { source, .. } => of_request(source),
        SendError::NoTransaction { .. } => ErrorKind::Usage,
        SendError::Closed => ErrorKind::Closed,
    }
}

fn of_delivery(error: &DeliveryError) -> ErrorKind {
    match error {
        DeliveryError::Refused { code, .. } => of_code(*code),
        DeliveryError::TimedOut { .. } => ErrorKind::TimedOut,
        DeliveryError::NoProducerId { .. } => error.code().map_or(ErrorKind::Unavailable, of_code),
        DeliveryError::Aborted => ErrorKind::Aborted,
        DeliveryError::Closed => ErrorKind::Closed,
    }
}

fn of_transaction(error: &TransactionError) -> ErrorKind {
    match error {
        TransactionError::Fenced => ErrorKind::Fenced,
        TransactionError::MustAbort { .. } => ErrorKind::Aborted,
        TransactionError::NotNow { .. } => ErrorKind::Usage,
        TransactionError::NotTransactional => ErrorKind::Config,
        TransactionError::Refused { code } => of_code(*code),
        TransactionError::Request(error) => of_request(error),
    }
}

fn of_consume(error: &ConsumeError) -> ErrorKind {
    match error {
        ConsumeError::NoOffset { .. } => ErrorKind::NoOffset,
        ConsumeError::Corrupt { .. } => ErrorKind::Corrupt,
        ConsumeError::Partition { code, .. } | ConsumeError::Group { code, .. } => of_code(*code),
        ConsumeError::PollTimeout { .. } => ErrorKind::Rebalanced,
        ConsumeError::NoGroup => ErrorKind::Config,
        ConsumeError::NotAssigned { .. } => ErrorKind::Usage,
        ConsumeError::Request(error) => of_request(error),
    }
}

fn of_commit(error: &CommitError) -> ErrorKind {
    match error {
        CommitError::NoGroup => ErrorKind::Config,
        CommitError::Refused { code, .. } => of_code(*code),
        CommitError::Request(error) => of_request(error),
    }
}

fn of_record(error: &RecordError) -> ErrorKind {
    if matches!(error, RecordError::BatchTooLarge { .. }) {
        ErrorKind::TooLarge
    } else {
        ErrorKind::Corrupt
    }
}

fn of_close(error: &CloseError) -> ErrorKind {
    if error.patience.is_some() {
        return ErrorKind::TimedOut;
    }
    let Some(cause) = error.cause.as_deref() else {
        return ErrorKind::TimedOut;
    };

    let of_cause = cause
        .downcast_ref()
        .map(of_delivery)
        .or_else(|| cause.downcast_ref().map(of_commit));
    of_cause
        .or_else(|| cause.downcast_ref().map(of_consume))
        .unwrap_or(ErrorKind::Closed)
}
