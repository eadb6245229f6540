//! A bug of the journal. It rewrites its files before a node starts, as a journal with the bug would have left them.

use std::ops::Range;
use std::path::Path;

use klamm_log::disk::simulated::SimulatedDisk;

use super::{Plant, Plants};
use crate::check::read_file;

/// The generation in a file's first entry, by `crates/log/src/journal/entry.rs`. The checksum and the length come first.
const GENERATION: Range<usize> = 8..16;

impl Plants {
    /// Empties the older of the journal's two files.
    pub(super) fn rewrite_journal(&self, disk: &SimulatedDisk, directory: &Path) {
        if !self.is(Plant::JournalReusedEarly) {
            return;
        }
        let generation = |path: &Path| {
            let file = read_file(disk, path).unwrap_or_default();
            file.get(GENERATION).and_then(|bytes| bytes.try_into().ok()).map(u64::from_le_bytes)
        };
        let paths = [0, 1].map(|number| directory.join(format!(".klamm-journal-{number}")));
        if let Some(older) = paths.iter().min_by_key(|path| generation(path)) {
            // A missing file has nothing to rewrite.
            let _ = disk.corrupt(older, 0, &[0; GENERATION.start]);
        }
    }
}
