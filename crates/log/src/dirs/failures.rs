//! A directory goes offline when its disk fails, and the broker is notified.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use super::{LogDirectory, LogDirs};
use crate::error::StorageError;
use crate::log::Log;

/// A callback that is set once.
#[derive(Default)]
pub(super) struct FailureListener(OnceLock<Box<dyn Fn() + Send + Sync>>);

impl FailureListener {
    /// Only the first call counts.
    pub(super) fn set(&self, tell: impl Fn() + Send + Sync + 'static) {
        let _ = self.0.set(Box::new(tell));
    }

    pub(super) fn tell(&self) {
        if let Some(tell) = self.0.get() {
            tell();
        }
    }
}

impl fmt::Debug for FailureListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "FailureListener({})",
            if self.0.get().is_some() {
                "set"
            } else {
                "none"
            }
        )
    }
}

impl LogDirs {
    /// Registers `tell`, which is called whenever a directory goes offline. It runs on the thread
    /// that met the error and with locks held, so it must only send a notification. Only the first
    /// registration counts.
    pub fn tell_failures(&self, tell: impl Fn() + Send + Sync + 'static) {
        self.failure_listener.set(tell);
    }

    /// Makes a log suspect if one of its segments cannot be read. Otherwise the directory that the error came from
    /// goes offline, unless its disk is only full or a file's content at fault.
    pub fn note_error(&self, error: &StorageError) {
        if self.doubt_segment(error) || self.doubt_folder(error) {
            return;
        }

        let directory = self
            .directories
            .iter()
            .find(|directory| error.path.starts_with(directory.path()));
        if let Some(directory) = directory {
            self.note(directory, error);
        }
    }

    /// Does what [`Self::note_error`] does, for the error of an append. A lack of space or
    /// descriptors also counts in [`LogDirectory::refused_appends`].
    pub fn note_append_error(&self, error: &StorageError) {
        let directory = self
            .directories
            .iter()
            .find(|directory| error.path.starts_with(directory.path()));
        if let Some(directory) = directory
            && (error.is_full() || error.is_shortage())
        {
            directory.count_refused_append();
        }
        self.note_error(error);
    }

    /// Takes the directories offline in which a file could not be synced when it was closed. The next flush of its
    /// log would do that too, but an idle log has none.
    pub fn note_failed_syncs(&self) {
        for error in self.files.take_failed_syncs() {
            self.note_error(&error);
        }
    }

    /// Whether a path is in a directory that is offline.
    pub fn is_offline(&self, path: &Path) -> bool {
        let mut directories = self.directories.iter();
        directories.any(|directory| !directory.is_online() && path.starts_with(directory.path()))
    }

    /// Returns `result`, after taking the directory offline if its error shows a broken disk.
    pub(super) fn on<T>(
        &self,
        directory: &Arc<LogDirectory>,
        result: Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        result.inspect_err(|error| self.note(directory, error))
    }

    pub(super) fn note(&self, directory: &LogDirectory, error: &StorageError) {
        if directory.note_error(error) {
            self.failure_listener.tell();
        }
    }

    /// Fails a log that cannot be changed as required, so that it takes no more changes. Its
    /// directory goes offline if the disk is at fault, even if that is only full: otherwise nobody
    /// would notice the stalled replica. After any other error only this replica becomes suspect.
    pub fn give_up(&self, log: &Log, error: &StorageError) {
        log.fail();
        if log.has_left() {
            return;
        }

        if !(error.is_of_broken_disk() || error.is_full() || error.is_shortage()) {
            if log.first_suspect_offset().is_none() {
                tracing::error!("{error}; this replica takes no records until the broker restarts");
                self.doubt(log, log.log_end_offset() - 1, &error.to_string());
            }
            return;
        }

        let dir = log.dir();
        let directory = self
            .directories
            .iter()
            .find(|directory| dir.starts_with(directory.path()));
        if directory.is_some_and(|directory| directory.take_offline(error)) {
            self.failure_listener.tell();
        }
    }
}
