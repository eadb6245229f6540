//! Topics and partitions as `kafka_exporter` shows them, and the state of their replication.
//!
//! Each series comes from one node, so sums over a cluster's nodes are right. A partition's come from its
//! leader. The unfenced broker with the lowest id shows those of topics, brokers and leaderless partitions.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use klamm_metadata::MetadataImage;
use klamm_metadata::partition::{Partition as Registration, effective_min_isr};

use super::exposition::{Kind, Page};
use crate::limits::{METRICS_PARTITIONS_MAX, METRICS_TOPICS_MAX};
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;

/// A partition that this node shows.
struct PartitionSample<'a> {
    topic: &'a str,
    index: i32,
    state: &'a Registration,
    /// `None` for a partition without a leader.
    led: Option<&'a Arc<Partition>>,
}

impl PartitionSample<'_> {
    /// Returns how many in-sync replicas it has beyond `min.insync.replicas`.
    fn spare(&self) -> Option<i64> {
        let min_insync_replicas = self.led?.config().min_insync_replicas;
        let min_isr = effective_min_isr(min_insync_replicas, self.state.replicas.len());
        Some(self.state.isr.len() as i64 - min_isr as i64)
    }

    /// As in kafka_exporter, this also counts the replicas that a reassignment is adding.
    fn under_replicated(&self) -> Option<i64> {
        Some((self.state.isr.len() < self.state.replicas.len()).into())
    }
}

type Gauge = (
    &'static str,
    &'static str,
    fn(&PartitionSample<'_>) -> Option<i64>,
);

const GAUGES: [Gauge; 11] = [
    (
        "kafka_topic_partition_current_offset",
        "High watermark.",
        |shown| Some(shown.led?.high_watermark()),
    ),
    (
        "kafka_topic_partition_oldest_offset",
        "First offset.",
        |shown| Some(shown.led?.log_start_offset()),
    ),
    (
        "kafka_topic_partition_leader",
        "The leader, -1 for none.",
        |shown| Some(shown.state.leader.into()),
    ),
    (
        "kafka_topic_partition_leader_is_preferred",
        "1 if the partition is led by its preferred replica.",
        |shown| Some(shown.state.has_preferred_leader().into()),
    ),
    ("kafka_topic_partition_replicas", "Replicas.", |shown| {
        Some(shown.state.replicas.len() as i64)
    }),
    (
        "kafka_cluster_partition_replicascount",
        "Replicas.",
        |shown| Some(shown.state.replicas.len() as i64),
    ),
    (
        "kafka_topic_partition_in_sync_replica",
        "In-sync replicas.",
        |shown| Some(shown.state.isr.len() as i64),
    ),
    (
        "kafka_topic_partition_under_replicated_partition",
        "1 if the partition is under-replicated.",
        |shown| shown.under_replicated(),
    ),
    (
        "kafka_cluster_partition_underreplicated",
        "1 if the partition is under-replicated.",
        |shown| Some(super::partitions::is_under_replicated(shown.state).into()),
    ),
    (
        "kafka_cluster_partition_underminisr",
        "1 below min.insync.replicas.",
        |shown| Some((shown.spare()? < 0).into()),
    ),
    (
        "kafka_cluster_partition_atminisr",
        "1 at min.insync.replicas.",
        |shown| Some((shown.spare()? == 0).into()),
    ),
];

/// Returns how many partitions are left out.
pub(super) fn write(page: &mut Page, replicas: &Replicas) -> usize {
    let image = replicas.node().image();
    let hosted = replicas.hosted();
    let own_id = replicas.node().node_id();
    let is_first = image
        .cluster
        .brokers()
        .filter(|broker| !broker.fenced)
        .map(|broker| broker.id)
        .min()
        == Some(own_id);
    write_cluster(
        page,
        is_first.then_some(&**image),
        replicas.node().inter_broker_listener(),
    );

    let mut all = Vec::new();
    for topic in image.topics.iter() {
        let here = hosted.by_id(topic.id);
        for (index, state) in topic
            .partitions()
            .filter(|(_, state)| state.leader == own_id || is_first && !state.has_leader())
        {
            let led = if state.has_leader() {
                here.and_then(|here| here.partition(index))
            } else {
                None
            };
            all.push(PartitionSample {
                topic: &topic.name,
                index,
                state,
                led,
            });
        }
    }

    let count = |test: fn(i64) -> bool| {
        all.iter()
            .filter_map(PartitionSample::spare)
            .filter(|spare| test(*spare))
            .count()
    };
    let help = "Partitions led by this broker that reject acks=all writes, because they are below min.insync.replicas.";
    page.gauge(
        "kafka_server_replicamanager_underminisrpartitioncount",
        help,
        count(|spare| spare < 0),
    );
    let help =
        "Partitions led by this broker that have exactly min.insync.replicas in-sync replicas.";
    page.gauge(
        "kafka_server_replicamanager_atminisrpartitioncount",
        help,
        count(|spare| spare == 0),
    );

    let moving = all
        .iter()
        .filter(|shown| shown.led.is_some() && shown.state.is_reassigning())
        .count();
    page.gauge(
        "kafka_server_replicamanager_reassigningpartitions",
        "Partitions led by this broker that are being reassigned.",
        moving,
    );

    let shown = &all[..all.len().min(METRICS_PARTITIONS_MAX)];
    for (name, help, value) in GAUGES {
        let mut family = page.family(name, Kind::Gauge, help);
        for partition in shown {
            if let Some(value) = value(partition) {
                let index = partition.index.to_string();
                family.sample(&[("topic", partition.topic), ("partition", &index)], value);
            }
        }
    }

    write_followers(page, shown);
    write_held_compactions(page, shown);
    write_replication(page, replicas);
    all.len() - shown.len()
}

/// Writes the series of brokers and topics. Only the broker that shows them passes an `image`; the others write empty
/// families.
fn write_cluster(page: &mut Page, image: Option<&MetadataImage>, listener: &str) {
    let brokers = || {
        image
            .into_iter()
            .flat_map(|image| image.cluster.brokers())
            .filter(|broker| !broker.fenced)
    };
    let mut family = page.family("kafka_brokers", Kind::Gauge, "Brokers that are not fenced.");
    if image.is_some() {
        family.sample(&[], brokers().count());
    }

    let mut family = page.family(
        "kafka_broker_info",
        Kind::Gauge,
        "Always 1; the labels describe each unfenced \
        broker.",
    );
    for (id, endpoint) in
        brokers().filter_map(|broker| Some((broker.id, broker.endpoint(listener)?)))
    {
        family.sample(
            &[
                ("address", &format!("{}:{}", endpoint.host, endpoint.port)),
                ("id", &id.to_string()),
            ],
            1,
        );
    }

    let mut family = page.family(
        "kafka_topic_partitions",
        Kind::Gauge,
        "Partitions of a topic.",
    );
    for topic in image
        .into_iter()
        .flat_map(|image| image.topics.iter())
        .take(METRICS_TOPICS_MAX)
    {
        family.sample(&[("topic", &topic.name)], topic.partition_count());
    }
}

fn write_followers(page: &mut Page, shown: &[PartitionSample<'_>]) {
    let help = "Lag in records of a follower outside the ISR, as of its latest fetch.";
    let mut family = page.family("klamm_follower_lag", Kind::Gauge, help);
    for (partition, led) in shown
        .iter()
        .filter(|partition| partition.under_replicated() == Some(1))
        .filter_map(|partition| Some((partition, partition.led?)))
    {
        let ends = led.leader().inspect(|leader| {
            Vec::from_iter(leader.followers().map(|(id, state)| (id, state.end_offset)))
        });
        for (id, end_offset) in ends
            .into_iter()
            .flatten()
            .filter(|(id, end)| !partition.state.isr.contains(id) && *end >= 0)
        {
            let labels = [
                ("topic", partition.topic),
                ("partition", &partition.index.to_string()),
                ("replica", &id.to_string()),
            ];
            family.sample(&labels, (led.log().log_end_offset() - end_offset).max(0));
        }
    }
}

fn write_held_compactions(page: &mut Page, shown: &[PartitionSample<'_>]) {
    let help = "Length of the offset range in which compaction keeps tombstones and transaction markers, because this \
        follower may not have replicated them yet.";
    let mut family = page.family("klamm_compaction_held_back_offsets", Kind::Gauge, help);
    for partition in shown
        .iter()
        .filter(|partition| partition.under_replicated() == Some(1))
    {
        let Some(led) = partition.led.filter(|led| led.log().config().compact) else {
            continue;
        };
        let index = partition.index.to_string();
        for (replica_id, offsets) in led.tombstones().held_back_offsets() {
            let labels = [
                ("topic", partition.topic),
                ("partition", &index),
                ("replica", &replica_id.to_string()),
            ];
            family.sample(&labels, offsets);
        }
    }
}

fn write_replication(page: &mut Page, replicas: &Replicas) {
    let counts = replicas.counts();
    let hosted = replicas.hosted();
    let counters = [
        (
            "kafka_server_replicamanager_isrshrinks_total",
            "ISR shrinks in the partitions that this broker leads.",
            &counts.isr_shrinks,
        ),
        (
            "kafka_server_replicamanager_isrexpands_total",
            "ISR expansions in the partitions that this broker leads.",
            &counts.isr_expands,
        ),
        (
            "kafka_server_brokertopicmetrics_replicationbytesin_total",
            "Bytes fetched from leaders.",
            &counts.replicated_in,
        ),
        (
            "kafka_server_brokertopicmetrics_replicationbytesout_total",
            "Bytes sent to followers.",
            &counts.replicated_out,
        ),
    ];
    for (name, help, counter) in counters {
        page.counter(name, help, counter.load(Relaxed));
    }

    let lag = hosted
        .partitions()
        .filter(|partition| !partition.leadership().is_here)
        .map(|partition| partition.follower().lag())
        .max();
    let help =
        "Maximum lag in records among this broker's follower replicas, as of their latest fetch.";
    let mut family = page.family(
        "kafka_server_replicafetchermanager_maxlag",
        Kind::Gauge,
        help,
    );
    // Kafka's metric has this label.
    family.sample(&[("clientId", "Replica")], lag.unwrap_or(0));

    let producers: usize = hosted
        .partitions()
        .map(|partition| partition.log().producer_table().producer_count())
        .sum();
    let help = "Producer ids tracked by the replicas on this broker, counted once per partition.";
    page.gauge(
        "kafka_server_replicamanager_produceridcount",
        help,
        producers,
    );

    let resting = hosted
        .partitions()
        .filter(|partition| partition.storage_errors().is_stalled_follower())
        .count();
    page.gauge(
        "klamm_resting_replicas",
        "Follower replicas whose latest append failed with a disk error.",
        resting,
    );

    let compacted = hosted.partitions_of_topics(|partition| partition.log().config().compact);
    let name = "kafka_log_logcleanermanager_uncleanable_partitions_count";
    page.gauge(
        name,
        "Logs that cannot be compacted.",
        compacted
            .filter(|partition| partition.log().cleaner().is_uncleanable())
            .count(),
    );
    let help = "Highest dirty ratio of any log in the log cleaner's latest run.";
    page.gauge(
        "kafka_log_logcleanermanager_max_dirty_percent",
        help,
        counts.dirty_percent_max.load(Relaxed),
    );
    let idle_ms =
        replicas.node().environment().clock.monotonic_ms() - counts.cleaner_ran_ms.load(Relaxed);
    page.gauge(
        "kafka_log_logcleanermanager_time_since_last_run_ms",
        "Time since the log cleaner's latest run began.",
        idle_ms,
    );
}
