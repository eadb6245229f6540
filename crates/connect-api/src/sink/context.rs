//! The contexts through which sink connectors and their tasks call Connect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use klamm_client::{Admin, GroupOffset, IsolationLevel, OffsetSpec, TopicPartition};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::{Offsets, lost_starts};
use crate::connector_events::ConnectorEvents;
use crate::wording::{at_offset, record_cannot_be};
use crate::{Context, Error, SinkRecord, Warnings};

/// Connect's side of a sink connector. Cheap to clone.
#[derive(Clone, Default)]
pub struct SinkConnectorContext(ConnectorEvents);

impl SinkConnectorContext {
    /// Returns a context whose requests nobody answers, for tests of connectors.
    pub fn detached() -> Self {
        Self::default()
    }

    #[doc(hidden)]
    pub fn new(events: ConnectorEvents) -> Self {
        Self(events)
    }

    /// Asks Connect to call `task_configs` again.
    pub fn request_task_reconfiguration(&self) {
        self.0.request_task_reconfiguration();
    }

    /// Reports that the connector cannot continue: its status becomes FAILED.
    pub fn raise_error(&self, error: Error) {
        self.0.raise_error(error);
    }
}

/// Connect's side of a sink task. Cheap to clone.
#[derive(Clone)]
pub struct SinkTaskContext {
    wishes: Arc<Mutex<Wishes>>,
    errant: Option<ErrantRecordReporter>,
    connector: Arc<str>,
    task: usize,
    warnings: Warnings,
    /// `None` while there is no consumer.
    group: Arc<Mutex<Option<GroupClient>>>,
    offset_metadata: Arc<Mutex<&'static str>>,
}

/// The task's consumer group, and an admin client that shares the consumer's connections.
#[derive(Clone)]
struct GroupClient {
    id: String,
    admin: Admin,
}

/// A task's requests to its consumer. The worker carries them out after each call of the task.
#[derive(Debug, Default)]
#[allow(missing_docs)]
pub struct Wishes {
    pub assignment: BTreeSet<TopicPartition>,
    pub seek: Offsets,
    pub pause: BTreeSet<TopicPartition>,
    pub is_commit_due: bool,
    pub retry_after: Option<Duration>,
    pub topic_ids: BTreeMap<Arc<str>, String>,
    pub keeps_offsets: bool,
    /// Partitions that are to be read from their first record.
    pub seek_start: BTreeSet<TopicPartition>,
    pub positions: Offsets,
    pub high_watermarks: Offsets,
    pub facts: Option<serde_json::Value>,
    /// `None` without a worker. It is closed between the calls of `put`.
    pub questions: Option<mpsc::UnboundedSender<Question>>,
}

/// A question that the worker answers while the task waits in `put`.
#[derive(Debug)]
pub enum Question {
    /// See [`SinkTaskContext::confirm_assignment`].
    Assignment(oneshot::Sender<Result<(), Error>>),
    /// See [`SinkTaskContext::end_offset`].
    End(TopicPartition, oneshot::Sender<Result<i64, Error>>),
    /// See [`SinkTaskContext::committed_offsets`].
    Committed(Vec<TopicPartition>, oneshot::Sender<Result<Offsets, Error>>),
    /// See [`SinkTaskContext::epoch_ends`].
    EpochEnds(
        BTreeMap<TopicPartition, i32>,
        oneshot::Sender<Result<Offsets, Error>>,
    ),
    /// See [`SinkTaskContext::tombstone_retention`].
    TombstoneRetention(Arc<str>, oneshot::Sender<Result<Option<Duration>, Error>>),
}

impl SinkTaskContext {
    /// Returns a context without a consumer behind it, for tests of connectors.
    pub fn detached() -> Self {
        Self::new("test", 0, None)
    }

    #[doc(hidden)]
    pub fn new(connector: &str, task: usize, errant: Option<ErrantRecordReporter>) -> Self {
        Self {
            wishes: Arc::default(),
            errant,
            connector: connector.into(),
            task,
            warnings: Warnings::default(),
            group: Arc::default(),
            offset_metadata: Arc::default(),
        }
    }

    /// Returns the reporter for single bad records, so that the task can continue without them.
    /// `None` if the connector has neither a dead-letter queue nor `errors.log.enable`: then the
    /// task has to fail.
    pub fn errant_records(&self) -> Option<&ErrantRecordReporter> {
        self.errant.as_ref()
    }

    /// Reports a bad record to [`SinkTaskContext::errant_records`]. Without a reporter, or if the connector
    /// tolerates no errors, it returns the error that the task has to fail with.
    pub async fn reject(&self, record: &SinkRecord, error: Error) -> Result<(), Error> {
        match self.errant_records() {
            Some(reporter) => reporter.report(record.clone(), error).await,
            None => Err(Error::data(record_cannot_be(
                at_offset(record.offset, record.origin()),
                format!(
                    "written: {error}. To continue without such records, set errors.tolerance=all and \
                     errors.deadletterqueue.topic.name"
                ),
            ))),
        }
    }

    /// Continues reading at these offsets after the running call.
    pub fn seek(&self, offsets: impl IntoIterator<Item = (TopicPartition, i64)>) {
        self.wishes.lock().seek.extend(offsets);
    }

    /// Reads these partitions from their first record after the running call.
    pub fn seek_to_start(&self, partitions: &[TopicPartition]) {
        self.wishes
            .lock()
            .seek_start
            .extend(partitions.iter().cloned());
    }

    /// Declares that the sink stores its offsets with its data, to write each record exactly once. It works
    /// only within `start`.
    ///
    /// The task then gets no records of aborted transactions, whatever `isolation.level` says. It fails if it
    /// seeks to an offset that its partition does not have, whatever `auto.offset.reset` says.
    pub fn keep_offsets(&self) {
        self.wishes.lock().keeps_offsets = true;
    }

    /// Returns the offset after all records that `put` has been given, the running call included.
    /// It also passes transaction markers and records that were dropped or skipped. `None` without
    /// [`keep_offsets`](Self::keep_offsets), and until the offset is known.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.wishes.lock().positions.get(partition).copied()
    }

    /// Returns a partition's high watermark as the last fetch told it. `None` without
    /// [`keep_offsets`](Self::keep_offsets), and before the first fetch.
    pub fn high_watermark(&self, partition: &TopicPartition) -> Option<i64> {
        self.wishes.lock().high_watermarks.get(partition).copied()
    }

    /// Sets the member `facts` of the task's status. Each change is a record of the status topic, so they
    /// should be small and change at most every few seconds.
    pub fn set_facts(&self, facts: serde_json::Value) {
        self.wishes.lock().facts = Some(facts);
    }

    /// Asks for a commit soon, instead of at the next interval.
    pub fn request_commit(&self) {
        self.wishes.lock().is_commit_due = true;
    }

    /// Sets the delay before `put` is called again if it now returns a retriable error.
    pub fn retry_after(&self, delay: Duration) {
        self.wishes.lock().retry_after = Some(delay);
    }

    /// Stops reading these partitions until [`SinkTaskContext::resume`].
    pub fn pause(&self, partitions: &[TopicPartition]) {
        self.wishes.lock().pause.extend(partitions.iter().cloned());
    }

    /// Resumes reading these partitions.
    pub fn resume(&self, partitions: &[TopicPartition]) {
        self.wishes
            .lock()
            .pause
            .retain(|partition| !partitions.contains(partition));
    }

    /// Returns the partitions that are assigned to this task now.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.wishes.lock().assignment.iter().cloned().collect()
    }

    /// Asks the group's coordinator whether the task still has its partitions. A worker that was paused does not
    /// know by itself that another has taken them.
    ///
    /// To fence such a worker, first take the locks or versions that make a write lose against any later one, then
    /// call this, and then commit. The next owner of the partitions can only begin after the answer.
    ///
    /// # Errors
    ///
    /// A retriable one if the partitions are lost or the coordinator is unavailable. It works only
    /// within `put`, and always succeeds in a [detached](Self::detached) context.
    pub async fn confirm_assignment(&self) -> Result<(), Error> {
        self.ask(Question::Assignment).await.map(drop)
    }

    /// Asks a partition's leader for the offset after its last record. It works only within `put`,
    /// and returns `None` in a [detached](Self::detached) context.
    pub async fn end_offset(&self, partition: &TopicPartition) -> Result<Option<i64>, Error> {
        self.ask(|reply| Question::End(partition.clone(), reply))
            .await
    }

    /// Returns a partition's log start offset; `None` in a [detached](Self::detached) context.
    #[doc(hidden)]
    pub async fn start_offset(&self, partition: &TopicPartition) -> Result<Option<i64>, Error> {
        let Some(group) = self.group.lock().clone() else {
            return Ok(None);
        };
        let failed = format!("could not look up the start offset of {partition}");
        let specs = BTreeMap::from([(partition.clone(), OffsetSpec::Earliest)]);
        let listed = group
            .admin
            .list_offsets(&specs, IsolationLevel::ReadUncommitted)
            .await
            .retriable(&failed)?;
        listed
            .into_iter()
            .find_map(|(_, listed)| listed.ok()?.offset)
            .ok_or_else(|| Error::retriable(failed))
            .map(Some)
    }

    /// Sets the metadata that the worker commits with each offset.
    #[doc(hidden)]
    pub fn set_offset_metadata(&self, metadata: &'static str) {
        *self.offset_metadata.lock() = metadata;
    }

    #[doc(hidden)]
    pub fn offset_metadata(&self) -> &'static str {
        *self.offset_metadata.lock()
    }

    /// Returns a partition's committed offset with its metadata.
    #[doc(hidden)]
    pub async fn committed_offset(
        &self,
        partition: &TopicPartition,
    ) -> Result<Option<GroupOffset>, Error> {
        let Some(group) = self.group.lock().clone() else {
            return Ok(None);
        };
        let mut offsets = group
            .admin
            .list_group_offsets(&group.id, Some(std::slice::from_ref(partition)))
            .await
            .retriable("could not look up the group's offset")?;
        Ok(offsets.remove(partition))
    }

    /// Asks the group's coordinator for the offsets that the connector has committed. It works only within `put`,
    /// and returns none in a [detached](Self::detached) context.
    pub async fn committed_offsets(&self, partitions: &[TopicPartition]) -> Result<Offsets, Error> {
        self.ask(|reply| Question::Committed(partitions.to_vec(), reply))
            .await
            .map(Option::unwrap_or_default)
    }

    /// Asks the leaders where these [leader epochs](SinkRecord::leader_epoch) end. If a record's epoch ends at or
    /// before its offset, the log was cut there and has lost the record. A partition whose leader does not know
    /// the epoch is left out. It works only within `put`, and returns none in a [detached](Self::detached) context.
    pub async fn epoch_ends(
        &self,
        epochs: BTreeMap<TopicPartition, i32>,
    ) -> Result<Offsets, Error> {
        self.ask(|reply| Question::EpochEnds(epochs, reply))
            .await
            .map(Option::unwrap_or_default)
    }

    /// Asks how long a topic keeps its tombstones; `None` if it is not compacted. It works only within `put`.
    #[doc(hidden)]
    pub async fn tombstone_retention(&self, topic: &str) -> Result<Option<Duration>, Error> {
        self.ask(|reply| Question::TombstoneRetention(topic.into(), reply))
            .await
            .map(Option::flatten)
    }

    /// Returns the start of each of these partitions whose first records retention has deleted. It
    /// returns none before the task's partitions are opened, and in a [detached](Self::detached) context.
    #[doc(hidden)]
    pub async fn lost_starts(&self, partitions: &[TopicPartition]) -> Result<Offsets, Error> {
        let group = self.group.lock().clone();
        match group {
            Some(group) if !partitions.is_empty() => {
                lost_starts::find(&group.admin, partitions).await
            }
            _ => Ok(Offsets::new()),
        }
    }

    #[doc(hidden)]
    pub fn set_group(&self, id: String, admin: Admin) {
        *self.group.lock() = Some(GroupClient { id, admin });
    }

    async fn ask<T>(
        &self,
        question: impl FnOnce(oneshot::Sender<Result<T, Error>>) -> Question,
    ) -> Result<Option<T>, Error> {
        let Some(questions) = self.wishes.lock().questions.clone() else {
            return Ok(None);
        };
        let (reply, answer) = oneshot::channel();
        drop(questions.send(question(reply)));
        answer
            .await
            .map_err(|_| Error::new("a sink task can query the worker only during `put`"))?
            .map(Some)
    }

    /// Returns the id of an assigned topic as it was when its partitions were opened; `None` if the
    /// brokers are too old to tell. A sink that keeps offsets itself stores it, since a topic that
    /// was recreated or is in another cluster has another id.
    pub fn topic_id(&self, topic: &str) -> Option<String> {
        self.wishes.lock().topic_ids.get(topic).cloned()
    }

    /// Sets what [`SinkTaskContext::topic_id`] returns, as the worker does and a test may.
    pub fn set_topic_id(&self, topic: &str, id: String) {
        self.wishes.lock().topic_ids.insert(topic.into(), id);
    }

    /// Returns the warnings in the task's status.
    pub fn warnings(&self) -> &Warnings {
        &self.warnings
    }

    /// Returns the connector's name.
    pub fn connector(&self) -> &str {
        &self.connector
    }

    /// Returns the task's number among those of its connector.
    pub fn task(&self) -> usize {
        self.task
    }

    #[doc(hidden)]
    pub fn wishes(&self) -> &Mutex<Wishes> {
        &self.wishes
    }
}

/// Takes records that a sink cannot process: they go to the dead-letter queue and the log.
#[derive(Clone)]
pub struct ErrantRecordReporter(Arc<dyn DeadLetterSink>);

/// The worker's handling of records that a sink reports.
pub trait DeadLetterSink: Send + Sync {
    /// See [`ErrantRecordReporter::report`].
    fn report(&self, record: SinkRecord, error: Error) -> BoxFuture<'_, Result<(), Error>>;
}

impl ErrantRecordReporter {
    #[doc(hidden)]
    pub fn new(sink: Arc<dyn DeadLetterSink>) -> Self {
        Self(sink)
    }

    /// Reports a record with its error. Returns once it is safe in the dead-letter queue, or an
    /// error if the connector tolerates none (`errors.tolerance=none`): then the task has to fail
    /// with it.
    pub async fn report(&self, record: SinkRecord, error: Error) -> Result<(), Error> {
        self.0.report(record, error).await
    }
}
