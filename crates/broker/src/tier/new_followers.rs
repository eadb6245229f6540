//! A follower whose next offset has left the leader's disk starts behind a remote segment, with that segment's
//! leader epochs and producer snapshot. This runs beside the fetcher, so a slow store delays no other partition.

use std::sync::Arc;

use klamm_log::remote::SegmentReader;
use klamm_protocol::messages::OffsetForLeaderEpochRequest;
use klamm_protocol::messages::list_offsets_request::ListOffsetsPartition;
use klamm_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use klamm_replica::Position;
use klamm_replica::tier::RemoteSegment;

use super::counters::Figure;
use super::metadata_topic::{EARLIEST, only};
use super::{Job, Tier, TierError, id_of, is_tiered};
use crate::replicas::partition::Partition;

const EARLIEST_LOCAL: i64 = -4;

impl Tier {
    /// Starts a follower from tiered storage, after the leader answered its fetch at `asked` with
    /// OFFSET_MOVED_TO_TIERED_STORAGE.
    pub(crate) fn start_follower(&self, partition: Arc<Partition>, asked: Position) {
        if partition.follower().position() != Some(asked) || !is_tiered(&partition) {
            return;
        }

        self.spawn(
            Job::NewFollower(id_of(&partition)),
            move |tier| async move {
                tier.count(&partition, Figure::FollowerStarts, 1);
                match tier.start_behind_segment(partition.clone(), asked).await {
                    Ok(offset) => {
                        tracing::info!(
                            "{}: starting at offset {offset}; earlier records are in tiered storage",
                            partition.name()
                        )
                    }
                    Err(TierError::Outdated) => {}
                    Err(error) => {
                        tier.count(&partition, Figure::FollowerErrors, 1);
                        tracing::warn!(
                            "{}: this follower cannot initialise its log from tiered storage yet: {error}",
                            partition.name()
                        );
                    }
                }
            },
        );
    }

    /// Replaces the follower's log by an empty one that begins at the end of a remote segment. Returns that offset.
    async fn start_behind_segment(
        &self,
        partition: Arc<Partition>,
        asked: Position,
    ) -> Result<i64, TierError> {
        // This counts against the limit of concurrent reads from the store.
        let _slot = self.state.reads.take().await;
        let log_start = self.leader_offset(&partition, asked, EARLIEST).await?;
        let local_start = self
            .leader_offset(&partition, asked, EARLIEST_LOCAL)
            .await?;
        // The leader's log has changed since its answer, and the follower's next fetch finds out how.
        if !(log_start..local_start).contains(&asked.fetch_offset) {
            return Err(TierError::Outdated);
        }

        let segment = self
            .segment_reaching(&partition, asked, local_start)
            .await?;
        let objects = self.objects(&partition, &segment);
        let start = SegmentReader::new(&objects, &*self.state.store)
            .state_at_end(log_start)
            .await?;

        let started = self
            .on_disk(move || partition.truncator().start_from_tier(asked, &start))
            .await?;
        // Any other error than that of the disk means that the replica no longer follows at `asked`.
        started.map_err(|error| {
            error
                .storage()
                .cloned()
                .map_or(TierError::Outdated, TierError::Storage)
        })?;
        Ok(segment.offsets.end)
    }

    /// Returns a segment of the leader's history behind which the leader has all records locally.
    async fn segment_reaching(
        &self,
        partition: &Partition,
        asked: Position,
        offset: i64,
    ) -> Result<Arc<RemoteSegment>, TierError> {
        let id = id_of(partition);
        self.catch_up(id).await?;
        let mut segments: Vec<_> = self
            .state
            .replay
            .lock()
            .catalog
            .log(id)
            .copied_beyond(offset - 1)
            .cloned()
            .collect();
        if self.config().followers_skip_tiered {
            segments.reverse();
        }

        for segment in segments {
            if self.is_leaders(partition, asked, &segment).await? {
                return Ok(segment);
            }
        }
        Err(TierError::NoSegment(offset - 1))
    }

    /// Whether the segment belongs to the leader's history.
    async fn is_leaders(
        &self,
        partition: &Partition,
        asked: Position,
        segment: &RemoteSegment,
    ) -> Result<bool, TierError> {
        let Some(&(leader_epoch, _)) = segment.epochs.last() else {
            return Ok(true);
        };

        let wanted = OffsetForLeaderPartition {
            partition: partition.index(),
            current_leader_epoch: asked.leader_epoch,
            leader_epoch,
        };
        let topics = vec![OffsetForLeaderTopic {
            topic: (&**partition.topic()).into(),
            partitions: vec![wanted],
        }];
        let request = OffsetForLeaderEpochRequest {
            replica_id: self.replicas.node().node_id(),
            topics,
        };

        let response = self.ask(partition.leadership().leader_id, &request).await?;
        let end = only(response.topics.iter().flat_map(|topic| &topic.partitions))?;
        end.error_code.check().map_err(TierError::Leader)?;
        Ok(end.leader_epoch == leader_epoch && end.end_offset >= segment.offsets.end)
    }

    async fn leader_offset(
        &self,
        partition: &Partition,
        asked: Position,
        timestamp: i64,
    ) -> Result<i64, TierError> {
        let wanted = ListOffsetsPartition {
            partition_index: partition.index(),
            current_leader_epoch: asked.leader_epoch,
            timestamp,
        };
        let leader_id = partition.leadership().leader_id;
        let replica_id = self.replicas.node().node_id();
        self.list_offset(leader_id, replica_id, partition.topic(), wanted)
            .await?
            .map_err(TierError::Leader)
    }
}
