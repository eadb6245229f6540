//! Rebuilds the producer state at an offset from the newest usable snapshot and the batches behind it.

use std::ops::Range;

use super::snapshots::{self, Snapshots};
use super::{Segments, floor};
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::index::AbortedTransaction;
use crate::producers::{EndMarker, ProducerStates, Rules, StagedAppend};
use crate::scan::BatchEntry;
use crate::segment::Segment;

/// Loads producer state from snapshots and the log.
pub(super) struct ProducerLoader<'a> {
    pub(super) home: &'a PartitionDir,
    pub(super) segments: &'a Segments,
    pub(super) log_start_offset: i64,
    pub(super) expired_before_ms: i64,
}

impl ProducerLoader<'_> {
    /// Returns the producer state at `offset`, using only snapshots at or below it. Damaged
    /// snapshots are removed, and reported in `repairs`.
    pub(super) fn load(
        &self,
        snapshots: &mut Snapshots,
        offset: i64,
        repairs: &mut Vec<String>,
    ) -> Result<ProducerStates, StorageError> {
        let (producers, _) = self.load_with_aborts(snapshots, offset, repairs)?;
        Ok(producers)
    }

    /// Replays a whole segment onto the producers at its start. Returns the transactions that it aborts.
    pub(super) fn aborts_in(
        &self,
        segment: &Segment,
        states: &mut ProducerStates,
    ) -> Result<Vec<AbortedTransaction>, StorageError> {
        let mut aborted = Vec::new();
        self.replay_segment(
            segment,
            segment.base_offset()..i64::MAX,
            states,
            &mut aborted,
        )?;
        Ok(aborted)
    }

    /// Like `load`, and also returns the transactions that the replayed batches abort.
    pub(super) fn load_with_aborts(
        &self,
        snapshots: &mut Snapshots,
        offset: i64,
        repairs: &mut Vec<String>,
    ) -> Result<(ProducerStates, Vec<AbortedTransaction>), StorageError> {
        let start = self.log_start_offset.min(offset);
        let mut states = ProducerStates::starting_at(start);
        // No snapshot is taken at or below the offset that the state is loaded from, since it would add nothing.
        snapshots.set_last_offset(start);

        // The newest snapshot above the log start is tried first. One that is damaged or gone gives way to the next.
        while let Some(at) = snapshots.latest_in(self.log_start_offset, offset) {
            match snapshots::read(self.home, at) {
                Ok(producers) => {
                    states = ProducerStates::from_snapshot(at, producers, self.expired_before_ms);
                    snapshots.set_last_offset(at);
                    break;
                }
                Err(e) if e.unreadable_file().is_some() => {
                    repairs.push(format!(
                        "{e}: rebuilding the producer state from the batches"
                    ));
                    snapshots.remove(self.home, at)?;
                }
                Err(e) => return Err(e),
            }
        }

        let mut aborted = Vec::new();
        let offsets = states.end_offset()..offset;
        // `floor` returns the index of the segment that holds an offset.
        if !offsets.is_empty() && !self.segments.is_empty() {
            let concerned = self.segments[floor(self.segments, offsets.start)..].iter();
            for segment in concerned.take_while(|segment| segment.base_offset() < offset) {
                self.replay_segment(segment, offsets.clone(), &mut states, &mut aborted)?;
            }
        }

        // Only the batches of producers have moved the end so far.
        states.set_end_offset(offset);
        Ok((states, aborted))
    }

    fn replay_segment(
        &self,
        segment: &Segment,
        offsets: Range<i64>,
        states: &mut ProducerStates,
        aborted: &mut Vec<AbortedTransaction>,
    ) -> Result<(), StorageError> {
        let size = segment.size();
        let start = if size == 0 || offsets.start <= segment.base_offset() {
            0
        } else {
            let first = segment.locate(offsets.start, size)?;
            first.map_or(size, |batch| batch.position)
        };

        // One wrong bit in a header could hide a transaction, and the indexes built from that would be trusted.
        segment.for_each_checked(start, offsets.end, |batch| {
            let has_producer = batch.header.is_some_and(|header| header.has_producer_id());
            if batch.base_offset >= offsets.start && has_producer {
                let marker = self.marker(segment, batch)?;
                aborted.extend(replay(states, batch, marker));
            }
            Ok(())
        })
    }

    fn marker(
        &self,
        segment: &Segment,
        batch: &BatchEntry,
    ) -> Result<Option<EndMarker>, StorageError> {
        let Some(header) = batch.header.filter(|header| header.attributes.is_control()) else {
            return Ok(None);
        };
        // One bit tells an abort from a commit.
        let bytes = segment.read_batch(batch)?;
        Ok(EndMarker::parse(
            &header,
            &bytes[klamm_records::BatchHeader::SIZE..],
        ))
    }
}

/// Applies a stored batch to the producer state. Returns the transactions that it aborts.
pub(super) fn replay(
    states: &mut ProducerStates,
    batch: &BatchEntry,
    marker: Option<EndMarker>,
) -> Vec<AbortedTransaction> {
    let mut staged = StagedAppend::default();
    if let Some(header) = &batch.header
        && let Err(error) = states.stage(&mut staged, header, marker, Rules::REPLICATION)
    {
        // A batch that the leader accepted is not refused, since no rule fails in replication.
        tracing::error!(%error, "a batch in the log is inconsistent with the producer state");
        return Vec::new();
    }
    states.commit(staged, batch.next_offset())
}
