//! Reads a log step by step, to find damage while other replicas can still repair it.

use klamm_layout::epochs::LEADER_EPOCH_CHECKPOINT;

use super::{Generation, History, Log, floor, snapshots};
use crate::epochs::LeaderEpochs;
use crate::error::StorageError;
use crate::segment::{IndexCheck, Segment};

/// The position in a log at which a scrub continues.
#[derive(Clone, Debug, Default)]
pub struct ScrubPosition {
    base_offset: i64,
    progress: Option<Box<Progress>>,
}

/// How far the scrub of one segment has come.
#[derive(Clone, Debug)]
struct Progress {
    version: Version,
    position: u64,
    /// The segment's size when its indexes were read.
    size: u64,
    indexes: IndexCheck,
}

/// Changes when a segment is replaced, truncated or indexed again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    segment_id: u64,
    generation: Generation,
    history: Option<History>,
}

/// The result of one scrub step.
#[derive(Clone, Debug)]
pub struct ScrubStep {
    /// The bytes that it has read or passed over.
    pub bytes: u64,
    /// The start of the next step; `None` at the end of the log.
    pub next: Option<ScrubPosition>,
    /// The error found in the segment. The next step starts after that segment.
    pub error: Option<StorageError>,
}

/// Checks the files of a log.
#[derive(Clone, Copy, Debug)]
pub struct Scrubber<'a> {
    pub(super) log: &'a Log,
}

impl Scrubber<'_> {
    /// Checks about `bytes_max` bytes of one segment. It leaves the page cache as it found it.
    ///
    /// Damage in a segment is only reported. The first step of a pass also writes: it restores or removes damaged
    /// producer snapshots, and restores the checkpoint of leader epochs.
    pub fn scrub(&self, at: ScrubPosition, bytes_max: u64) -> ScrubStep {
        let segments = self.log.segments.load_full();
        // This is the segment that holds the offset, or the first one if retention has passed it.
        let number = floor(&segments, at.base_offset);
        let segment = &segments[number];
        let next_segment = segments.get(number + 1).map(|next| ScrubPosition {
            base_offset: next.base_offset(),
            progress: None,
        });

        // The small files are checked once in each pass. The first call is for a tiered log, which keeps its first
        // producer snapshot twice, and restores either file from the other before a damaged one is removed.
        if number == 0 && at.progress.is_none() {
            self.log.reconcile_first_snapshot();
            self.remove_damaged_snapshots();
            self.restore_epochs_checkpoint();
        }

        // A segment that has changed since the last step is read from its start.
        let version = self.version_of(segment);
        let progress = at.progress.filter(|progress| progress.version == version);
        let start = progress.as_ref().map_or(0, |progress| progress.position);
        let is_closed = next_segment.is_some();
        let checked = progress
            .map_or_else(|| self.begin_scrub(segment, version, is_closed), Ok)
            .and_then(|progress| self.scrub_step(segment, progress, bytes_max));

        match checked {
            Ok(progress) if progress.position < progress.size => ScrubStep {
                bytes: progress.position - start,
                next: Some(ScrubPosition {
                    base_offset: segment.base_offset(),
                    progress: Some(progress),
                }),
                error: None,
            },
            ended => {
                // A truncation or a deletion during the read explains any error. The test runs under the log's lock,
                // and so waits for one that is under way.
                let is_unchanged =
                    || self.log.segments.contains(segment) && self.version_of(segment) == version;
                ScrubStep {
                    bytes: segment.size().saturating_sub(start),
                    next: next_segment,
                    error: match ended {
                        Err(error) if self.log.while_unchanged(is_unchanged) => Some(error),
                        _ => None,
                    },
                }
            }
        }
    }

    fn version_of(&self, segment: &Segment) -> Version {
        Version {
            segment_id: segment.id(),
            generation: self.log.rewrites.generation(),
            history: self.log.segments.history(),
        }
    }

    fn begin_scrub(
        &self,
        segment: &Segment,
        version: Version,
        is_closed: bool,
    ) -> Result<Box<Progress>, StorageError> {
        if segment.size() > 0 {
            segment.check_files()?;
        }

        // An append between the two would give the indexes an entry beyond the size.
        let read = || {
            segment
                .begin_index_check()
                .map(|indexes| (indexes, segment.size()))
        };
        let (indexes, size) = if is_closed {
            read()
        } else {
            self.log.while_unchanged(read)
        }?;
        Ok(Box::new(Progress {
            version,
            position: 0,
            size,
            indexes,
        }))
    }

    fn scrub_step(
        &self,
        segment: &Segment,
        mut progress: Box<Progress>,
        bytes_max: u64,
    ) -> Result<Box<Progress>, StorageError> {
        let bytes = progress.position..progress.size;
        if bytes.is_empty() {
            return Ok(progress);
        }

        let file = segment.handle()?;
        let length = (bytes.end - bytes.start).min(bytes_max);
        let was_cached = file.is_cached(bytes.start, length as usize);
        let checked = segment.check(bytes.clone(), bytes_max, self.log.latest_epoch(), |batch| {
            progress.indexes.meet(batch);
            self.check_boundary_epoch(segment, batch)
        });
        if !was_cached {
            file.evict(bytes.start, length);
        }

        progress.position = checked?;
        if progress.position >= progress.size {
            progress.indexes.finish(segment)?;
        }
        Ok(progress)
    }

    /// Writes the checkpoint of leader epochs again if it no longer has what was written to it.
    fn restore_epochs_checkpoint(&self) {
        let path = self.log.home.join(LEADER_EPOCH_CHECKPOINT);
        let is_wrong = || match LeaderEpochs::load(self.log.home.disk(), &path) {
            Ok(stored) => {
                let epochs = self.log.epochs.read();
                // The file may differ while any change of the epochs is unsaved.
                epochs.is_saved_below(i64::MAX)
                    && stored.unwrap_or_default().entries() != epochs.entries()
            }
            Err(error) => error.is_damage() || error.may_be_bad_sector(),
        };

        // The first read is made without the log's lock, because appends would wait for the disk. Only the second
        // one cannot meet a change of the epochs.
        if !is_wrong() {
            return;
        }
        let state = self.log.lock();
        if state.is_closed || !is_wrong() {
            return;
        }

        // Kafka leaves the file of a log without epochs empty.
        let mut epochs = self.log.epochs.write();
        if epochs.entries().is_empty() {
            return;
        }

        // `save` writes only if something is unsaved.
        epochs.note_unsaved();
        match epochs.save(self.log.home.disk(), &path, /* sync */ true) {
            Ok(()) => tracing::warn!("{} was damaged, and has been rewritten", path.display()),
            Err(error) => tracing::warn!("{} is damaged, and {error}", path.display()),
        }
    }

    /// Removes the producer snapshots that cannot be read. A recovery replays the batches in their place.
    fn remove_damaged_snapshots(&self) {
        let damage_of = |offset| {
            let error = snapshots::read(&self.log.home, offset).err()?;
            (error.is_damage() || error.may_be_bad_sector()).then_some(error)
        };

        let offsets = self.log.lock().snapshots.offsets();
        for offset in offsets
            .into_iter()
            .filter(|offset| damage_of(*offset).is_some())
        {
            // The snapshot may have been written again during the first read.
            let mut state = self.log.lock();
            let Some(damage) = damage_of(offset) else {
                continue;
            };
            if state.is_closed {
                continue;
            }
            match state.snapshots.remove(&self.log.home, offset) {
                Ok(()) => tracing::warn!("{damage}: removed the snapshot"),
                Err(error) => tracing::warn!("{damage}, and {error}"),
            }
        }
    }
}
