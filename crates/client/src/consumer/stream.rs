//! The consumer record by record, and as a [`Stream`].
//!
//! The position moves with each record, so a commit never covers a record that was not returned.
//!
//! `positions` has the assigned partitions and the buffer of fetched batches, and `notices` has the rebalances and
//! errors. `wake` wakes the driver, which is the background task that fetches and keeps the membership.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::future::BoxFuture;
use futures_core::{FusedStream, Stream};

use super::positions::{Delivery, Positions};
use super::records::UnreadRecords;
use super::{
    CommitError, ConsumeError, Consumer, ConsumerRecord, ConsumerShared, Event, Records, Revocation,
};
use crate::{ErrorCode, GroupOffset};

type RecordResult = Result<ConsumerRecord, ConsumeError>;

/// The results of [`Consumer::recv`] as a [`Stream`] that never ends. `C` is a consumer or a reference to one.
#[must_use = "a stream does nothing until it is polled"]
pub struct RecordStream<C> {
    consumer: C,
    shared: Arc<ConsumerShared>,
    waiting: Option<BoxFuture<'static, RecordResult>>,
}

impl Consumer {
    /// Waits for the next record. Earlier records then count as processed for `enable.auto.commit`.
    ///
    /// Rebalances and ends of partitions are not reported. Use [`Consumer::next`] to see them, which a
    /// transactional application must.
    ///
    /// Cancel safe: nothing is lost when the future is dropped.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// let record = consumer.recv().await?;
    /// println!("{}: {:?}", record.topic(), record.value().map(String::from_utf8_lossy));
    /// # Ok(()) }
    /// ```
    pub async fn recv(&self) -> Result<ConsumerRecord, ConsumeError> {
        tokio::task::consume_budget().await;
        match self.shared.take_record() {
            Some(received) => received,
            None => Arc::clone(&self.shared).wait_for_record().await,
        }
    }

    /// Returns the records as a stream. The consumer can still commit, seek and pause meanwhile.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// use futures_util::TryStreamExt;
    ///
    /// let mut records = consumer.stream();
    /// while let Some(record) = records.try_next().await? {
    ///     println!("offset {}", record.offset());
    /// }
    /// # Ok(()) }
    /// ```
    pub fn stream(&self) -> RecordStream<&Self> {
        RecordStream {
            shared: Arc::clone(&self.shared),
            consumer: self,
            waiting: None,
        }
    }

    /// Returns a stream of records that owns the consumer.
    pub fn into_stream(self) -> RecordStream<Self> {
        RecordStream {
            shared: Arc::clone(&self.shared),
            consumer: self,
            waiting: None,
        }
    }

    /// Commits a record and all earlier ones of its partition. Fails if the record is from before a seek or
    /// a revocation of its partition.
    ///
    /// If the future is dropped, the commit may or may not take effect. It is safe to repeat.
    ///
    /// ```
    /// # use klamm_client::*;
    /// # async fn example(mut consumer: Consumer) -> Result<(), Box<dyn std::error::Error>> {
    /// let record = consumer.recv().await?;
    /// consumer.commit_record(&record).await?;
    /// # Ok(()) }
    /// ```
    pub async fn commit_record(&self, record: &ConsumerRecord) -> Result<(), CommitError> {
        let partition = record.topic_partition().clone();
        if !self.store_offset(record) {
            return Err(CommitError::Refused {
                code: ErrorCode::ILLEGAL_GENERATION,
                partition: Some(partition),
            });
        }

        let offset = GroupOffset {
            leader_epoch: record.leader_epoch(),
            ..GroupOffset::new(record.offset() + 1)
        };
        self.commit_offsets(&[(partition, offset)].into()).await
    }
}

impl ConsumerShared {
    async fn wait_for_record(self: Arc<Self>) -> RecordResult {
        // A stream keeps this future while the application is busy elsewhere. So only looking again, and not
        // waiting, counts for `max.poll.interval.ms`.
        let interval = Duration::from_millis(self.config.max_poll_interval_ms as u64) / 3;
        loop {
            let ready = self.ready.notified();
            if let Some(received) = self.take_record() {
                return received;
            }
            let _ = tokio::time::timeout(interval, ready).await;
        }
    }

    /// Returns the next record or error; `None` if the caller has to wait.
    fn take_record(&self) -> Option<RecordResult> {
        let mut state = self.state.lock();
        // The fast path for all records of a batch but the first. It looks their partition up once
        // and reads no clock: the driver gives the poll its time. It is not taken if the driver has ended, or has to
        // be woken because the application had exceeded `max.poll.interval.ms`.
        let is_quiet = state.notices.is_empty() && state.revocation == Revocation::None;
        if is_quiet
            && !state.has_ended
            && !state.has_timed_out
            && state.positions.continues_batch()
            && let Some(record) = state.positions.next_record()
        {
            state.has_polled_untimed = true;
            return Some(Ok(record));
        }

        // This marks the earlier records as processed, and restarts `max.poll.interval.ms`.
        self.note_poll(&mut state);
        while let Some(notice) = state.notices.pop_front() {
            match notice {
                // This interface does not report rebalances, so a revocation is done as soon as it
                // is seen.
                Ok(Event::Revoked(_)) if state.revocation == Revocation::Announced => {
                    state.revocation = Revocation::Done;
                    self.wake.notify_one();
                }
                // The partitions are gone already. The driver may wait for this notice to be taken before it joins.
                Ok(Event::Revoked(_) | Event::Lost(_)) => self.wake.notify_one(),
                Ok(_) => {}
                Err(error) => return Some(Err(error)),
            }
        }

        if state.has_ended {
            return Some(Err(self.runtime_ended()));
        }
        // Nothing is delivered until the driver has released the revoked partitions.
        if state.revocation != Revocation::None {
            return None;
        }

        let bytes_max = state.decompressed_bytes_max;
        let received = next_record(&mut state.positions, bytes_max);
        // The delivery may have made room for a fetch, or a partition may need a new start offset.
        if state.positions.take_has_work() {
            self.wake.notify_one();
        }
        received
    }
}

/// Opens batches under the caller's lock, so that no commit sees the position behind a whole batch.
fn next_record(positions: &mut Positions, bytes_max: Option<usize>) -> Option<RecordResult> {
    loop {
        if let Some(record) = positions.next_record() {
            return Some(Ok(record));
        }
        // The buffer's front has no record ready. `next` takes a whole batch, and moves the position behind it.
        // `put_back` puts it in front for the next round, and moves the position back to its first unread record.
        match positions.next()? {
            Delivery::End { .. } => {}
            Delivery::Failed(error) => return Some(Err(error)),
            // The batch was opened earlier, and is no longer in front, as after a pause.
            Delivery::Rest(unread) => positions.put_back(unread),
            Delivery::Batch {
                partition,
                frame,
                range,
                from_offset,
            } => {
                let records =
                    Records::read(partition.clone(), &frame, range, from_offset, bytes_max);
                match records.and_then(|records| Ok(UnreadRecords::new(records)?)) {
                    Ok(unread) => positions.put_back(unread),
                    Err(source) => {
                        // The position returns to the damaged batch, and the partition waits for a seek.
                        positions.halt(&partition, from_offset);
                        return Some(Err(ConsumeError::Corrupt {
                            partition,
                            offset: from_offset,
                            source,
                        }));
                    }
                }
            }
        }
    }
}

impl RecordStream<Consumer> {
    /// Returns the consumer, to commit, seek or pause.
    pub fn consumer(&self) -> &Consumer {
        &self.consumer
    }

    /// Gives the consumer back, to close it.
    pub fn into_consumer(self) -> Consumer {
        self.consumer
    }
}

impl<C: Unpin> Stream for RecordStream<C> {
    type Item = Result<ConsumerRecord, ConsumeError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<RecordResult>> {
        let Self {
            shared, waiting, ..
        } = self.get_mut();
        let budget = ready!(tokio::task::coop::poll_proceed(cx));
        let received = match shared.take_record() {
            Some(received) => received,
            None => {
                let waiting =
                    waiting.get_or_insert_with(|| Box::pin(Arc::clone(shared).wait_for_record()));
                ready!(waiting.as_mut().poll(cx))
            }
        };

        *waiting = None;
        budget.made_progress();
        Poll::Ready(Some(received))
    }
}

impl<C: Unpin> FusedStream for RecordStream<C> {
    fn is_terminated(&self) -> bool {
        false
    }
}

impl<C: fmt::Debug> fmt::Debug for RecordStream<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RecordStream").field(&self.consumer).finish()
    }
}
