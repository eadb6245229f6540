//! The file system of a log directory, synced as a whole in place of very many files.
//!
//! A write that is not synced at once takes a [`Ticket`]. Any sync of the volume that begins later covers the
//! ticket, so one sync serves all files. It also reports write errors of files that are closed by now, which
//! the kernel may have forgotten with their inodes.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use crate::bounds::ROOM_BYTES_MIN;
use crate::disk::Disk;
use crate::disk::free_space::FreeSpace;
use crate::error::{SYNC, StorageError};
use crate::journal::Journal;
use crate::sync::{Mutex, rank};

/// The number of the first volume sync that covers some writes; 0 if there are none.
#[derive(Debug, Default)]
pub(crate) struct Ticket(AtomicU64);

impl Ticket {
    /// Notes that the writes were made durable in another way.
    pub(crate) fn clear(&self) {
        self.0.store(0, SeqCst);
    }
}

/// The state that the logs of one directory share.
#[derive(Debug)]
pub(crate) struct Volume {
    path: PathBuf,
    reports_errors: bool,
    syncs_begun: AtomicU64,
    /// The number of the last sync that succeeded.
    synced: AtomicU64,
    /// The sync that failed: the kernel reports a lost write only once. Held during a sync.
    lost: Mutex<Option<StorageError>, rank::VolumeSync>,
    unsynced_topic_ids: AtomicUsize,
    has_deleted_files: AtomicBool,
    /// The `-stray` folders that the trash has not examined yet.
    strays: Mutex<Vec<PathBuf>>,
    /// It is set once the journal of the last run has been replayed.
    pub(crate) journal: OnceLock<Arc<Journal>>,
    pub(crate) free_space: FreeSpace,
}

impl Volume {
    pub(crate) fn new(disk: &dyn Disk, path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            reports_errors: disk.syncs_volume(path),
            syncs_begun: AtomicU64::new(0),
            synced: AtomicU64::new(0),
            lost: Mutex::new(None),
            unsynced_topic_ids: AtomicUsize::new(0),
            has_deleted_files: AtomicBool::new(false),
            strays: Mutex::default(),
            journal: OnceLock::new(),
            free_space: FreeSpace::default(),
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether a sync of the volume fails when a write was lost. If not, files are synced one by one.
    pub(crate) fn reports_errors(&self) -> bool {
        self.reports_errors
    }

    /// Makes `ticket` stand for all writes so far.
    pub(crate) fn issue(&self, ticket: &Ticket) {
        ticket
            .0
            .fetch_max(self.syncs_begun.load(SeqCst) + 1, SeqCst);
    }

    /// Whether the ticket's writes are durable.
    pub(crate) fn covers(&self, ticket: &Ticket) -> bool {
        ticket.0.load(SeqCst) <= self.synced.load(SeqCst)
    }

    /// Makes the ticket's writes durable. Callers that arrive during a sync share the next one.
    pub(crate) fn cover(&self, disk: &dyn Disk, ticket: &Ticket) -> Result<(), StorageError> {
        if self.covers(ticket) {
            return Ok(());
        }

        self.unsynced_topic_ids.store(0, SeqCst);
        let mut lost = self.lost.lock();
        if let Some(error) = &*lost {
            return Err(error.clone());
        }
        // The sync that this call has waited for may have covered the ticket.
        if self.covers(ticket) {
            return Ok(());
        }

        let number = self.syncs_begun.fetch_add(1, SeqCst) + 1;
        let synced = disk
            .sync_volume(&self.path)
            .map_err(|e| StorageError::new(SYNC, &self.path, e));
        match &synced {
            Ok(()) => self.synced.store(number, SeqCst),
            Err(error) if error.is_shortage() => {}
            Err(error) => *lost = Some(error.clone()),
        }
        synced
    }

    /// Makes all writes so far durable.
    pub(crate) fn sync(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        let ticket = Ticket::default();
        self.issue(&ticket);
        self.cover(disk, &ticket)
    }

    pub(crate) fn note_unsynced_topic_id(&self) {
        self.unsynced_topic_ids.fetch_add(1, SeqCst);
    }

    /// Syncs the volume if many logs are new, so that their first appends need no sync each.
    pub(crate) fn sync_topic_ids(&self, disk: &dyn Disk) -> Result<(), StorageError> {
        if self.reports_errors && self.unsynced_topic_ids.load(SeqCst) >= disk.many_logs() {
            self.sync(disk)
        } else {
            Ok(())
        }
    }

    /// Reports a folder that may hold kept segments.
    pub(crate) fn note_stray(&self, folder: PathBuf) {
        self.strays.lock().push(folder);
    }

    pub(crate) fn take_strays(&self) -> Vec<PathBuf> {
        std::mem::take(&mut *self.strays.lock())
    }

    /// Notes that a log may have files that wait for their removal.
    pub(crate) fn note_deleted_files(&self) {
        self.has_deleted_files.store(true, SeqCst);
    }

    /// Whether such files were noted since the last call.
    pub(crate) fn take_deleted_files(&self) -> bool {
        self.has_deleted_files.swap(false, SeqCst)
    }
}

/// Whether the volume that holds a folder has the room that a start needs. Where that cannot be asked it is
/// assumed.
pub(crate) fn has_room(disk: &dyn Disk, dir: &Path) -> bool {
    disk.space(dir)
        .map_or(true, |space| space.usable_bytes >= ROOM_BYTES_MIN)
}
