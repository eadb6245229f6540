//! A partition's folder and its files.
//!
//! A file is opened on first use, and closed when it lies unused or too many are open. A [`FileHandle`] keeps
//! its descriptor alive, so closing never disturbs a reader or writer. Getting the handle of an open file takes
//! no lock.

pub(crate) mod open_files;
pub(crate) mod tails;
pub(crate) mod trash;

use std::fmt;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use arc_swap::{ArcSwap, ArcSwapOption};

use crate::checkpoint::PARTITION_METADATA_FILE;
use crate::disk::{Access, Disk, File, Space, waiting};
use crate::error::{SYNC, StorageError};
use crate::files::open_files::OpenFiles;
use crate::journal::Journal;
use crate::sync::{Mutex, rank};
use crate::volume::{Ticket, Volume};
use klamm_layout::names::{CLEANED_SUFFIX, DELETED_SUFFIX, FileKind, SWAP_SUFFIX, file_name};

/// A file that is kept open while this lives.
#[derive(Clone, Debug)]
pub struct FileHandle(Arc<Box<dyn File>>);

impl FileHandle {
    /// Whether both are of the same opening of a file.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Deref for FileHandle {
    type Target = dyn File;

    fn deref(&self) -> &Self::Target {
        &**self.0
    }
}

/// The directory with a partition's files. It may be renamed while they are open.
#[derive(Debug)]
pub(crate) struct PartitionDir {
    disk: Arc<dyn Disk>,
    files: Arc<OpenFiles>,
    volume: Arc<Volume>,
    path: ArcSwap<PathBuf>,
    /// Held while the folder or a segment's file is renamed: its name in memory and on the disk differ then.
    renaming: Mutex<(), rank::FileRename>,
    /// Whether names in the folder changed since it was last synced.
    names_unsynced: AtomicBool,
    /// Whether the folder's own name is not known to be durable.
    folder_unsynced: AtomicBool,
    /// Stands for the topic's id in `partition.metadata`, until that is known to be durable.
    topic_id: Ticket,
    /// Whether the folder has gone to the trash, or is about to.
    has_left: AtomicBool,
    /// Rises whenever an empty transaction index may have stopped being empty.
    transaction_index_version: AtomicU64,
}

impl PartitionDir {
    pub(crate) fn new(disk: Arc<dyn Disk>, files: Arc<OpenFiles>, path: PathBuf) -> Arc<Self> {
        Arc::new(Self {
            volume: files.volume(&*disk, path.parent().unwrap_or(&path)),
            disk,
            files,
            path: ArcSwap::from_pointee(path),
            renaming: Mutex::new(()),
            names_unsynced: AtomicBool::new(false),
            folder_unsynced: AtomicBool::new(false),
            topic_id: Ticket::default(),
            has_left: AtomicBool::new(false),
            transaction_index_version: AtomicU64::new(0),
        })
    }

    pub(crate) fn disk(&self) -> &dyn Disk {
        &*self.disk
    }

    pub(crate) fn volume(&self) -> &Volume {
        &self.volume
    }

    /// See [`FreeSpace::take`](crate::disk::free_space::FreeSpace::take).
    pub(crate) fn take_space(
        &self,
        bytes: u64,
        needed_bytes: impl Fn(u64) -> u64,
    ) -> Result<(), Space> {
        let volume = &self.volume;
        let free_space = &volume.free_space;
        free_space.take(&*self.disk, volume.path(), bytes, needed_bytes)
    }

    pub(crate) fn journal(&self) -> Option<&Arc<Journal>> {
        self.volume.journal.get()
    }

    pub(crate) fn transaction_index_version(&self) -> u64 {
        self.transaction_index_version.load(Ordering::SeqCst)
    }

    pub(crate) fn leave(&self) {
        self.has_left.store(true, Ordering::SeqCst);
    }

    pub(crate) fn has_left(&self) -> bool {
        self.has_left.load(Ordering::SeqCst)
    }

    pub(crate) fn path(&self) -> PathBuf {
        PathBuf::clone(&self.path.load())
    }

    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.path.load().join(name)
    }

    /// Runs something on the disk and names it in the error.
    pub(crate) fn on<T>(
        &self,
        operation: &'static str,
        path: &Path,
        act: impl FnOnce(&dyn Disk) -> std::io::Result<T>,
    ) -> Result<T, StorageError> {
        act(self.disk()).map_err(|e| StorageError::new(operation, path, e))
    }

    /// Notes that a name in the folder changed, so that the next flush syncs the folder.
    pub(crate) fn name_changed(&self) {
        self.names_unsynced.store(true, Ordering::Release);
    }

    /// Notes that the folder is new or renamed, so that the next flush syncs the folder above.
    pub(crate) fn folder_changed(&self) {
        self.folder_unsynced.store(true, Ordering::Release);
        self.name_changed();
    }

    /// Notes that the topic's id may be lost with the power, so that the next append syncs it.
    pub(crate) fn topic_id_changed(&self) {
        self.volume.issue(&self.topic_id);
        self.volume.note_unsynced_topic_id();
    }

    /// Makes the topic's id durable, which it usually is already. A folder must never have records
    /// without the id: once another topic has the name, nobody could tell which topic they belong
    /// to.
    pub(crate) fn sync_topic_id(&self) -> Result<(), StorageError> {
        if self.volume.covers(&self.topic_id) {
            return Ok(());
        }

        let path = self.join(PARTITION_METADATA_FILE);
        match self.on(SYNC, &path, |disk| {
            disk.open(&path, Access::Write)?.sync_data()
        }) {
            Err(e) if !e.is_not_found() => return Err(e),
            _ => self.topic_id.clear(),
        }
        Ok(())
    }

    /// Makes changed names durable. Usually there are none.
    pub(crate) fn sync_names(&self) -> Result<(), StorageError> {
        let path = self.path.load();
        self.sync_if(&self.names_unsynced, &path)?;
        match path.parent() {
            Some(parent) => self.sync_if(&self.folder_unsynced, parent),
            None => Ok(()),
        }
    }

    fn sync_if(&self, unsynced: &AtomicBool, dir: &Path) -> Result<(), StorageError> {
        if !unsynced.swap(false, Ordering::AcqRel) {
            return Ok(());
        }
        let synced = self.on(SYNC, dir, |disk| disk.sync_dir(dir));
        if synced.is_err() {
            unsynced.store(true, Ordering::Release);
        }
        synced
    }

    pub(crate) fn rename(&self, to: &Path) -> Result<(), StorageError> {
        let _renaming = self.renaming.lock();
        let from = self.path();
        self.on("rename", &from, |disk| disk.rename(&from, to))?;
        self.path.store(Arc::new(to.to_owned()));
        self.folder_changed();
        Ok(())
    }

    /// Gives the file `from` the name `to`, in place of the file that has it.
    pub(crate) fn replace_file(&self, from: &str, to: &str) -> Result<(), StorageError> {
        let from = self.join(from);
        let to = self.join(to);
        let renamed = self.on("rename", &from, |disk| disk.rename(&from, &to));
        self.name_changed();
        renamed
    }

    pub(crate) fn remove_file(&self, name: &str) -> Result<(), StorageError> {
        let path = self.join(name);
        match self.on("remove", &path, |disk| disk.remove(&path)) {
            Err(e) if e.is_not_found() => Ok(()),
            other => other,
        }
    }
}

/// The current stage of a segment file, as shown by its name's suffix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Stage {
    /// Part of the log.
    InUse,
    /// Being written by compaction.
    Cleaned,
    /// Written whole by compaction, about to replace what it was made from.
    Swap,
    /// Waiting for its removal.
    Deleted,
}

impl Stage {
    const ALL: [Self; 4] = [Self::InUse, Self::Cleaned, Self::Swap, Self::Deleted];

    fn suffix(self) -> &'static str {
        match self {
            Self::InUse => "",
            Self::Cleaned => CLEANED_SUFFIX,
            Self::Swap => SWAP_SUFFIX,
            Self::Deleted => DELETED_SUFFIX,
        }
    }
}

/// A segment's file, opened when needed.
pub(crate) struct SegmentFile {
    home: Arc<PartitionDir>,
    base_offset: i64,
    kind: FileKind,
    stage: AtomicU8,
    used: AtomicBool,
    /// Whether the content changed since it was last synced, as far as is known.
    is_unsynced: AtomicBool,
    /// Whether this process changed the content since it last synced it.
    is_written: AtomicBool,
    /// Whether a flush has included the file since it was last retired with unsynced writes.
    is_flushed_often: AtomicBool,
    /// The sync that failed. The system reports lost writes once, so that a later sync would seem to succeed.
    lost: OnceLock<Box<StorageError>>,
    /// Stands for writes that were not synced when the file was closed.
    closed_unsynced: Ticket,
    open: ArcSwapOption<Box<dyn File>>,
}

impl SegmentFile {
    pub(crate) fn new(home: &Arc<PartitionDir>, base_offset: i64, kind: FileKind) -> Arc<Self> {
        Self::at_stage(home, base_offset, kind, Stage::InUse)
    }

    pub(crate) fn at_stage(
        home: &Arc<PartitionDir>,
        base_offset: i64,
        kind: FileKind,
        stage: Stage,
    ) -> Arc<Self> {
        Arc::new(Self {
            home: Arc::clone(home),
            base_offset,
            kind,
            stage: AtomicU8::new(stage as u8),
            used: AtomicBool::new(false),
            is_unsynced: AtomicBool::new(true),
            is_written: AtomicBool::new(false),
            is_flushed_often: AtomicBool::new(false),
            lost: OnceLock::new(),
            closed_unsynced: Ticket::default(),
            open: ArcSwapOption::const_empty(),
        })
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.home
            .join(&(file_name(self.base_offset, self.kind) + self.stage().suffix()))
    }

    /// Returns the name that the file has as part of the log.
    pub(crate) fn name(&self) -> String {
        file_name(self.base_offset, self.kind)
    }

    fn stage(&self) -> Stage {
        Stage::ALL[usize::from(self.stage.load(Ordering::Acquire))]
    }

    /// The file, which exists.
    pub(crate) fn handle(self: &Arc<Self>) -> Result<FileHandle, StorageError> {
        self.handle_with(Access::Write)
    }

    /// The file, made when missing.
    pub(crate) fn handle_or_create(self: &Arc<Self>) -> Result<FileHandle, StorageError> {
        self.handle_with(Access::Create)
    }

    fn handle_with(self: &Arc<Self>, access: Access) -> Result<FileHandle, StorageError> {
        if let Some(open) = self.open.load_full() {
            if !self.used.load(Ordering::Relaxed) {
                self.used.store(true, Ordering::Relaxed);
            }
            return Ok(FileHandle(open));
        }

        let opened = self.on_path("open", |disk, path| disk.open(path, access))?;
        if access == Access::Create {
            self.home.name_changed();
        }
        let has_tail = self.kind == FileKind::Log;
        let opened = Arc::new(if has_tail {
            self.home.files.tails().attach(opened)
        } else {
            opened
        });

        // Threads that open the file at the same time share the first handle, since a tail must see every write.
        let earlier = self
            .open
            .compare_and_swap(&None::<Arc<_>>, Some(Arc::clone(&opened)));
        if let Some(first) = &*earlier {
            return Ok(FileHandle(Arc::clone(first)));
        }

        self.home.files.admit(self);
        Ok(FileHandle(opened))
    }

    /// Runs something on the file's path, and again if the file was renamed meanwhile. That holds even after a
    /// success: compaction may have given the old name to another file.
    fn on_path<T>(
        &self,
        operation: &'static str,
        act: impl Fn(&dyn Disk, &Path) -> std::io::Result<T>,
    ) -> Result<T, StorageError> {
        // The file system may have to read the folder and the inode, and cannot be asked whether it would.
        waiting::allow_wait().map_err(|e| self.error(operation, e))?;

        let mut path = self.path_on_disk();
        loop {
            let outcome = self.home.on(operation, &path, |disk| act(disk, &path));
            let current = self.path_on_disk();
            if current == path {
                return outcome;
            }
            path = current;
        }
    }

    /// Waits for a rename that is in progress, and returns the path.
    fn path_on_disk(&self) -> PathBuf {
        let _renaming = self.home.renaming.lock();
        self.path()
    }

    /// The file's length; 0 when it does not exist.
    pub(crate) fn size(&self) -> Result<u64, StorageError> {
        match self.on_path("look at", |disk, path| disk.metadata(path)) {
            Ok(metadata) => Ok(metadata.size),
            Err(e) if e.is_not_found() => Ok(0),
            Err(e) => Err(e),
        }
    }

    pub(crate) fn set_size(self: &Arc<Self>, size: u64) -> Result<(), StorageError> {
        let result = self
            .handle()?
            .set_size(size)
            .map_err(|e| self.error("truncate", e));
        self.note_change();
        result
    }

    /// Notes a change of the content. Call it after the write, and before publishing it.
    pub(crate) fn note_change(&self) {
        self.is_written.store(true, Ordering::Release);
        self.is_unsynced.store(true, Ordering::Release);
        // The file may have been retired while the writer held its handle.
        if !self.is_open() && self.relies_on_volume() {
            self.home.volume.issue(&self.closed_unsynced);
        }
    }

    /// Makes readers check the log's empty transaction indexes again. Call it with the changed
    /// index locked, so that a reader of the new version also sees the change.
    pub(crate) fn raise_transaction_index_version(&self) {
        self.home
            .transaction_index_version
            .fetch_add(1, Ordering::SeqCst);
    }

    /// Makes the content durable, if the file exists and was changed.
    pub(crate) fn sync(self: &Arc<Self>) -> Result<(), StorageError> {
        self.is_flushed_often.store(true, Ordering::Relaxed);
        self.home
            .volume
            .cover(self.home.disk(), &self.closed_unsynced)?;
        self.sync_alone()
    }

    /// Syncs the file without waiting for the volume. A write that was lost while the file was
    /// closed is reported by the next [`sync`](Self::sync), so this must not raise the recovery
    /// point.
    pub(crate) fn sync_alone(self: &Arc<Self>) -> Result<(), StorageError> {
        if let Some(error) = self.lost.get() {
            return Err(StorageError::clone(error));
        }
        if !self.is_unsynced.swap(false, Ordering::AcqRel) {
            return Ok(());
        }

        self.is_written.store(false, Ordering::Release);
        let result = match self.handle() {
            Ok(file) => file.sync_data().map_err(|e| {
                let error = self.error(SYNC, e);
                StorageError::clone(self.lost.get_or_init(|| Box::new(error)))
            }),
            Err(e) if e.is_not_found() => Ok(()),
            Err(e) => Err(e),
        };
        result.inspect_err(|_| self.note_change())
    }

    /// Closes the file until it is needed again, and returns whether it had unsynced writes. The
    /// next sync fails if one of them is lost.
    pub(crate) fn retire(self: &Arc<Self>) -> bool {
        let is_written = self.is_written();
        if is_written && self.relies_on_volume() {
            self.home.volume.issue(&self.closed_unsynced);
        } else if is_written && let Err(error) = self.sync_alone() {
            tracing::error!(%error, "cannot sync a log file before closing it; its last records may be lost");
            self.home.files.note_failed_sync(error);
        }

        self.is_flushed_often
            .fetch_and(!is_written, Ordering::Relaxed);
        self.close();
        is_written
    }

    /// Whether the file may be closed unsynced. Files of the metadata log, or under `flush.messages`, are
    /// synced first: their next flush comes soon and must not wait for the whole volume.
    fn relies_on_volume(&self) -> bool {
        self.home.volume.reports_errors() && !self.is_flushed_often.load(Ordering::Relaxed)
    }

    /// Renames the file. One that was never made is no error.
    pub(crate) fn change_stage(&self, stage: Stage) -> Result<(), StorageError> {
        let _renaming = self.home.renaming.lock();
        let from = self.path();
        let earlier = self.stage.swap(stage as u8, Ordering::AcqRel);
        if earlier == stage as u8 {
            return Ok(());
        }

        let to = self.path();
        if stage == Stage::Deleted {
            self.home.volume.note_deleted_files();
        }
        self.home.name_changed();

        match self
            .home
            .on("rename", &from, |disk| disk.rename(&from, &to))
        {
            Err(e) if e.is_not_found() => Ok(()),
            // The file has kept its name, so a swap that is withdrawn has nothing to undo for it.
            Err(e) if stage == Stage::Swap => {
                self.stage.store(earlier, Ordering::Release);
                Err(e)
            }
            other => other,
        }
    }

    pub(crate) fn remove(&self) -> Result<(), StorageError> {
        self.close();
        let path = self.path();
        self.home.name_changed();
        match self.home.on("remove", &path, |disk| disk.remove(&path)) {
            Err(e) if e.is_not_found() => Ok(()),
            other => other,
        }
    }

    pub(crate) fn close(&self) {
        self.open.store(None);
    }

    pub(crate) fn error(&self, operation: &'static str, source: std::io::Error) -> StorageError {
        StorageError::new(operation, &self.path(), source)
    }

    pub(crate) fn home(&self) -> &PartitionDir {
        &self.home
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.stage() == Stage::Deleted
    }

    pub(crate) fn is_open(&self) -> bool {
        self.open.load().is_some()
    }

    /// Whether this process changed the content since it last synced it.
    pub(crate) fn is_written(&self) -> bool {
        self.is_written.load(Ordering::Acquire)
    }

    /// Whether the file was used since this was last asked.
    pub(crate) fn take_used(&self) -> bool {
        self.used.swap(false, Ordering::Relaxed)
    }
}

impl fmt::Debug for SegmentFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SegmentFile").field(&self.path()).finish()
    }
}
