//! Removes the objects of deleted topics, and sweeps up objects that arrived after their segment was removed.
//!
//! Both need a record in this cluster's metadata topic that names the partition. A folder that the catalog has
//! never heard of stays, even under this cluster's id: clusters from one template share their id.
//!
//! The metadata topic is `__remote_log_metadata`, and the catalog is its replay in memory. A partition's home is the
//! partition of that topic that has its records. `recognize_store` fails if this broker's store is not the cluster's,
//! as an empty mount point is not.

use std::time::Duration;

use klamm_layout::objects::{parse_partition_folder, parse_segment_folder, partition_folder};
use klamm_metadata::TopicIdPartition;
use klamm_replica::tier::METADATA_TOPIC;

use super::counters::led;
use super::{Tier, TierError};
use crate::limits::TIER_HISTORY_RECORDS_MAX;

impl Tier {
    /// A deleted partition has no leader, so the leader of its records in the metadata topic cleans up.
    pub(super) async fn remove_deleted_topics(self) {
        let deleted: Vec<_> = {
            // A deleted topic's objects stay while its replicas are in the local trash. They get there only after the
            // image is published, so this waits until no image is being applied.
            let _following = self.replicas.hold_metadata().await;
            let replay = self.state.replay.lock();
            let image = self.replicas.node().image();
            let catalog = &replay.catalog;
            let hosted = self.replicas.hosted();

            let is_led = |home| {
                hosted
                    .partition(METADATA_TOPIC, home)
                    .is_some_and(|partition| partition.leadership().is_here)
            };
            let is_due = |id: TopicIdPartition| {
                !self
                    .replicas
                    .log_dirs()
                    .trash()
                    .has_deleted_topic(id.topic_id)
                    && replay.is_current(id)
                    && catalog.is_deleted(id, &image)
                    && catalog.home(id).is_some_and(is_led)
            };

            catalog
                .logs()
                .filter(|(id, _)| is_due(*id))
                .map(|(id, log)| (id, log.topic().to_owned()))
                .collect()
        };

        // In another store every removal would succeed, and the real objects would stay for ever.
        if !deleted.is_empty()
            && let Err(error) = self.recognize_store().await
        {
            return tracing::warn!(
                "cannot remove the remote segments of deleted topics yet: {error}"
            );
        }

        let mut failures = Vec::new();
        for (id, topic) in deleted {
            match self.remove_partition(&topic, id).await {
                Ok(()) => {
                    tracing::info!(
                        "{topic}-{}: removed the deleted topic's remote segments",
                        id.partition
                    )
                }
                Err(error) => failures.push(format!("{topic}-{}: {error}", id.partition)),
            }
        }

        if let Some(first) = failures.first() {
            tracing::warn!(
                "cannot remove the remote segments of {} deleted partitions yet: {first}",
                failures.len()
            );
        }
    }

    async fn remove_partition(&self, topic: &str, id: TopicIdPartition) -> Result<(), TierError> {
        let folder = partition_folder(
            self.replicas.node().cluster_id(),
            topic,
            id.partition,
            id.topic_id,
        );
        self.state.store.remove_folder(&folder).await?;
        self.write(id, &self.author(topic, id).partition_removed())
            .await
    }

    /// Sweeps the store periodically. The first sweep also tells the operator at once whether the
    /// store can be reached, and whether it is the cluster's.
    pub(super) async fn sweep_for_ever(self) {
        loop {
            match self
                .state
                .store
                .folders(self.replicas.node().cluster_id())
                .await
            {
                Ok(folders) => self.sweep(folders).await,
                Err(error) => tracing::error!(
                    "the remote store cannot be reached, so segments stay on the local disk; \
                     check the klamm.remote.* settings: {error}"
                ),
            }
            tokio::time::sleep(Duration::from_millis(
                self.config().sweep_interval_ms as u64,
            ))
            .await;
        }
    }

    /// Sweeps the partitions' `folders` in the store, and then trims the metadata topic. Other folders are left alone.
    async fn sweep(&self, folders: Vec<String>) {
        // A replay that is behind only finds fewer orphans.
        let _ = self.catch_up_all().await;
        if let Err(error @ TierError::OtherStore { .. }) = self.recognize_store().await {
            return tracing::error!("{error}");
        }

        let mut failures = Vec::new();
        for name in folders {
            let Some((partition, topic_id)) = parse_partition_folder(&name) else {
                continue;
            };
            let folder = format!("{}/{name}", self.replicas.node().cluster_id());
            if let Err(error) = self
                .sweep_partition(
                    &folder,
                    TopicIdPartition {
                        topic_id,
                        partition,
                    },
                )
                .await
            {
                failures.push(error);
            }
        }

        if let Some(first) = failures.first() {
            tracing::warn!(
                "postponed the cleanup of {} directories in the remote store: {first}",
                failures.len()
            );
        }
        self.trim_metadata_topic();
    }

    /// Removes the orphans in a partition's folder: objects whose segment has expired or was abandoned, and is no
    /// longer in the catalog.
    async fn sweep_partition(&self, folder: &str, id: TopicIdPartition) -> Result<(), TierError> {
        let store = &self.state.store;
        let replay = &self.state.replay;
        // A deleted partition loses its home when its removal is recorded. Anything in its folder has arrived since.
        let was_removed = {
            let catalog = &replay.lock().catalog;
            catalog.home(id).is_none() && catalog.is_deleted(id, &self.replicas.node().image())
        };
        if was_removed {
            return Ok(store.remove_folder(folder).await?);
        }

        // Only its leader sweeps a partition that exists.
        let Some(log_start) =
            led(&self.replicas.hosted(), id).map(|partition| partition.log_start_offset())
        else {
            return Ok(());
        };

        let is_orphan = |name: &String| {
            let is_deleted = |(last_offset, segment_id)| {
                replay
                    .lock()
                    .catalog
                    .log(id)
                    .is_orphan(segment_id, last_offset, log_start)
            };
            parse_segment_folder(name).is_some_and(is_deleted)
        };

        let names = store.folders(folder).await?;
        if names.iter().any(is_orphan) {
            // Every listed segment was announced before the listing, so the catalog has it after this.
            self.catch_up(id).await?;
            for name in names.into_iter().filter(is_orphan) {
                store.remove_folder(&format!("{folder}/{name}")).await?;
                tracing::info!(
                    "removed {folder}/{name} from the remote store: it was left over from a deleted segment"
                );
            }
        }
        Ok(())
    }

    /// Deletes the records of segments that are long gone, so that the replay at a start does not
    /// keep growing.
    fn trim_metadata_topic(&self) {
        let hosted = self.replicas.hosted();
        for partition in hosted
            .by_name(METADATA_TOPIC)
            .into_iter()
            .flat_map(|topic| topic.partitions())
        {
            let needed_from = self
                .state
                .replay
                .lock()
                .catalog
                .needed_from(partition.index());
            // This fails on a follower, and while there are few records.
            let _ = partition
                .leader()
                .delete_records((needed_from - TIER_HISTORY_RECORDS_MAX).max(0));
        }
    }
}
