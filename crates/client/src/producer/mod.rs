//! The producer: `send` puts a record into a batch, a task sends the batches, a future tells what became of
//! it.
//!
//! The logic (accumulator, sequences, partitioner) is sans-IO; only [`sender`] uses the network.

mod accumulator;
mod batch;
mod delivery;
mod discard;
mod lookup;
mod owned;
mod partitioner;
mod phase;
mod sender;
mod sequence;
mod sink;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klamm_net::{Network, TcpNetwork};
use klamm_protocol::ErrorCode;
use klamm_records::NewRecord;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use self::accumulator::{Accumulator, AppendError, AppendResult, Limits};
pub use self::delivery::{Delivered, Delivery, DeliveryError};
pub use self::owned::OwnedRecord;
pub use self::partitioner::{crc32_partition_for_key, murmur2, partition_for_key};
pub use self::sink::{ProduceError, ProducerSink};
pub use self::transactions::TransactionError;
use self::transactions::Transactions;
use crate::admin::Admin;
use crate::clock::{now_ms, wall_ms};
use crate::close_error::CloseError;
use crate::cluster::{Cluster, Topic};
use crate::config::{ConfigError, ProducerConfig};
use crate::connection::traffic::ClientKind;
use crate::consumer::Consumer;
use crate::error::RequestError;
use crate::metrics::ProducerMetrics;
use crate::trace_context::TraceContext;

/// A record to be sent.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProducerRecord<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The partition; `None` leaves it to the partitioner.
    pub partition: Option<i32>,
    /// Milliseconds since 1970; `None` is now.
    pub timestamp_ms: Option<i64>,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value; none is a tombstone on compacted topics.
    pub value: Option<&'a [u8]>,
    /// The headers, in order.
    pub headers: &'a [klamm_records::Header<'a>],
}

impl<'a> ProducerRecord<'a> {
    /// Returns a record without key, value and headers.
    pub fn new(topic: &'a str) -> Self {
        Self {
            topic,
            ..Self::default()
        }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(self, key: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self {
            key: Some(key.as_ref()),
            ..self
        }
    }

    /// Sets the value.
    #[must_use]
    pub fn value(self, value: &'a (impl AsRef<[u8]> + ?Sized)) -> Self {
        Self {
            value: Some(value.as_ref()),
            ..self
        }
    }

    /// Sets the partition.
    #[must_use]
    pub fn partition(self, partition: i32) -> Self {
        Self {
            partition: Some(partition),
            ..self
        }
    }

    /// Sets the timestamp, in milliseconds since 1970.
    #[must_use]
    pub fn timestamp_ms(self, timestamp_ms: i64) -> Self {
        Self {
            timestamp_ms: Some(timestamp_ms),
            ..self
        }
    }

    /// Sets the headers.
    #[must_use]
    pub fn headers(self, headers: &'a [klamm_records::Header<'a>]) -> Self {
        Self { headers, ..self }
    }

    /// Returns the record for a batch, with the current time unless it has a timestamp.
    pub(crate) fn stamped(&self) -> NewRecord<'a> {
        NewRecord {
            timestamp: self.timestamp_ms.unwrap_or_else(wall_ms),
            key: self.key,
            value: self.value,
            headers: self.headers,
        }
    }
}

/// Why a record was not accepted.
#[derive(Debug, Clone, thiserror::Error)]
pub enum SendError {
    /// The cluster does not have the topic, or will not show it.
    #[error("topic `{topic}`: {code}")]
    UnknownTopic {
        /// The topic.
        topic: String,
        /// The cluster's answer about the topic.
        code: ErrorCode,
    },
    /// The topic has fewer partitions.
    #[error("topic `{topic}` has {count} partitions, there is no partition {partition}")]
    NoSuchPartition {
        /// The topic.
        topic: String,
        /// The partition asked for.
        partition: i32,
        /// How many there are.
        count: i32,
    },
    /// The record exceeds `max.request.size`.
    #[error("a record of {size} bytes exceeds max.request.size = {max}")]
    TooLarge {
        /// Its size in bytes.
        size: usize,
        /// The limit.
        max: usize,
    },
    /// `buffer.memory` has been full for `max.block.ms`.
    #[error("no room in buffer.memory for {waited_ms} ms: the brokers are not keeping up")]
    BufferFull {
        /// `max.block.ms`.
        waited_ms: u64,
    },
    /// The topic could not be looked up.
    #[error("cannot look up topic `{topic}`: {source}")]
    Lookup {
        /// The topic.
        topic: String,
        /// Why.
        source: RequestError,
    },
    /// The producer has a `transactional.id`, and no transaction is open that could take the record.
    #[error("cannot send a record outside a transaction: {state}")]
    NoTransaction {
        /// The producer's transactional state.
        state: &'static str,
    },
    /// The producer has been closed, or the runtime on which it was created has ended.
    #[error("the producer is closed, or its tokio runtime has shut down")]
    Closed,
}

/// What the application's side and the sending task share.
struct ProducerShared {
    accumulator: Mutex<Accumulator>,
    /// `None` for a producer without a `transactional.id`.
    transactions: Option<Transactions>,
    cluster: Arc<Cluster>,
    config: ProducerConfig,
    /// The sender has something to reconsider.
    wake: Notify,
    /// A batch was settled: there is room, and a flush may be over.
    settled: Notify,
    is_closing: AtomicBool,
    /// A caller that cannot wait asks the sender for new metadata.
    wants_refresh: AtomicBool,
    /// The look-ups that `try_send` has started, by topic, and the runtime that they run on.
    lookups: Mutex<BTreeMap<String, JoinHandle<Result<(), SendError>>>>,
    runtime: Handle,
    /// The topics that a write must not create.
    never_created: Mutex<BTreeSet<String>>,
}

/// A producer. Sends from any number of tasks; records of one partition keep the order of `send`.
///
/// Clones share batches, connections and the transaction. After the last one is dropped, accepted records are
/// still sent as long as the runtime lives; [`Producer::close`] waits for that.
#[derive(Clone)]
pub struct Producer {
    shared: Arc<ProducerShared>,
    sender: Arc<SenderGuard>,
    trace_context: Option<fn() -> Option<TraceContext>>,
}

/// Tells the sender's task to finish when the last clone of the producer is dropped.
struct SenderGuard {
    shared: Arc<ProducerShared>,
    task: Option<JoinHandle<()>>,
}

impl Producer {
    /// Returns a producer for the cluster that `config` names. Must be called within a tokio
    /// runtime.
    ///
    /// # Errors
    /// Settings contradict each other, or a file that they name cannot be read.
    ///
    /// # Examples
    /// ```
    /// # use klamm_client::*;
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let producer = Producer::new(ProducerConfig::new("localhost:9092")?)?;
    /// # Ok(()) }
    /// ```
    pub fn new(config: ProducerConfig) -> Result<Self, ConfigError> {
        Self::with_network(config, Arc::new(TcpNetwork))
    }

    /// Makes a producer that uses another network, such as one that dials through a proxy, or a simulated
    /// one. See [`network`](crate::network).
    pub fn with_network(
        config: ProducerConfig,
        network: Arc<dyn Network>,
    ) -> Result<Self, ConfigError> {
        config.validate()?;
        // The opposite case gets no warning: `client.rack` alone is usual in a file that consumers read too.
        if config.partitioner_rack_aware && config.client.rack().is_none() {
            tracing::warn!("partitioner.rack.aware has no effect without client.rack");
        }

        // The seed only decides in which order records without a key visit the partitions.
        let seed = now_ms() as u64;
        let transactional_id = config.transactional_id.as_deref();
        let shared = Arc::new(ProducerShared {
            transactions: transactional_id
                .map(|id| Transactions::new(id, config.transaction_timeout_ms)),
            accumulator: Mutex::new(Accumulator::new(limits(&config), seed)),
            cluster: Cluster::with_network(config.client.clone(), network, ClientKind::Producer),
            config,
            wake: Notify::new(),
            settled: Notify::new(),
            is_closing: AtomicBool::new(false),
            wants_refresh: AtomicBool::new(false),
            lookups: Mutex::default(),
            runtime: Handle::current(),
            never_created: Mutex::default(),
        });

        let task = Some(tokio::spawn(sender::run(Arc::clone(&shared))));
        Ok(Self {
            sender: Arc::new(SenderGuard {
                shared: Arc::clone(&shared),
                task,
            }),
            shared,
            trace_context: None,
        })
    }

    /// Replaces [`partition_for_key`], also in clones. The function gets a key and the number of partitions.
    #[must_use]
    pub fn with_partitioner(self, partitioner: fn(&[u8], i32) -> i32) -> Self {
        self.shared.accumulator.lock().partitioner = partitioner;
        self
    }

    /// Adds the trace context that `current` returns to each record without a `traceparent` header.
    /// This applies to the returned producer and its clones, but not to earlier clones.
    ///
    /// Pass [`TraceContext::current`] to propagate the context of a handler's record, or a function
    /// that returns the active span of your tracing library.
    #[must_use]
    pub fn with_trace_context(mut self, current: fn() -> Option<TraceContext>) -> Self {
        self.trace_context = Some(current);
        self
    }

    /// Accepts a record. Waits for the topic's metadata when it is new, and for room when `buffer.memory` is
    /// used up. The record is not in the log yet: the [`Delivery`] tells what became of it, and
    /// [`Producer::try_flush`] whether any record has failed.
    ///
    /// Cancel safe: if the future is dropped before it completes, the record was not queued.
    /// Dropping the [`Delivery`] does not recall the record.
    ///
    /// # Errors
    /// The record was not queued: it is too large, or its topic or room for it was not found within `max.block.ms`.
    ///
    /// # Examples
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(producer: Producer) -> Result<(), Box<dyn std::error::Error>> {
    /// let delivery = producer.send(ProducerRecord::new("orders").key("alice").value("3 books")).await?;
    /// println!("stored at offset {:?}", delivery.await?.offset);
    /// # Ok(()) }
    /// ```
    pub async fn send(&self, record: ProducerRecord<'_>) -> Result<Delivery, SendError> {
        // Without this a loop of sends on a single-threaded runtime would never let the sender run.
        tokio::task::consume_budget().await;
        match self.append(&record) {
            Ok(delivery) => Ok(delivery),
            Err(
                AppendError::UnknownTopic | AppendError::Full | AppendError::NoSuchPartition { .. },
            ) => self.send_slowly(&record).await,
            Err(error) => Err(self.send_error(&record, error)),
        }
    }

    /// Accepts a record if that is possible without waiting; `None` if it is not. A topic that is not known
    /// yet is looked up in the background, and a later call accepts the record or returns the failure.
    pub fn try_send(&self, record: &ProducerRecord<'_>) -> Result<Option<Delivery>, SendError> {
        match self.append(record) {
            Ok(delivery) => Ok(Some(delivery)),
            Err(AppendError::UnknownTopic) => self
                .shared
                .look_up_in_background(record.topic)
                .map(|()| None),
            Err(AppendError::Full) => Ok(None),
            Err(error @ AppendError::NoSuchPartition { .. }) => {
                // The topic may have gained the partition, and then a later call succeeds.
                self.shared.wants_refresh.store(true, Ordering::Relaxed);
                self.shared.wake.notify_one();
                Err(self.send_error(record, error))
            }
            Err(error) => Err(self.send_error(record, error)),
        }
    }

    fn append(&self, record: &ProducerRecord<'_>) -> Result<Delivery, AppendError> {
        let now = now_ms();
        let context = self.trace_context.and_then(|current| current());
        let traced = context
            .as_ref()
            .and_then(|context| context.added_to(record.headers));
        let new = record
            .headers(traced.as_deref().unwrap_or(record.headers))
            .stamped();

        let appended =
            self.shared
                .accumulator
                .lock()
                .append(record.topic, record.partition, &new, now);

        if matches!(
            &appended,
            Ok(AppendResult {
                wake_sender: true,
                ..
            }) | Err(AppendError::Full)
        ) {
            self.shared.wake.notify_one();
        }
        appended.map(|appended| appended.delivery)
    }

    async fn send_slowly(&self, record: &ProducerRecord<'_>) -> Result<Delivery, SendError> {
        let deadline = self.shared.block_deadline();
        self.shared.stop_background_lookup(record.topic);
        let mut has_looked_up_again = false;

        loop {
            let settled = self.shared.settled.notified();
            tokio::pin!(settled);
            // Registered before the next attempt, so that no room is overlooked.
            settled.as_mut().enable();

            match self.append(record) {
                Ok(delivery) => return Ok(delivery),
                Err(AppendError::UnknownTopic) => {
                    self.shared.look_up(record.topic, deadline).await?
                }
                Err(AppendError::NoSuchPartition { .. }) if !has_looked_up_again => {
                    has_looked_up_again = true;
                    self.shared.look_up_again(record.topic, deadline).await;
                }
                Err(AppendError::Full) => {
                    let waited = tokio::time::timeout_at(deadline, settled).await;
                    waited.map_err(|_| SendError::BufferFull {
                        waited_ms: self.shared.config.max_block_ms,
                    })?;
                }
                Err(error) => return Err(self.send_error(record, error)),
            }
        }
    }

    /// Returns a topic with its partitions. Like `send`, waits for a topic that is about to be
    /// created.
    pub async fn topic(&self, topic: &str) -> Result<Arc<Topic>, SendError> {
        self.shared
            .topic_until(topic, self.shared.block_deadline())
            .await
    }

    fn send_error(&self, record: &ProducerRecord<'_>, error: AppendError) -> SendError {
        let topic = record.topic.to_owned();
        match error {
            AppendError::NoSuchPartition { count } => SendError::NoSuchPartition {
                topic,
                partition: record.partition.unwrap_or(-1),
                count,
            },
            AppendError::TooLarge { size, max } => SendError::TooLarge { size, max },
            AppendError::Closed => SendError::Closed,
            AppendError::Full => SendError::BufferFull { waited_ms: 0 },
            AppendError::NoTransaction { state } => SendError::NoTransaction { state },
            AppendError::UnknownTopic => SendError::UnknownTopic {
                topic,
                code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            },
        }
    }

    /// Makes this producer send a transaction's offsets to the consumer's group coordinator. When a
    /// request to it fails, the consumer looks it up again too. Both must be clients of the same
    /// cluster.
    pub fn share_coordinators(&self, consumer: &Consumer) {
        self.shared.cluster.share_coordinators(consumer.cluster());
    }

    /// Returns the latest failure of a broker's address that has not answered since. The client retries by
    /// itself; this tells a health check or a time-out why it waits.
    pub fn last_error(&self) -> Option<RequestError> {
        self.shared.cluster.last_error()
    }

    /// Returns the producer's current metrics.
    pub fn metrics(&self) -> ProducerMetrics {
        self.shared.metrics()
    }

    /// Returns a function that gives the metrics until the producer has ended. It does not keep the
    /// producer alive.
    #[cfg(feature = "metrics")]
    pub(crate) fn weak_metrics(&self) -> impl Fn() -> Option<ProducerMetrics> + Send + use<> {
        let shared = Arc::downgrade(&self.shared);
        move || Some(shared.upgrade()?.metrics())
    }

    /// Returns an admin client that uses the same connections.
    pub fn admin(&self) -> Admin {
        Admin::over(Arc::clone(&self.shared.cluster))
    }

    /// Waits until everything accepted before this call is acknowledged or given up.
    ///
    /// Cancel safe: the records are still sent.
    pub async fn flush(&self) {
        self.shared.flush().await;
    }

    /// Flushes, and returns the first failure of a record since the last call of this method on any clone.
    /// Records that an abort of their transaction has dropped are no failure.
    ///
    /// Cancel safe: the records are still sent, and the next call returns the failure.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(producer: Producer) -> Result<(), Box<dyn std::error::Error>> {
    /// for line in ["one", "two"] {
    ///     drop(producer.send(ProducerRecord::new("lines").value(line)).await?);
    /// }
    /// producer.try_flush().await?;
    /// # Ok(()) }
    /// ```
    pub async fn try_flush(&self) -> Result<(), DeliveryError> {
        self.flush().await;
        self.shared
            .accumulator
            .lock()
            .first_failure
            .take()
            .map_or(Ok(()), Err)
    }

    /// Flushes. If this is the last clone, it also ends the producer and waits until its task has ended.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(producer: Producer) -> Result<(), Box<dyn std::error::Error>> {
    /// let delivery = producer.send(ProducerRecord::new("lines").value("the last")).await?;
    /// producer.close().await;
    /// delivery.await?;
    /// # Ok(()) }
    /// ```
    pub async fn close(self) {
        self.flush().await;
        if let Some(task) = Arc::into_inner(self.sender).and_then(|mut sender| sender.task.take()) {
            // The task ends by itself. If it has panicked, the deliveries have already failed.
            let _ = task.await;
        }
    }

    /// Flushes for at most `patience`, and ends the producer if this is the last clone. Records that are still
    /// unacknowledged then are given up, unless another clone goes on sending them.
    ///
    /// # Errors
    /// The time was up, and the error says how many records were left. Or a record has failed, as with
    /// [`Producer::try_flush`].
    ///
    /// # Examples
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(producer: Producer) {
    /// if let Err(error) = producer.close_within(std::time::Duration::from_secs(10)).await {
    ///     eprintln!("{error}");
    /// }
    /// # }
    /// ```
    pub async fn close_within(self, patience: Duration) -> Result<(), CloseError> {
        let result = match tokio::time::timeout(patience, self.try_flush()).await {
            Ok(flushed) => flushed.map_err(CloseError::caused_by),
            Err(_) => {
                let records = self.metrics().unacknowledged_records;
                Err(CloseError::unacknowledged(
                    records,
                    patience,
                    self.last_error(),
                ))
            }
        };

        if let Some(task) = Arc::into_inner(self.sender).and_then(|mut sender| sender.task.take()) {
            task.abort();
            // The deliveries have their outcomes once the task is gone.
            let _ = task.await;
        }
        result
    }
}

impl Drop for SenderGuard {
    fn drop(&mut self) {
        self.shared.accumulator.lock().begin_flush();
        self.shared.is_closing.store(true, Ordering::Release);
        self.shared.wake.notify_one();
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer")
            .field("config", &self.shared.config)
            .finish_non_exhaustive()
    }
}

impl Producer {
    /// Keeps writes from creating this topic, which would get the brokers' default settings. While the topic is
    /// missing, its records wait for it and time out.
    pub fn never_create(&self, topic: &str) {
        self.shared.never_created.lock().insert(topic.to_owned());
    }
}

impl ProducerShared {
    fn may_create(&self, topic: &str) -> bool {
        !self.never_created.lock().contains(topic)
    }

    fn metrics(&self) -> ProducerMetrics {
        let counts = self.accumulator.lock().metrics();
        ProducerMetrics {
            connection_errors: self.cluster.connection_errors(),
            ..counts
        }
    }

    fn flush(&self) -> impl Future<Output = ()> + '_ {
        // Taken before the first poll, so that records which are sent later do not prolong the wait.
        let mark = self.accumulator.lock().begin_flush();
        self.wake.notify_one();
        async move {
            loop {
                let settled = self.settled.notified();
                tokio::pin!(settled);
                settled.as_mut().enable();
                if self.accumulator.lock().is_flushed(mark) {
                    return;
                }
                settled.await;
            }
        }
    }
}

fn limits(config: &ProducerConfig) -> Limits {
    Limits {
        batch_size: config.batch_size,
        linger_ms: sender::linger_timer_ms(config.linger_ms),
        buffer_memory: config.buffer_memory,
        max_request_size: config.max_request_size,
        delivery_timeout_ms: config.delivery_timeout_ms,
        retries: config.retries,
        retry_backoff_ms: config.client.retry_backoff_ms as i64,
        retry_backoff_max_ms: config.client.retry_backoff_max_ms as i64,
        partition_in_flight_max: config.max_in_flight,
        idempotent: config.idempotent(),
        ignore_keys: config.partitioner_ignore_keys,
        transactional: config.transactional_id.is_some(),
    }
}
