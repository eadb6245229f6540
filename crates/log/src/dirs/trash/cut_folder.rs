//! One folder of kept segments: trimming it, comparing it with the log, and removing it.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};

use klamm_layout::names::KEPT_SUFFIX;

use crate::bounds::SHORTENING_COPY_BYTES;
use crate::dirs::folders::remove_folder;
use crate::disk::{self, Access, Disk, File};
use crate::error::StorageError;
use crate::files::trash::{CutCause, CutDescription, kept_path};
use crate::forgiving::ZeroFillingFile;
use crate::log::Log;
use crate::scan::{BatchEntry, Headers};

/// The bytes of the log that a comparison reads at a time.
const READ_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct CutFolder {
    pub(super) path: PathBuf,
    pub(super) description: CutDescription,
}

impl CutFolder {
    /// Reduces the first segment to the bytes that the log has lost. Its size shows whether that
    /// is done, so a crash needs no recovery.
    pub(super) fn trim(&self, disk: &dyn Disk) -> io::Result<()> {
        let cut = &self.description.cut;
        let path = kept_path(&self.path, cut.base_offsets[0]);
        let size: u64 = cut
            .first_bytes
            .iter()
            .map(|bytes| bytes.end - bytes.start)
            .sum();
        let segment = disk.open(&path, Access::Read)?;
        if segment.size()? <= size {
            return Ok(());
        }
        // The copy must not fill the disk for the partitions.
        if disk.space(&self.path)?.usable_bytes / 2 < size {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let temporary = self.path.join(format!("trimming{KEPT_SUFFIX}"));
        let copied = match cut.cause {
            CutCause::Truncation => self.copy_first_bytes(disk, &*segment, &temporary),
            CutCause::Damage { .. } => {
                self.copy_first_bytes(disk, &ZeroFillingFile::new(&*segment), &temporary)
            }
        };
        copied
            .and_then(|()| disk.rename(&temporary, &path))
            .inspect_err(|_| drop(disk.remove(&temporary)))
    }

    fn copy_first_bytes(&self, disk: &dyn Disk, from: &dyn File, to: &Path) -> io::Result<()> {
        let to = disk.open(to, Access::Create)?;
        to.set_size(0)?;
        let mut buffer = Vec::new();
        let mut written = 0;

        for bytes in &self.description.cut.first_bytes {
            // A power loss may have shortened an unflushed segment.
            let end = bytes.end.min(from.size()?);
            for position in (bytes.start..end).step_by(SHORTENING_COPY_BYTES as usize) {
                buffer.resize((end - position).min(SHORTENING_COPY_BYTES) as usize, 0);
                disk::read_exact_at(from, &mut buffer, position)?;
                disk::write_all_at(&*to, &mut [IoSlice::new(&buffer)], written)?;
                written += buffer.len() as u64;
            }
        }
        to.sync_data()
    }

    /// Whether the log has committed, undamaged records at these offsets. Reads no file.
    pub(super) fn is_covered_by(&self, log: &Log) -> bool {
        let offsets = &self.description.cut.offsets;
        log.high_watermark() >= offsets.end
            && !log.damage().iter().any(|range| range.overlaps(offsets))
            && !log.is_failed()
            && !log.has_left()
    }

    /// Whether the log's records are the kept ones. False also if either cannot be read.
    pub(super) fn matches(
        &self,
        disk: &dyn Disk,
        log: &Log,
        is_stopping: &dyn Fn() -> bool,
    ) -> bool {
        let cut = &self.description.cut;
        let start_offset = cut.offsets.start.max(log.log_start_offset());
        let mut batches = LogBatches {
            log,
            is_stopping,
            next_offset: start_offset,
            buffered: Vec::new().into_iter(),
        };

        match cut.cause {
            CutCause::Truncation => self
                .find_kept_batches(disk, start_offset, &mut batches)
                .is_some(),
            CutCause::Damage { last_epoch } => {
                // Gaps are normal in a compacted log, so only its damage list reveals a loss.
                log.epoch_for_offset(cut.offsets.end - 1) == last_epoch
                    && (log.config().compact || batches.are_contiguous_to(cut.offsets.end))
            }
        }
    }

    /// Returns `None` unless `batches` has each kept batch from `start_offset` on.
    fn find_kept_batches(
        &self,
        disk: &dyn Disk,
        start_offset: i64,
        batches: &mut LogBatches<'_>,
    ) -> Option<()> {
        let cut = &self.description.cut;
        for &base_offset in &cut.base_offsets {
            let file = match disk.open(&kept_path(&self.path, base_offset), Access::Read) {
                // A crash has interrupted the creation or the removal of the folder.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                opened => opened.ok()?,
            };

            let mut headers = Headers::new(&*file, 0, file.size().ok()?);
            while let Some(kept) = headers.next_batch().ok()? {
                if !(start_offset..cut.offsets.end).contains(&kept.last_offset) {
                    continue;
                }
                // The CRC covers all of a batch but its offset and its leader epoch.
                let found = batches.find(|batch| batch.last_offset >= kept.last_offset)?;
                if found.base_offset != kept.base_offset || found.header?.crc != kept.header?.crc {
                    return None;
                }
            }
        }
        Some(())
    }

    /// Removes the records first, so that none is left without its description after a crash.
    pub(super) fn remove(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        for entry in disk.list(&self.path).unwrap_or_default() {
            let path = self.path.join(&entry.name);
            if entry.name.ends_with(KEPT_SUFFIX) {
                disk.remove(&path)
                    .map_err(|error| StorageError::new("remove", &path, error))?;
            }
        }
        remove_folder(disk, &self.path)
    }
}

/// A log's batches, checked as for a consumer. They end at the first error.
struct LogBatches<'a> {
    log: &'a Log,
    is_stopping: &'a dyn Fn() -> bool,
    /// The offset of the next read.
    next_offset: i64,
    buffered: std::vec::IntoIter<BatchEntry>,
}

impl LogBatches<'_> {
    fn are_contiguous_to(mut self, end_offset: i64) -> bool {
        let mut offset = self.next_offset;
        while offset < end_offset {
            match self.next() {
                Some(batch) if batch.base_offset <= offset => offset = batch.next_offset(),
                _ => return false,
            }
        }
        true
    }

    fn read_more(&mut self) -> Option<()> {
        let min_one_batch = true;
        let slice = self
            .log
            .read(self.next_offset, i64::MAX, READ_BYTES, min_one_batch, None)
            .ok()?;
        let data = slice.data?;

        let end = data.position + data.length as u64;
        let mut headers = Headers::new(&*data.file, data.position, end);
        let mut batches = Vec::new();
        while let Some(batch) = headers.next_batch().ok()? {
            batches.push(batch);
        }
        self.buffered = batches.into_iter();
        self.next_offset = slice.end_offset;
        Some(())
    }
}

impl Iterator for LogBatches<'_> {
    type Item = BatchEntry;

    fn next(&mut self) -> Option<BatchEntry> {
        if self.buffered.as_slice().is_empty() && !(self.is_stopping)() {
            self.read_more()?;
        }
        self.buffered.next()
    }
}
