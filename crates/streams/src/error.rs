//! What can go wrong: while a topology is built, in user code, and in a running task.

use std::error::Error;
use std::fmt;

use crate::limits::KEY_BYTES_MAX;

/// An error of any type, as user code returns it.
pub type BoxError = Box<dyn Error + Send + Sync>;

/// A topology that Kafka Streams would refuse.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TopologyError {
    /// Two nodes have one name.
    #[error("processor {0} is already added")]
    NameTaken(String),
    /// A topic is read by two sources.
    #[error("topic {0} is already registered by another source")]
    TopicTaken(String),
    /// Two streams share some of their topics, but not all.
    #[error("topic {0} is read by two streams with different sets of topics")]
    OverlappingTopics(String),
    /// A node names a parent that does not exist or cannot have children.
    #[error("{child} specifies {parent} as its parent, which {reason}")]
    BadParent {
        /// The node.
        child: String,
        /// The parent that it names.
        parent: String,
        /// Why it cannot be the parent.
        reason: &'static str,
    },
    /// Two different stores have one name.
    #[error("a different state store named {0} is already added")]
    StoreTaken(String),
    /// A processor is connected to a store that does not exist.
    #[error("state store {0} is not added to the topology")]
    UnknownStore(String),
    /// A store is connected to a processor that does not exist.
    #[error("processor {0} is not added to the topology")]
    UnknownProcessor(String),
    /// `ensure.explicit.internal.resource.naming` is on, and internal topics or stores have
    /// generated names.
    #[error("these stores and topics have generated names: {0}; name their operators explicitly")]
    GeneratedNames(String),
    /// Topics that are joined must have the same number of partitions.
    #[error("joined topics have different partition counts: {0}")]
    NotCopartitioned(String),
    /// `suppress` follows a versioned table.
    #[error("suppress is not supported on versioned tables")]
    VersionedSuppress,
    /// An operator that needs windows follows a table that has none.
    #[error("{0} needs a windowed table")]
    NotWindowed(String),
    /// An operator got a setting that makes no sense.
    #[error("{0}")]
    InvalidArgument(String),
    /// A setting has an unknown value.
    #[error("{name} cannot be {value}")]
    InvalidSetting {
        /// Name of the setting.
        name: String,
        /// Its value.
        value: String,
    },
}

/// Bytes that do not fit a type, or a value that does not fit its serde.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SerdeError {
    /// The bytes cannot be read.
    #[error("{0}")]
    Unreadable(String),
    /// The value cannot be written by this serde.
    #[error("{0}")]
    Unwritable(String),
}

impl SerdeError {
    /// Bytes of the wrong size, in the words of Kafka's own deserializers.
    pub(crate) fn size(type_name: &str, expected: usize) -> Self {
        Self::Unreadable(format!(
            "Size of data received by {type_name}Deserializer is not {expected}"
        ))
    }
}

/// An operator's error that comes from the library or the topology, not from user code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OperatorError {
    /// A processor asks for a store that is not connected to it.
    #[error("{node} has no access to store {store}: connect the store to this processor")]
    StoreNotConnected {
        /// The processor.
        node: String,
        /// The store.
        store: String,
    },
    /// A query writes to a store, or a processor writes to a global store. Both may only read it.
    #[error("store {0} is read-only here")]
    ReadOnly(String),
    /// A processor reads a store with other types than it was built with.
    #[error("store {store} does not hold a {wanted}")]
    StoreHoldsOther {
        /// The store.
        store: String,
        /// What was asked for.
        wanted: &'static str,
    },
    /// A strict `suppress` buffer is full.
    #[error("{node} buffer exceeded its max capacity: {records} records, {bytes} bytes")]
    BufferFull {
        /// The `suppress` operator.
        node: String,
        /// Records in the buffer.
        records: usize,
        /// Their size in bytes.
        bytes: usize,
    },
    /// A table's row reached an operator without a key.
    #[error("{0} received a record with a null key")]
    NullKey(String),
    /// A join with a grace period cannot hold a record without a key back.
    #[error("{0} cannot buffer a record with a null key")]
    UnbufferedNullKey(String),
    /// A record has no valid timestamp, and the timestamp extractor does not accept that.
    #[error(
        "record has invalid timestamp {0}; choose another timestamp extractor to skip or fix it"
    )]
    InvalidTimestamp(i64),
    /// A record was forwarded to a child that does not exist.
    #[error("{node} has no child {child}")]
    UnknownChild {
        /// The processor.
        node: String,
        /// The child it named.
        child: String,
    },
    /// A partitioner needs the partition count of a topic that did not exist when the task started.
    #[error(
        "topic {0} has a partitioner but does not exist: create it before the application starts"
    )]
    UnknownSinkTopic(String),
    /// Stored bytes are damaged or of a newer version.
    #[error("{0}")]
    Corrupt(String),
    /// A store cannot take this record.
    #[error("{0}")]
    Unstorable(String),
    /// The disk of a persistent store failed.
    #[error("store failed: {0}")]
    Storage(String),
}

/// Why a store could not be read or written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// Its files failed.
    #[error("{0}")]
    Disk(String),
    /// A key of this size does not fit a store on disk.
    #[error(
        "a key of {0} bytes exceeds the limit of {KEY_BYTES_MAX} for persistent stores; use an in-memory store"
    )]
    KeyTooLong(usize),
}

/// Where the record that caused an error came from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordOrigin {
    /// The topic it was read from.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
}

/// A task failed: the error names the node and the record.
#[derive(Debug)]
pub struct TaskError {
    /// The task, as in `0_1`.
    pub task: String,
    /// The node that failed; `None` if the record did not get into the topology.
    pub node: Option<String>,
    /// The record; `None` below a punctuator.
    pub origin: Option<RecordOrigin>,
    /// What happened.
    pub cause: BoxError,
}

impl fmt::Display for TaskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "task {} failed", self.task)?;
        if let Some(node) = &self.node {
            write!(f, " in {node}")?;
        }
        if let Some(RecordOrigin {
            topic,
            partition,
            offset,
        }) = &self.origin
        {
            write!(f, " at record {topic}-{partition}@{offset}")?;
        }
        write!(f, ": {}", self.cause)
    }
}

impl Error for TaskError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&*self.cause)
    }
}

/// An error on its way up from a processor. Any error turns into one with `?`; the processing error
/// handler decides what becomes of it.
pub struct ProcessError(Box<ErrorOrigin>);

pub(crate) enum ErrorOrigin {
    /// No handler has seen this error yet. The first field is the name of its type.
    Here(&'static str, BoxError),
    /// A handler decided to fail the task.
    Fatal(TaskError),
}

impl ProcessError {
    pub(crate) fn fatal(error: TaskError) -> Self {
        Self(Box::new(ErrorOrigin::Fatal(error)))
    }

    /// An error that is already boxed.
    pub fn from_boxed(error: BoxError) -> Self {
        Self(Box::new(ErrorOrigin::Here("error", error)))
    }

    /// An error that `?` cannot convert, because it is no [`Error`]: an `anyhow::Error`, a [`BoxError`] or a text.
    ///
    /// ```
    /// # use klamm_streams::{BoxError, ProcessError, ProcessResult};
    /// fn look_up() -> Result<i64, BoxError> {
    ///     Err("no such customer".into())
    /// }
    /// let result: ProcessResult<i64> = look_up().map_err(ProcessError::other);
    /// assert_eq!(result.unwrap_err().to_string(), "no such customer");
    /// ```
    pub fn other(error: impl Into<BoxError>) -> Self {
        Self::from_boxed(error.into())
    }

    pub(crate) fn into_raised(self) -> ErrorOrigin {
        *self.0
    }
}

impl fmt::Debug for ProcessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for ProcessError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &*self.0 {
            ErrorOrigin::Here(_, error) => write!(f, "{error}"),
            ErrorOrigin::Fatal(error) => write!(f, "{error}"),
        }
    }
}

// A bound of `Into<BoxError>` would also take anyhow's errors, but could conflict with conversions that programs
// have written against the released one.
impl<E: Error + Send + Sync + 'static> From<E> for ProcessError {
    fn from(error: E) -> Self {
        Self(Box::new(ErrorOrigin::Here(
            std::any::type_name::<E>(),
            Box::new(error),
        )))
    }
}

/// The result of a processor, or of the closure of a `try_` operator.
pub type ProcessResult<T = ()> = Result<T, ProcessError>;

/// Returns the text that a panic was raised with.
pub(crate) fn panic_message(panic: &(dyn std::any::Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied())
        .unwrap_or("no message")
}
