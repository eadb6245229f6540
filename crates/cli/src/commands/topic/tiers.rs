//! The sizes of tiered partitions on their leaders' disks and in the remote store.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Admin, Partition, Topic, TopicPartition};
use klamm_metadata::TopicIdPartition;
use klamm_operations::units::shown_bytes;
use klamm_replica::tier::{Backlog, Catalog};
use serde_json::Value;

use crate::commands::topic::remote_catalog::read_catalog;
use crate::connection::Connection;
use crate::terminal::table::Table;

const LOG_TARGET: &str = "klamm::topic::tiers";

/// Sizes are unknown if the user may not ask for them, or their broker is down.
#[derive(Default)]
pub(super) struct Tiers {
    /// The bytes of each replica, by its broker and its partition.
    local: BTreeMap<(i32, TopicPartition), u64>,
    /// The cluster's list of remote segments.
    catalog: Option<Catalog>,
}

impl Tiers {
    pub(super) async fn of(topics: &[&Topic], admin: &Admin, connection: &Connection) -> Self {
        let mut tiers = Self::default();
        if topics.is_empty() {
            return tiers;
        }

        let mut leaders = BTreeSet::<i32>::new();
        leaders.extend(
            topics
                .iter()
                .flat_map(|topic| topic.partitions.iter())
                .filter_map(|partition| partition.leader),
        );

        for leader in leaders {
            let directories = admin.describe_log_dirs(leader).await;
            let directories = directories.inspect_err(
                |error| tracing::warn!(target: LOG_TARGET, "local sizes are unknown: {error}"),
            );
            let replicas = directories
                .into_iter()
                .flatten()
                .flat_map(|directory| directory.replicas)
                .filter(|replica| !replica.is_future);
            tiers.local.extend(replicas.map(|replica| {
                (
                    (leader, replica.partition),
                    replica.size_bytes.max(0).unsigned_abs(),
                )
            }));
        }

        let catalog = read_catalog(connection).await;
        tiers.catalog = catalog
            .inspect_err(
                |error| tracing::warn!(target: LOG_TARGET, "remote sizes are unknown: {error}"),
            )
            .ok();
        tiers
    }

    pub(super) fn table(&self, topic: &Topic) -> Table {
        let mut table = Table::new(&[">PARTITION", ">LOCAL", ">REMOTE", ">REMOTE SEGMENTS"]);
        for partition in topic.partitions.iter() {
            let remote = self.remote(topic, partition);
            let cells = [
                Some(partition.index.to_string()),
                self.local_bytes(topic, partition).map(shown_bytes),
                remote.map(|backlog| shown_bytes(backlog.bytes)),
                remote.map(|backlog| backlog.segments.to_string()),
            ];
            table.row(cells.map(|cell| cell.unwrap_or_else(|| "?".to_owned())));
        }
        table
    }

    /// Adds the sizes to a list of all the topic's partitions.
    pub(super) fn add_to(&self, list: &mut Value, topic: &Topic) {
        for (at, partition) in topic.partitions.iter().enumerate() {
            let remote = self.remote(topic, partition);
            list[at]["local_bytes"] = self.local_bytes(topic, partition).into();
            list[at]["remote_bytes"] = remote.map(|backlog| backlog.bytes).into();
            list[at]["remote_segments"] = remote.map(|backlog| backlog.segments).into();
        }
    }

    fn local_bytes(&self, topic: &Topic, partition: &Partition) -> Option<u64> {
        self.local
            .get(&(
                partition.leader?,
                TopicPartition::new(&topic.name, partition.index),
            ))
            .copied()
    }

    fn remote(&self, topic: &Topic, partition: &Partition) -> Option<Backlog> {
        let log = self.catalog.as_ref()?.log(TopicIdPartition {
            topic_id: topic.id,
            partition: partition.index,
        });
        Some(
            log.copied_beyond(0)
                .map(|segment| segment.bytes())
                .collect(),
        )
    }
}
