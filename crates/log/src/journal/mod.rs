//! The journal of a log directory: one sync makes the latest records of many logs durable.
//!
//! A log copies the bytes that it has appended into the journal, in place of syncing its own files. After a power
//! loss, a [`replay`] puts them back before the logs are recovered. See `docs/decisions/036-journal.md`.
//!
//! The journal writes one generation into one of its two files, and then the next into the other. The logs with
//! entries in the older file are then flushed, and that generation is retired.
//!
//! Invariants:
//! - A file is used again only after the entry that retires its generation is durable.
//! - Before bytes of a segment are replaced or removed, an entry voids those of its log that are not retired.
//! - A clean stop leaves no journal.
//!
//! A log's flush exclusion is taken before `files`, and that before `state`.

pub(crate) mod entry;
mod files;
pub(crate) mod replay;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use self::entry::{Entry, Records};
use self::files::Files;
use crate::bounds::{JOURNAL_FLUSHES_BETWEEN_ATTEMPTS, JOURNAL_ROOM_FACTOR};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::sync::{Mutex, rank};

/// Entries are numbered from 1, in the order in which they are added.
pub(crate) type Sequence = u64;

/// A log, as a retirement needs it.
pub(crate) trait Flushable: Send + Sync {
    /// Syncs the log's own files up to its end.
    fn flush_all(&self) -> Result<(), StorageError>;
}

/// The journal of a log directory. It has no files until two logs are flushed together.
#[derive(Debug)]
pub struct Journal {
    directory: PathBuf,
    file_bytes: u64,
    /// Held during a write and its sync. The threads that wait for it share the next write.
    files: Mutex<Option<Files>, rank::JournalFiles>,
    state: Mutex<Bookkeeping>,
}

#[derive(Debug, Default)]
/// The entries that wait for a write, and what is known of the files without locking them.
struct Bookkeeping {
    /// The entries behind `durable` that are not being written.
    pending: Vec<u8>,
    added: Sequence,
    durable: Sequence,
    /// The logs that have entries which a replay would take, by their folders.
    members: BTreeMap<Arc<str>, Member>,
    older: OlderFile,
    has_files: bool,
    /// The file in use is full, and the other one is not free yet.
    is_full: bool,
    /// The number of flushes that go without the journal before the next attempt to create its
    /// files.
    pause: u32,
    is_stopped: bool,
}

#[derive(Debug)]
struct Member {
    log: Weak<dyn Flushable>,
    last: Sequence,
}

/// The file that is not being written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum OlderFile {
    #[default]
    Free,
    /// It has entries up to this one.
    Needed(Sequence),
    Retiring,
}

/// The work that frees a journal's older file.
#[derive(Debug)]
#[must_use = "call `run` to free the older write-ahead journal file; otherwise the journal fills up"]
pub struct Retirement {
    journal: Arc<Journal>,
    up_to: Sequence,
}

/// Whether a log directory has a journal. Its node then runs, or has not stopped cleanly.
pub fn has_journal(disk: &dyn Disk, directory: &Path) -> bool {
    [0, 1]
        .into_iter()
        .any(|generation| disk.metadata(&files::path(directory, generation)).is_ok())
}

impl Journal {
    pub(crate) fn new(directory: &Path, file_bytes: u64) -> Arc<Self> {
        let directory = directory.to_owned();
        Arc::new(Self {
            directory,
            file_bytes,
            files: Mutex::default(),
            state: Mutex::default(),
        })
    }

    /// Whether records are likely to be taken. It does not wait.
    pub(crate) fn takes_records(&self) -> bool {
        let mut state = self.state.lock();
        state.pause = state.pause.saturating_sub(1);
        !state.is_full && !state.is_stopped && state.pause == 0
    }

    /// Creates the files if they are missing. Returns whether they are there.
    pub(crate) fn prepare(&self, disk: &dyn Disk) -> bool {
        if self.state.lock().has_files {
            return true;
        }

        let mut files = self.files.lock();
        if files.is_none() && self.takes_records() {
            *files = self.create_files(disk);
            let mut state = self.state.lock();
            state.has_files = files.is_some();
            state.pause = if files.is_some() {
                0
            } else {
                JOURNAL_FLUSHES_BETWEEN_ATTEMPTS
            };
        }
        files.is_some()
    }

    fn create_files(&self, disk: &dyn Disk) -> Option<Files> {
        if disk.space(&self.directory).ok()?.usable_bytes < JOURNAL_ROOM_FACTOR * self.file_bytes {
            return None;
        }
        let created = Files::create(disk, &self.directory, self.file_bytes);
        if let Err(error) = &created {
            tracing::warn!(
                "{error}; without a write-ahead journal, each log is flushed separately for now"
            );
            // Files without entries do no harm if they stay.
            let _ = files::remove(disk, &self.directory, 0);
        }
        created.ok()
    }

    /// Adds records of a log. `None` if the journal takes none now.
    pub(crate) fn add(
        &self,
        log: Weak<dyn Flushable>,
        folder: &Arc<str>,
        records: Records<'_>,
    ) -> Option<Sequence> {
        let mut state = self.state.lock();
        if state.is_full || state.is_stopped || state.pending.len() as u64 >= self.file_bytes {
            return None;
        }

        let last = state.add(Entry::Records(records));
        state
            .members
            .insert(Arc::clone(folder), Member { log, last });
        Some(last)
    }

    /// Whether a replay would take entries of this folder.
    pub(crate) fn has_entries(&self, folder: &str) -> bool {
        self.state.lock().members.contains_key(folder)
    }

    /// Keeps the entries of a folder from being replayed. The caller excludes the flushes of its log.
    pub(crate) fn void(&self, folder: &str) -> Result<(), StorageError> {
        // This entry is taken even by a full journal, whose file then grows.
        let sequence = self.state.lock().add(Entry::Void { folder });
        self.commit(sequence)?;
        self.state.lock().members.remove(folder);
        Ok(())
    }

    /// Makes the entries up to this one durable. After an error they wait for the next call.
    pub(crate) fn commit(&self, sequence: Sequence) -> Result<(), StorageError> {
        let mut files = self.files.lock();
        let mut state = self.state.lock();
        // The write that this thread has waited for may have covered the entry.
        if state.durable >= sequence {
            return Ok(());
        }
        // Without files the journal was removed, after all of its logs had been synced.
        let Some(files) = files.as_mut() else {
            return Ok(());
        };

        let mut entries = std::mem::take(&mut state.pending);
        let last = state.added;

        // An empty file takes a write of any size, since the other file is no larger. While the other file is not free,
        // this one grows beyond its size.
        let fits = files.position == 0 || files.position + entries.len() as u64 <= self.file_bytes;
        if !fits && state.older == OlderFile::Free {
            files.begin_generation();
            // `take_retirement` now hands out the flushes that free the older file.
            state.older = OlderFile::Needed(state.durable);
        }

        // Other logs can add entries during the write and its sync.
        drop(state);
        let appended = files.append(&mut entries);

        let mut state = self.state.lock();
        if appended.is_ok() {
            state.durable = last;
            // A full journal takes no records until that retirement, and the logs flush their own files meanwhile.
            state.is_full = files.position >= self.file_bytes && state.older != OlderFile::Free;
        } else {
            // The entries go back in front of those that were added meanwhile.
            entries.append(&mut state.pending);
            state.pending = entries;
        }
        appended
    }

    /// Returns the work that is due to free the older file. The caller runs it on a thread that may wait.
    pub fn take_retirement(self: &Arc<Self>) -> Option<Retirement> {
        let mut state = self.state.lock();
        let OlderFile::Needed(up_to) = state.older else {
            return None;
        };
        state.older = OlderFile::Retiring;
        Some(Retirement {
            journal: Arc::clone(self),
            up_to,
        })
    }

    /// Ends all additions of records, and all retirements. Closing a log raises its recovery point before it is synced,
    /// which a retirement would take for a flush.
    pub(crate) fn stop(&self) {
        self.state.lock().is_stopped = true;
    }

    /// Removes the files of a stopped journal whose logs are synced.
    pub(crate) fn remove(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        let Some(generation) = self.files.lock().take().map(|files| files.generation) else {
            return Ok(());
        };
        files::remove(disk, &self.directory, generation)
    }
}

impl Bookkeeping {
    fn add(&mut self, entry: Entry<'_>) -> Sequence {
        entry.write(&mut self.pending);
        self.added += 1;
        self.added
    }
}

impl Retirement {
    /// Flushes the logs that have entries, and frees the older file. After an error the work is due again.
    pub fn run(self) -> Result<(), StorageError> {
        let retired = self.retire();
        let mut state = self.journal.state.lock();
        if matches!(retired, Ok(true)) {
            state.members.retain(|_, member| member.last > self.up_to);
            state.older = OlderFile::Free;
            state.is_full = false;
        } else if !state.is_stopped {
            state.older = OlderFile::Needed(self.up_to);
        }
        retired.map(drop)
    }

    /// Returns whether the retirement is durable.
    fn retire(&self) -> Result<bool, StorageError> {
        let members = Vec::from_iter(
            self.journal
                .state
                .lock()
                .members
                .values()
                .map(|member| member.log.clone()),
        );

        // A log that is gone was deleted, and its records with it.
        for log in members.iter().filter_map(Weak::upgrade) {
            log.flush_all()?;
        }

        let mut state = self.journal.state.lock();
        if state.is_stopped {
            return Ok(false);
        }
        let sequence = state.add(Entry::Retired);
        drop(state);
        self.journal.commit(sequence).map(|()| true)
    }
}
