//! The task that copies records. It hands fetched batches to Connect, which writes them and stores offsets.
//!
//! A partition that cannot be read is retried at the same offset while the others go on.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{
    AutoOffsetReset, ConsumeError, Consumer, Event, Records, StartAt, TopicPartition,
};
use klamm_connect::config::Config;
use klamm_connect::data::Map;
use klamm_connect::{
    Context, Copied, Error, MetricSource, SourceRecord, SourceTask, SourceTaskContext, now_ms,
};
use klamm_exact::Bandwidth;
use tokio::time::{Instant, sleep_until};

use super::gaps::Gaps;
use super::syncs::{SyncSchedule, SyncWriter};
use super::{ASSIGNED, TASK_BANDWIDTH};
use crate::limits::{POLL_BYTES, RETRY_PAUSE};
use crate::metrics::{Metric, Summary, TaskMetrics};
use crate::source_offsets::source_partition;
use crate::{Flow, OffsetPair, SOURCE_CONNECTOR, Side};

/// The bytes that a record counts for in a poll beside its content.
const RECORD_BYTES: usize = 64;
/// With a limit on bandwidth, one fetch takes at most this part of a second's bytes.
const FETCHES_PER_SECOND: u64 = 4;

pub(crate) struct CopyTask {
    flow: Flow,
    consumer: Consumer,
    partitions: BTreeMap<TopicPartition, Partition>,
    syncs: Option<SyncWriter>,
    /// Checks whether offsets that the consumer passed over were deleted before they were copied.
    gaps: Gaps,
    bandwidth: Bandwidth,
    /// A poll takes no further batch once it has this many bytes.
    poll_bytes: usize,
    metrics: Arc<TaskMetrics>,
    /// Partitions that wait for `retry_at`.
    stalled: Vec<TopicPartition>,
    retry_at: Instant,
}

struct Partition {
    remote: TopicPartition,
    /// The key under which Connect stores the partition's offset.
    source_partition: Map,
    /// The position after the records that were polled.
    start: StartAt,
    /// Decides which copied records get an offset sync.
    schedule: SyncSchedule,
}

impl SourceTask for CopyTask {
    async fn start(config: Config, context: SourceTaskContext) -> Result<Self, Error> {
        let flow = Flow::new(config.settings())?;
        // The connector gives each task a share of the flow's bandwidth.
        let bandwidth = config
            .get::<Option<u64>>(TASK_BANDWIDTH)?
            .map_or(flow.bandwidth()?, Bandwidth::new);
        let mut settings = flow.consumer_config(Side::Source)?;
        if let Some(limit) = bandwidth.bytes_per_second() {
            settings.fetch_max_bytes = limit
                .div_ceil(FETCHES_PER_SECOND)
                .min(settings.fetch_max_bytes as u64) as i32;
        }

        let partitions = load(&flow, &context, settings.auto_offset_reset).await?;
        let task = Self {
            poll_bytes: POLL_BYTES.min(settings.fetch_max_bytes as usize),
            consumer: Consumer::new(settings)
                .context("cannot create the consumer for the source cluster")?,
            syncs: flow
                .is_on("emit.offset-syncs.enabled")
                .then(|| SyncWriter::start(&flow))
                .transpose()?,
            metrics: TaskMetrics::new(&flow, SOURCE_CONNECTOR, &context)?,
            gaps: Gaps::start(flow.to_string(), flow.admin(Side::Source)?),
            stalled: Vec::new(),
            retry_at: Instant::now(),
            flow,
            partitions,
            bandwidth,
        };

        task.consumer
            .assign(
                task.partitions
                    .iter()
                    .map(|(name, partition)| (name.clone(), partition.start)),
            )
            .context(ASSIGNED)?;
        Ok(task)
    }

    async fn poll(&mut self) -> Result<Vec<SourceRecord>, Error> {
        // The poll waits until the limit on bandwidth allows more bytes.
        self.bandwidth.ready().await;
        // A due retry goes first, so that busy partitions cannot starve the stalled ones.
        let mut next = tokio::select! {
            biased;
            () = sleep_until(self.retry_at), if !self.stalled.is_empty() => return self.retry().map(|()| Vec::new()),
            event = self.consumer.next() => Some(event),
        };

        // Only the first event is waited for. The poll then takes the events that are ready.
        let mut batches = Vec::new();
        let mut bytes = 0;
        while let Some(event) = next {
            match event {
                Ok(Event::Records(records)) => {
                    self.advance(&records);
                    let Partition {
                        remote,
                        source_partition,
                        ..
                    } = &self.partitions[records.partition()];
                    bytes += self.measure(remote, &records);
                    batches.push(SourceRecord::of_batch(
                        records,
                        Arc::clone(&remote.topic),
                        source_partition.clone(),
                    ));
                }
                Ok(_) => {}
                Err(error) => self.stall(error)?,
            }
            next = if bytes < self.poll_bytes {
                self.consumer.try_next()
            } else {
                None
            };
        }
        Ok(batches)
    }

    /// Takes the records of the source partition `from` that the target has acknowledged. Measures their latency, and
    /// queues the offset syncs that are due.
    fn commit_copies(&mut self, from: &TopicPartition, copies: &[Copied]) {
        let Some(partition) = self.partitions.get_mut(from) else {
            return;
        };

        let mut latencies = Summary::default();
        let now = now_ms();
        for &Copied {
            source_offset: upstream,
            copy,
        } in copies
        {
            latencies = latencies.and(Summary::of(now.saturating_sub(copy.timestamp_ms)));
            // The offset on the target may be unknown, as with `acks=0`. Such a record gets no sync.
            let offsets = copy.offset.map(|downstream| OffsetPair {
                upstream,
                downstream,
            });
            if let (Some(syncs), Some(offsets)) = (&self.syncs, offsets)
                && partition.schedule.copied(offsets)
            {
                syncs.queue(from, offsets);
            }
        }

        let group = None;
        self.metrics.record(
            Metric::ReplicationLatency,
            &partition.remote,
            group,
            latencies,
        );
    }

    fn metrics(&self) -> Option<Arc<dyn MetricSource>> {
        Some(self.metrics.clone())
    }

    async fn commit(&mut self) -> Result<(), Error> {
        let Some(syncs) = &self.syncs else {
            return Ok(());
        };
        for (name, partition) in &mut self.partitions {
            if let Some(offsets) = partition.schedule.take_delayed() {
                syncs.queue(name, offsets);
            }
        }
        Ok(())
    }

    async fn stop(&mut self) {
        if let Some(syncs) = self.syncs.take() {
            syncs.close().await;
        }
    }
}

impl CopyTask {
    /// Moves a partition's position past a fetched batch, and notes the offsets that were passed over before it.
    fn advance(&mut self, records: &Records) {
        let Some(partition) = self.partitions.get_mut(records.partition()) else {
            return;
        };
        if let StartAt::Offset(expected) = partition.start {
            let first = records
                .iter()
                .find_map(Result::ok)
                .map_or(expected, |record| record.offset);
            self.gaps.note(records.partition(), expected..first);
        }
        partition.start = StartAt::Offset(records.next_offset());
    }

    /// Counts a fetched batch. Returns about how much memory it takes until it is written.
    fn measure(&self, remote: &TopicPartition, records: &Records) -> usize {
        let mut ages = Summary::default();
        let mut value_bytes = 0;
        let mut other_bytes = 0;
        let now = now_ms();
        for record in records.iter().map_while(Result::ok) {
            ages = ages.and(Summary::of(now.saturating_sub(record.timestamp)));
            value_bytes += record.value.map_or(0, <[u8]>::len);
            other_bytes += record.key.map_or(0, <[u8]>::len) + RECORD_BYTES;
            other_bytes += record
                .headers
                .map(|header| header.key.len() + header.value.map_or(0, <[u8]>::len))
                .sum::<usize>();
        }

        self.metrics.record(Metric::RecordAge, remote, None, ages);
        self.metrics
            .record(Metric::Bytes, remote, None, Summary::of(value_bytes as i64));
        self.bandwidth.spend(records.size());
        records.size().max(value_bytes + other_bytes)
    }

    /// Schedules the retry of a partition that cannot be read. Any other error fails the task.
    fn stall(&mut self, error: ConsumeError) -> Result<(), Error> {
        let (ConsumeError::Partition { partition, .. } | ConsumeError::Corrupt { partition, .. }) =
            &error
        else {
            return Err(error).context(format!("cannot read cluster {}", self.flow.source));
        };

        tracing::error!(
            "{}: a partition is not copied, retrying in {RETRY_PAUSE:?}: {error}",
            self.flow
        );
        if self.stalled.is_empty() {
            self.retry_at = Instant::now() + RETRY_PAUSE;
        }
        self.stalled.push(partition.clone());
        Ok(())
    }

    fn retry(&mut self) -> Result<(), Error> {
        for partition in self.stalled.drain(..) {
            let start = self
                .consumer
                .position(&partition)
                .map_or(self.partitions[&partition].start, StartAt::Offset);
            self.consumer.seek(&partition, start).context(ASSIGNED)?;
        }
        Ok(())
    }
}

/// Looks up where to resume in each assigned partition.
async fn load(
    flow: &Flow,
    context: &SourceTaskContext,
    reset: AutoOffsetReset,
) -> Result<BTreeMap<TopicPartition, Partition>, Error> {
    let names = flow
        .config
        .get::<Vec<String>>(ASSIGNED)?
        .into_iter()
        .map(parse)
        .collect::<Result<Vec<_>, _>>()?;
    // A key is MirrorMaker's map of `cluster`, `topic` and `partition`.
    let keys: Vec<_> = names
        .iter()
        .map(|name| source_partition("cluster", &flow.source, name))
        .collect();
    let stored = context.offsets(keys.clone()).await?;

    let mut all = BTreeMap::new();
    let lag_max = flow.config.get("offset.lag.max")?;
    for ((name, source_partition), stored) in names.into_iter().zip(keys).zip(stored) {
        let start = match (
            stored.and_then(|offset| offset.get("offset")?.as_i64()),
            reset,
        ) {
            // The stored offset is that of the last copied record.
            (Some(last @ 0..), _) => StartAt::Offset(last.saturating_add(1)),
            // Without a stored offset, or with a negative one, `auto.offset.reset` decides.
            (_, AutoOffsetReset::Latest) => StartAt::Latest,
            (_, AutoOffsetReset::ByDuration { ms }) => StartAt::Timestamp((now_ms() - ms).max(0)),
            (_, AutoOffsetReset::Earliest | AutoOffsetReset::None) => StartAt::Earliest,
        };
        let remote = TopicPartition::new(flow.remote_topic(&name.topic), name.partition);
        all.insert(
            name,
            Partition {
                remote,
                source_partition,
                start,
                schedule: SyncSchedule::new(lag_max),
            },
        );
    }
    Ok(all)
}

fn parse(name: String) -> Result<TopicPartition, Error> {
    let parsed = name
        .rsplit_once('-')
        .and_then(|(topic, index)| Some(TopicPartition::new(topic, index.parse().ok()?)));
    parsed.ok_or_else(|| Error::invalid_value(ASSIGNED, &name, "write TOPIC-PARTITION"))
}
