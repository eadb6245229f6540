//! The rule that a worker reads of a partition's files only what is cached.
//!
//! The page cache is dropped now and then. A worker sends a slice some time after it was found cached or was loaded,
//! and no broker can keep the kernel from evicting it in between. So such pages are promised, and may always be read.

use std::collections::BTreeSet;
use std::path::Path;

use klamm_layout::names::{FileKind, parse_file_name};
use klamm_log::disk::simulated::{SimulatedDisk, pages_of};

/// A process finds its page cache dropped at its first question about it, and again after so many.
pub(crate) const PROBES_BETWEEN_DROPS: u64 = 128;

/// What is known of one opening of a segment's file.
#[derive(Debug)]
pub(crate) struct SegmentReads {
    base_offset: i64,
    kind: FileKind,
    promised: BTreeSet<u64>,
    /// Whether the broker keeps what it writes in memory, and then does not ask the page cache about it.
    pub(crate) has_readers: bool,
    /// Whether it was appended to since it was opened or cut.
    pub(crate) is_appended: bool,
}

impl SegmentReads {
    /// `None` for other files, and for the metadata log, for which a worker may wait.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        let (base_offset, kind, _) = parse_file_name(path.file_name()?.to_str()?)?;
        let is_metadata = path.parent()?.ends_with("__cluster_metadata-0");
        (kind != FileKind::Snapshot && !is_metadata).then(|| Self {
            base_offset,
            kind,
            promised: BTreeSet::new(),
            has_readers: false,
            is_appended: false,
        })
    }

    pub(crate) fn promise(&mut self, position: u64, length: usize) {
        self.promised
            .extend(pages_of(position..position + length as u64));
    }

    /// Whether a worker may read these bytes, although they are not cached.
    pub(crate) fn excuses(
        &self,
        disk: &SimulatedDisk,
        path: &Path,
        position: u64,
        length: usize,
    ) -> bool {
        if pages_of(position..position + length as u64).all(|page| self.promised.contains(&page)) {
            return true;
        }

        // A first append reads the last segment's indexes and headers itself if its helper has failed to load them.
        let may_be_of_append = self.kind != FileKind::Log || !self.is_appended || position == 0;
        may_be_of_append && self.is_last_segment(disk, path)
    }

    fn is_last_segment(&self, disk: &SimulatedDisk, path: &Path) -> bool {
        let files = disk.files_below(path.parent().unwrap_or(path));
        let mut names = files
            .keys()
            .filter_map(|file| parse_file_name(file.file_name()?.to_str()?));
        !names.any(|(base_offset, kind, suffix)| {
            kind == FileKind::Log && suffix.is_empty() && base_offset > self.base_offset
        })
    }
}
