//! Loading all partitions on start.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_layout::names::{FolderKind, TopicPartition, parse_folder_name};
use klamm_protocol::Uuid;

use super::checkpoints::Offsets;
use super::namesakes::Duplicate;
use super::parallel::in_parallel;
use super::{FailedReplica, LogDirectory, LogDirs, Replica};
use crate::checkpoint::{OffsetTable, PartitionMetadata};
use crate::config::LogConfig;
use crate::error::StorageError;
use crate::journal::replay::ReplayReport;
use crate::journal::{Journal, replay};
use crate::log::{Log, LogOpening, RecoveryReport};

/// How partitions are loaded.
pub struct Loading<'a> {
    /// The settings of each partition's log.
    pub config_of: &'a (dyn Fn(&TopicPartition) -> Arc<LogConfig> + Sync),
    /// The metadata log. Its folder is not loaded, and no partition gets its name.
    pub except: &'a TopicPartition,
    /// How many threads share the work; with 1 it is done on the caller's.
    pub threads: usize,
    /// The time.
    pub now_ms: i64,
}

/// The results of loading the logs.
#[derive(Debug, Default)]
pub struct LoadReport {
    /// How many replicas were loaded.
    pub loaded: usize,
    /// How many of them were opened from the summaries of a clean stop, without reading their files.
    pub summarized: usize,
    /// Replicas whose recovery has something to report.
    pub recovered: Vec<(TopicPartition, RecoveryReport)>,
    /// Replicas that could not be loaded.
    pub failed: Vec<(TopicPartition, StorageError)>,
}

/// A partition folder to load.
struct Folder {
    partition: TopicPartition,
    kind: FolderKind,
    path: PathBuf,
    directory: Arc<LogDirectory>,
    offsets: Arc<Offsets>,
    summary: Option<Vec<u8>>,
}

/// A replica and the report of reading its files; `None` if its summary was enough.
type LoadedReplica = (Replica, Option<Box<RecoveryReport>>);
type Outcome = Result<LoadedReplica, StorageError>;

/// Returns the directories in which a log ends below its checkpointed recovery point. Such a log
/// was truncated right before a crash, and its next appends must not count as flushed.
fn directories_with_shorter_logs(
    folders: &[Folder],
    outcomes: &[Outcome],
) -> Vec<Arc<LogDirectory>> {
    let is_shorter = |(folder, outcome): &(&Folder, &Outcome)| {
        let known = if folder.kind == FolderKind::Current {
            folder.offsets.recovery_points.get(&folder.partition)
        } else {
            None
        };
        let loaded = outcome
            .as_ref()
            .ok()
            .map(|(replica, _)| replica.log.log_end_offset());
        known.zip(loaded).is_some_and(|(known, end)| known > end)
    };

    let mut shorter: Vec<_> = folders
        .iter()
        .zip(outcomes)
        .filter(is_shorter)
        .map(|(folder, _)| folder.directory.clone())
        .collect();
    shorter.dedup_by(|one, other| Arc::ptr_eq(one, other));
    shorter
}

/// Fills the catalog and the trash from the folders on disk.
struct Loader<'a> {
    dirs: &'a LogDirs,
}

impl LogDirs {
    /// Loads every partition folder, and takes note of the trash. From now on a stop counts as
    /// unclean until [`close`](Self::close). A folder that cannot be loaded is reported and does not keep the
    /// others from it.
    ///
    /// # Errors
    /// Also if a folder cannot be loaded for lack of space or descriptors. That is temporary, but
    /// only another start would load the folder. Likewise if a directory cannot be read and stays online.
    pub fn load(&self, loading: &Loading<'_>) -> Result<LoadReport, StorageError> {
        Loader { dirs: self }.run(loading)
    }

    /// Returns a sentence for each log with `flush.messages=1` that lacked committed records when it was loaded, and
    /// for each damaged journal.
    pub fn losses(&self) -> Vec<String> {
        self.losses.lock().clone()
    }
}

impl Loader<'_> {
    fn run(&self, loading: &Loading<'_>) -> Result<LoadReport, StorageError> {
        self.dirs.catalog.reserve(loading.except);

        let mut folders = Vec::new();
        let mut directories: Vec<_> = self.dirs.directories.online().collect();
        directories.sort_by_key(|directory| directory.path());
        let mut report = LoadReport::default();
        // This has a sentence for each partition that the replay of a journal has changed or left out.
        let mut replayed = BTreeMap::new();
        for directory in directories {
            if !self.replay_journal(directory, &mut replayed)? {
                continue;
            }
            let found = self.folders_of(directory, loading);
            match self.dirs.directories.on(directory, found) {
                Ok(found) => folders.extend(found),
                // The start ends, or the directory would count as online and empty.
                Err(error) if directory.is_online() => return Err(error),
                // A broken disk does not keep the other directories from being loaded.
                Err(_) => {}
            }
        }

        let outcomes = in_parallel(&folders, loading.threads, |folder| {
            self.load_folder(folder, loading)
        });
        let shorter = directories_with_shorter_logs(&folders, &outcomes);

        for (folder, outcome) in folders.into_iter().zip(outcomes) {
            match outcome {
                Ok((replica, recovery)) => {
                    report.summarized += usize::from(recovery.is_none());
                    let mut recovery = recovery.map(|report| *report).unwrap_or_default();
                    recovery.repairs.extend(replayed.remove(&folder.partition));
                    self.note_loss(&folder, &replica.log);
                    self.add_loaded(folder, replica, recovery, loading.now_ms, &mut report)
                }
                Err(error) if error.is_full() || error.is_shortage() => return Err(error),
                Err(error) => {
                    self.dirs.directories.note(&folder.directory, &error);
                    self.note_failed(&folder);
                    report.failed.push((folder.partition, error));
                }
            }
        }

        for directory in shorter {
            // This lowers the checkpointed recovery points. A broken disk takes the directory offline.
            let _ = self.dirs.directories.on(
                &directory,
                self.dirs.checkpointer.write_checkpoints(&directory),
            );
        }
        Ok(report)
    }

    /// Returns whether the directory may be loaded. Without its journal it would lack records that were acknowledged.
    fn replay_journal(
        &self,
        directory: &Arc<LogDirectory>,
        replayed: &mut BTreeMap<TopicPartition, String>,
    ) -> Result<bool, StorageError> {
        let ReplayReport { notes, losses } =
            match replay::run(&*self.dirs.disk, directory.path(), directory.was_clean()) {
                Ok(outcome) => outcome,
                // A broken disk takes its directory offline. Any other error ends the start, or the directory would
                // count as online and empty.
                Err(error) => {
                    self.dirs.directories.note(directory, &error);
                    return if directory.is_online() {
                        Err(error)
                    } else {
                        Ok(false)
                    };
                }
            };

        replayed.extend(notes);
        self.dirs.losses.lock().extend(losses);
        self.dirs
            .directories
            .volume(directory)
            .journal
            .get_or_init(|| Journal::new(directory.path(), self.dirs.disk.journal_file_bytes()));
        Ok(true)
    }

    /// Notes it if a log that flushes each record ends before its checkpointed high watermark.
    fn note_loss(&self, folder: &Folder, log: &Log) {
        let committed = folder.offsets.high_watermarks.get(&folder.partition);
        let end = log.log_end_offset();
        let flushes_all = folder.kind == FolderKind::Current && log.config().flush_messages == 1;
        if let Some(committed) = committed.filter(|committed| flushes_all && *committed > end) {
            let loss = format!(
                "{} lacked the committed offsets {end} to {}",
                folder.path.display(),
                committed - 1
            );
            self.dirs.losses.lock().push(loss);
        }
    }

    /// Keeps the name of a partition whose folder cannot be loaded from being used for a new one.
    fn note_failed(&self, folder: &Folder) {
        if folder.kind == FolderKind::Current {
            let topic_id = PartitionMetadata::read(&*self.dirs.disk, &folder.path)
                .ok()
                .flatten();
            let topic_id = topic_id.filter(|metadata| metadata.topic_id != Uuid::ZERO);
            let failed = FailedReplica {
                directory: Arc::clone(&folder.directory),
                topic_id: topic_id.map(|metadata| metadata.topic_id),
                path: folder.path.clone(),
                log_start_offset: folder.offsets.log_starts.get(&folder.partition),
                high_watermark: folder
                    .offsets
                    .high_watermarks
                    .get(&folder.partition)
                    .unwrap_or(0),
            };
            self.dirs.catalog.insert_failed(&folder.partition, failed);
        }
    }

    /// Returns the folders of a directory that have to be loaded, and takes note of its trash.
    fn folders_of(
        &self,
        directory: &Arc<LogDirectory>,
        &Loading { except, now_ms, .. }: &Loading<'_>,
    ) -> Result<Vec<Folder>, StorageError> {
        // This sets the marker of the last clean stop aside, before a recovery changes any log.
        directory.begin(&*self.dirs.disk)?;
        // A clean stop may have left a summary of each log, from which it opens without reading its files.
        let mut summaries = self.dirs.summaries.take_summaries(directory, now_ms)?;

        let names = directory.folders(&*self.dirs.disk)?.into_iter();
        let mut names: Vec<_> = names
            .filter_map(|name| Some((parse_folder_name(&name)?, name)))
            .collect();
        // Logs that lie in memory in this order are visited faster.
        names.sort_by(|((one, _), _), ((other, _), _)| one.cmp(other));
        let offsets = Arc::new(self.offsets_of(directory, &names, except)?);
        self.dirs.trash.find_deleted_topics(directory);

        let mut folders = Vec::new();
        for ((partition, kind), name) in names {
            let path = directory.path().join(&name);
            match kind {
                FolderKind::Deleted => {
                    self.dirs
                        .trash
                        .find_in_trash(directory, &name, partition.partition)
                }
                FolderKind::Stray => self.dirs.directories.volume(directory).note_stray(path),
                FolderKind::Current | FolderKind::Future if partition != *except => {
                    let directory = Arc::clone(directory);
                    let offsets = Arc::clone(&offsets);
                    let summary = summaries.remove(&name);
                    folders.push(Folder {
                        partition,
                        kind,
                        path,
                        directory,
                        offsets,
                        summary,
                    });
                }
                FolderKind::Current | FolderKind::Future => {}
            }
        }
        Ok(folders)
    }

    /// Returns the checkpoints, after removing the entries of partitions without a folder. A stop
    /// right after a deletion leaves such entries.
    fn offsets_of(
        &self,
        directory: &LogDirectory,
        names: &[((TopicPartition, FolderKind), String)],
        except: &TopicPartition,
    ) -> Result<Offsets, StorageError> {
        // The table serves as a compact set of names. Its offsets mean nothing.
        let mut current = OffsetTable::default();
        for ((name, _), _) in names
            .iter()
            .filter(|((_, kind), _)| *kind == FolderKind::Current)
        {
            current.insert(&name.topic, name.partition, 0);
        }

        let mut checkpoints = directory.checkpoints();
        let offsets = checkpoints.load(&*self.dirs.disk)?;
        checkpoints.deleted = offsets
            .names()
            .filter(|name| name != except && current.get(name).is_none())
            .collect();
        // A partition with committed records and no folder, not even in the trash, was lost and not deleted. It keeps
        // its high watermark, from which its next log learns what it lacks.
        checkpoints.vanished =
            self.dirs
                .suspects
                .note_vanished(directory, &checkpoints.deleted, &offsets, names);

        match checkpoints.forget_deleted(&*self.dirs.disk) {
            // The entries are still removed before a new log takes one of the names.
            Err(error) if error.is_full() => {
                tracing::warn!(%error, "the disk is full, so entries of deleted partitions remain in the \
                    checkpoint files")
            }
            forgotten => forgotten?,
        }
        checkpoints.load(&*self.dirs.disk)
    }

    fn load_folder(&self, folder: &Folder, loading: &Loading<'_>) -> Outcome {
        let partition = &folder.partition;
        let config = (loading.config_of)(partition);
        let mut opening = folder.offsets.opening(
            partition,
            folder.path.clone(),
            config,
            &folder.directory,
            loading.now_ms,
        );

        if folder.kind == FolderKind::Future {
            // The checkpoints are about the current replica. 0 stands for no entry.
            opening.recovery_point = 0;
            opening.log_start_offset = 0;
            opening.high_watermark = 0;
        }

        let (mut replica, report) = self.open_folder(folder, opening)?;
        // Opening leaves these two offsets at the log start.
        if let Some(high_watermark) = folder.offsets.high_watermarks.get(partition) {
            replica.log.set_high_watermark(high_watermark);
        }
        if let Some(compacted_to) = folder.offsets.compacted_to.get(partition) {
            replica.log.cleaner().set_compacted_to(compacted_to);
        }

        // `Uuid::ZERO` stands for an id that was lost. Without records it does not matter whose folder it was.
        replica.topic_id = replica
            .topic_id
            .filter(|id| *id != Uuid::ZERO || replica.log.size() > 0);
        Ok((replica, report))
    }

    fn open_folder(&self, folder: &Folder, opening: LogOpening) -> Outcome {
        if let Some(summary) = &folder.summary
            && let Some(replica) =
                self.dirs
                    .summaries
                    .open_from_summary(&folder.directory, opening.clone(), summary)
        {
            return Ok((replica, None));
        }

        let topic_id = match PartitionMetadata::read(&*self.dirs.disk, &folder.path) {
            // The records may be intact. Whether they are trusted without the id depends on the other replicas.
            Err(error) if error.is_damage() => {
                tracing::warn!("{error}");
                Some(Uuid::ZERO)
            }
            read => read?.map(|metadata| metadata.topic_id),
        };

        let (log, report) = Log::open(
            Arc::clone(&self.dirs.disk),
            Arc::clone(self.dirs.directories.files()),
            opening,
        )?;
        let directory = Arc::clone(&folder.directory);
        Ok((
            Replica {
                log: Arc::new(log),
                directory,
                topic_id,
            },
            Some(Box::new(report)),
        ))
    }

    fn add_loaded(
        &self,
        folder: Folder,
        replica: Replica,
        recovery: RecoveryReport,
        now_ms: i64,
        report: &mut LoadReport,
    ) {
        report.loaded += 1;
        folder
            .directory
            .replica_count()
            .fetch_add(1, Ordering::Relaxed);

        if !recovery.is_empty() {
            report.recovered.push((folder.partition.clone(), recovery));
        }

        let duplicate = match folder.kind {
            FolderKind::Future => self.dirs.catalog.add_future(&folder.partition, replica),
            _ => self.dirs.catalog.add_replica(&folder.partition, replica),
        };
        if let Some(duplicate) = duplicate {
            self.drop_copy(&folder.partition, folder.kind, &duplicate, now_ms, report);
        }
    }

    /// Puts the worse of two folders of one replica into the trash. A stop in the middle of a move leaves such a pair,
    /// and the surplus folder then expires. A disk that comes back may bring a copy with other records, which stays in
    /// the trash until a person removes it.
    fn drop_copy(
        &self,
        partition: &TopicPartition,
        kind: FolderKind,
        Duplicate { kept, surplus }: &Duplicate,
        now_ms: i64,
        report: &mut LoadReport,
    ) {
        // `add_loaded` has counted both folders.
        report.loaded -= 1;
        let dir = surplus.log.dir();
        let reason = format!(
            "it is a duplicate of the partition, and has records that {} lacks",
            kept.log.dir().display()
        );

        let mut outcome = self
            .dirs
            .trash
            .dismiss(partition, surplus, Some(kept), &reason, now_ms);
        // The surplus folder loses its entries in the checkpoints. A future log has none.
        if kind == FolderKind::Current {
            let directories = [Arc::clone(&surplus.directory)];
            outcome = outcome.and_then(|()| {
                self.dirs
                    .checkpointer
                    .forget(&directories, |gone| gone == partition)
            });
        }
        match outcome {
            Ok(()) => {
                let repair = format!(
                    "{} is a duplicate of the partition; moving it to the trash",
                    dir.display()
                );
                let recovery = RecoveryReport {
                    repairs: vec![repair],
                    ..RecoveryReport::default()
                };
                report.recovered.push((partition.clone(), recovery));
            }
            Err(error) => report.failed.push((partition.clone(), error)),
        }
    }
}
