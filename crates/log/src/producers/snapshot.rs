//! Producer snapshots: the `.snapshot` files.
//!
//! Kafka writes one entry for each producer, with its last batch. After a restart it cannot recognise the retry of an
//! earlier batch, which is then appended twice. Klamm writes an entry for each remembered batch, the oldest first.
//! Kafka and older releases keep the last entry of a producer, so they read the same state as from their own file.

use klamm_layout::snapshot::{self, SnapshotError};
use klamm_protocol::messages::producer_snapshot::ProducerEntry;

use super::{BatchMetadata, ProducerState, ProducerStates};

/// The content of a snapshot file.
pub(crate) fn write(states: &ProducerStates) -> Vec<u8> {
    snapshot::encode(states.iter().flat_map(to_entries).collect())
}

/// The producers in a snapshot file, by id.
pub fn read_snapshot(bytes: &[u8]) -> Result<Vec<ProducerState>, SnapshotError> {
    let entries = snapshot::decode(bytes)?;

    let mut states: Vec<ProducerState> = Vec::new();
    for entry in &entries {
        let earlier = states.pop_if(|state| {
            (state.producer_id, state.producer_epoch) == (entry.producer_id, entry.epoch)
        });
        states.push(with_entry(
            earlier.unwrap_or_else(|| ProducerState::unknown(entry.producer_id)),
            entry,
        ));
    }
    Ok(states)
}

fn to_entries(state: &ProducerState) -> impl Iterator<Item = ProducerEntry> {
    let (last, earlier) = state.batches().split_last().unzip();
    let newest = ProducerEntry {
        producer_id: state.producer_id,
        epoch: state.producer_epoch,
        last_sequence: state.last_sequence(),
        last_offset: state.last_offset(),
        offset_delta: last.map_or(0, |batch| batch.offset_delta),
        timestamp: state.last_timestamp,
        coordinator_epoch: state.coordinator_epoch,
        current_txn_first_offset: state.current_transaction_start.unwrap_or(-1),
    };

    let earlier: Vec<_> = earlier
        .unwrap_or_default()
        .iter()
        .map(|batch| ProducerEntry {
            last_sequence: batch.last_sequence,
            last_offset: batch.last_offset,
            offset_delta: batch.offset_delta,
            // Kafka drops each expired entry by itself, so an earlier one must not outlive the newest.
            timestamp: batch.timestamp.min(newest.timestamp),
            ..newest.clone()
        })
        .collect();
    earlier.into_iter().chain([newest])
}

fn with_entry(mut state: ProducerState, entry: &ProducerEntry) -> ProducerState {
    state.producer_epoch = entry.epoch;
    state.coordinator_epoch = entry.coordinator_epoch;
    state.current_transaction_start =
        (entry.current_txn_first_offset >= 0).then_some(entry.current_txn_first_offset);

    if entry.last_offset >= 0 {
        let batch = BatchMetadata {
            last_sequence: entry.last_sequence,
            last_offset: entry.last_offset,
            offset_delta: entry.offset_delta,
            timestamp: entry.timestamp,
        };
        state.add_batch(entry.epoch, batch);
    }
    state.last_timestamp = entry.timestamp;
    state
}
