//! A segment's bytes are not cut off or replaced while a replay of the journal would take entries for them.
//!
//! Clients cannot show this. A stale entry does harm only if the node crashes before its file is retired, and the
//! replica then fetches from its leader what the replay has spoilt. So the check follows the writes of one process,
//! needs no crash, and does not touch the disk.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klamm_layout::names::{FileKind, file_name};

use crate::journal::{Entry, Kind};

/// The journals of one process.
#[derive(Debug, Default)]
pub(crate) struct Journals {
    /// The entries of the last write to each file. A write that has failed is repeated whole.
    unsynced: BTreeMap<PathBuf, Vec<Entry>>,
    /// The last durable entry of each segment, unless it is void or retired.
    live: BTreeMap<PathBuf, Live>,
}

#[derive(Debug)]
struct Live {
    generation: u64,
    end: u64,
}

impl Journals {
    pub(crate) fn written(&mut self, file: &Path, entries: Vec<Entry>) {
        self.unsynced.insert(file.to_owned(), entries);
    }

    pub(crate) fn synced(&mut self, file: &Path) {
        let (Some(entries), Some(directory)) = (self.unsynced.remove(file), file.parent()) else {
            return;
        };
        for Entry {
            generation,
            folder,
            kind,
            ..
        } in entries
        {
            let folder = directory.join(folder);
            match kind {
                Kind::Records { base_offset, end } => {
                    self.live.insert(
                        folder.join(file_name(base_offset, FileKind::Log)),
                        Live { generation, end },
                    );
                }
                Kind::Void => self.forget(&folder),
                Kind::Retired => self.live.retain(|segment, live| {
                    !segment.starts_with(directory) || live.generation >= generation
                }),
            }
        }
    }

    /// Forgets the entries of a folder. One that is renamed may keep them on a failing disk.
    pub(crate) fn forget(&mut self, folder: &Path) {
        self.live
            .retain(|segment, _| segment.parent() != Some(folder));
    }

    /// Fails if a replay would write into a file of which only so many bytes stay.
    pub(crate) fn check_cut(&self, segment: &Path, size: u64) -> Result<(), String> {
        match self.live.get(segment) {
            Some(Live { end, .. }) if *end > size => Err(format!(
                "{} is changed from byte {size} on, and the journal would restore it up to byte {end}",
                segment.display()
            )),
            _ => Ok(()),
        }
    }
}
