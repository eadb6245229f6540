//! A directory goes offline when its disk fails, and the broker is notified.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use super::{LogDirectory, LogDirs};
use crate::error::StorageError;
use crate::log::Log;

/// Who is told.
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
    /// Has `tell` called whenever a directory goes offline, on the thread that met the error and with locks
    /// held: it must only pass the word on. The first call counts.
    pub fn tell_failures(&self, tell: impl Fn() + Send + Sync + 'static) {
        self.failure_listener.set(tell);
    }

    /// Makes a log suspect if one of its segments cannot be read. Otherwise the directory that the error came from
    /// goes offline, unless its disk is only full or a file's content at fault.
    pub fn note_error(&self, error: &StorageError) {
        if self.doubt_segment(error) {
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

    /// The same for the error of an append, which also counts in [`LogDirectory::refused_appends`].
    pub fn note_append_error(&self, error: &StorageError) {
        let directory = self
            .directories
            .iter()
            .find(|directory| error.path.starts_with(directory.path()));
        if let Some(directory) = directory.filter(|_| error.is_full() || error.is_shortage()) {
            directory.count_refused_append();
        }
        self.note_error(error);
    }

    /// Takes the directories offline in which a file could not be synced when it was closed. The next flush of its
    /// log would do that too, but an idle log has none.
    pub fn note_failed_syncs(&self) {
        self.files
            .take_failed_syncs()
            .iter()
            .for_each(|error| self.note_error(error));
    }

    /// Whether a path is in a directory that is offline.
    pub fn is_offline(&self, path: &Path) -> bool {
        let mut directories = self.directories.iter();
        directories.any(|directory| !directory.is_online() && path.starts_with(directory.path()))
    }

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

    /// A log cannot be brought to where it has to be, and takes no more changes. Its directory goes offline if the
    /// disk is at fault, a full one too: a replica that quietly stands still would be missed by nobody. After any
    /// other error only this replica is suspect.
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
