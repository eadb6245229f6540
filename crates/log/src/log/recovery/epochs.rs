//! Makes the leader epoch checkpoint agree with the batches.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use klamm_layout::epochs::LEADER_EPOCH_CHECKPOINT;

use super::survey::LogSurvey;
use crate::epochs::LeaderEpochs;
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::log::{RecoveryReport, Segments};
use crate::scan::BatchEntry;

/// Watches that leader epochs never fall. No checksum covers a batch's epoch.
pub(super) struct EpochOrder {
    last_epoch: Option<i32>,
    /// The base offset of the segment that has the last batch.
    last_segment: Option<i64>,
    /// The base offsets of the segments on both sides of each fall. Either batch may be the wrong one.
    pub(super) suspects: BTreeSet<i64>,
}

impl EpochOrder {
    pub(super) fn behind(last_epoch: Option<i32>) -> Self {
        Self {
            last_epoch,
            last_segment: None,
            suspects: BTreeSet::new(),
        }
    }

    pub(super) fn meet(&mut self, base_offset: i64, batch: &BatchEntry) {
        let Some(epoch) = batch.leader_epoch() else {
            return;
        };
        if self.last_epoch > Some(epoch) {
            self.suspects.extend(self.last_segment);
            self.suspects.insert(base_offset);
        }
        self.last_epoch = Some(epoch);
        self.last_segment = Some(base_offset);
    }
}

/// Returns the checkpoint's epochs, or none if it is missing or damaged.
pub(super) fn load(
    home: &PartitionDir,
    survey: &LogSurvey,
    report: &mut RecoveryReport,
) -> Result<LeaderEpochs, StorageError> {
    let loaded = match LeaderEpochs::load(home.disk(), &home.join(LEADER_EPOCH_CHECKPOINT)) {
        // Kafka creates the file empty, and leaves it so in a follower that has no records.
        Err(e) if e.is_damage() && survey.segments.iter().all(|files| files.size == 0) => None,
        Err(e) if e.is_damage() || e.operation == "read" && !e.is_shortage() => {
            report.repairs.push(format!(
                "{e}: rebuilding the leader epochs from the batches"
            ));
            None
        }
        other => other?,
    };
    Ok(loaded.unwrap_or_default())
}

/// Adds the epochs that neither the checkpoint nor the verification has supplied.
pub(super) fn complete(
    epochs: &mut LeaderEpochs,
    segments: &Segments,
    survey: &LogSurvey,
    report: &mut RecoveryReport,
) -> Result<(), StorageError> {
    let log_start_offset = survey
        .opening
        .log_start_offset
        .max(segments[0].base_offset());
    match epochs.earliest() {
        None => rebuild(epochs, segments, i64::MAX),
        // The checkpoint of the log start is older than that of the epochs, so the first records have no epoch.
        Some(first) if survey.verify_from().is_some() && first.start_offset > log_start_offset => {
            rebuild(epochs, segments, first.start_offset)
        }
        Some(_) if is_outdated(epochs, segments) => {
            let repair = "leader-epoch-checkpoint lacks the latest epoch: rebuilding the leader epochs \
                from the batches";
            report.repairs.push(repair.to_owned());
            epochs.clear();
            rebuild(epochs, segments, i64::MAX)
        }
        Some(_) => Ok(()),
    }
}

/// Whether the checkpoint is an old copy. A leader with one would tell its followers to truncate for ever.
///
/// No checksum covers a batch's epoch, so the log's last two batches must both contradict the checkpoint.
fn is_outdated(epochs: &LeaderEpochs, segments: &Segments) -> bool {
    // This gets the base offset and the epoch of the last two batches, which may lie in two segments.
    let mut latest = Vec::new();
    for segment in segments
        .iter()
        .rev()
        .filter(|segment| segment.size() > 0)
        .take(2)
    {
        let mut batches = Vec::new();
        let position = segment.indexed_position(segment.end().next_offset - 1, segment.size());
        let read = position.and_then(|position| {
            // The last entry of the index may lead to the last batch alone, so the walk begins one entry earlier.
            let first = segment.batch_at(position, segment.size())?;
            let before = first
                .map_or(0, |batch| batch.base_offset - 1)
                .max(segment.base_offset());
            segment.for_each_header(segment.indexed_position(before, segment.size())?, |batch| {
                batches.push((batch.base_offset, batch.leader_epoch()));
                Ok(ControlFlow::Continue(()))
            })
        });
        // A damaged segment proves nothing here. Its first read by a fetch has it repaired.
        if read.is_err() {
            return false;
        }

        latest.extend(batches.into_iter().rev().take(2 - latest.len()));
        if latest.len() == 2 {
            break;
        }
    }

    let is_unknown = |(offset, epoch): &(i64, Option<i32>)| {
        let known = epochs.epoch_for_offset(*offset);
        known.is_some() && *epoch > known
    };
    latest.len() == 2 && latest.iter().all(is_unknown)
}

/// Rebuilds the leader epochs below `end` from the batches, and keeps the known ones from there
/// on.
fn rebuild(epochs: &mut LeaderEpochs, segments: &Segments, end: i64) -> Result<(), StorageError> {
    let known = std::mem::take(epochs);

    for segment in segments
        .iter()
        .take_while(|segment| segment.base_offset() < end)
    {
        segment.for_each_header(0, |batch| {
            if batch.base_offset >= end {
                return Ok(ControlFlow::Break(()));
            }
            let epoch = batch
                .header
                .map_or(-1, |header| header.partition_leader_epoch);
            if epochs.latest().is_none_or(|latest| epoch > latest.epoch) {
                epochs.assign(epoch, batch.base_offset);
            }
            Ok(ControlFlow::Continue(()))
        })?;
    }

    for entry in known.entries() {
        epochs.assign(entry.epoch, entry.start_offset);
    }
    Ok(())
}
