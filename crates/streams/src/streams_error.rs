//! Errors of a running application, and which of them a thread recovers from by itself.

use std::path::PathBuf;
use std::time::Duration;

use klamm_client::{
    AdminError, ConfigError, ConsumeError, DeliveryError, ErrorCode, RecordError, SendError,
    TopicPartition, TransactionError,
};

use crate::error::{OperatorError, SerdeError, TableError, TaskError, TopologyError};

/// Why an application ended, or could not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StreamsError {
    /// The topology cannot run like this.
    #[error(transparent)]
    Topology(#[from] TopologyError),
    /// A setting of a client cannot be used.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// A processor failed, and the error handler decided to fail.
    #[error(transparent)]
    Task(#[from] TaskError),
    /// A topic that the topology reads does not exist.
    #[error("{0} Create them before the application starts")]
    MissingTopics(String),
    /// Topics do not have the partition counts that the topology needs.
    #[error("{0}")]
    PartitionCount(String),
    /// The coordinator has not created the internal topics within `task.timeout.ms`.
    #[error("{0} Check replication.factor and the application's permission to create topics")]
    InternalTopics(String),
    /// The coordinator does not accept the application as a member.
    #[error("cannot join the streams group: {0}{hint}", hint = join_hint(.0))]
    Join(AdminError),
    /// The thread's tasks may have gone to other members before it could commit.
    #[error("the stream thread is fenced from its group")]
    Fenced,
    /// With exactly-once, the group's offset is below one that this thread has committed.
    #[error(
        "this thread has committed offset {committed} of {partition}, and the group now has {found:?}: the brokers \
         have lost the commit, or the offsets were reset. Continuing would process records twice; restart the \
         instance to accept that"
    )]
    #[non_exhaustive]
    OffsetLost {
        /// The input partition.
        partition: TopicPartition,
        /// The offset that the thread has committed.
        committed: i64,
        /// The offset that the coordinator has.
        found: Option<i64>,
    },
    /// A topic that a store is restored from was deleted and created again.
    #[error(
        "topic {topic} was deleted and created again, so its store has rows that the topic lacks; restart the \
         instance to continue with only the new topic's rows"
    )]
    #[non_exhaustive]
    StoreTopicReplaced {
        /// The topic.
        topic: String,
    },
    /// This version cannot go on with the state that an earlier one has left.
    #[error("this application version cannot reuse the existing data of store {store}: {reason}")]
    #[non_exhaustive]
    IncompatibleStore {
        /// The store.
        store: String,
        /// The change, and the ways forward.
        reason: String,
    },
    /// The schema of a store's keys cannot be looked up or registered.
    #[error("cannot use the key schema of store {store}: {error}")]
    #[non_exhaustive]
    KeySchema {
        /// The store.
        store: String,
        /// The serde's error.
        error: SerdeError,
    },
    /// Another instance failed and answered with [`FailureResponse::ShutDownApplication`].
    #[error("{0}")]
    ShutdownRequested(String),
    /// Topics or offsets cannot be looked up or committed.
    #[error("{0}{hint}", hint = admin_hint(.0))]
    Admin(#[from] AdminError),
    /// Records cannot be read.
    #[error(transparent)]
    Consume(#[from] ConsumeError),
    /// A record is damaged.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// A record cannot be sent.
    #[error(transparent)]
    Send(#[from] SendError),
    /// A record was not acknowledged.
    #[error(transparent)]
    Delivery(#[from] DeliveryError),
    /// A transaction failed.
    #[error("{0}{hint}", hint = transaction_hint(.0))]
    Transaction(#[from] TransactionError),
    /// Another instance uses the state directory.
    #[error("{} is in use by another instance: give each instance its own state.dir", .0.display())]
    StateDirLocked(PathBuf),
    /// A store on disk failed.
    #[error(transparent)]
    Store(#[from] TableError),
    /// A changelog record cannot be put into its store.
    #[error("a store cannot be restored: {0}")]
    Restore(#[from] OperatorError),
    /// The address of `klamm.metrics.listener` cannot be used.
    #[error("cannot listen on klamm.metrics.listener: {0}")]
    MetricsListener(std::io::Error),
    /// A thread cannot be started.
    #[error("a stream thread cannot be started: {0}")]
    Thread(std::io::Error),
    /// The brokers did not answer while the application was closing.
    #[error(
        "closed after {0:?} without a final commit; uncommitted work is repeated after a restart"
    )]
    CloseTimedOut(Duration),
    /// A processor panicked.
    #[error("a stream thread panicked: {0}")]
    Panicked(String),
}

/// The reaction to a stream thread that has failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FailureResponse {
    /// Start a new thread, which continues from the last commit. A version whose topology is refused
    /// stops its instance all the same.
    ReplaceThread,
    /// Stop this instance.
    #[default]
    ShutDownInstance,
    /// Stop all instances.
    ShutDownApplication,
}

/// Returns whether a coordinator refuses a changed topology with this code. Kafka uses the second from
/// 4.4.1 on.
pub(crate) fn refuses_topology(code: ErrorCode) -> bool {
    code == ErrorCode::INVALID_REQUEST || code == ErrorCode::STREAMS_INVALID_TOPOLOGY_EPOCH
}

fn join_hint(error: &AdminError) -> &'static str {
    match error {
        AdminError::Refused { refusal, .. } if refuses_topology(refusal.code) => {
            "; if the topology's topics have changed, stop all instances and run `klamm streams reset APPLICATION --topology-only --execute` \
             (Klamm's coordinator rolls out a topology that only adds topics, and Apache Kafka's accepts no change)"
        }
        AdminError::Request(klamm_client::RequestError::Unsupported { .. }) => {
            "; Streams needs Klamm or Apache Kafka 4.2 or newer"
        }
        _ => "",
    }
}

const METADATA_HINT: &str =
    "; Streams needs Kafka's default of 4096 for the brokers' offset.metadata.max.bytes";

fn admin_hint(error: &AdminError) -> &'static str {
    match error {
        AdminError::Refused { refusal, .. }
            if refusal.code == ErrorCode::OFFSET_METADATA_TOO_LARGE =>
        {
            METADATA_HINT
        }
        _ => "",
    }
}

fn transaction_hint(error: &TransactionError) -> &'static str {
    match error {
        TransactionError::Refused { code }
        | TransactionError::Request(klamm_client::RequestError::Refused { code, .. })
            if *code == ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED =>
        {
            "; exactly-once needs WRITE on the transactional ids that begin with the application.id"
        }
        TransactionError::Refused { code } if *code == ErrorCode::OFFSET_METADATA_TOO_LARGE => {
            METADATA_HINT
        }
        _ => "",
    }
}

impl StreamsError {
    /// Returns whether it helps to discard uncommitted work and continue from the last commit.
    pub(crate) fn is_recoverable(&self) -> bool {
        match self {
            Self::Admin(AdminError::Request(error))
            | Self::Consume(ConsumeError::Request(error))
            | Self::Send(SendError::Lookup { source: error, .. })
            | Self::Transaction(TransactionError::Request(error)) => error.is_retriable(),
            Self::Admin(AdminError::Refused { refusal, .. }) => is_passing(refusal.code),
            Self::Delivery(DeliveryError::Refused { code, .. })
            | Self::Transaction(TransactionError::Refused { code }) => is_passing(*code),
            Self::Fenced
            | Self::Send(SendError::BufferFull { .. } | SendError::NoTransaction { .. })
            | Self::Delivery(DeliveryError::TimedOut { .. } | DeliveryError::Aborted)
            | Self::Transaction(TransactionError::Fenced | TransactionError::MustAbort { .. }) => {
                true
            }
            _ => false,
        }
    }

    /// Returns whether this version of the application is refused, as every further thread would be.
    pub(crate) fn refuses_version(&self) -> bool {
        match self {
            Self::Join(AdminError::Refused { refusal, .. }) => refuses_topology(refusal.code),
            Self::IncompatibleStore { .. } => true,
            _ => false,
        }
    }

    /// Returns whether a record was refused for lack of a login or a right. All further records
    /// would be refused too, so a handler that skips them would lose them all.
    pub(crate) fn denies_access(&self) -> bool {
        match self {
            Self::Send(SendError::UnknownTopic { code, .. })
            | Self::Delivery(DeliveryError::Refused { code, .. }) => {
                matches!(
                    *code,
                    ErrorCode::TOPIC_AUTHORIZATION_FAILED
                        | ErrorCode::CLUSTER_AUTHORIZATION_FAILED
                        | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
                        | ErrorCode::SASL_AUTHENTICATION_FAILED
                )
            }
            Self::Send(SendError::Lookup { source, .. }) => !source.is_retriable(),
            Self::Delivery(DeliveryError::NoProducerId { .. }) => true,
            _ => false,
        }
    }
}

/// Returns whether the code tells of a broker's trouble, or of a producer or member that was fenced.
fn is_passing(code: ErrorCode) -> bool {
    code.is_retriable()
        || matches!(
            code,
            ErrorCode::PRODUCER_FENCED
                | ErrorCode::INVALID_PRODUCER_EPOCH
                | ErrorCode::INVALID_PRODUCER_ID_MAPPING
                | ErrorCode::INVALID_TXN_STATE
                | ErrorCode::TRANSACTION_ABORTABLE
                | ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER
                | ErrorCode::UNKNOWN_PRODUCER_ID
                | ErrorCode::UNKNOWN_MEMBER_ID
                | ErrorCode::ILLEGAL_GENERATION
                | ErrorCode::STALE_MEMBER_EPOCH
                | ErrorCode::FENCED_MEMBER_EPOCH
                | ErrorCode::GROUP_ID_NOT_FOUND
        )
}
