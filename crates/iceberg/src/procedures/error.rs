//! Why a table was not changed. The texts name no command or flag; the caller adds its own advice.

use klamm_client::AdminError;

use super::connectors::STOP_WAIT;

/// The failure of a procedure on a table.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to the Connect worker failed, with this error of the [`ConnectApi`](super::ConnectApi).
    #[error(transparent)]
    Worker(Box<dyn std::error::Error + Send + Sync>),
    /// A request to the cluster failed.
    #[error(transparent)]
    Cluster(#[from] klamm_backlog::Error),
    /// The catalog or the table's store failed.
    #[error(transparent)]
    Catalog(#[from] klamm_connect_api::Error),
    /// This is neither a topic with a table, nor a table.
    #[error("{0} has no table")]
    NoTable(String),
    /// No single connector belongs to this topic or table alone.
    #[error("{0} is written by several connectors, or shares its connector with other tables")]
    SeveralConnectors(String),
    /// A second connector writes the table.
    #[error("the connector {connector} writes the table {table} too; delete it first")]
    SharedTable {
        /// The second connector.
        connector: String,
        /// The table.
        table: String,
    },
    /// This connector still has tasks.
    #[error("the connector {0} has not stopped within {STOP_WAIT:?}")]
    NotStopped(String),
    /// This connector's table cannot be rebuilt.
    #[error(
        "the table cannot be rebuilt, because the connector {0} is itself a rebuild or subscribes to a topic \
        pattern"
    )]
    NotRebuildable(String),
    /// This setting says which table is meant, and the rebuild's settings have another value.
    #[error("a rebuild cannot change {0}")]
    FixedSetting(&'static str),
    /// The table has records of a second topic.
    #[error("the table {table} has records of {topic} too, which a rebuild would lose")]
    SecondTopic {
        /// The table.
        table: String,
        /// The second topic.
        topic: String,
    },
    /// The rebuild is to begin at an offset or in a partition that the topic does not have.
    #[error("offset {offset} of partition {partition} is beyond the end of {topic}")]
    BeyondEnd {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The offset that was asked for.
        offset: i64,
    },
    /// The new table would have no rows of this topic.
    #[error("{0} has no records to build a table from")]
    NoRecords(String),
    /// Records that the new table is to have were deleted.
    #[error(
        "{topic}-{partition} begins at offset {start}, so the new table would lack the earlier records"
    )]
    MissingRecords {
        /// The topic.
        topic: String,
        /// The first partition that lacks records.
        partition: i32,
        /// Its log start offset.
        start: i64,
    },
    /// The new table's connector has failed, or commits nothing any more.
    #[error(
        "the rebuild of {table} has stalled with {left} offsets to go{}",
        .problem.iter().map(|problem| format!(": {problem}")).collect::<String>()
    )]
    Stalled {
        /// The new table.
        table: String,
        /// The offsets that it lacks.
        left: i64,
        /// The error in its connector's status.
        problem: Option<String>,
    },
    /// A rebuild has begun and failed. The old table is still written, and the new one is left over.
    #[error("{table} was not replaced: {source}")]
    NotReplaced {
        /// The old table.
        table: String,
        /// The new table.
        successor: String,
        /// The failure.
        source: Box<Error>,
    },
}

impl From<AdminError> for Error {
    fn from(error: AdminError) -> Self {
        Self::Cluster(error.into())
    }
}

impl From<klamm_client::RequestError> for Error {
    fn from(error: klamm_client::RequestError) -> Self {
        Self::Cluster(error.into())
    }
}
