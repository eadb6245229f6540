//! Finds the intact batches of a damaged segment, and the offsets that are missing between them.
//!
//! Behind damage it looks for the next batch byte by byte. A record's value may itself hold a batch, so a candidate
//! counts only if the batches from there lead to the end of the file or to an entry of the offset index.

use std::io;
use std::ops::Range;

use klamm_records::BatchHeader;

use super::Segment;
use crate::bounds::{RECOVERY_READ_BYTES, SCAN_BYTES, SECTOR_BYTES};
use crate::checkpoint::PARTITION_METADATA_FILE;
use crate::disk::{self, File};
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::forgiving::ZeroFillingFile;
use crate::index::read_offset_index;
use crate::scan::{BatchEntry, Batches, Headers, ScanError};

/// The facts about a segment that come from outside its file.
pub(crate) struct SegmentContext<'a> {
    /// The offset at which the next segment begins. `None` for the last segment of a log whose end is unknown.
    pub(crate) end_offset: Option<i64>,
    /// The leader epoch of the last batch before the segment.
    pub(crate) epoch_before: Option<i32>,
    /// The leader epoch of the first batch after the segment.
    pub(crate) epoch_after: Option<i32>,
    /// Returns the leader epoch of an offset, as the checkpoint has it.
    pub(crate) epoch_at: &'a dyn Fn(i64) -> Option<i32>,
    /// Whether the segment's last batch has a wrong base offset, given the offset at which it was expected.
    pub(crate) is_misplaced: &'a dyn Fn(i64, &BatchEntry) -> bool,
}

/// The contents found in a segment's file.
#[derive(Debug)]
pub(crate) struct Survey {
    /// The stretches of intact batches. The first has the segment's base offset, and may be empty.
    pub(crate) runs: Vec<Run>,
    /// The positions of batches whose leader epoch is wrong, each with the right one.
    pub(super) epochs: Vec<(u64, i32)>,
    /// Whether the disk cannot read some bytes. They may have been zeros, so that no batch is lost with them.
    has_unreadable: bool,
}

/// Intact batches without damage between them.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) offsets: Range<i64>,
    pub(crate) bytes: Range<u64>,
    /// The reason why the following bytes are invalid.
    pub(crate) damage: Option<String>,
}

impl Survey {
    pub(crate) fn is_intact(&self) -> bool {
        !self.needs_copy() && self.runs.iter().all(|run| run.damage.is_none())
    }

    /// Whether even the intact batches are of use only in a new file.
    pub(crate) fn needs_copy(&self) -> bool {
        self.has_unreadable || !self.epochs.is_empty()
    }

    /// Returns the offsets that the damage has taken, each with its cause. Damage at the end of the file counts up
    /// to `end_offset`.
    pub(crate) fn holes(&self, end_offset: Option<i64>) -> Vec<(Range<i64>, String)> {
        let starts = self.runs.iter().skip(1).map(|run| run.offsets.start);
        self.runs
            .iter()
            .zip(starts.chain(end_offset))
            .filter_map(|(run, end)| Some((run.offsets.end..end, run.damage.clone()?)))
            .filter(|(offsets, _)| !offsets.is_empty())
            .collect()
    }
}

impl Segment {
    /// Reads the whole segment. It changes nothing.
    ///
    /// # Errors
    /// If the disk fails as a whole, since that says nothing about this segment.
    pub(crate) fn survey(
        &self,
        home: &PartitionDir,
        around: &SegmentContext<'_>,
    ) -> Result<Survey, StorageError> {
        let mut walk = Walk::new(self.base_offset, around);
        let size = self.size().min(self.log.size()?);

        let mut has_unreadable = false;
        if size > 0 {
            let handle = self.handle()?;
            let file = ZeroFillingFile::new(&*handle);
            self.walk(&file, size, &mut walk)?;
            has_unreadable = file.has_forgiven();
            if has_unreadable {
                check_disk(home)?;
            }
        }

        if size < self.size() {
            let name = self.log.name();
            walk.meet_damage(format!(
                "{name} has only {size} of its {} bytes",
                self.size()
            ));
        }
        Ok(walk.finish(has_unreadable))
    }

    fn walk(
        &self,
        file: &ZeroFillingFile<'_>,
        size: u64,
        walk: &mut Walk<'_>,
    ) -> Result<(), StorageError> {
        let anchors = self.indexed_positions();
        let mut batches = Batches::new(file, 0, size);
        loop {
            match batches.next_batch() {
                Ok(Some((batch, _))) => walk.meet(batch),
                Ok(None) => return Ok(()),
                Err(ScanError::Malformed { position, what }) => {
                    let name = self.log.name();
                    let unreadable = file.has_forgiven();
                    let what = if unreadable {
                        "the disk cannot read it"
                    } else {
                        &what.to_string()
                    };
                    walk.meet_damage(format!("{name} is damaged at byte {position}: {what}"));

                    let next = self.next_batch_after(file, position..size, &anchors);
                    let next = next.map_err(|error| self.log.error("read", error))?;
                    batches = Batches::new(file, next, size);
                }
                Err(error) => return Err(self.scan_error(error)),
            }
        }
    }

    /// Returns the positions in the offset index, in order. None if it cannot be read.
    fn indexed_positions(&self) -> Vec<u64> {
        let file = self.offset_index.file().handle().ok();
        let entries = file.and_then(|file| read_offset_index(&*file, self.base_offset).ok());
        let mut positions: Vec<u64> = entries
            .iter()
            .flatten()
            .map(|entry| entry.position)
            .collect();
        positions.sort_unstable();
        positions
    }

    /// Returns where the first batch begins after the damaged one at the start of `bytes`, or their end.
    fn next_batch_after(
        &self,
        file: &dyn File,
        bytes: Range<u64>,
        anchors: &[u64],
    ) -> io::Result<u64> {
        // Most damage is in a batch's records, and leaves its length right.
        let mut headers = Headers::new(file, bytes.start, bytes.end);
        if let Ok(Some(damaged)) = headers.next_batch()
            && headers.next_batch().is_ok()
        {
            return Ok(damaged.end());
        }

        let mut position = bytes.start + 1;
        while let Some(candidate) = self.find_header(file, position..bytes.end)? {
            let is_intact = Batches::new(file, candidate.position, candidate.end())
                .next_batch()
                .is_ok();
            if !is_intact {
                position = candidate.position + 1;
                continue;
            }
            match end_of_chain(file, candidate.position..bytes.end, anchors) {
                None => return Ok(candidate.position),
                Some(broken_at) => position = broken_at + 1,
            }
        }
        Ok(bytes.end)
    }

    /// Returns the first bytes that look like the header of one of this segment's batches.
    fn find_header(&self, file: &dyn File, bytes: Range<u64>) -> io::Result<Option<BatchEntry>> {
        let offsets = self.base_offset..=self.base_offset.saturating_add(i32::MAX.into());
        let mut window = Vec::new();

        for start in bytes.clone().step_by(RECOVERY_READ_BYTES as usize) {
            // The windows overlap, so that each header lies whole in one of them.
            let length = (bytes.end - start).min(RECOVERY_READ_BYTES + BatchHeader::SIZE as u64);
            window.resize(length as usize, 0);
            disk::read_exact_at(file, &mut window, start)?;

            let found = (start..)
                .zip(window.windows(BatchHeader::SIZE))
                .filter(|(_, header)| header[BatchHeader::MAGIC_AT] as i8 == BatchHeader::MAGIC)
                .filter_map(|(position, header)| BatchEntry::parse(position, header).ok())
                .find(|batch| offsets.contains(&batch.base_offset) && batch.end() <= bytes.end);
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }
}

/// Follows the lengths of the batches in `bytes`. Returns where they lead to something that is no batch. `None` if they
/// reach an anchor or the end first.
fn end_of_chain(file: &dyn File, bytes: Range<u64>, anchors: &[u64]) -> Option<u64> {
    let mut position = bytes.start;
    // Without an end, the walk also accepts a last batch that a crash has left unfinished.
    let mut headers = Headers::new(file, position, u64::MAX);
    while position < bytes.end && anchors.binary_search(&position).is_err() {
        match headers.next_batch() {
            // Bytes that are off by one often pass for a message of the first format.
            Ok(Some(batch)) if batch.header.is_some() => position = batch.end(),
            _ => return Some(position),
        }
    }
    None
}

/// Fails if another file of the folder cannot be read either.
fn check_disk(home: &PartitionDir) -> Result<(), StorageError> {
    let path = home.join(PARTITION_METADATA_FILE);
    let read = home.on("probe the disk with", &path, |disk| {
        disk::read_file(disk, &path, SCAN_BYTES as u64)
    });
    match read {
        Err(error) if !error.is_not_found() && !error.is_damage() => Err(error),
        _ => Ok(()),
    }
}

/// Sorts batches with a right CRC into runs. It holds each one back until it has seen the next, because only that
/// shows whether a base offset is too high.
struct Walk<'a> {
    around: &'a SegmentContext<'a>,
    finished: Vec<Run>,
    run: Run,
    held: Option<BatchEntry>,
    /// The leader epoch of the last batch that was kept.
    last_epoch: Option<i32>,
    /// The first batch that was kept.
    first: Option<BatchEntry>,
    /// The leader epochs of the two batches after `first`, as corrected.
    epochs_after_first: Vec<i32>,
    epochs: Vec<(u64, i32)>,
}

impl<'a> Walk<'a> {
    fn new(base_offset: i64, around: &'a SegmentContext<'a>) -> Self {
        Self {
            around,
            finished: Vec::new(),
            run: Run {
                offsets: base_offset..base_offset,
                bytes: 0..0,
                damage: None,
            },
            held: None,
            last_epoch: None,
            first: None,
            epochs_after_first: Vec::new(),
            epochs: Vec::new(),
        }
    }

    fn meet(&mut self, batch: BatchEntry) {
        let expected = self.run.offsets.end;
        let is_beyond = self
            .around
            .end_offset
            .is_some_and(|end| batch.next_offset() > end);
        let follows_damage = self.run.damage.is_some() && self.held.is_none();
        if batch.base_offset < expected
            || is_beyond
            || follows_damage && may_share_damage(&batch, expected)
        {
            return self.meet_damage(out_of_order(&batch));
        }

        match self.held.take() {
            Some(held) if batch.base_offset < held.next_offset() => self.judge_overlap(held, batch),
            Some(held) => {
                self.keep(&held, Some(&batch));
                self.held = Some(batch);
            }
            None => self.held = Some(batch),
        }
    }

    /// Keeps that one of two overlapping batches which fits without a gap. In a compacted log neither may.
    fn judge_overlap(&mut self, first: BatchEntry, second: BatchEntry) {
        let expected = self.run.offsets.end;
        if first.base_offset == expected {
            self.keep(&first, None);
            return self.meet_damage(out_of_order(&second));
        }

        self.meet_damage(out_of_order(&first));
        if second.base_offset == expected + (first.next_offset() - first.base_offset) {
            self.held = Some(second);
        }
    }

    fn meet_damage(&mut self, what: String) {
        self.release();
        self.run.damage.get_or_insert(what);
    }

    /// Judges the held batch without a successor.
    fn release(&mut self) {
        let Some(held) = self.held.take() else {
            return;
        };
        if self.run.damage.is_none() && (self.around.is_misplaced)(self.run.offsets.end, &held) {
            self.run.damage = Some(out_of_order(&held));
        } else {
            self.keep(&held, None);
        }
    }

    fn keep(&mut self, batch: &BatchEntry, next: Option<&BatchEntry>) {
        if self.run.damage.is_some() {
            let run = Run {
                offsets: batch.base_offset..batch.base_offset,
                bytes: batch.position..batch.position,
                damage: None,
            };
            self.finished.push(std::mem::replace(&mut self.run, run));
        }
        self.run.offsets.end = batch.next_offset();
        self.run.bytes.end = batch.end();

        let later = match next {
            Some(next) => next.leader_epoch(),
            None => self.epoch_after_run(batch),
        };
        let right_epoch = self.corrected_epoch(batch, self.last_epoch, later);
        self.epochs
            .extend(right_epoch.map(|epoch| (batch.position, epoch)));
        self.last_epoch = right_epoch.or(batch.leader_epoch());

        if self.first.is_none() {
            self.first = Some(*batch);
        } else if self.epochs_after_first.len() < 2 {
            self.epochs_after_first.extend(self.last_epoch);
        }
    }

    /// Returns the highest leader epoch that the last batch of a run can have.
    fn epoch_after_run(&self, last: &BatchEntry) -> Option<i32> {
        (self.around.epoch_at)(last.next_offset()).or(self.around.epoch_after)
    }

    /// Judges the first batch's leader epoch against the segment before. This comes last, because a batch that begins
    /// an epoch looks too high until a wrong successor is corrected.
    fn correct_first_epoch(&mut self) {
        let Some(first) = self.first else {
            return;
        };
        if self
            .epochs
            .iter()
            .any(|(position, _)| *position == first.position)
        {
            return;
        }

        // The log's first batch has no predecessor, so two successors must contradict it.
        let is_outvoted = match self.epochs_after_first[..] {
            [second, third] => first
                .leader_epoch()
                .is_none_or(|own| own > second.max(third)),
            _ => false,
        };
        let earlier = self.around.epoch_before.or(is_outvoted.then_some(0));
        let second = self.epochs_after_first.first().copied();
        let later = second.or_else(|| self.epoch_after_run(&first));

        if let Some(epoch) = self.corrected_epoch(&first, earlier, later) {
            self.epochs.insert(0, (first.position, epoch));
        }
    }

    /// Returns the right leader epoch of a batch that contradicts a neighbour. That is the checkpoint's if it fits, or
    /// else the only one that the neighbours allow for one wrong bit, or that both have. The checkpoint has no checksum
    /// either, so its word alone is not enough.
    fn corrected_epoch(
        &self,
        batch: &BatchEntry,
        earlier: Option<i32>,
        later: Option<i32>,
    ) -> Option<i32> {
        let own = batch.claimed_epoch()?;
        let known = (self.around.epoch_at)(batch.base_offset);

        let fits = |epoch: &i32| {
            earlier.unwrap_or(0) <= *epoch && later.is_none_or(|later| *epoch <= later)
        };
        if fits(&own) || known == Some(own) {
            return None;
        }

        let flipped: Vec<i32> = (0..i32::BITS)
            .map(|bit| own ^ (1 << bit))
            .filter(fits)
            .collect();
        let of_neighbours = match flipped[..] {
            [only] if earlier.is_some() && later.is_some() => Some(only),
            _ if earlier == later => earlier,
            _ => None,
        };
        known.filter(fits).or(of_neighbours)
    }

    fn finish(mut self, has_unreadable: bool) -> Survey {
        self.release();
        self.correct_first_epoch();
        self.finished.push(self.run);
        Survey {
            runs: self.finished,
            epochs: self.epochs,
            has_unreadable,
        }
    }
}

/// Whether the damage before a batch may have reached its base offset, which no CRC covers. `expected` is the first
/// offset of the damaged batches.
fn may_share_damage(batch: &BatchEntry, expected: i64) -> bool {
    let left_of_sector = SECTOR_BYTES - batch.position as usize % SECTOR_BYTES;
    batch.base_offset == expected || left_of_sector <= size_of::<i64>()
}

fn out_of_order(batch: &BatchEntry) -> String {
    format!(
        "the batch at byte {} of its segment has out-of-order offset {}",
        batch.position, batch.base_offset
    )
}
