//! The work that a client has left undone when it was closed with a time limit.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::error::RequestError;
use crate::topic_partition::TopicPartition;

type Cause = Arc<dyn std::error::Error + Send + Sync>;

/// The client is closed, but has not delivered or committed everything.
#[derive(Debug, Clone)]
pub struct CloseError {
    unacknowledged: usize,
    uncommitted: BTreeMap<TopicPartition, i64>,
    /// The time limit, if it was exceeded.
    pub(crate) patience: Option<Duration>,
    pub(crate) cause: Option<Cause>,
}

impl CloseError {
    /// Returns the number of records that still waited for their acknowledgement. Some of a producer's may be in
    /// the log. Those of [`Partitions`](crate::Partitions) are delivered again.
    pub fn unacknowledged_records(&self) -> usize {
        self.unacknowledged
    }

    /// Returns the offsets that were to be committed. Their records may be delivered again.
    pub fn uncommitted_offsets(&self) -> &BTreeMap<TopicPartition, i64> {
        &self.uncommitted
    }

    fn new(
        patience: Option<Duration>,
        cause: Option<impl std::error::Error + Send + Sync + 'static>,
    ) -> Self {
        let cause = cause.map(|cause| -> Cause { Arc::new(cause) });
        Self {
            unacknowledged: 0,
            uncommitted: BTreeMap::new(),
            patience,
            cause,
        }
    }

    pub(crate) fn caused_by(cause: impl std::error::Error + Send + Sync + 'static) -> Self {
        Self::new(None, Some(cause))
    }

    pub(crate) fn timed_out(patience: Duration, last: Option<RequestError>) -> Self {
        Self::new(Some(patience), last)
    }

    pub(crate) fn unacknowledged(
        records: usize,
        patience: Duration,
        last: Option<RequestError>,
    ) -> Self {
        Self {
            unacknowledged: records,
            ..Self::new(Some(patience), last)
        }
    }

    pub(crate) fn with_unacknowledged(self, records: usize) -> Self {
        Self {
            unacknowledged: records,
            ..self
        }
    }

    pub(crate) fn commit_failed(
        offsets: BTreeMap<TopicPartition, i64>,
        cause: impl std::error::Error + Send + Sync + 'static,
    ) -> Self {
        Self {
            uncommitted: offsets,
            ..Self::new(None, Some(cause))
        }
    }

    pub(crate) fn commit_timed_out(
        offsets: BTreeMap<TopicPartition, i64>,
        patience: Duration,
        last: Option<RequestError>,
    ) -> Self {
        Self {
            uncommitted: offsets,
            ..Self::new(Some(patience), last)
        }
    }
}

impl fmt::Display for CloseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "closed")?;
        if let Some(patience) = self.patience {
            write!(f, " after {patience:?}")?;
        }
        if self.unacknowledged > 0 {
            write!(f, " with {} unacknowledged record(s)", self.unacknowledged)?;
        } else if self.uncommitted.is_empty() {
            write!(f, " with unfinished work")?;
        }

        for (index, (partition, offset)) in self.uncommitted.iter().enumerate() {
            write!(
                f,
                "{} {partition} at {offset}",
                if index == 0 {
                    " without committing"
                } else {
                    ","
                }
            )?;
        }

        if let Some(cause) = &self.cause {
            write!(f, ": {cause}")?;
        }
        Ok(())
    }
}

impl std::error::Error for CloseError {}
