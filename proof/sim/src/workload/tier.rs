//! Tiered topics, and the audit of the store: it holds exactly the objects of the finished segments in
//! `__remote_log_metadata`, and no log starts later than a client asked for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_broker::segment_objects;
use klamm_client::{Event, IsolationLevel, OffsetSpec, StartAt, TopicPartition, Uuid};
use klamm_layout::objects::{marker_key, partition_folder, relay_folder, segment_folder};
use klamm_replica::tier::{Catalog, METADATA_TOPIC, SegmentState};
use tokio::time::{sleep, timeout};

use super::admin::Admin;
use super::{REQUEST_TIMEOUT, TOPICS, Workload, eventually, partitions};
use crate::store::{LATE_MS_MAX, Store};

const METADATA_PARTITIONS: i32 = 2;

impl Workload {
    /// Returns the settings of tiered storage for a node.
    pub(crate) fn tier_settings(&self) -> Vec<String> {
        let (dice, replicas) = (self.dice_of_run("tier"), self.shape.replicas());
        let metadata = "rlmm.config.remote.log.metadata.topic";
        vec![
            "remote.log.storage.system.enable=true".to_owned(),
            "remote.log.manager.task.interval.ms=500".to_owned(),
            "klamm.remote.sweep.interval.ms=2000".to_owned(),
            format!("klamm.remote.object.bytes={}", dice.pick(&[1024, 1 << 20])),
            format!(
                "klamm.remote.cache.bytes={}",
                dice.pick(&[0, 10_000, 1 << 20])
            ),
            format!(
                "follower.fetch.last.tiered.offset.enable={}",
                dice.percent(50)
            ),
            format!("{metadata}.num.partitions={METADATA_PARTITIONS}"),
            format!("{metadata}.replication.factor={replicas}"),
            format!("{metadata}.min.isr={}", replicas.min(self.layout.min_isr)),
        ]
    }

    /// Returns the settings that make a topic tiered; none in other suites.
    pub(super) fn tiered_topic(&self) -> BTreeMap<String, String> {
        if !self.suite.is_tiered() {
            return BTreeMap::new();
        }
        let limits = [
            ("local.retention.bytes", "1"),
            ("local.retention.bytes", "5000"),
            ("local.retention.ms", "300"),
        ];
        let settings = [
            ("remote.storage.enable", "true"),
            ("internal.segment.bytes", "2000"),
            *self.dice.pick(&limits),
        ];
        settings
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into()
    }
}

/// Returns the key of an object of another cluster that has the same id and a topic of the same name.
fn strangers_key(cluster_id: &str) -> String {
    let id = Uuid::from_u128(7 << 100);
    segment_folder(&partition_folder(cluster_id, TOPICS[0], 0, id), &(0..1), id) + "/stranger"
}

pub(super) async fn audit(workload: &Workload, store: &Store) -> Result<(), String> {
    let admin = Admin::open(workload).ok_or("no client")?;
    let cluster_id = admin
        .client()
        .describe_cluster(false)
        .await
        .map_err(|error| error.to_string())?
        .cluster_id;
    store.place(&strangers_key(&cluster_id));
    sleep(Duration::from_millis(LATE_MS_MAX)).await;
    eventually(workload, async || {
        let catalog = timeout(REQUEST_TIMEOUT, replay(workload))
            .await
            .map_err(|error| error.to_string())??;
        let mut expected = listed_keys(workload, admin.client(), &catalog, &cluster_id).await?;
        expected.insert(strangers_key(&cluster_id));
        let mut stored = store.keys();
        stored.remove(&marker_key(&cluster_id));
        stored.retain(|key| !key.starts_with(&relay_folder(&cluster_id)));
        match expected.symmetric_difference(&stored).next() {
            Some(key) if expected.contains(key) => Err(format!("{key} is missing from the store")),
            Some(key) => Err(format!("{key} is an orphan in the store")),
            None => Ok(()),
        }
    })
    .await
}

/// Returns the keys of all listed segments. It is an error if one of them should be gone.
async fn listed_keys(
    workload: &Workload,
    admin: &klamm_client::Admin,
    catalog: &Catalog,
    cluster_id: &str,
) -> Result<BTreeSet<String>, String> {
    let topics = admin
        .list_topics(false)
        .await
        .map_err(|error| error.to_string())?;
    let (starts, mut keys) = (log_starts(workload, admin).await?, BTreeSet::new());
    for (id, log) in catalog.logs() {
        let start = starts
            .get(&TopicPartition::new(log.topic(), id.partition))
            .copied()
            .unwrap_or(0);
        let exists = topics.iter().any(|topic| topic.id == id.topic_id);
        for (segment, state) in log.segments() {
            let objects = segment_objects(cluster_id, log.topic(), id, segment);
            if !exists || state != SegmentState::Copied || segment.offsets.end <= start {
                return Err(format!("{} is still {state:?}", objects.folder));
            }
            keys.extend(
                objects
                    .parts()
                    .map(|(file, range)| objects.key(file, range.start)),
            );
        }
    }
    Ok(keys)
}

async fn log_starts(
    workload: &Workload,
    admin: &klamm_client::Admin,
) -> Result<BTreeMap<TopicPartition, i64>, String> {
    let earliest = partitions()
        .into_iter()
        .map(|partition| (partition, OffsetSpec::Earliest))
        .collect();
    let listed = admin
        .list_offsets(&earliest, IsolationLevel::ReadUncommitted)
        .await;
    let mut starts = BTreeMap::new();
    for (partition, start) in listed.map_err(|error| error.to_string())? {
        let start = start
            .map_err(|refusal| refusal.to_string())?
            .offset
            .unwrap_or(0);
        if let Some(lost) = workload
            .checks
            .some_offset(&partition, 0)
            .filter(|first| *first < start)
        {
            workload.trace.violation(format_args!(
                "{partition} starts at {start}, and nobody deleted {lost}"
            ));
        }
        starts.insert(partition, start);
    }
    Ok(starts)
}

async fn replay(workload: &Workload) -> Result<Catalog, String> {
    let consumer = workload.consumer(
        &workload.name("auditor"),
        &[("enable.partition.eof", "true")],
    );
    let mut consumer = consumer.ok_or("no client")?;
    let all = (0..METADATA_PARTITIONS).map(|index| {
        (
            TopicPartition::new(METADATA_TOPIC, index),
            StartAt::Earliest,
        )
    });
    consumer.assign(all).map_err(|error| error.to_string())?;
    let (mut catalog, mut ended) = (Catalog::default(), BTreeSet::new());
    while ended.len() < METADATA_PARTITIONS as usize {
        match consumer.next().await.map_err(|error| error.to_string())? {
            Event::Records(records) => {
                for record in (&records).into_iter().flatten() {
                    let (home, value) = (
                        records.partition().partition,
                        record.value.unwrap_or_default(),
                    );
                    catalog
                        .replay(home, record.offset, value)
                        .map_err(|error| error.to_string())?;
                }
                catalog.check_invariants();
            }
            Event::EndOfPartition { partition, .. } => _ = ended.insert(partition),
            Event::Assigned(_) | Event::Revoked(_) | Event::Lost(_) => {}
        }
    }
    Ok(catalog)
}
