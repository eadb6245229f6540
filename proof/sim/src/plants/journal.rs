//! Bugs of the journal. They rewrite its entries or its files, as a journal with the bug would have left them.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klamm_log::disk::simulated::SimulatedDisk;

use super::{Plant, Plants};
use crate::check::read_file;
use crate::journal::{self, FOLDER_AT, GENERATION, Kind, TOPIC_ID_BYTES};

/// The state with which a process changes the entries that it writes.
#[derive(Debug, Default)]
pub(crate) struct Forgery {
    /// By file and position: the checksum of the entry that ends there.
    checksums: BTreeMap<(PathBuf, u64), u32>,
    /// By folder: the topic id of its first entry.
    first_ids: BTreeMap<String, Vec<u8>>,
}

impl Plants {
    /// Changes the entries of a write to the journal, and keeps their chain of checksums valid.
    pub(crate) fn forge_entries(
        &self,
        forgery: &mut Forgery,
        file: &Path,
        position: u64,
        bytes: &mut [u8],
    ) {
        if !self.is(Plant::JournalVoidLost) && !self.is(Plant::JournalOldTopicId) {
            return;
        }
        let mut checksum = forgery
            .checksums
            .get(&(file.to_owned(), position))
            .copied()
            .unwrap_or(0);
        for entry in journal::entries(bytes) {
            let end = position + entry.place.end as u64;
            let own = &mut bytes[entry.place];
            match entry.kind {
                // It then voids a folder that does not exist.
                Kind::Void if self.is(Plant::JournalVoidLost) => own[FOLDER_AT] = b'?',
                Kind::Records { .. } if self.is(Plant::JournalOldTopicId) => {
                    let id = &mut own[FOLDER_AT + entry.folder.len()..][..TOPIC_ID_BYTES];
                    let first = forgery
                        .first_ids
                        .entry(entry.folder)
                        .or_insert_with(|| id.to_vec());
                    id.copy_from_slice(first);
                }
                _ => {}
            }
            checksum = journal::seal(own, checksum);
            forgery.checksums.insert((file.to_owned(), end), checksum);
        }
    }

    /// Empties the older of the journal's two files.
    pub(super) fn rewrite_journal(&self, disk: &SimulatedDisk, directory: &Path) {
        if !self.is(Plant::JournalReusedEarly) {
            return;
        }
        let generation = |path: &Path| {
            let file = read_file(disk, path).unwrap_or_default();
            file.get(GENERATION)
                .and_then(|bytes| bytes.try_into().ok())
                .map(u64::from_le_bytes)
        };
        let paths = [0, 1].map(|number| directory.join(format!(".klamm-journal-{number}")));
        if let Some(older) = paths.iter().min_by_key(|path| generation(path)) {
            // A missing file has nothing to rewrite.
            let _ = disk.corrupt(older, 0, &[0; GENERATION.start]);
        }
    }
}
