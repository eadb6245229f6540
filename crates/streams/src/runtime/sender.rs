//! Hands the outputs of tasks to the producer, follows their acknowledgements, and commits.

use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};
use std::sync::Arc;

use indexmap::IndexMap;
use klamm_client::unstable::TopicIds;
use klamm_client::{
    Consumer, Delivery, GroupMetadata, GroupOffset, Header, Producer, ProducerRecord, SendError,
    TopicPartition, partition_for_key,
};

use super::StreamsError;
use super::active::{ActiveTask, Phase};
use crate::error::TaskError;
use crate::limits::FAREWELL_PATIENCE;
use crate::task::state::StoreSlot;
use crate::task::{Cause, Output, Outputs, Partitioning, Task, TaskId};

pub(super) struct Sender {
    producer: Producer,
    transaction: Transaction,
    /// Whether a task's outputs wait for its commit. No transaction is open while async calls run then,
    /// so it cannot time out, and a task that waits for its calls keeps no other from committing.
    withholds: bool,
    /// In the order of sending.
    unsettled: VecDeque<(Delivery, Purpose)>,
    /// Records and bytes by topic.
    pub produced: IndexMap<Arc<str>, (u64, u64), foldhash::fast::RandomState>,
    /// The bytes of all topics.
    pub produced_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Transaction {
    /// The guarantee is at-least-once.
    Never,
    Uninitialized,
    Ready,
    Open,
}

enum Purpose {
    Output,
    /// An output whose refusal goes to the production error handler.
    Handled(TaskId, Box<Cause>),
    /// Its acknowledgement advances the store's offset.
    Changelog(Weak<StoreSlot>),
}

impl Sender {
    pub(super) fn new(producer: Producer, is_exactly_once: bool, has_async_calls: bool) -> Self {
        let transaction = if is_exactly_once {
            Transaction::Uninitialized
        } else {
            Transaction::Never
        };
        Self {
            producer,
            transaction,
            withholds: is_exactly_once && has_async_calls,
            unsettled: VecDeque::new(),
            produced: IndexMap::default(),
            produced_bytes: 0,
        }
    }

    pub(super) fn is_uninitialized(&self) -> bool {
        self.transaction == Transaction::Uninitialized
    }

    /// Fences the thread's former producer and ends its transaction, unless that is done.
    pub(super) async fn initialize(&mut self) -> Result<(), StreamsError> {
        if self.is_uninitialized() {
            self.producer.init_transactions().await?;
            self.transaction = Transaction::Ready;
        }
        Ok(())
    }

    fn begin(&mut self) -> Result<(), StreamsError> {
        if self.transaction == Transaction::Ready {
            self.producer.begin_transaction()?;
            self.transaction = Transaction::Open;
        }
        Ok(())
    }

    /// Sends a task's outputs, and the dead letters of those that cannot be sent, unless they wait for
    /// its commit.
    pub(super) async fn send(&mut self, active: &mut ActiveTask) -> Result<(), StreamsError> {
        if self.withholds {
            active.withhold();
            return Ok(());
        }
        self.send_now(active).await
    }

    async fn send_now(&mut self, active: &mut ActiveTask) -> Result<(), StreamsError> {
        for mut outputs in std::mem::take(&mut active.withheld) {
            active.has_sent = true;
            self.produce_all(&mut outputs, &active.task).await?;
        }

        while !active.task.graph.outputs.borrow().is_empty() {
            active.has_sent = true;
            let mut outputs = active.task.take_outputs();
            self.produce_all(&mut outputs, &active.task).await?;
            active.task.reuse(outputs);
        }
        Ok(())
    }

    async fn produce_all(
        &mut self,
        outputs: &mut Outputs,
        task: &Task,
    ) -> Result<(), StreamsError> {
        self.begin()?;
        let causes = outputs.take_causes();
        for (output, cause) in outputs.iter().zip(causes) {
            match self.produce(&output, task.graph.wall_clock.get()).await {
                Ok(delivery) => self
                    .unsettled
                    .push_back((delivery, purpose(task, &output, cause))),
                Err(error) => refused(task, output.topic, cause, error.into())?,
            }
        }
        Ok(())
    }

    /// Hands one record to the producer and counts it. A record without a timestamp gets `now_ms`.
    async fn produce(&mut self, output: &Output<'_>, now_ms: i64) -> Result<Delivery, SendError> {
        let Output {
            topic, key, value, ..
        } = *output;
        let partition = match (output.partitioning, key) {
            (Partitioning::Exact(partition), _) => Some(*partition),
            // A windowed key is hashed without its window, so that all windows of a key share a partition.
            (Partitioning::KeyPrefix(length), Some(key)) => {
                let count = self.producer.topic(topic).await?.partitions.len() as i32;
                Some(partition_for_key(key.get(..*length).unwrap_or(key), count))
            }
            // The producer's partitioner chooses.
            _ => None,
        };

        let headers = output.headers.iter().map(|header| Header {
            key: header.name.as_bytes(),
            value: header.value.as_deref(),
        });
        let headers = headers.collect::<Vec<_>>();
        let timestamp_ms = output.timestamp.or(Some(now_ms));
        let record = ProducerRecord {
            topic,
            partition,
            timestamp_ms,
            key,
            value,
            headers: &headers,
        };

        let delivery = match self.producer.try_send(&record)? {
            Some(delivery) => delivery,
            // The buffer is full, or the topic's metadata is missing. The box keeps this rare wait's state
            // out of the future that every record needs.
            None => Box::pin(self.wait_for_room(record)).await?,
        };

        let size = (key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len)) as u64;
        self.produced_bytes += size;
        match self.produced.get_mut(topic) {
            Some((records, bytes)) => {
                *records += 1;
                *bytes += size;
            }
            None => {
                self.produced.insert(topic.clone(), (1, size));
            }
        }
        Ok(delivery)
    }

    /// Slow brokers only slow the thread down; `delivery.timeout.ms` bounds the wait.
    async fn wait_for_room(&self, record: ProducerRecord<'_>) -> Result<Delivery, SendError> {
        match self.producer.send(record).await {
            Err(SendError::BufferFull { .. }) => self.producer.flush().await,
            sent => return sent,
        }
        self.producer.send(record).await
    }

    /// Takes in the acknowledgements that have come. A handler may leave dead letters in a task.
    pub(super) fn settle(
        &mut self,
        tasks: &BTreeMap<TaskId, ActiveTask>,
    ) -> Result<(), StreamsError> {
        while let Some(result) = self
            .unsettled
            .front()
            .and_then(|(delivery, _)| delivery.try_get())
        {
            let purpose = self.unsettled.pop_front().map(|(_, purpose)| purpose);
            match (result.map_err(StreamsError::from), purpose) {
                (Ok(delivered), Some(Purpose::Changelog(store))) => {
                    if let (Some(store), Some(offset)) = (store.upgrade(), delivered.offset) {
                        store.offset.set(offset + 1);
                    }
                }
                (Ok(_), _) => {}
                // A broker's refusal spoils a transaction, so within one no handler can skip the
                // record.
                (Err(error), Some(Purpose::Handled(task, cause)))
                    if self.transaction == Transaction::Never
                        && !error.is_recoverable()
                        && !error.denies_access() =>
                {
                    tasks[&task].task.production_failed(*cause, error.into())?;
                }
                (Err(error), _) => return Err(error),
            }
        }
        Ok(())
    }

    /// Sends all outputs, except the withheld ones of tasks that have not settled, and waits until they
    /// are acknowledged.
    pub(super) async fn flush(
        &mut self,
        tasks: &mut BTreeMap<TaskId, ActiveTask>,
    ) -> Result<(), StreamsError> {
        loop {
            for active in tasks.values_mut() {
                if !self.withholds || active.phase == Phase::Settled {
                    self.send_now(active).await?;
                }
            }
            if self.unsettled.is_empty() {
                return Ok(());
            }
            self.producer.flush().await;
            self.settle(tasks)?;
        }
    }

    /// Commits offsets whose outputs are flushed; with exactly-once, together with those outputs.
    /// Returns the partitions whose topics were created again, with the new ids. The commit is done
    /// only if there is none.
    pub(super) async fn commit(
        &mut self,
        consumer: &Consumer,
        member: &GroupMetadata,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
        read_from: &TopicIds,
    ) -> Result<TopicIds, StreamsError> {
        if self.transaction == Transaction::Never {
            return Ok(consumer.commit_by_id_as(member, offsets, read_from).await?);
        }

        self.begin()?;
        let replaced = self
            .producer
            .send_offsets_by_id(offsets, read_from, member)
            .await?;
        if replaced.is_empty() {
            self.producer.commit_transaction().await?;
            self.transaction = Transaction::Ready;
        }
        Ok(replaced)
    }

    /// Gives up uncommitted work. Returns a refusal that caused the failure and would cause it again.
    pub(super) async fn abandon(&mut self) -> Result<(), StreamsError> {
        match self.transaction {
            // A changelog record that arrived after its task was restored again would be missed.
            Transaction::Never => self.producer.flush().await,
            // If this fails, the next producer or the transaction's timeout aborts it.
            Transaction::Open => drop(
                tokio::time::timeout(FAREWELL_PATIENCE, self.producer.abort_transaction()).await,
            ),
            Transaction::Uninitialized | Transaction::Ready => {}
        }

        if self.transaction != Transaction::Open {
            self.unsettled.clear();
            return Ok(());
        }

        let errors = self
            .unsettled
            .drain(..)
            .filter_map(|(delivery, _)| delivery.try_get()?.err());
        errors
            .map(StreamsError::from)
            .find(|error| !error.is_recoverable())
            .map_or(Ok(()), Err)
    }

    /// Returns the number of records whose acknowledgement has not been taken in.
    pub(super) fn unsettled(&self) -> usize {
        self.unsettled.len()
    }
}

fn purpose(task: &Task, output: &Output<'_>, cause: Option<Box<Cause>>) -> Purpose {
    let logs_there = |store: &&Rc<StoreSlot>| {
        store
            .changelog
            .as_ref()
            .is_some_and(|changelog| Arc::ptr_eq(changelog, output.topic))
    };
    match (cause, task.graph.stores.iter().find(logs_there)) {
        (Some(cause), _) => Purpose::Handled(task.id(), cause),
        (None, Some(store)) => Purpose::Changelog(Rc::downgrade(store)),
        (None, None) => Purpose::Output,
    }
}

/// Deals with a record that the producer did not accept.
fn refused(
    task: &Task,
    topic: &str,
    cause: Option<Box<Cause>>,
    error: StreamsError,
) -> Result<(), StreamsError> {
    if error.is_recoverable() {
        return Err(error);
    }
    let cause = if error.denies_access() { None } else { cause };
    let error = format!("cannot send a record to {topic}: {error}").into();
    match cause {
        Some(cause) => Ok(task.production_failed(*cause, error)?),
        None => Err(TaskError {
            task: task.id().to_string(),
            node: None,
            origin: None,
            cause: error,
        }
        .into()),
    }
}
