//! Decides when the bytes that were cut from a log are no longer needed.
//!
//! They may be a last copy, so neither time nor a full disk removes them. They are removed:
//! - when their deleted topic leaves the trash;
//! - when the log start offset passes them;
//! - when the replica has the same records again, committed and flushed.
//!
//! A folder without an intact description is a plain stray, which only an operator removes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_protocol::Uuid;

use super::cut_folder::CutFolder;
use crate::dirs::{Catalog, Directories, Suspects};
use crate::error::StorageError;
use crate::files::trash::CutDescription;
use crate::log::Log;
use crate::sync::{Mutex, MutexGuard, rank};

/// The most sweeps between two attempts: about an hour.
const SKIPPED_SWEEPS_MAX: u32 = 3600;

/// The folders of kept segments in all log directories.
#[derive(Debug)]
pub struct CutFolders {
    directories: Arc<Directories>,
    catalog: Arc<Catalog>,
    suspects: Arc<Suspects>,
    entries: Mutex<BTreeMap<PathBuf, Entry>, rank::CutFolders>,
}

#[derive(Clone, Debug)]
struct Entry {
    folder: Arc<CutFolder>,
    /// Its topic is gone, and only an error has prevented its removal.
    is_expired: bool,
    progress: SweepProgress,
}

#[derive(Clone, Copy, Debug, Default)]
struct SweepProgress {
    is_trimmed: bool,
    trimming: Attempts,
    comparing: Attempts,
    removing: Attempts,
}

/// Spaces out the repetitions of slow work. It counts sweeps, so no clock affects it.
#[derive(Clone, Copy, Debug, Default)]
struct Attempts {
    sweeps: u32,
}

impl Attempts {
    /// Returns whether an attempt is due in this sweep.
    fn count_sweep(&mut self) -> bool {
        self.sweeps = self.sweeps.wrapping_add(1);
        self.sweeps.is_power_of_two() || self.sweeps.is_multiple_of(SKIPPED_SWEEPS_MAX)
    }
}

impl CutFolders {
    pub(super) fn new(
        directories: &Arc<Directories>,
        catalog: &Arc<Catalog>,
        suspects: &Arc<Suspects>,
    ) -> Self {
        Self {
            directories: Arc::clone(directories),
            catalog: Arc::clone(catalog),
            suspects: Arc::clone(suspects),
            entries: Mutex::default(),
        }
    }

    /// Removes the folders that are no longer needed, and trims the others. It may read many
    /// segments, and gives up once `is_stopping` returns true. Calls must not overlap.
    pub fn sweep(&self, is_stopping: &dyn Fn() -> bool) {
        let entries = Vec::from_iter(self.entries().values().cloned());
        for mut entry in entries {
            if is_stopping() || self.directories.is_offline(&entry.folder.path) {
                continue;
            }
            if let Err(error) = self.sweep_folder(&mut entry, is_stopping) {
                tracing::warn!("{error}; retrying later");
            }
            if let Some(known) = self.entries.lock().get_mut(&entry.folder.path) {
                known.progress = entry.progress;
            }
        }
    }

    fn sweep_folder(
        &self,
        entry: &mut Entry,
        is_stopping: &dyn Fn() -> bool,
    ) -> Result<(), StorageError> {
        let Entry {
            folder,
            is_expired,
            progress,
        } = entry;
        let Some(log) = self.log_of(folder) else {
            if *is_expired && progress.removing.count_sweep() {
                self.remove(folder, "its topic was deleted")?;
            }
            return Ok(());
        };

        if log.log_start_offset() >= folder.description.cut.offsets.end {
            if progress.removing.count_sweep() {
                self.remove(folder, "its records are now below the log start offset")?;
            }
            return Ok(());
        }

        if !folder.is_covered_by(&log) {
            progress.comparing = Attempts::default();
        } else if progress.comparing.count_sweep() && self.is_restored(folder, &log, is_stopping) {
            return self.remove(folder, "the replica contains these records again");
        }

        if !progress.is_trimmed && progress.trimming.count_sweep() {
            let trimmed = folder.trim(&*self.directories.disk);
            match trimmed.map_err(|error| StorageError::new("trim", &folder.path, error)) {
                Err(error) if !error.is_not_found() => return Err(error),
                _ => progress.is_trimmed = true,
            }
        }
        Ok(())
    }

    fn is_restored(&self, folder: &CutFolder, log: &Log, is_stopping: &dyn Fn() -> bool) -> bool {
        let history = log.reader().history();
        if !folder.matches(&*self.directories.disk, log, is_stopping) {
            return false;
        }
        if let Err(error) = log.flush(folder.description.cut.offsets.end) {
            self.suspects.note_error(&error);
            return false;
        }

        // A truncation creates the folder before it removes the records, and holds the log's lock
        // throughout. A comparison in between must not count.
        log.while_unchanged(|| log.reader().is_current(history) && folder.is_covered_by(log))
    }

    /// Removes the folders of deleted topics that can no longer be undeleted. After an error, the
    /// sweep retries and logs it.
    pub(in crate::dirs) fn remove_topics(
        &self,
        topic_ids: &BTreeSet<Uuid>,
    ) -> Result<(), StorageError> {
        if topic_ids.is_empty() {
            return Ok(());
        }

        let mut expired = Vec::new();
        for entry in self.entries().values_mut() {
            let topic_id = entry.folder.description.topic_id;
            // An undelete may leave some of the topic's former replicas in the trash.
            if !topic_id.is_zero()
                && topic_ids.contains(&topic_id)
                && self.log_of(&entry.folder).is_none()
            {
                entry.is_expired = true;
                expired.push(Arc::clone(&entry.folder));
            }
        }

        let mut outcome = Ok(());
        for folder in expired {
            outcome = outcome.and(self.remove(&folder, "its topic was deleted"));
        }
        outcome
    }

    /// Forgets a folder that an operator has removed.
    pub(super) fn forget(&self, path: &Path) {
        self.entries.lock().remove(path);
    }

    fn remove(&self, folder: &CutFolder, reason: &str) -> Result<(), StorageError> {
        folder.remove(&*self.directories.disk)?;
        self.forget(&folder.path);
        tracing::info!("removed {}, because {reason}", folder.path.display());
        Ok(())
    }

    fn log_of(&self, folder: &CutFolder) -> Option<Arc<Log>> {
        let CutDescription {
            partition,
            topic_id,
            ..
        } = &folder.description;
        let replica = self.catalog.get(partition)?;
        (!topic_id.is_zero() && replica.topic_id == Some(*topic_id)).then_some(replica.log)
    }

    /// Locks the entries, after adding the folders that have been created or found meanwhile.
    fn entries(&self) -> MutexGuard<'_, BTreeMap<PathBuf, Entry>> {
        let mut entries = self.entries.lock();
        for directory in self.directories.online() {
            let volume = self.directories.volume(directory);
            for path in volume.take_strays() {
                match CutDescription::read(&*self.directories.disk, &path) {
                    Ok(Some(description)) => {
                        let entry = Entry {
                            folder: Arc::new(CutFolder { path, description }),
                            is_expired: false,
                            progress: SweepProgress::default(),
                        };
                        entries.insert(entry.folder.path.clone(), entry);
                    }
                    Ok(None) => {}
                    Err(error) if error.is_shortage() => volume.note_stray(path),
                    Err(error) => tracing::warn!(
                        "{error}; the entry stays in the trash until you remove it with `klamm trash remove`"
                    ),
                }
            }
        }
        entries
    }
}
