//! Errors that every part of the log can meet.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_layout::names::{DELETED_SUFFIX, FileKind, parse_file_name};
use rustix::io::Errno;
use thiserror::Error;

use crate::disk::waiting;

/// The disk refused something. Says what was tried, on which file, and what the system answered.
#[derive(Clone, Debug, Error)]
#[error("cannot {operation} {}: {source}", path.display())]
pub struct StorageError {
    /// The operation that failed.
    pub operation: &'static str,
    /// On which file or folder.
    pub path: PathBuf,
    /// The system's answer.
    pub source: Arc<io::Error>,
}

/// The operation of errors that leave unknown what is on the device.
pub(crate) const SYNC: &str = "sync";

/// The operation of errors that a truncation meets before it changes the log.
pub(crate) const COPY_FOR_TRUNCATION: &str = "copy the records that remain after truncating";

/// The operation of errors that a tiered log meets when it tries whether a truncation could store its leader epochs.
pub(crate) const STORE_EPOCHS: &str = "store the truncated leader epochs in";

/// The operation of errors after which a log that was to start behind its remote segments is empty at its old start.
pub(crate) const START_FROM_TIER: &str = "start the local log after the remote segments, using";

/// The operation of errors that a log meets when it leaves the journal, before anything is changed.
pub(crate) const LEAVE_JOURNAL: &str = "invalidate the journal entries using";

/// The operation of errors that a truncation meets when it reads, before it changes the log.
const READ_FOR_TRUNCATION: &str = "prepare the truncation of";

/// The operation of errors that a truncation meets when it keeps committed records, before it changes the log.
pub(crate) const KEEP_IN_TRASH: &str = "keep truncated segments in";

impl StorageError {
    pub(crate) fn new(operation: &'static str, path: &Path, source: io::Error) -> Self {
        Self {
            operation,
            path: path.to_owned(),
            source: Arc::new(source),
        }
    }

    /// A file whose content cannot be what the log wrote there. `what` is a text, or an error that says why.
    pub(crate) fn damaged(
        operation: &'static str,
        path: &Path,
        what: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self::new(
            operation,
            path,
            io::Error::new(io::ErrorKind::InvalidData, what),
        )
    }

    /// Offsets of the log in `dir` that cannot be read until they are repaired.
    pub(crate) fn awaiting_repair(dir: &Path, what: String) -> Self {
        Self::new(
            "read",
            dir,
            io::Error::new(io::ErrorKind::ResourceBusy, what),
        )
    }

    /// Whether the offsets are known to be suspect. Their repair is reported, so this error needs no report.
    pub fn awaits_repair(&self) -> bool {
        self.operation == "read" && self.source.kind() == io::ErrorKind::ResourceBusy
    }

    /// Whether a read was given up because its thread [must not wait](crate::disk::without_waiting). That says
    /// nothing about the file or the disk.
    pub fn would_wait(&self) -> bool {
        waiting::is_refusal(&self.source)
    }

    /// Returns the base offset and the kind of the segment's file that could not be read, or has the wrong content.
    /// That is no evidence against the disk as a whole.
    pub(crate) fn unreadable_file(&self) -> Option<(i64, FileKind)> {
        let name = self.path.file_name()?.to_str()?;
        let (base_offset, kind, suffix) = parse_file_name(name)?;
        let is_of_read = ["read", READ_FOR_TRUNCATION].contains(&self.operation)
            && !self.is_shortage()
            && !self.would_wait();
        let is_evidence = is_of_read || self.is_damage() || self.is_not_found();
        (suffix.is_empty() && is_evidence).then_some((base_offset, kind))
    }

    /// Marks the error of a read after which a truncation has changed nothing.
    pub(crate) fn before_truncation(self) -> Self {
        Self {
            operation: READ_FOR_TRUNCATION,
            ..self
        }
    }

    /// Whether only a broken disk explains it.
    pub(crate) fn is_of_broken_disk(&self) -> bool {
        // A read that a truncation has overtaken, a name that is taken, or a folder that somebody has put files into.
        let is_of_race = matches!(
            self.source.kind(),
            io::ErrorKind::Interrupted
                | io::ErrorKind::AlreadyExists
                | io::ErrorKind::DirectoryNotEmpty
                | io::ErrorKind::IsADirectory
        );
        !(self.is_full()
            || self.is_shortage()
            || self.is_damage()
            || self.is_not_found()
            || self.awaits_repair()
            || self.would_wait()
            || is_of_race)
    }

    /// Whether the device has failed to deliver a file's bytes.
    pub(crate) fn may_be_bad_sector(&self) -> bool {
        self.is_of_broken_disk() && self.source.kind() != io::ErrorKind::PermissionDenied
    }

    /// Whether the volume had no room for a write. Unlike a broken disk, that is temporary. A sync
    /// that finds no room does not count, because earlier writes may be lost, as after any failed
    /// sync.
    pub fn is_full(&self) -> bool {
        self.operation != SYNC
            && matches!(
                self.source.kind(),
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
            )
    }

    /// Whether the process has no file descriptor left, or the machine no memory. Unlike a broken
    /// disk, that is temporary. A sync that runs out of memory does not count, because earlier
    /// writes may be lost.
    pub fn is_shortage(&self) -> bool {
        let is_memory = Errno::from_io_error(&self.source) == Some(Errno::NOMEM);
        is_shortage(&self.source) && !(is_memory && self.operation == SYNC)
    }

    /// Whether a truncation lacked room or a descriptor, or has met damage, and can be tried again. It has changed
    /// nothing then, except that a start from tiered storage has emptied the log.
    pub fn postpones_truncation(&self) -> bool {
        if [READ_FOR_TRUNCATION, KEEP_IN_TRASH].contains(&self.operation) || self.awaits_repair() {
            return true;
        }

        [
            COPY_FOR_TRUNCATION,
            LEAVE_JOURNAL,
            STORE_EPOCHS,
            START_FROM_TIER,
        ]
        .contains(&self.operation)
            && (self.is_full() || self.is_shortage())
    }

    /// Whether the file's content, not the disk, is at fault.
    pub fn is_damage(&self) -> bool {
        self.source.kind() == io::ErrorKind::InvalidData
    }

    /// Whether a read that overlaps with a truncation can get this error.
    pub(crate) fn may_be_of_a_cut(&self) -> bool {
        self.is_damage()
            || self.is_not_found()
            || self.source.kind() == io::ErrorKind::UnexpectedEof
    }

    /// Whether retention or eviction has removed the file during slow work on its segment.
    pub(crate) fn is_of_deleted_segment(&self) -> bool {
        self.is_not_found() && self.path.to_string_lossy().ends_with(DELETED_SUFFIX)
    }

    pub(crate) fn is_not_found(&self) -> bool {
        self.source.kind() == io::ErrorKind::NotFound
    }
}

/// Whether the system has no file descriptor or no memory to spare.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    matches!(
        Errno::from_io_error(error),
        Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM)
    )
}
