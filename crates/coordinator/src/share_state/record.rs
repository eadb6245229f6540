//! Records of `__share_group_state`.

use klamm_protocol::coordinator_record::{ShareKey, ShareValue};
use klamm_protocol::messages::{
    ShareSnapshotKey, ShareSnapshotValue, ShareUpdateKey, ShareUpdateValue, share_snapshot_value,
    share_update_value,
};
use klamm_protocol::{EncodeError, Writer};

use super::state::{SharePartitionState, ShareStateBatch, ShareStateKey};

const VALUE_VERSION: i16 = 0;

/// One record to append. A snapshot without a value is a tombstone, which deletes the share
/// partition's state.
#[derive(Debug, Clone, PartialEq)]
pub struct ShareStateRecord {
    /// The share partition.
    pub key: ShareKey<'static>,
    /// Its whole state, or what has changed.
    pub value: Option<ShareValue>,
}

impl ShareStateRecord {
    /// The whole state.
    pub(super) fn snapshot(key: &ShareStateKey, state: &SharePartitionState) -> Self {
        let batch = |batch: &ShareStateBatch| share_snapshot_value::StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        };
        let value = ShareSnapshotValue {
            snapshot_epoch: state.snapshot_epoch,
            state_epoch: state.state_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            create_timestamp: state.created_ms,
            write_timestamp: state.written_ms,
            state_batches: state.batches.iter().map(batch).collect(),
        };
        Self {
            value: Some(value.into()),
            ..Self::tombstone(key)
        }
    }

    /// Returns a record of the changes since the last snapshot.
    pub(super) fn update(key: &ShareStateKey, state: &SharePartitionState) -> Self {
        let batch = |batch: &ShareStateBatch| share_update_value::StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            delivery_state: batch.delivery_state,
            delivery_count: batch.delivery_count,
        };
        let value = ShareUpdateValue {
            snapshot_epoch: state.snapshot_epoch,
            leader_epoch: state.leader_epoch,
            start_offset: state.start_offset,
            delivery_complete_count: state.delivery_complete_count,
            state_batches: state.batches.iter().map(batch).collect(),
        };

        let ShareStateKey {
            group_id,
            topic_id,
            partition,
        } = key.clone();
        let key = ShareUpdateKey {
            group_id: group_id.into(),
            topic_id,
            partition,
        };
        Self {
            key: key.into(),
            value: Some(value.into()),
        }
    }

    pub(super) fn tombstone(key: &ShareStateKey) -> Self {
        let ShareStateKey {
            group_id,
            topic_id,
            partition,
        } = key.clone();
        Self {
            key: ShareSnapshotKey {
                group_id: group_id.into(),
                topic_id,
                partition,
            }
            .into(),
            value: None,
        }
    }

    /// Appends the record's key as it is stored.
    ///
    /// # Errors
    /// If the group's name is too long for the format.
    pub fn encode_key(&self, writer: &mut Writer) -> Result<(), EncodeError> {
        self.key.encode(writer)
    }

    /// Appends the record's value as it is stored. Returns whether it has one.
    ///
    /// # Errors
    /// Never in practice; the formats have room for every value.
    pub fn encode_value(&self, writer: &mut Writer) -> Result<bool, EncodeError> {
        let Some(value) = &self.value else {
            return Ok(false);
        };
        value.encode(writer, VALUE_VERSION)?;
        Ok(true)
    }
}
