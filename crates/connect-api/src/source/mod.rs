//! Source connectors: they bring records into topics.

pub(crate) mod batch;
pub(crate) mod context;
pub(crate) mod coverage;
pub(crate) mod gauges;
pub(crate) mod headers;
mod reader;
pub(crate) mod sweep;
pub(crate) mod verification;

use std::future::Future;
use std::sync::Arc;

pub use self::batch::Copied;
pub use self::context::{
    OffsetReader, SourceConnectorContext, SourceTaskContext, TransactionContext,
};
pub use self::reader::{Outbox, Reader, ReaderConnector, ReaderTask};
use crate::config::{Config, ConfigDef, Report, Settings};
use crate::data::Map;
use crate::{Error, MetricSource, Problem, SourceRecord, TopicPartition};

/// A source connector: it divides the work among tasks, which do it.
///
/// Most sources are easier to write as a [`Reader`]. Methods may be written as `async fn`.
pub trait SourceConnector: Sized + Send + Sync + 'static {
    /// Reads the source.
    type Task: SourceTask;

    /// Returns the settings that the connector accepts, besides those that Connect has for every
    /// connector.
    fn config() -> ConfigDef;

    /// Starts the connector with settings that passed validation. It may watch its source in the background
    /// and ask for new task settings through the context.
    fn start(
        config: Config,
        context: SourceConnectorContext,
    ) -> impl Future<Output = Result<Self, Error>> + Send;

    /// Returns the settings of each task, for at most `max_tasks` tasks.
    fn task_configs(
        &self,
        max_tasks: usize,
    ) -> impl Future<Output = Result<Vec<Settings>, Error>> + Send;

    /// Stops what `start` began.
    fn stop(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Adds problems that no single setting shows to the report, such as a contradiction or an
    /// unreachable server.
    fn validate(_config: &Settings, _report: &mut Report) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Inspects the other system for `klamm connect validate`, and changes nothing there.
    fn check(_config: Config) -> impl Future<Output = Result<Vec<Problem>, Error>> + Send {
        async { Ok(Vec::new()) }
    }

    /// Whether every record can be delivered exactly once with these settings: its source offsets
    /// say exactly where to resume. `None` means that the connector does not know.
    fn exactly_once_support(_config: &Settings) -> Option<bool> {
        None
    }

    /// Whether tasks can say where transactions begin and end (`transaction.boundary=connector`).
    fn can_define_transaction_boundaries(_config: &Settings) -> bool {
        false
    }

    /// Checks offsets that a user wants to set (`None` is a reset), and makes the changes that this
    /// needs in the source. Returns whether the connector knows that the offsets are right.
    fn alter_offsets(
        _config: &Settings,
        _offsets: &[(Map, Option<Map>)],
    ) -> impl Future<Output = Result<bool, Error>> + Send {
        async { Ok(false) }
    }
}

/// A task of a source connector.
pub trait SourceTask: Sized + Send + 'static {
    /// Opens the source where the last run stopped, which [`SourceTaskContext::offset`] tells.
    fn start(
        config: Config,
        context: SourceTaskContext,
    ) -> impl Future<Output = Result<Self, Error>> + Send;

    /// Waits for the next records and returns them. An empty list is fine too.
    ///
    /// It has to be cancel safe: the future is dropped when the task is paused or stopped, and when earlier
    /// records are acknowledged or due for a commit. So keep records that were taken from the source in
    /// `self` across an `await`.
    fn poll(&mut self) -> impl Future<Output = Result<Vec<SourceRecord>, Error>> + Send;

    /// Called once a record is in its topic, or was dropped or skipped (`None`). Calls come in the
    /// order of `poll`, and the record has only its source partition and offset left.
    fn commit_record(&mut self, _record: &SourceRecord, _delivered: Option<RecordMetadata>) {}

    /// Like `commit_record`, for the records of batches that were fetched from a partition. Dropped
    /// and skipped ones are left out.
    fn commit_copies(&mut self, _from: &TopicPartition, _copies: &[Copied]) {}

    /// Returns the task's own metrics for `/metrics`. It is called once, after `start`.
    fn metrics(&self) -> Option<Arc<dyn MetricSource>> {
        None
    }

    /// Called once the offsets of all records that `commit_record` has got are stored. The source
    /// may forget these records.
    fn commit(&mut self) -> impl Future<Output = Result<(), Error>> + Send {
        async { Ok(()) }
    }

    /// Closes the source.
    fn stop(&mut self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// Where a record was stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordMetadata {
    /// Its partition.
    pub partition: i32,
    /// Its offset, if the broker told it.
    pub offset: Option<i64>,
    /// Its timestamp in milliseconds.
    pub timestamp_ms: i64,
}
