//! Reads an internal topic up to its present end, and later on from there.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{
    Admin, AutoOffsetReset, Consumer, ConsumerConfig, ErrorCode, Event, IsolationLevel, OffsetSpec, Records,
    StartAt, TopicPartition,
};
use klamm_connect::{Context, Error};
use tokio::time::timeout;

use crate::{Flow, MalformedRecord, Side};

pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

/// Takes the key, value and timestamp of a record. A tombstone has an empty value.
type Apply<'a> = &'a mut (dyn FnMut(&[u8], &[u8], i64) -> Result<(), MalformedRecord> + Send);

pub(crate) struct Tail {
    topic: String,
    failed: String,
    consumer: Consumer,
    patience: Duration,
    positions: Offsets,
    /// Older records of a partition than so many are skipped.
    pub(crate) records_max: i64,
}

impl Tail {
    pub(crate) fn new(flow: &Flow, side: Side, topic: String) -> Result<Self, Error> {
        let patience_ms = flow.config.get("admin.timeout.ms")?;
        let mut config = ConsumerConfig {
            client: flow.consumer_config(side)?.client,
            isolation_level: IsolationLevel::ReadCommitted,
            auto_offset_reset: AutoOffsetReset::Earliest,
            enable_partition_eof: true,
            allow_auto_create_topics: false,
            // Only records that exist are asked for, and a long poll would delay the next read.
            fetch_max_wait_ms: 10,
            ..ConsumerConfig::default()
        };
        config.client.default_api_timeout_ms = patience_ms;
        let failed = format!("cannot read topic {topic} of cluster {}", flow.alias(side));
        Ok(Self {
            consumer: Consumer::new(config).context(&failed)?,
            patience: Duration::from_millis(patience_ms),
            positions: Offsets::new(),
            records_max: i64::MAX,
            topic,
            failed,
        })
    }

    /// Applies the committed records that are new since the last call. A missing topic counts as empty.
    pub(crate) async fn read(&mut self, apply: Apply<'_>) -> Result<(), Error> {
        let outcome = self.read_to_end(apply).await;
        self.consumer.unsubscribe();
        outcome.context(&self.failed)
    }

    async fn read_to_end(
        &mut self,
        apply: Apply<'_>,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let admin = self.consumer.admin();
        let count = match admin.describe_topics([self.topic.clone()]).await?.pop() {
            Some((_, Ok(topic))) => topic.partitions.len(),
            Some((_, Err(refusal))) if refusal.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                return Err(refusal.into());
            }
            _ => return Ok(()),
        };
        let mut ends = list_offsets(
            &admin,
            &partitions(&self.topic, count),
            OffsetSpec::Latest,
            IsolationLevel::ReadCommitted,
        )
        .await?;
        if ends.len() < count {
            return Err("a partition has no leader".into());
        }
        self.assign(&mut ends)?;
        while !ends.is_empty() {
            let (partition, position) = match timeout(self.patience, self.consumer.next()).await?? {
                Event::Records(records) => replay(&records, apply)?,
                Event::EndOfPartition { partition, offset } => (partition, offset),
                _ => continue,
            };
            ends.retain(|other, end| *other != partition || position < *end);
            self.positions.insert(partition, position);
        }
        Ok(())
    }

    /// Starts to fetch the partitions that have news, and keeps only those in `ends`.
    fn assign(&mut self, ends: &mut Offsets) -> Result<(), klamm_client::ConsumeError> {
        ends.retain(|partition, end| {
            let position = self.positions.entry(partition.clone()).or_default();
            // A position behind the end belongs to an earlier topic of this name.
            *position = if position > end { 0 } else { *position }.max(*end - self.records_max);
            position < end
        });
        self.consumer.assign(ends.keys().map(|it| (it.clone(), StartAt::Offset(self.positions[it]))))
    }
}

fn replay(records: &Records, apply: Apply<'_>) -> Result<(TopicPartition, i64), Error> {
    for record in records {
        let record = record.context("a record is damaged")?;
        if let Err(error) =
            apply(record.key.unwrap_or_default(), record.value.unwrap_or_default(), record.timestamp)
        {
            tracing::warn!(
                "{}: skipping the malformed record at offset {}: {error}",
                records.partition(),
                record.offset
            );
        }
    }
    Ok((records.partition().clone(), records.next_offset()))
}

pub(crate) fn partitions(topic: &str, count: usize) -> Vec<TopicPartition> {
    (0..count as i32).map(|index| TopicPartition::new(topic, index)).collect()
}

/// Looks up an offset of each partition. Partitions that are refused are left out.
pub(crate) async fn list_offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: IsolationLevel,
) -> Result<Offsets, Error> {
    if partitions.is_empty() {
        return Ok(Offsets::new());
    }
    let specs = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let listed = admin.list_offsets(&specs, isolation).await.context("cannot list offsets")?;
    Ok(listed.into_iter().filter_map(|(partition, found)| Some((partition, found.ok()?.offset?))).collect())
}
