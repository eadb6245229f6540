//! Decides which copied records get an offset sync, and writes these syncs.
//!
//! Copying never waits for a sync. A dropped sync only makes translations earlier, which skips no record.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{Producer, ProducerRecord, TopicPartition};
use klamm_connect::{Background, Context, Error};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::limits::{LAST_SYNCS_TIMEOUT, PENDING_SYNCS_MAX, RETRY_PAUSE, SYNC_PAUSE};
use crate::{Flow, OffsetPair, OffsetSync};

/// Decides which copied records of one partition get an offset sync.
#[derive(Debug, Clone)]
pub struct SyncSchedule {
    lag_max: i64,
    previous: Option<OffsetPair>,
    synced_downstream: i64,
    delayed: Option<OffsetPair>,
}

impl SyncSchedule {
    /// Returns the schedule of a task that has copied nothing yet, for this `offset.lag.max`.
    pub fn new(lag_max: i64) -> Self {
        Self {
            lag_max,
            previous: None,
            synced_downstream: 0,
            delayed: None,
        }
    }

    /// Notes a copied record, and returns whether it gets a sync at once. That is so for the first
    /// record, after a gap on the source, after a truncation on the target, and too far from the
    /// last sync.
    #[inline]
    pub fn copied(&mut self, record: OffsetPair) -> bool {
        let follows = |previous: OffsetPair| {
            record.upstream - 1 == previous.upstream && record.downstream >= previous.downstream
        };
        let is_due = !self.previous.replace(record).is_some_and(follows)
            || record.downstream - self.synced_downstream > self.lag_max;

        if is_due {
            self.synced_downstream = record.downstream;
        }
        self.delayed = (!is_due).then_some(record);
        is_due
    }

    /// Takes the last record if it got no sync. It gets one when offsets are committed.
    pub fn take_delayed(&mut self) -> Option<OffsetPair> {
        self.delayed.take()
    }
}

type PendingSyncs = BTreeMap<TopicPartition, Vec<OffsetPair>>;

pub(super) struct SyncWriter {
    pending: Arc<Mutex<PendingSyncs>>,
    news: watch::Sender<()>,
    writing: Background,
}

impl SyncWriter {
    pub(super) fn start(flow: &Flow) -> Result<Self, Error> {
        let (side, topic) = flow.offset_syncs_topic();
        let producer = Producer::new(flow.producer_config(side)?)
            .context("cannot create the producer for offset syncs")?;
        let pending = Arc::default();
        let (news, changes) = watch::channel(());
        let writing = Background::spawn(Box::pin(keep_writing(
            producer,
            topic,
            Arc::clone(&pending),
            changes,
        )));
        Ok(Self {
            pending,
            news,
            writing,
        })
    }

    pub(super) fn queue(&self, partition: &TopicPartition, offsets: OffsetPair) {
        let mut pending = self.pending.lock();
        if pending.is_empty() {
            self.news.send_replace(());
        }
        let queue = pending.entry(partition.clone()).or_default();
        queue.truncate(PENDING_SYNCS_MAX - 1);
        queue.push(offsets);
    }

    /// Waits a while for the queued syncs to be written.
    pub(super) async fn close(self) {
        drop(self.news);
        let _ = timeout(LAST_SYNCS_TIMEOUT, self.writing.join()).await;
    }
}

async fn keep_writing(
    producer: Producer,
    topic: String,
    pending: Arc<Mutex<PendingSyncs>>,
    mut news: watch::Receiver<()>,
) {
    while news.changed().await.is_ok() {
        let mut syncs = std::mem::take(&mut *pending.lock());
        while let Err(error) = write(&producer, &topic, &syncs).await {
            tracing::warn!("offsets of groups cannot be translated, retrying: {error}");
            // Some syncs may be written already, and an older sync after a newer one resets the
            // history. So only the newest one is retried.
            for queue in syncs.values_mut() {
                *queue = Vec::from_iter(queue.pop());
            }
            sleep(RETRY_PAUSE).await;
        }
        sleep(SYNC_PAUSE).await;
    }
}

async fn write(producer: &Producer, topic: &str, syncs: &PendingSyncs) -> Result<(), Error> {
    const FAILED: &str = "cannot write offset syncs";
    let mut deliveries = Vec::new();
    for (partition, queue) in syncs {
        for &offsets in queue {
            let (key, value) = OffsetSync {
                partition: partition.clone(),
                offsets,
            }
            .encode();
            let record = ProducerRecord::new(topic)
                .partition(0)
                .key(&key)
                .value(&value);
            deliveries.push(producer.send(record).await.context(FAILED)?);
        }
    }

    for delivery in deliveries {
        delivery.await.context(FAILED)?;
    }
    Ok(())
}
