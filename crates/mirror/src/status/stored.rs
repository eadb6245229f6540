//! The state that a flow's workers have stored in internal topics.

use std::collections::BTreeMap;

use klamm_client::TopicPartition;
use klamm_connect::Error;
use serde_json::Value;

use crate::limits::STATUS_SYNCS_MAX;
use crate::tail::{Offsets, Tail};
use crate::{Checkpoints, Flow, OffsetPair, OffsetSync, Side};

pub(super) struct StoredState {
    /// The last copied offset of each source partition, as of the last offset flush.
    pub(super) offsets: Offsets,
    /// The newest offset sync of each source partition.
    pub(super) syncs: BTreeMap<TopicPartition, OffsetPair>,
    pub(super) checkpoints: Checkpoints,
    /// The error of each failed connector and task.
    pub(super) failures: BTreeMap<String, String>,
    source: String,
    offsets_topic: Tail,
    syncs_topic: Tail,
    checkpoints_topic: Tail,
    status_topic: Tail,
}

impl StoredState {
    pub(super) fn new(flow: &Flow) -> Result<Self, Error> {
        let of_worker =
            |setting| Tail::new(flow, Side::Target, flow.worker_setting(setting).to_owned());
        let (side, topic) = flow.offset_syncs_topic();
        let mut syncs_topic = Tail::new(flow, side, topic)?;
        syncs_topic.log.limit_to_last(STATUS_SYNCS_MAX);

        Ok(Self {
            offsets: Offsets::new(),
            syncs: BTreeMap::new(),
            checkpoints: Checkpoints::default(),
            failures: BTreeMap::new(),
            source: flow.source.clone(),
            offsets_topic: of_worker("offset.storage.topic")?,
            status_topic: of_worker("status.storage.topic")?,
            checkpoints_topic: Tail::new(flow, Side::Target, flow.checkpoints_topic())?,
            syncs_topic,
        })
    }

    pub(super) async fn read_offsets(&mut self) -> Result<(), Error> {
        let mut on_offset = |key: &[u8], value: &[u8], _| {
            if let Some(partition) = copied_partition(&json(key)[1], &self.source) {
                set(&mut self.offsets, partition, json(value)["offset"].as_i64());
            }
            Ok(())
        };
        self.offsets_topic.read(&mut on_offset).await
    }

    /// Catches up with the topics that are always on the target.
    pub(super) async fn read_target(&mut self) -> Result<(), Error> {
        self.read_offsets().await?;

        let mut on_status = |key: &[u8], value: &[u8], _| {
            let job = String::from_utf8_lossy(key)
                .trim_start_matches("status-")
                .replacen('-', " ", 1);
            set(
                &mut self.failures,
                job,
                json(value)["trace"].as_str().map(messages),
            );
            Ok(())
        };
        self.status_topic.read(&mut on_status).await?;
        self.checkpoints.follow(&mut self.checkpoints_topic).await
    }

    pub(super) async fn read_syncs(&mut self) -> Result<(), Error> {
        let mut keep = |sync: OffsetSync| _ = self.syncs.insert(sync.partition, sync.offsets);
        self.syncs_topic
            .read(&mut |key, value, _| OffsetSync::decode(key, value).map(&mut keep))
            .await
    }
}

fn json(bytes: &[u8]) -> Value {
    serde_json::from_slice(bytes).unwrap_or_default()
}

fn copied_partition(key: &Value, source: &str) -> Option<TopicPartition> {
    if key["cluster"] != source {
        return None;
    }
    let index = key["partition"].as_i64()?.try_into().ok()?;
    Some(TopicPartition::new(key["topic"].as_str()?, index))
}

fn set<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: Option<V>) {
    match value {
        Some(value) => map.insert(key, value),
        None => map.remove(&key),
    };
}

/// Returns the messages of a trace without Java's class names and frames.
fn messages(trace: &str) -> String {
    let causes = trace
        .split("\nCaused by: ")
        .filter_map(|cause| cause.lines().next());
    causes
        .map(|line| line.split_once(": ").map_or(line, |(_, message)| message))
        .collect::<Vec<_>>()
        .join(": ")
}
