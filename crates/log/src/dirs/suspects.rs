//! The evidence against single copies: errors of their segments, and folders that are gone.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use klamm_layout::names::{FileKind, FolderKind, TopicPartition, parse_folder_name};
use klamm_protocol::Uuid;

use super::checkpoints::Offsets;
use super::listener::Listener;
use super::replacement::is_unfinished_copy;
use super::{Catalog, Directories, LogDirectory, Replica};
use crate::checkpoint::{MetaProperties, PartitionMetadata};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::Log;
use crate::sync::Mutex;

const FOLDER_REMOVED: &str = "the partition's directory was removed";

/// A copy that a partition had here.
#[derive(Clone, Debug)]
pub(super) struct VanishedReplica {
    /// The end of its committed records.
    high_watermark: i64,
    cause: &'static str,
    /// The topic for which the metadata has asked for the replica, while no log could be made.
    claimed_by: Option<Uuid>,
}

/// Attributes storage errors to a replica or a directory, and tracks lost replicas.
#[derive(Debug)]
pub struct Suspects {
    disk: Arc<dyn Disk>,
    directories: Arc<Directories>,
    catalog: Arc<Catalog>,
    /// Partitions whose replica is gone or unusable, until a new log takes its place.
    vanished: Mutex<BTreeMap<TopicPartition, VanishedReplica>>,
    /// Notified when a log becomes suspect.
    flaw_listener: Listener,
}

impl Suspects {
    pub(super) fn new(directories: &Arc<Directories>, catalog: &Arc<Catalog>) -> Self {
        Self {
            disk: Arc::clone(&directories.disk),
            directories: Arc::clone(directories),
            catalog: Arc::clone(catalog),
            vanished: Mutex::default(),
            flaw_listener: Listener::default(),
        }
    }

    /// Makes a log suspect if one of its segments cannot be read. Otherwise the directory that the error came from
    /// goes offline, unless its disk is only full or a file's content at fault.
    pub fn note_error(&self, error: &StorageError) {
        if self.doubt_segment(error) || self.doubt_folder(error) {
            return;
        }

        let directory = self.directories.containing(&error.path);
        if let Some(directory) = directory {
            self.directories.note(directory, error);
        }
    }

    /// Does what [`Self::note_error`] does, for the error of an append. A lack of space or
    /// descriptors also counts in [`LogDirectory::refused_appends`].
    pub fn note_append_error(&self, error: &StorageError) {
        let directory = self.directories.containing(&error.path);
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
        for error in self.directories.files().take_failed_syncs() {
            self.note_error(&error);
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
            if log.damage().first_suspect_offset().is_none() {
                tracing::error!(
                    "{error}; this replica accepts no records until the broker restarts"
                );
                self.doubt(log, log.log_end_offset() - 1, &error.to_string());
            }
            return;
        }

        if let Some(directory) = self.directories.containing(&log.dir()) {
            self.directories.take_offline(directory, error);
        }
    }

    /// Has `tell` called whenever a log becomes suspect, on the thread that met the evidence and with locks held: it
    /// must only pass the word on. The first call counts.
    pub fn tell_flaws(&self, tell: impl Fn() + Send + Sync + 'static) {
        self.flaw_listener.set(tell);
    }

    /// Has the segment with `offset` inspected.
    pub fn doubt(&self, log: &Log, offset: i64, cause: &str) {
        log.damage_tracker().doubt(offset, cause);
        self.flaw_listener.tell();
    }

    /// Doubts the segment that an error is about. Returns false if the error is about none, or about one of the
    /// metadata log.
    fn doubt_segment(&self, error: &StorageError) -> bool {
        let Some((base_offset, kind)) = error.unreadable_file() else {
            return false;
        };
        let Some(log) = error.path.parent().and_then(|dir| self.log_in(dir)) else {
            return false;
        };
        // A snapshot is made again from the batches, and says no more about its disk than a segment does.
        if kind == FileKind::Snapshot {
            return true;
        }

        // The error of a segment that has been deleted since says nothing about the others.
        if log.segment_base_offsets().contains(&base_offset) {
            self.doubt(&log, base_offset, &error.to_string());
        }
        true
    }

    /// Doubts a log whose folder is gone, so that the folder is made again. Returns false if the error is about none.
    fn doubt_folder(&self, error: &StorageError) -> bool {
        if !error.is_not_found() {
            return false;
        }
        let mut dirs = error.path.ancestors().take(2);
        let log = dirs.find_map(|dir| self.log_in(dir));
        let Some(log) = log.filter(|log| log.is_folder_gone()) else {
            return false;
        };

        self.doubt(&log, log.log_end_offset() - 1, FOLDER_REMOVED);
        true
    }

    /// Returns the current replica that lies in this folder.
    fn log_in(&self, dir: &Path) -> Option<Arc<Log>> {
        let (partition, _) = parse_folder_name(dir.file_name()?.to_str()?)?;
        let log = self.catalog.get(&partition)?.log;
        (*log.dir() == *dir).then_some(log)
    }

    /// Notes and returns the partitions with committed records in a directory's checkpoint that have no folder there.
    /// One that was being deleted or set aside has its folder under another name.
    pub(super) fn note_vanished(
        &self,
        directory: &LogDirectory,
        without_folder: &BTreeSet<TopicPartition>,
        offsets: &Offsets,
        folders: &[((TopicPartition, FolderKind), String)],
    ) -> BTreeSet<TopicPartition> {
        let deleted: BTreeSet<&TopicPartition> = folders
            .iter()
            .filter(|((partition, kind), name)| {
                *kind == FolderKind::Deleted
                    && without_folder.contains(partition)
                    && !is_unfinished_copy(name)
                    && !self.is_of_other_topic(directory, name, &partition.topic)
            })
            .map(|((partition, _), _)| partition)
            .collect();

        let mut vanished = BTreeSet::new();
        for partition in without_folder {
            let high_watermark = offsets.high_watermarks.get(partition).unwrap_or(0);
            if high_watermark > 0 && !deleted.contains(partition) {
                self.remember_copy(
                    partition,
                    high_watermark,
                    "the partition's directory is gone",
                );
                vanished.insert(partition.clone());
            }
        }
        vanished
    }

    /// Whether a folder in the trash is that of an earlier topic of its name, and so explains no missing folder.
    fn is_of_other_topic(&self, directory: &LogDirectory, folder_name: &str, topic: &str) -> bool {
        let in_folder = self
            .directories
            .topic_id_in(&directory.path().join(folder_name));
        match (
            in_folder,
            self.directories.listed_topic_id(directory, topic),
        ) {
            (Some(in_folder), Some(listed)) => in_folder != listed,
            _ => false,
        }
    }

    /// Makes a partition's folder again if somebody has removed it under the open log. Its segments
    /// are then unverified, and so are fetched from the other replicas.
    pub fn restore_folder(&self, partition: &TopicPartition) -> Result<(), StorageError> {
        // A deletion or a move renames the folder with this lock held.
        let _changing = self.catalog.lock_changes();
        let Some(replica) = self.catalog.get(partition) else {
            return Ok(());
        };
        let dir = replica.log.dir();
        // If the whole volume is gone, the folder would come to lie on another one.
        if !replica.log.is_folder_gone()
            || MetaProperties::read(&*self.disk, replica.directory.path())?.is_none()
        {
            return Ok(());
        }

        self.disk
            .create_dir(&dir)
            .and_then(|()| self.disk.sync_dir(replica.directory.path()))
            .map_err(|error| StorageError::new("create", &dir, error))?;
        for base_offset in replica.log.segment_base_offsets() {
            self.doubt(&replica.log, base_offset, FOLDER_REMOVED);
        }
        if let Some(topic_id) = replica.topic_id {
            PartitionMetadata { topic_id }.write(&*self.disk, &dir, /* sync */ true)?;
        }
        Ok(())
    }

    /// Forgets the copies that no claim has asked for. The metadata has no such replicas on this broker. The others
    /// stay, since a full disk may have put their new logs off.
    pub fn forget_vanished(&self) {
        let mut vanished = self.vanished.lock();
        vanished.retain(|_, copy| copy.claimed_by.is_some());
        let claimed: BTreeSet<TopicPartition> = vanished.keys().cloned().collect();
        drop(vanished);

        self.release_high_watermarks(|partition| !claimed.contains(partition));
    }

    /// Notes that the metadata has a replica in place of a copy that is gone. A later topic of that name misses nothing.
    pub(super) fn claim_vanished(&self, partition: &TopicPartition, topic_id: Uuid) {
        let mut vanished = self.vanished.lock();
        let Some(copy) = vanished.get_mut(partition) else {
            return;
        };
        if *copy.claimed_by.get_or_insert(topic_id) == topic_id {
            return;
        }

        vanished.remove(partition);
        // Checkpoints are locked first.
        drop(vanished);
        self.release_high_watermarks(|name| name == partition);
    }

    /// Lets the checkpoints drop the entries that they have kept for these copies.
    fn release_high_watermarks(&self, is_meant: impl Fn(&TopicPartition) -> bool) {
        for directory in self.directories.online() {
            let mut checkpoints = directory.checkpoints();
            let mut released: BTreeSet<TopicPartition> = checkpoints
                .vanished
                .extract_if(.., |partition| is_meant(partition))
                .collect();
            released.retain(|partition| self.catalog.get(partition).is_none());
            checkpoints.deleted.append(&mut released);
        }
    }

    pub(super) fn remember_copy(
        &self,
        partition: &TopicPartition,
        high_watermark: i64,
        cause: &'static str,
    ) {
        if high_watermark > 0 {
            let vanished = VanishedReplica {
                high_watermark,
                cause,
                claimed_by: None,
            };
            self.vanished.lock().insert(partition.clone(), vanished);
        }
    }

    /// Makes a new log suspect if it replaces a lost replica, whose records it lacks.
    pub(super) fn note_replacement(&self, partition: &TopicPartition, replica: &Replica) {
        let Some(vanished) = self.take_vanished(partition) else {
            return;
        };

        // The range holds in memory, and is stored when the disk allows.
        if let Err(error) = replica
            .log
            .damage_tracker()
            .note_short(vanished.high_watermark, vanished.cause)
        {
            self.directories.note(&replica.directory, &error);
        }
        for directory in self.directories.online() {
            directory.checkpoints().vanished.remove(partition);
        }
        self.flaw_listener.tell();
    }

    /// Stores the outdated manifests. One log's error keeps no other from it.
    pub(super) fn save_evidence(&self) {
        self.save_evidence_after(|_| {});
    }

    /// The same before a stop. A manifest lists only durable segments, so all closed ones are flushed first.
    pub(super) fn save_all_evidence(&self) {
        self.save_evidence_after(|log| {
            let active_base_offset = log.segment_base_offsets().pop().unwrap_or(0);
            // Closing the log meets the same error, and reports it.
            let _ = log.flush(active_base_offset);
        });
    }

    fn save_evidence_after(&self, prepare: impl Fn(&Log)) {
        for directory in self.directories.online() {
            let mut logs = Vec::new();
            self.catalog.visit_replicas(directory, |_, replica| {
                if replica.log.manifest().may_be_outdated() {
                    logs.push(Arc::clone(&replica.log));
                }
            });

            for log in logs {
                let was_suspect = log.damage().is_suspect();
                prepare(&log);
                if let Err(error) = log
                    .damage_tracker()
                    .save()
                    .and_then(|()| log.manifest().save())
                {
                    self.note_error(&error);
                }
                if log.damage().is_suspect() && !was_suspect {
                    self.flaw_listener.tell();
                }
            }
        }
    }

    /// Notifies the broker that a log has become suspect.
    pub(super) fn notify(&self) {
        self.flaw_listener.tell();
    }

    pub(super) fn take_vanished(&self, partition: &TopicPartition) -> Option<VanishedReplica> {
        self.vanished.lock().remove(partition)
    }
}
