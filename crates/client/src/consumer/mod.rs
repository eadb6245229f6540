//! The consumer: partitions assigned by hand or by a group, read batch by batch.
//!
//! The logic (positions and buffer, fetch sessions, aborted transactions, group membership, assignors) is
//! sans-IO. One task, the [`driver`], does the talking and fetches ahead; [`Consumer::next`] takes from the
//! buffer. Both meet in [`state`].
//!
//! In that state, `positions` has the assigned partitions with their offsets and the buffer, and `notices` has the
//! rebalances and errors for the application. `wake` wakes the driver, and `ready` wakes the application. A dispatcher
//! is the task that reads the consumer for partition streams, whose workers acknowledge records in any order.

pub(crate) mod aborted;
mod close;
mod commit;
mod dispatch;
mod driver;
mod ends;
mod event;
mod fetch;
mod fetch_session;
mod group;
mod group_driver;
mod group_heartbeat;
mod manual_store;
mod monitor;
mod pattern;
mod positions;
mod read_replicas;
mod records;
pub(crate) mod share;
mod state;
mod stream;
pub(crate) mod streams;
mod topics_read;
mod unknown_topics;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_net::{Network, TcpNetwork};
use klamm_protocol::ErrorCode;
use tokio::task::JoinHandle;

pub use self::commit::CommitError;
pub(crate) use self::dispatch::FetchSizes;
pub use self::event::{ConsumeError, Event};
pub use self::monitor::ConsumerMonitor;
use self::positions::Delivery;
pub use self::positions::StartAt;
pub(crate) use self::records::UnreadRecords;
pub use self::records::{ConsumerRecord, CorruptBatch, Iter, Records, split_batch};
use self::state::{ConsumerShared, ConsumerState, Revocation};
pub use self::stream::RecordStream;
use crate::admin::{ListedOffset, OffsetSpec, Outcomes};
use crate::clock::now_ms;
use crate::cluster::{Cluster, Topic};
use crate::config::{ConfigError, ConsumerConfig};
use crate::group::offsets::{Committer, ConsumedOffsets, GroupMetadata, GroupOffset};
use crate::group::origin::Origin;
use crate::{Admin, AdminError, TopicPartition};

/// A consumer. Fetches ahead in the background; [`Consumer::next`] hands out what has come.
pub struct Consumer {
    shared: Arc<ConsumerShared>,
    driver: Option<JoinHandle<()>>,
}

impl Consumer {
    /// Returns a consumer for the cluster that `config` names. Must be called within a tokio
    /// runtime.
    ///
    /// # Errors
    /// Settings contradict each other, or a file that they name cannot be read.
    ///
    /// # Examples
    /// ```
    /// # use klamm_client::*;
    /// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let config = ConsumerConfig::builder("localhost:9092").group_id("billing");
    /// let consumer = Consumer::new(config.auto_offset_reset(AutoOffsetReset::Earliest).build()?)?;
    /// # Ok(()) }
    /// ```
    pub fn new(config: ConsumerConfig) -> Result<Self, ConfigError> {
        Self::with_network(config, Arc::new(TcpNetwork))
    }

    /// Makes a consumer that uses another network, such as one that dials through a proxy, or a simulated
    /// one. See [`network`](crate::network).
    pub fn with_network(
        config: ConsumerConfig,
        network: Arc<dyn Network>,
    ) -> Result<Self, ConfigError> {
        config.validate()?;

        let shared = Arc::new(ConsumerShared::new(config, network));
        let driver = tokio::spawn(driver::run(Arc::clone(&shared)));
        Ok(Self {
            shared,
            driver: Some(driver),
        })
    }

    /// Reads these topics as a member of the group, which assigns their partitions. Replaces an
    /// earlier subscription or assignment. An empty list is the same as [`Consumer::unsubscribe`].
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// consumer.subscribe(["orders", "returns"])?;
    /// # Ok(()) }
    /// ```
    pub fn subscribe<S: AsRef<str>>(
        &self,
        topics: impl IntoIterator<Item = S>,
    ) -> Result<(), ConsumeError> {
        let group = self
            .shared
            .config
            .group_id
            .as_deref()
            .ok_or(ConsumeError::NoGroup)?;
        let topics: Vec<String> = topics
            .into_iter()
            .map(|topic| topic.as_ref().to_owned())
            .collect();
        if topics.is_empty() {
            self.unsubscribe();
            return Ok(());
        }

        // librdkafka takes such a name for a regular expression. Here it would silently match nothing.
        if let Some(topic) = topics.iter().find(|topic| topic.starts_with('^')) {
            tracing::warn!(
                "{topic} is not a valid topic name; use Consumer::subscribe_matching for patterns"
            );
            return Err(ConsumeError::Group {
                group: group.to_owned(),
                code: ErrorCode::INVALID_TOPIC_EXCEPTION,
            });
        }

        let mut state = self.shared.state.lock();
        // This drops partitions that were assigned by hand, and restarts `max.poll.interval.ms`.
        state.begin_subscription();
        state.topics = topics;
        state.pattern = None;
        drop(state);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Leaves the group, or gives up the assignment: nothing is read any more.
    pub fn unsubscribe(&self) {
        let mut state = self.shared.state.lock();
        state.unsubscribe();
        state.remove_all();
        drop(state);
        self.shared.wake.notify_one();
    }

    /// Reads exactly these partitions, without joining a group. Replaces an earlier assignment or
    /// subscription. A partition that was already assigned also moves to its new start.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// consumer.assign((0..3).map(|partition| (TopicPartition::new("orders", partition), StartAt::Earliest)))?;
    /// # Ok(()) }
    /// ```
    pub fn assign(
        &self,
        partitions: impl IntoIterator<Item = (TopicPartition, StartAt)>,
    ) -> Result<(), ConsumeError> {
        let wanted: BTreeMap<TopicPartition, StartAt> = partitions.into_iter().collect();
        let has_group = self.shared.config.group_id.is_some();
        if !has_group && wanted.values().any(|start| *start == StartAt::Committed) {
            return Err(ConsumeError::NoGroup);
        }

        let mut state = self.shared.state.lock();
        state.unsubscribe();
        let gone: Vec<_> = state
            .positions
            .partitions()
            .filter(|partition| !wanted.contains_key(partition))
            .cloned()
            .collect();
        for partition in &gone {
            state.positions.remove(partition);
        }

        for (partition, start) in wanted {
            state.positions.start(partition, start);
        }
        drop(state);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Waits for the next event. After an error the consumer continues with the partitions that the
    /// error does not concern.
    ///
    /// Cancel safe: nothing is lost when the future is dropped.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// if let Event::Records(records) = consumer.next().await? {
    ///     for record in &records {
    ///         println!("{} at offset {}", records.partition(), record?.offset);
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn next(&mut self) -> Result<Event, ConsumeError> {
        tokio::task::consume_budget().await;
        let _polling = self.begin_poll();
        loop {
            let ready = self.shared.ready.notified();
            tokio::pin!(ready);
            // Registered before the buffer is looked at, so that a fetch which ends in between wakes this.
            ready.as_mut().enable();
            if let Some(event) = self.take() {
                return event;
            }
            ready.await;
        }
    }

    /// Returns the next event if there is one now.
    pub fn try_next(&mut self) -> Option<Result<Event, ConsumeError>> {
        let _polling = self.begin_poll();
        self.take()
    }

    fn begin_poll(&self) -> PollGuard {
        let mut state = self.shared.state.lock();
        state.is_polling = true;
        self.shared.note_poll(&mut state);
        PollGuard(Arc::clone(&self.shared))
    }

    /// Returns the next notice, or else the next delivery from the buffer.
    fn take(&self) -> Option<Result<Event, ConsumeError>> {
        let mut state = self.shared.state.lock();
        if let Some(notice) = state.notices.pop_front() {
            // `Taken` tells the driver that the application has seen the revocation. One that has timed out is `None`
            // already, and stays so, since the driver would not end it a second time.
            let is_awaited = state.revocation != Revocation::None;
            if is_awaited && matches!(notice, Ok(Event::Revoked(_))) {
                state.revocation = Revocation::Taken;
            }
            // The driver waits for this: to commit after a revocation, and to join again after a loss.
            if matches!(notice, Ok(Event::Revoked(_) | Event::Lost(_))) {
                self.shared.wake.notify_one();
            }
            return Some(notice);
        }

        // The driver's task is gone, as after the end of its tokio runtime.
        if state.has_ended {
            return Some(Err(self.shared.runtime_ended()));
        }
        // A revocation stops all deliveries, except to the dispatcher of partition streams, which
        // goes on serving the partitions that stay.
        if state.revocation != Revocation::None && !state.has_dispatcher() {
            return None;
        }

        let delivery = state.positions.next();
        if delivery.is_none() {
            // The position may have passed transaction markers, which no later call would mark as processed
            // while the application waits.
            state.positions.note_processed();
        }
        // The delivery may have made room for a fetch, or a partition may need a new start offset.
        if state.positions.take_has_work() {
            self.shared.wake.notify_one();
        }

        let bytes_max = state.decompressed_bytes_max;
        let delivery = delivery?;
        // Each seek gives the position a new version. The records carry theirs, so that they cannot
        // be marked as processed after a seek.
        let version = delivery
            .partition_of_records()
            .and_then(|partition| state.positions.version(partition));

        // Decompression is slow, and must not hold up the driver.
        drop(state);
        let mut event = self.deliver(delivery, bytes_max);
        if let Ok(Event::Records(records)) = &mut event {
            records.version = version;
        }
        Some(event)
    }

    fn deliver(&self, delivery: Delivery, bytes_max: Option<usize>) -> Result<Event, ConsumeError> {
        match delivery {
            Delivery::End { partition, offset } => Ok(Event::EndOfPartition { partition, offset }),
            Delivery::Failed(error) => Err(error),
            Delivery::Rest(unread) => Ok(Event::Records(unread.into_records())),
            Delivery::Batch {
                partition,
                frame,
                range,
                from_offset,
            } => {
                let read = Records::read(partition.clone(), &frame, range, from_offset, bytes_max);
                read.map(Event::Records).map_err(|source| {
                    self.shared
                        .state
                        .lock()
                        .positions
                        .halt(&partition, from_offset);
                    ConsumeError::Corrupt {
                        partition,
                        offset: from_offset,
                        source,
                    }
                })
            }
        }
    }

    /// Limits the memory that one compressed batch may take. Without this call the limit is 1 GiB, and a
    /// larger batch is [`ConsumeError::Corrupt`].
    ///
    /// A batch beyond `bytes_max` is still delivered, so that the application can go on behind it. Its
    /// iterator gives [`RecordError::BatchTooLarge`](crate::RecordError::BatchTooLarge) in place of the
    /// records. A stream of single records, and a message set from before Kafka 0.11, report it as `Corrupt`.
    pub fn limit_decompressed_bytes(&self, bytes_max: usize) {
        self.shared.state.lock().decompressed_bytes_max = Some(bytes_max);
    }

    /// Moves the position of an assigned partition.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// consumer.seek(&TopicPartition::new("orders", 0), StartAt::Timestamp(1_700_000_000_000))?;
    /// # Ok(()) }
    /// ```
    pub fn seek(&self, partition: &TopicPartition, start: StartAt) -> Result<(), ConsumeError> {
        let mut state = self.shared.state.lock();
        if !state.positions.contains(partition) {
            return Err(ConsumeError::NotAssigned {
                partition: partition.clone(),
            });
        }
        state.positions.start(partition.clone(), start);
        drop(state);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Stops delivering these partitions until [`Consumer::resume`].
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// let partitions = consumer.assignment();
    /// consumer.pause(&partitions)?;
    /// consumer.resume(&partitions)?;
    /// # Ok(()) }
    /// ```
    pub fn pause(&self, partitions: &[TopicPartition]) -> Result<(), ConsumeError> {
        self.set_paused(partitions, true)
    }

    /// Resumes delivering these partitions.
    pub fn resume(&self, partitions: &[TopicPartition]) -> Result<(), ConsumeError> {
        self.set_paused(partitions, false)?;
        self.shared.ready.notify_waiters();
        Ok(())
    }

    fn set_paused(
        &self,
        partitions: &[TopicPartition],
        is_paused: bool,
    ) -> Result<(), ConsumeError> {
        let mut state = self.shared.state.lock();
        for partition in partitions {
            if !state.positions.set_paused(partition, is_paused) {
                return Err(ConsumeError::NotAssigned {
                    partition: partition.clone(),
                });
            }
        }
        drop(state);
        self.shared.wake.notify_one();
        Ok(())
    }

    /// Returns the assigned partitions.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.shared
            .state
            .lock()
            .positions
            .partitions()
            .cloned()
            .collect()
    }

    /// Returns the consumer's group and its identity in it, for
    /// [`Producer::send_offsets_to_transaction`](crate::Producer::send_offsets_to_transaction).
    /// `None` without a group.
    ///
    /// A consumer that has lost its partitions returns an identity that coordinators refuse, until
    /// [`Consumer::next`] has reported the loss: another member may have processed the same
    /// records.
    pub fn group_metadata(&self) -> Option<GroupMetadata> {
        let group_id = self.shared.config.group_id.clone()?;
        let origin = Origin::of(Arc::downgrade(&self.shared));
        let state = self.shared.state.lock();
        if !state.topics.is_empty()
            && (state.committer.generation < 0 || state.has_unreported_loss())
        {
            // Generation −1 would pass as a producer without a consumer, whose offsets always count.
            return Some(GroupMetadata {
                group_id,
                generation: 0,
                member_id: String::new(),
                instance_id: None,
                origin,
            });
        }

        let Committer {
            member_id,
            instance_id,
            generation,
            ..
        } = state.committer.clone();
        Some(GroupMetadata {
            group_id,
            generation,
            member_id,
            instance_id,
            origin,
        })
    }

    /// Returns these offsets with the consumer's identity in its group and the topics that it has
    /// read, for [`Producer::send_consumed_offsets`](crate::Producer::send_consumed_offsets).
    /// `None` without a group.
    pub fn consumed(
        &self,
        offsets: BTreeMap<TopicPartition, GroupOffset>,
    ) -> Option<ConsumedOffsets> {
        let read_from = self
            .shared
            .state
            .lock()
            .positions
            .topics_of_deliveries(&offsets);
        Some(ConsumedOffsets {
            offsets,
            read_from,
            group: self.group_metadata()?,
        })
    }

    /// Returns the offset of the next record to be delivered, once it is known.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.shared.state.lock().positions.position(partition)
    }

    /// Returns the high watermark from the last fetch.
    pub fn high_watermark(&self, partition: &TopicPartition) -> Option<i64> {
        self.shared.state.lock().positions.high_watermark(partition)
    }

    /// Commits the positions of all partitions: everything delivered counts as done.
    ///
    /// If the future is dropped, the commit may or may not take effect. It is safe to repeat.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// while let Event::Records(records) = consumer.next().await? {
    ///     println!("handled records of {}", records.partition());
    ///     consumer.commit().await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn commit(&self) -> Result<(), CommitError> {
        commit::commit_positions(&self.shared, commit::CommitScope::Delivered).await
    }

    /// Commits these offsets. Each is that of the next record to read.
    ///
    /// If the future is dropped, the commit may or may not take effect. It is safe to repeat.
    ///
    /// # Errors
    /// Among others, `UNKNOWN_TOPIC_ID` if a partition's last records came from a topic that was deleted and
    /// created again since. The other partitions are committed then.
    pub async fn commit_offsets(
        &self,
        offsets: &BTreeMap<TopicPartition, GroupOffset>,
    ) -> Result<(), CommitError> {
        commit::commit_offsets(&self.shared, offsets).await
    }

    /// Returns the group's committed offsets of these partitions.
    pub async fn committed(
        &self,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, GroupOffset>, AdminError> {
        let group = self.shared.config.group_id.as_deref().unwrap_or_default();
        self.admin()
            .list_group_offsets(group, Some(partitions))
            .await
    }

    /// Returns a topic with its partitions.
    pub async fn topic(&self, topic: &str) -> Result<Arc<Topic>, AdminError> {
        let described = self
            .admin()
            .describe_topics([topic])
            .await?
            .into_iter()
            .next();

        let missing = crate::Refusal {
            code: ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
            message: None,
        };
        let described = described.map_or(Err(missing), |(_, described)| described);
        described.map_err(|refusal| AdminError::Refused {
            what: format!("topic `{topic}`"),
            refusal,
        })
    }

    /// Looks up an offset of each partition.
    pub async fn list_offsets(
        &self,
        specs: &BTreeMap<TopicPartition, OffsetSpec>,
    ) -> Result<Outcomes<TopicPartition, ListedOffset>, AdminError> {
        self.admin()
            .list_offsets(specs, self.shared.config.isolation_level)
            .await
    }

    /// Makes this consumer use the coordinators of another consumer of the same cluster. When a
    /// request of either fails, both look the coordinator up again, so that neither stays with a
    /// broker that is cut off from its cluster.
    pub fn share_coordinators(&self, other: &Self) {
        self.shared
            .cluster
            .share_coordinators(&other.shared.cluster);
    }

    pub(crate) fn cluster(&self) -> &Cluster {
        &self.shared.cluster
    }

    /// Returns an admin client that uses the same connections.
    pub fn admin(&self) -> Admin {
        Admin::over(Arc::clone(&self.shared.cluster))
    }
}

/// The application is waiting for an event, until this is dropped.
struct PollGuard(Arc<ConsumerShared>);

impl Drop for PollGuard {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_polling = false;
        state.last_poll_ms = now_ms();
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.shared.is_closing.store(true, Ordering::Release);
        self.shared.wake.notify_one();
    }
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer")
            .field("config", &self.shared.config)
            .finish_non_exhaustive()
    }
}
