//! Replaying a partition of an internal topic when this broker becomes its leader.
//!
//! The replay runs on a helper thread into a machine of its own; until it takes the place of the loading one,
//! requests are answered with COORDINATOR_LOAD_IN_PROGRESS. Replayed records count once they are committed,
//! because another leader might not have them.

use std::sync::Arc;
use std::time::Duration;

use klamm_metadata::MetadataDelta;
use klamm_records::{AnyBatch, DecompressLimits, EndTxnMarker, NO_PRODUCER_ID, any_batches};

use super::hosted::HostedShard;
use super::moment;
use crate::coordinators::machine::Machine;
use crate::environment::{Environment, TaskThread};
use crate::limits::REPAIR_RETRY_MS;
use crate::replicas::partition::{LogReadError, Partition};

/// How much of the log is read at a time (`offsets.load.buffer.size` in Kafka).
const READ_BYTES: usize = 5 * 1024 * 1024;

/// Why a machine could not be loaded.
#[derive(Debug, thiserror::Error)]
enum LoadError {
    #[error(transparent)]
    Log(#[from] LogReadError),
    #[error("offset {offset}: {reason}")]
    Record { offset: i64, reason: String },
}

/// Starts the replay.
pub(super) fn start<M: Machine>(environment: &Environment, hosted: Arc<HostedShard<M>>) {
    let executors = environment.executors.clone();
    let environment = environment.clone();
    executors.run_blocking(Box::new(move || {
        let partition = hosted.partition();
        // The machine appends on the threads that serve its clients.
        partition.log().writer().prepare_appends();

        let mut machine = M::inactive(hosted.settings().clone());
        machine.follow_metadata(&hosted.image(), &MetadataDelta::default());
        machine.start_loading(hosted.leader_epoch());

        match replay(partition, &mut machine) {
            Ok(end_offset) => finish(&environment, hosted, machine, end_offset),
            Err(LoadError::Log(error)) if error.may_pass() => {
                tracing::debug!(
                    "{} will be loaded after it has been repaired: {error}",
                    hosted.name()
                );
                start_again(&environment, hosted);
            }
            Err(error) => {
                tracing::error!(
                    "{} cannot be loaded, so its coordinator keeps rejecting requests: {error}",
                    hosted.name()
                );
                partition
                    .repairs()
                    .note_load_failure(hosted.leader_epoch(), error.to_string());
            }
        }
    }));
}

/// Starts the replay again once the log is whole, unless this broker has lost the lead by then.
fn start_again<M: Machine>(environment: &Environment, hosted: Arc<HostedShard<M>>) {
    let starting = environment.clone();
    environment.spawn(TaskThread::Control, move || async move {
        loop {
            tokio::time::sleep(Duration::from_millis(REPAIR_RETRY_MS)).await;
            let partition = hosted.partition();
            if !partition.leadership().lasts_since(hosted.leader_epoch()) {
                return;
            }
            if partition.log().damage().first_suspect_offset().is_none() {
                return start(&starting, hosted);
            }
        }
    });
}

/// Waits until what was replayed is committed. If the lead is lost meanwhile, the machine is dropped.
fn finish<M: Machine>(
    environment: &Environment,
    hosted: Arc<HostedShard<M>>,
    mut machine: M,
    end_offset: i64,
) {
    let clocks = environment.clone();
    environment.spawn(TaskThread::Control, move || async move {
        let partition = hosted.partition().clone();
        match partition
            .acks()
            .committed_up_to(end_offset, hosted.leader_epoch())
            .await
        {
            Ok(_) => {
                // Each group and id gets its timers, which takes too long for the control thread.
                clocks.executors.clone().run_computing(Box::new(move || {
                    machine.finish_loading(end_offset, moment(&clocks));
                    hosted.loaded(machine);
                }));
            }
            Err(error) => tracing::info!("stopped loading {}: {error}", hosted.name()),
        }
    });
}

/// Replays the whole log and returns where it ends.
fn replay<M: Machine>(partition: &Partition, machine: &mut M) -> Result<i64, LoadError> {
    let mut offset = partition.log_start_offset();
    loop {
        let bytes = partition.batch_reader().read_bytes(offset, READ_BYTES)?;
        let mut next = offset;
        for batch in any_batches(&bytes) {
            let batch = batch.map_err(|error| LoadError::Record {
                offset: next,
                reason: error.to_string(),
            })?;
            next = replay_batch(&batch, offset, machine)?;
        }

        if next == offset {
            return Ok(offset);
        }
        offset = next;
    }
}

/// Replays a batch's records from the offset `from` on, and returns the offset behind the batch.
fn replay_batch<M: Machine>(
    batch: &AnyBatch<'_>,
    from: i64,
    machine: &mut M,
) -> Result<i64, LoadError> {
    let next = batch.last_offset() + 1;
    let broken = |reason: String| LoadError::Record {
        offset: next - 1,
        reason,
    };

    // The machine takes a producer id to mean that the record waits for its transaction's marker.
    let (producer_id, is_control) = match batch {
        AnyBatch::V2(batch) => {
            let header = batch.header();
            let producer_id = if header.attributes.is_transactional() {
                header.producer_id
            } else {
                NO_PRODUCER_ID
            };
            (producer_id, header.attributes.is_control())
        }
        AnyBatch::Legacy(_) => (NO_PRODUCER_ID, false),
    };

    let mut records = batch
        .records(DecompressLimits::default())
        .map_err(|error| broken(error.to_string()))?;
    while let Some(record) = records
        .next_record()
        .map_err(|error| broken(error.to_string()))?
    {
        if record.offset < from {
            continue;
        }
        // Other control records, and records without a key, hold no state of a coordinator.
        if is_control {
            if let Ok(marker) = EndTxnMarker::parse(&record) {
                machine.replay_marker(record.offset, producer_id, marker.committed);
            }
        } else if let Some(key) = record.key {
            let replayed = machine.replay(record.offset, producer_id, key, record.value);
            replayed.map_err(|error| broken(error.to_string()))?;
        }
    }
    Ok(next)
}
