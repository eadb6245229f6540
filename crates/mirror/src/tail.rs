//! Reads an internal topic up to its present end. A later read continues from there.

use std::collections::BTreeMap;

use klamm_client::{
    Admin, AutoOffsetReset, CompactedLog, ConsumerConfig, IsolationLevel, OffsetSpec, Record,
    TopicPartition,
};
use klamm_connect::{Context, Error};

use crate::{Flow, MalformedRecord, Side};

pub(crate) type Offsets = BTreeMap<TopicPartition, i64>;

/// Takes the key, value and timestamp of a record. A tombstone has an empty value.
type Apply<'a> = &'a mut (dyn FnMut(&[u8], &[u8], i64) -> Result<(), MalformedRecord> + Send);

pub(crate) struct Tail {
    pub(crate) log: CompactedLog,
    failed: String,
}

impl Tail {
    pub(crate) fn new(flow: &Flow, side: Side, topic: String) -> Result<Self, Error> {
        let mut config = ConsumerConfig {
            client: flow.consumer_config(side)?.client,
            isolation_level: IsolationLevel::ReadCommitted,
            auto_offset_reset: AutoOffsetReset::Earliest,
            // Only records that exist are asked for, and a long poll would delay the next read.
            fetch_max_wait_ms: 10,
            ..ConsumerConfig::default()
        };
        config.client.default_api_timeout_ms = flow.config.get("admin.timeout.ms")?;

        let failed = format!("cannot read topic {topic} of cluster {}", flow.alias(side));
        Ok(Self {
            log: CompactedLog::new(config, &topic).context(&failed)?,
            failed,
        })
    }

    /// Applies the committed records that are new since the last call. A missing topic counts as empty.
    pub(crate) async fn read(&mut self, apply: Apply<'_>) -> Result<(), Error> {
        let mut replay = |partition: &TopicPartition, records: &[Record<'_>]| {
            for Record {
                key,
                value,
                timestamp,
                offset,
                ..
            } in records
            {
                if let Err(error) = apply(
                    key.unwrap_or_default(),
                    value.unwrap_or_default(),
                    *timestamp,
                ) {
                    tracing::warn!(
                        "{partition}: skipping the malformed record at offset {offset}: {error}"
                    );
                }
            }
            Ok(())
        };

        self.log
            .read_to_end(&mut replay)
            .await
            .context(&self.failed)
    }
}

pub(crate) fn partitions(topic: &str, count: usize) -> Vec<TopicPartition> {
    (0..count as i32)
        .map(|index| TopicPartition::new(topic, index))
        .collect()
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

    let mut specs = BTreeMap::new();
    specs.extend(partitions.iter().map(|partition| (partition.clone(), spec)));
    let listed = admin
        .list_offsets(&specs, isolation)
        .await
        .context("cannot list offsets")?;

    let mut offsets = Offsets::new();
    offsets.extend(
        listed
            .into_iter()
            .filter_map(|(partition, found)| Some((partition, found.ok()?.offset?))),
    );
    Ok(offsets)
}
