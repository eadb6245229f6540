//! Positions for a dispatcher, which keeps records in windows of its own and takes their
//! acknowledgements in any order.

use klamm_protocol::Uuid;

use super::{PartitionState, Positions, Step};
use crate::TopicPartition;

/// Shorter metadata has no room for an acknowledgement.
const METADATA_BYTES_MIN: usize = 32;

/// How far a partition is delivered and stored.
#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) version: u64,
    pub(crate) topic_id: Uuid,
    pub(crate) position: i64,
    /// The offset and the metadata of the next commit. At first they are the committed ones.
    pub(crate) stored: i64,
    pub(crate) metadata: String,
}

impl Positions {
    pub(crate) fn begin_dispatch(&mut self, metadata_bytes_max: usize) {
        self.store_manually();
        self.metadata_bytes_max = metadata_bytes_max;
        // The dispatcher takes batches as they come. So no broker is asked again before its last
        // response is read, which bounds the memory of responses.
        self.limits.partition_bytes_max = 1;
    }

    pub(crate) fn progress(&self, partition: &TopicPartition) -> Option<Progress> {
        let state = self.states.get(partition)?;
        Some(Progress {
            version: state.version,
            topic_id: state.topic_id,
            position: state.position,
            stored: state.done_to(),
            metadata: state.metadata.clone(),
        })
    }

    /// Stores an offset with its metadata, unless the position has moved back since `seen`.
    pub(crate) fn store_progress(
        &mut self,
        partition: &TopicPartition,
        seen: &Progress,
        offset: i64,
        metadata: String,
    ) {
        if let Some(state) = self.states.get_mut(partition)
            && state.version == seen.version
            && state.position >= seen.position
        {
            state.processed = offset.min(state.position);
            state.acknowledged_to = offset;
            state.metadata = metadata;
        }
    }

    /// Stops or resumes the fetches of a partition. What is fetched already is still delivered.
    pub(crate) fn hold(&mut self, partition: &TopicPartition, is_held: bool) {
        if let Some(state) = self.states.get_mut(partition) {
            state.is_held = is_held;
        }
    }

    /// Stops fetching and delivering a partition, and frees its buffer.
    pub(crate) fn stop_delivering(&mut self, partition: &TopicPartition) {
        self.set_paused(partition, true);
        self.drop_buffered(partition);
        if let Some(state) = self.states.get_mut(partition) {
            state.fetch_offset = state.position;
            state.fetched_epoch = state.leader_epoch;
        }
    }

    /// Moves a partition back to a record that was delivered, and keeps what is stored. Returns the
    /// new version; `None` if the position no longer has this one, or is before that record.
    pub(crate) fn rewind(
        &mut self,
        partition: &TopicPartition,
        version: u64,
        offset: i64,
    ) -> Option<u64> {
        self.states
            .get(partition)
            .filter(|state| state.version == version && offset <= state.position)?;
        self.drop_buffered(partition);

        // The new version drops the answer to a fetch that is in flight.
        self.next_version += 1;
        let state = self.states.get_mut(partition)?;
        state.version = self.next_version;
        state.step = Step::Ready;
        state.is_blocked = false;
        state.position = offset;
        state.processed = state.processed.min(offset);
        state.fetch_offset = offset;
        state.fetched_epoch = state.leader_epoch;
        state.end.forget();
        Some(state.version)
    }

    /// Returns the partitions whose high watermark no answer has confirmed since `since_ms`.
    pub(crate) fn with_old_watermarks(&self, since_ms: i64) -> Vec<TopicPartition> {
        let is_old = |state: &PartitionState| {
            state.step == Step::Ready && state.fetched_at_ms.is_none_or(|at_ms| at_ms < since_ms)
        };
        let old = self.states.iter().filter(|(_, state)| is_old(state));
        old.map(|(partition, _)| partition.clone()).collect()
    }

    pub(crate) fn note_watermark(&mut self, partition: &TopicPartition, offset: i64, now_ms: i64) {
        if let Some(state) = self.states.get_mut(partition) {
            state.high_watermark = Some(offset);
            state.fetched_at_ms = Some(now_ms);
        }
    }

    pub(crate) fn metadata_bytes_max(&self) -> usize {
        self.metadata_bytes_max
    }

    /// Lowers the limit after the coordinator has refused metadata of this size. It does not say
    /// what its limit is.
    pub(crate) fn note_metadata_refused(&mut self, bytes: usize) {
        let half = Some(bytes / 2).filter(|half| *half >= METADATA_BYTES_MIN);
        self.metadata_bytes_max = self.metadata_bytes_max.min(half.unwrap_or(0));
    }

    /// Returns as much of a partition's metadata as may be committed. Its beginning is valid alone.
    pub(super) fn metadata_to_commit<'s>(&self, state: &'s PartitionState) -> &'s str {
        let bytes = state.metadata.len().min(self.metadata_bytes_max);
        state.metadata.get(..bytes).unwrap_or_default()
    }
}
