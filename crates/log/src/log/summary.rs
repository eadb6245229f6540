//! The summary of a closed log: all that opening would read from its folder, in about a hundred bytes.
//!
//! A summary is only a cache. It counts while the folder and the last segment have the modification times and
//! the size that they had at the stop; otherwise the log is opened from its files.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_protocol::{DecodeError, EncodeError, Reader, Writer};

use super::manifest::ManifestFile;
use super::open::LogContents;
use super::snapshots::Snapshots;
use super::{LastWriter, LockedState, Log, LogOpening, Segments};
use crate::bounds::SUMMARY_PRODUCERS_MAX;
use crate::disk::Disk;
use crate::epochs::LeaderEpochs;
use crate::files::PartitionDir;
use crate::files::open_files::OpenFiles;
use crate::index::TimestampOffset;
use crate::producers::{ProducerStates, read_snapshot, snapshot};
use crate::segment::{Segment, SegmentEnd};
use klamm_layout::epochs::EpochStart;
use klamm_layout::names::{FileKind, file_name, parse_file_name};

/// The modification times of a log's folder and of its last segment.
type Stamp = (i64, i64);

/// The modification time of a segment that has no file yet.
const NO_FILE: i64 = -1;

/// Lengths are varints, as in the flexible versions of Kafka's protocol.
const FLEXIBLE: bool = true;

/// Appends the summary of this log, which is closed and durable. `None` if the next start has work to do
/// in the folder, or the folder cannot be read.
pub(crate) fn write(log: &Log, out: &mut Writer) -> Option<()> {
    let mut state = log.lock();
    let segments = log.segments.load();
    let last = log.segments.active();
    state
        .snapshots
        .remove_strays(&log.home, &log.segment_base_offsets())
        .ok()?;

    let (folder_ms, segment_ms) = stamp(&log.home, &last)?;
    let is_plain = state.producers.len() <= SUMMARY_PRODUCERS_MAX
        && log.damage.is_empty()
        && last.end().next_offset == log.log_end_offset()
        && is_tidy(&log.home, &segments);
    if !is_plain {
        return None;
    }

    out.varlong(folder_ms);
    out.varlong(segment_ms);
    write_state(log, &state, out).ok()?;
    log.manifest.summarize(out)
}

fn write_state(log: &Log, state: &LockedState, out: &mut Writer) -> Result<(), EncodeError> {
    out.array(FLEXIBLE, &log.segments.load(), |out, segment| {
        let SegmentEnd { next_offset, size } = segment.end();
        // This reads no file. A timestamp that was never looked up is stored as unknown, and comes back so.
        let largest = segment.max_timestamp_in_memory();
        for field in [
            segment.base_offset(),
            next_offset,
            size as i64,
            largest.timestamp,
            largest.offset,
        ] {
            out.varlong(field);
        }
        Ok(())
    })?;
    out.array(FLEXIBLE, log.epochs.read().entries(), |out, entry| {
        out.varint(entry.epoch);
        out.varlong(entry.start_offset);
        Ok(())
    })?;
    out.fixed_array(FLEXIBLE, &state.snapshots.offsets())?;
    out.bytes(FLEXIBLE, &snapshot::write(&state.producers))
}

/// Returns when the folder or the last segment was last changed, by a summary.
pub(crate) fn changed_ms(summary: &mut Reader<'_>) -> Option<i64> {
    Some(summary.varlong().ok()?.max(summary.varlong().ok()?))
}

/// Opens a log without reading its files. `None` if the folder has changed since the summary was made.
pub(crate) fn open(
    disk: Arc<dyn Disk>,
    files: Arc<OpenFiles>,
    opening: LogOpening,
    summary: &mut Reader<'_>,
) -> Option<Log> {
    // Another broker may have outdated the manifest.
    if opening.last_writer != LastWriter::ThisRelease {
        return None;
    }

    let home = PartitionDir::new(disk, files, opening.dir.clone());
    let expected = (summary.varlong().ok()?, summary.varlong().ok()?);

    let mut segments = summary
        .array(FLEXIBLE, |reader| read_segment(&home, reader))
        .ok()?;
    let last = segments.last_mut()?;
    let end_offset = last.end().next_offset;
    // A log that ends below its start needs a recovery, which empties it.
    if stamp(&home, last)? != expected || end_offset < opening.log_start_offset {
        return None;
    }
    let (_, segment_ms) = expected;
    if segment_ms == NO_FILE {
        *last = Arc::new(Segment::empty(&home, last.base_offset()));
    }

    let epochs = summary.array(FLEXIBLE, |reader| {
        Ok(EpochStart {
            epoch: reader.varint()?,
            start_offset: reader.varlong()?,
        })
    });
    // Closing the log may not have checkpointed an epoch that has no records yet.
    let epochs = LeaderEpochs::saved_below(end_offset, epochs.ok()?);

    let snapshot_offsets = summary.fixed_array::<i64>(FLEXIBLE).ok()?;
    let mut snapshots = Snapshots::new(snapshot_offsets.into_iter().collect());
    // The next snapshot is taken only above the latest one, or above the log start if there is none.
    snapshots.set_last_offset(
        snapshots
            .latest_in(/* above */ -1, end_offset)
            .unwrap_or(opening.log_start_offset),
    );

    let producers = read_snapshot(&summary.bytes(FLEXIBLE).ok()?).ok()?;
    let expired_before_ms = opening
        .now_ms
        .saturating_sub(opening.config.producer_id_expiration_ms);
    let producers = ProducerStates::from_snapshot(end_offset, producers, expired_before_ms);

    let file = ManifestFile::from_summary(summary)?;
    // The checkpoint has lost the log start offset, which a recovery restores.
    if file.manifest().log_start_offset > opening.log_start_offset
        && (opening.config.is_tiered
            || file.manifest().log_start_offset > segments[0].base_offset())
    {
        return None;
    }
    // Each transaction index is compared with its checksum at its first use.
    for segment in &segments {
        if let Some(entry) = file.manifest().entry(segment.base_offset()) {
            segment.transaction_index().expect(entry.transactions);
        }
    }

    let contents = LogContents {
        segments,
        producers,
        snapshots,
        epochs,
    };
    Some(Log::assemble(home, opening, contents, file))
}

fn read_segment(
    home: &Arc<PartitionDir>,
    reader: &mut Reader<'_>,
) -> Result<Arc<Segment>, DecodeError> {
    let base_offset = reader.varlong()?;
    let end = SegmentEnd {
        next_offset: reader.varlong()?,
        size: reader.varlong()? as u64,
    };
    let largest = TimestampOffset {
        timestamp: reader.varlong()?,
        offset: reader.varlong()?,
    };
    Ok(Arc::new(Segment::existing(
        home,
        base_offset,
        end,
        Some(largest),
    )))
}

/// `None` if the file of the last segment does not have the segment's size.
fn stamp(home: &PartitionDir, last: &Segment) -> Option<Stamp> {
    let folder = home.disk().metadata(&home.path()).ok()?;
    let (size, modified_ms) = match home
        .disk()
        .metadata(&home.join(&file_name(last.base_offset(), FileKind::Log)))
    {
        Ok(file) => (file.size, file.modified_ms),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => (0, NO_FILE),
        Err(_) => return None,
    };
    (size == last.size()).then_some((folder.modified_ms, modified_ms))
}

/// Whether all segments with records have their log file and index, and no file is left of a deletion or a
/// compaction.
fn is_tidy(home: &PartitionDir, segments: &Segments) -> bool {
    let Ok(entries) = home.disk().list(&home.path()) else {
        return false;
    };

    let files: BTreeSet<_> = entries
        .iter()
        .filter_map(|entry| parse_file_name(&entry.name))
        .collect();
    let is_whole = |segment: &Arc<Segment>| {
        let has = |kind| files.contains(&(segment.base_offset(), kind, ""));
        segment.size() == 0 || has(FileKind::Log) && has(FileKind::OffsetIndex)
    };
    files.iter().all(|(_, _, suffix)| suffix.is_empty()) && segments.iter().all(is_whole)
}
