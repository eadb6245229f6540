//! The shard and its log: appends, commits and replay.

use std::sync::Arc;

use klamm_protocol::coordinator_record::{ShareKey, ShareValue};
use klamm_protocol::messages::{ShareSnapshotValue, ShareUpdateValue};
use klamm_protocol::{DecodeError, DecodeErrorKind, ErrorCode};

use super::combine::combine;
use super::state::{SharePartitionState, ShareStateBatch, ShareStateKey};
use super::step::{ShareStateAnswer, ShareStateWrite, refused};
use super::{PendingResponse, ShareStateShard};
use crate::answer::coordinator_error;
use crate::bounds::SCAN_RETRY_MS;
use crate::moment::Moment;

impl ShareStateShard {
    /// Reports that the last step's write is in the log, its first record at `base_offset`. The
    /// records take effect now. The answer is returned when they are committed.
    pub fn appended(&mut self, write: ShareStateWrite, base_offset: i64, now: Moment) {
        let ShareStateWrite { records, answer } = write;
        self.written_end = base_offset + records.len() as i64;
        for (offset, record) in (base_offset..).zip(&records) {
            self.replay(offset, &record.key, record.value.as_ref());
        }

        let first_needed = self.first_needed_offset();
        if first_needed
            > self
                .pending_redundancy
                .back()
                .map_or(self.redundant_below, |(_, below)| *below)
        {
            self.pending_redundancy
                .push_back((self.written_end, first_needed));
        }

        if let Some(answer) = answer {
            self.wait_for_commit(answer, now);
        }
    }

    /// Reports that the last step's write failed with `error`. Returns the answer of the request
    /// that waited for it.
    #[must_use]
    pub fn append_failed(
        &mut self,
        write: ShareStateWrite,
        error: ErrorCode,
        now: Moment,
    ) -> Vec<ShareStateAnswer> {
        if write.answer.is_none() {
            self.paused_until_ms = now.monotonic_ms + SCAN_RETRY_MS;
        }
        write
            .answer
            .map(|answer| refused(answer.request, coordinator_error(error)))
            .into_iter()
            .collect()
    }

    /// Reports the partition's high watermark. Returns the answers that waited for records below
    /// `end_offset`.
    #[must_use]
    pub fn committed(&mut self, end_offset: i64) -> Vec<ShareStateAnswer> {
        self.committed_end = self.committed_end.max(end_offset.min(self.written_end));
        while let Some((_, below)) = self
            .pending_redundancy
            .pop_front_if(|(end, _)| *end <= self.committed_end)
        {
            self.redundant_below = below;
        }

        let mut answers = Vec::new();
        while let Some(waiting) = self
            .waiting
            .pop_front_if(|waiting| waiting.end_offset <= self.committed_end)
        {
            answers.push(waiting.answer);
        }
        answers
    }

    pub(super) fn wait_for_commit(&mut self, answer: ShareStateAnswer, now: Moment) {
        let deadline_ms = now.monotonic_ms + self.settings.write_timeout_ms;
        self.waiting.push_back(PendingResponse {
            end_offset: self.written_end,
            deadline_ms,
            answer,
        });
    }

    /// Replays one record as it lies in the log. Records of kinds unknown here are left alone: a newer broker
    /// wrote them.
    ///
    /// # Errors
    /// If the key or the value of a known kind cannot be read.
    pub fn replay_bytes(
        &mut self,
        record_offset: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError> {
        let key = match ShareKey::decode(key) {
            Err(error) if matches!(error.kind(), DecodeErrorKind::UnknownRecord(_)) => {
                return Ok(());
            }
            decoded => decoded?,
        };

        let value = value
            .map(|bytes| ShareValue::decode(key.key(), bytes))
            .transpose()?;
        self.replay(record_offset, &key, value.as_ref());
        Ok(())
    }

    fn replay(&mut self, offset: i64, key: &ShareKey<'_>, value: Option<&ShareValue>) {
        let (group_id, topic_id, partition) = match key {
            ShareKey::ShareSnapshot(key) => (&key.group_id, key.topic_id, key.partition),
            ShareKey::ShareUpdate(key) => (&key.group_id, key.topic_id, key.partition),
        };
        let key = ShareStateKey {
            group_id: group_id.to_string(),
            topic_id,
            partition,
        };

        match value {
            Some(ShareValue::ShareSnapshot(snapshot)) => {
                self.replay_snapshot(key, snapshot, offset)
            }
            Some(ShareValue::ShareUpdate(update)) => self.replay_update(key, update, offset),
            None => {
                if let Some(state) = self.states.remove(&key) {
                    self.snapshot_offsets.remove(&state.snapshot_offset);
                }
            }
        }
    }

    /// Replaces a share partition's state by the snapshot at `offset`. `state_epoch` and `leader_epoch_max` never
    /// fall, since they fence stale requests.
    fn replay_snapshot(&mut self, key: ShareStateKey, value: &ShareSnapshotValue, offset: i64) {
        let known = self.states.get(&key);
        let state = SharePartitionState {
            snapshot_epoch: value.snapshot_epoch,
            state_epoch: value
                .state_epoch
                .max(known.map_or(0, |known| known.state_epoch)),
            leader_epoch: value.leader_epoch,
            leader_epoch_max: value
                .leader_epoch
                .max(known.map_or(0, |known| known.leader_epoch_max)),
            start_offset: value.start_offset,
            delivery_complete_count: value.delivery_complete_count,
            created_ms: value.create_timestamp,
            written_ms: value.write_timestamp,
            batches: value
                .state_batches
                .iter()
                .map(ShareStateBatch::from)
                .collect(),
            updates: 0,
            snapshot_offset: offset,
        };

        // The set has each state's latest snapshot. The log may be deleted up to the first of them.
        self.snapshot_offsets.insert(offset);
        if let Some(earlier) = self.states.insert(Arc::new(key), state) {
            self.snapshot_offsets.remove(&earlier.snapshot_offset);
        }
    }

    fn replay_update(&mut self, key: ShareStateKey, value: &ShareUpdateValue, offset: i64) {
        let new: Vec<_> = value
            .state_batches
            .iter()
            .map(ShareStateBatch::from)
            .collect();

        let known = self.states.entry(Arc::new(key)).or_insert_with(|| {
            // The snapshot is missing from the log, which no pruning should cause. The remaining
            // updates still apply.
            self.snapshot_offsets.insert(offset);
            SharePartitionState {
                snapshot_epoch: value.snapshot_epoch,
                snapshot_offset: offset,
                ..SharePartitionState::default()
            }
        });

        if value.start_offset >= 0 {
            known.start_offset = value.start_offset;
        }
        if value.leader_epoch >= 0 {
            known.leader_epoch = value.leader_epoch;
        }
        known.leader_epoch_max = known.leader_epoch_max.max(value.leader_epoch);
        known.delivery_complete_count = value.delivery_complete_count;
        known.batches = combine(&known.batches, &new, known.start_offset);
        known.updates += 1;
    }
}

macro_rules! from_stored {
    ($($module:ident),*) => {$(
        impl From<&klamm_protocol::messages::$module::StateBatch> for ShareStateBatch {
            fn from(batch: &klamm_protocol::messages::$module::StateBatch) -> Self {
                Self {
                    first_offset: batch.first_offset,
                    last_offset: batch.last_offset,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                }
            }
        }
    )*};
}

from_stored!(share_snapshot_value, share_update_value);
