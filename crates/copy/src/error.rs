//! Why a copy fails, or does not begin.

use std::fmt::Display;

use klamm_client::{AdminError, ConsumeError, ErrorCode, RecordError, Refusal, TopicPartition};

use crate::Options;

/// The failure of a copy.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A request to one of the clusters failed, or was rejected.
    #[error(transparent)]
    Cluster(#[from] klamm_backlog::Error),
    /// The source cannot be read.
    #[error(transparent)]
    Consume(ConsumeError),
    /// The caller's filter has no verdict on a record.
    #[error(transparent)]
    Filter(Box<dyn std::error::Error + Send + Sync>),
    /// Source and target are the topic with this name.
    #[error("{0} cannot be copied into itself")]
    IntoItself(String),
    /// The copy would be wrong in these ways, so nothing was written.
    #[error("nothing is copied:{}", listed(.0))]
    Risks(Vec<Risk>),
    /// The copy has ended after its first write.
    #[error("{source}; the copy is incomplete, and {target} has acknowledged {}", records(*.copied))]
    Incomplete {
        /// What has ended it.
        source: Box<Error>,
        /// The target's name.
        target: String,
        /// The records that the target has.
        copied: u64,
    },
    /// Any other failure, as a sentence with its remedy.
    #[error("{0}")]
    Failed(String),
}

/// A way in which a copy is known to differ from its source.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Risk {
    /// The target would not get or keep the records as the source has them. The text says why, and what avoids it.
    #[error("{0}")]
    DataLoss(String),
    /// The timestamps of some keys do not say which of their partitions has the later record.
    #[error(
        "the order of {} is unknown, because the source has records for them in several partitions with equal or \
         conflicting timestamps, as at {place}; old values and deleted keys could come back",
        keys(*.count)
    )]
    UnorderedKeys {
        /// The number of such keys.
        count: u64,
        /// The position of one such record.
        place: String,
    },
    /// Keys may be in several partitions, and their order could not be checked.
    #[error(
        "the source may have records with the same key in several partitions, and their order could not be verified"
    )]
    UnverifiedOrder,
    /// The compacted target has its keys in other partitions than the copy would use.
    #[error(
        "the target has its keys in other partitions than the copy would use, so compaction could not remove old \
         values and deleted keys"
    )]
    SplitKeys,
    /// A filter leaves this many keys of a compacted topic with an outdated value.
    #[error("the copy has an old value for {}, whose latest value does not pass the filter", keys(*.0))]
    StaleValues(u64),
}

impl Risk {
    pub(crate) fn is_accepted(&self, options: &Options) -> bool {
        match self {
            Self::DataLoss(_) => options.allows_data_loss,
            Self::UnorderedKeys { .. } | Self::UnverifiedOrder | Self::SplitKeys => {
                options.allows_reordering
            }
            Self::StaleValues(_) => options.allows_stale_values,
        }
    }

    pub(crate) fn flag(&self) -> &'static str {
        match self {
            Self::DataLoss(_) => "--allow-data-loss",
            Self::UnorderedKeys { .. } | Self::UnverifiedOrder | Self::SplitKeys => {
                "--allow-reordering"
            }
            Self::StaleValues(_) => "--allow-stale-values",
        }
    }
}

impl Error {
    pub(crate) fn failed(reason: impl Display) -> Self {
        Self::Failed(reason.to_string())
    }

    pub(crate) fn refused(item: String, refusal: Refusal) -> Self {
        Self::Cluster(klamm_backlog::Error::Refused(vec![(item, refusal)]))
    }

    pub(crate) fn damaged(partition: &TopicPartition, error: &RecordError) -> Self {
        Self::Failed(format!("{partition}: a batch cannot be read: {error}"))
    }
}

impl From<AdminError> for Error {
    fn from(error: AdminError) -> Self {
        Self::Cluster(error.into())
    }
}

impl From<ConsumeError> for Error {
    fn from(error: ConsumeError) -> Self {
        match error {
            ConsumeError::NoOffset { partition }
            | ConsumeError::Partition {
                partition,
                code: ErrorCode::OFFSET_OUT_OF_RANGE,
            } => Self::Failed(format!(
                "{partition}: records were deleted before they were copied; use a later --from to stay \
                 ahead of retention"
            )),
            other => Self::Consume(other),
        }
    }
}

/// Adds what was being done to an error, as `what: error`.
pub(crate) trait Context<T> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T, Error>;
}

impl<T, E: Display> Context<T> for Result<T, E> {
    fn context(self, what: impl FnOnce() -> String) -> Result<T, Error> {
        self.map_err(|error| Error::Failed(format!("{}: {error}", what())))
    }
}

fn listed(risks: &[Risk]) -> String {
    let lines = risks
        .iter()
        .map(|risk| format!("\n  {risk}. To accept that, add {}", risk.flag()));
    lines.collect()
}

fn keys(count: u64) -> String {
    format!("{count} key{}", if count == 1 { "" } else { "s" })
}

fn records(count: u64) -> String {
    format!("{count} record{}", if count == 1 { "" } else { "s" })
}
