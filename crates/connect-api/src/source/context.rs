//! The contexts through which source connectors and their tasks call Connect.

use std::future::Future;
use std::sync::Arc;

use futures_util::future::{BoxFuture, try_join_all};
use parking_lot::Mutex;

use super::coverage::WrittenTopics;
use super::gauges::SourceGauges;
use super::headers::CommonHeaders;
use super::sweep::SweepOutcomes;
use super::verification::CopyVerifier;
use crate::connector_events::ConnectorEvents;
use crate::data::Map;
use crate::{Error, Warnings};

type Lookup = dyn Fn(Vec<Map>) -> BoxFuture<'static, Result<Vec<Option<Map>>, Error>> + Send + Sync;

/// Reads the stored source offsets of a connector.
#[derive(Clone)]
pub struct OffsetReader(Arc<Lookup>);

impl OffsetReader {
    /// Returns a reader that looks up each offset with this function.
    pub fn new<F>(lookup: impl Fn(Map) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Option<Map>, Error>> + Send + 'static,
    {
        Self(Arc::new(move |partitions| {
            Box::pin(try_join_all(partitions.into_iter().map(&lookup)))
        }))
    }

    #[doc(hidden)]
    pub fn of_many(lookup: Arc<Lookup>) -> Self {
        Self(lookup)
    }

    /// Returns a reader that has only these offsets, for tests of connectors.
    pub fn fixed(offsets: impl IntoIterator<Item = (Map, Map)>) -> Self {
        let offsets: Arc<Vec<(Map, Map)>> = Arc::new(offsets.into_iter().collect());
        Self::new(move |partition| {
            let found = offsets
                .iter()
                .find(|(known, _)| *known == partition)
                .map(|(_, offset)| offset.clone());
            async { Ok(found) }
        })
    }

    /// Returns the offset at which to resume in this part of the source; `None` if it was never
    /// read.
    pub async fn offset(&self, partition: &Map) -> Result<Option<Map>, Error> {
        Ok((self.0)(vec![partition.clone()]).await?.pop().flatten())
    }
}

/// Connect's side of a source connector. Cheap to clone.
#[derive(Clone)]
pub struct SourceConnectorContext {
    events: ConnectorEvents,
    offsets: OffsetReader,
}

impl SourceConnectorContext {
    /// Returns a context whose requests nobody answers, for tests of connectors.
    pub fn detached(offsets: OffsetReader) -> Self {
        Self::new(ConnectorEvents::default(), offsets)
    }

    #[doc(hidden)]
    pub fn new(events: ConnectorEvents, offsets: OffsetReader) -> Self {
        Self { events, offsets }
    }

    /// Asks Connect to call `task_configs` again because the source has changed.
    pub fn request_task_reconfiguration(&self) {
        self.events.request_task_reconfiguration();
    }

    /// Reports that the connector cannot continue: its status becomes FAILED.
    pub fn raise_error(&self, error: Error) {
        self.events.raise_error(error);
    }

    /// Returns the stored offsets of all tasks.
    pub fn offsets(&self) -> &OffsetReader {
        &self.offsets
    }
}

/// Connect's side of a source task. Cheap to clone.
#[derive(Clone)]
pub struct SourceTaskContext {
    offsets: OffsetReader,
    transactions: Option<TransactionContext>,
    connector: Arc<str>,
    task: usize,
    warnings: Warnings,
    common_headers: CommonHeaders,
    gauges: SourceGauges,
    sweeps: SweepOutcomes,
    topics: WrittenTopics,
    verifier: Option<CopyVerifier>,
}

impl SourceTaskContext {
    /// Returns a context without transactions, for tests of connectors.
    pub fn detached(offsets: OffsetReader) -> Self {
        Self::new("test", 0, offsets, None)
    }

    #[doc(hidden)]
    pub fn new(
        connector: &str,
        task: usize,
        offsets: OffsetReader,
        transactions: Option<TransactionContext>,
    ) -> Self {
        Self {
            offsets,
            transactions,
            connector: connector.into(),
            task,
            warnings: Warnings::default(),
            common_headers: CommonHeaders::default(),
            gauges: SourceGauges::default(),
            sweeps: SweepOutcomes::default(),
            topics: WrittenTopics::default(),
            verifier: None,
        }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn with_gauges(self, gauges: SourceGauges) -> Self {
        Self { gauges, ..self }
    }

    #[doc(hidden)]
    #[must_use]
    pub fn with_verifier(self, verifier: Option<CopyVerifier>) -> Self {
        Self { verifier, ..self }
    }

    #[doc(hidden)]
    pub fn verifier(&self) -> Option<&CopyVerifier> {
        self.verifier.as_ref()
    }

    #[doc(hidden)]
    pub fn gauges(&self) -> &SourceGauges {
        &self.gauges
    }

    #[doc(hidden)]
    pub fn offset_reader(&self) -> &OffsetReader {
        &self.offsets
    }

    #[doc(hidden)]
    pub fn sweeps(&self) -> &SweepOutcomes {
        &self.sweeps
    }

    #[doc(hidden)]
    pub fn written_topics(&self) -> &WrittenTopics {
        &self.topics
    }

    /// Returns the offset at which to resume in this part of the source; `None` if it was never
    /// read.
    pub async fn offset(&self, partition: &Map) -> Result<Option<Map>, Error> {
        self.offsets.offset(partition).await
    }

    /// Returns the offsets of many parts, in their order. It asks the cluster only once.
    pub async fn offsets(&self, partitions: Vec<Map>) -> Result<Vec<Option<Map>>, Error> {
        (self.offsets.0)(partitions).await
    }

    /// Returns the handle that ends transactions. It exists only with exactly-once delivery and
    /// `transaction.boundary=connector`.
    pub fn transactions(&self) -> Option<&TransactionContext> {
        self.transactions.as_ref()
    }

    /// Returns the warnings in the task's status.
    pub fn warnings(&self) -> &Warnings {
        &self.warnings
    }

    #[doc(hidden)]
    pub fn common_headers(&self) -> &CommonHeaders {
        &self.common_headers
    }

    /// Returns the connector's name.
    pub fn connector(&self) -> &str {
        &self.connector
    }

    /// Returns the task's number among those of its connector.
    pub fn task(&self) -> usize {
        self.task
    }
}

/// Lets a task decide where its transactions end.
#[derive(Clone, Default)]
pub struct TransactionContext(Arc<Mutex<Option<Boundary>>>);

/// How the running transaction is to end after the batch that `poll` returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Boundary {
    Commit,
    Abort,
}

impl TransactionContext {
    /// Commits the running transaction after the records that the running `poll` returns.
    pub fn commit(&self) {
        self.end(Boundary::Commit);
    }

    /// Drops all records of the running transaction, those that the running `poll` returns included.
    pub fn abort(&self) {
        self.end(Boundary::Abort);
    }

    fn end(&self, boundary: Boundary) {
        *self.0.lock() = Some(boundary);
    }

    #[doc(hidden)]
    pub fn take(&self) -> Option<Boundary> {
        self.0.lock().take()
    }
}
