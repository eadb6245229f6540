//! The evidence against single copies: errors of their segments, and folders that are gone.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use klamm_layout::names::{FileKind, FolderKind, TopicPartition, parse_folder_name};
use klamm_protocol::Uuid;

use super::checkpoints::Offsets;
use super::{LogDirectory, LogDirs, Replica};
use crate::checkpoint::{MetaProperties, PartitionMetadata};
use crate::error::StorageError;
use crate::log::Log;

const FOLDER_REMOVED: &str = "the partition's folder was removed";

/// A copy that a partition had here.
#[derive(Clone, Debug)]
pub(super) struct Vanished {
    /// The end of its committed records.
    high_watermark: i64,
    cause: &'static str,
    /// The topic for which the metadata has asked for the replica, while no log could be made.
    claimed_by: Option<Uuid>,
}

impl LogDirs {
    /// Has `tell` called whenever a log becomes suspect, on the thread that met the evidence and with locks held: it
    /// must only pass the word on. The first call counts.
    pub fn tell_flaws(&self, tell: impl Fn() + Send + Sync + 'static) {
        self.flaw_listener.set(tell);
    }

    /// Has the segment with `offset` inspected.
    pub fn doubt(&self, log: &Log, offset: i64, cause: &str) {
        log.doubt(offset, cause);
        self.flaw_listener.tell();
    }

    /// Doubts the segment that an error is about. Returns false if the error is about none, or about one of the
    /// metadata log.
    pub(super) fn doubt_segment(&self, error: &StorageError) -> bool {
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
    pub(super) fn doubt_folder(&self, error: &StorageError) -> bool {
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
        let log = self.get(&partition)?.log;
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
                    && !self.is_of_other_topic(directory, name, &partition.topic)
            })
            .map(|((partition, _), _)| partition)
            .collect();

        let mut vanished = BTreeSet::new();
        for partition in without_folder {
            let high_watermark = offsets.high_watermarks.get(partition).unwrap_or(0);
            if high_watermark > 0 && !deleted.contains(partition) {
                self.remember_copy(partition, high_watermark, "the partition's folder is gone");
                vanished.insert(partition.clone());
            }
        }
        vanished
    }

    /// Whether a folder in the trash is that of an earlier topic of its name, and so explains no missing folder.
    fn is_of_other_topic(&self, directory: &LogDirectory, folder_name: &str, topic: &str) -> bool {
        let in_folder = self.topic_id_in(&directory.path().join(folder_name));
        match (in_folder, self.listed_topic_id(directory, topic)) {
            (Some(in_folder), Some(listed)) => in_folder != listed,
            _ => false,
        }
    }

    /// Sets a copy aside that cannot be loaded, or has lost its topic's id, so that a new log can fetch the partition
    /// from the other replicas. That log is suspect until it has the committed records of this one.
    pub fn replace_unusable(
        &self,
        partition: &TopicPartition,
        topic_id: Option<Uuid>,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let (high_watermark, cause) = match (self.get(partition), self.failed(partition)) {
            (Some(replica), _) => (
                replica.log.high_watermark(),
                "the partition's folder had lost its topic's id",
            ),
            (None, Some(failed)) => (
                failed.high_watermark,
                "the partition's folder could not be loaded",
            ),
            (None, None) => return Ok(()),
        };
        self.remember_copy(partition, high_watermark, cause);
        if high_watermark > 0 {
            for directory in self.online() {
                directory.checkpoints().vanished.insert(partition.clone());
            }
        }
        self.set_aside(partition, |id| id == topic_id, cause, now_ms)
            .map(drop)
    }

    /// Makes a partition's folder again if somebody has removed it under the open log. Its segments are then doubted,
    /// and so are fetched from the other replicas.
    pub fn restore_folder(&self, partition: &TopicPartition) -> Result<(), StorageError> {
        // A deletion or a move renames the folder with this lock held.
        let _changing = self.changing.lock();
        let Some(replica) = self.get(partition) else {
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
        let mut contents = self.contents.write();
        contents
            .vanished
            .retain(|_, copy| copy.claimed_by.is_some());
        let claimed: BTreeSet<TopicPartition> = contents.vanished.keys().cloned().collect();
        drop(contents);

        self.release_high_watermarks(|partition| !claimed.contains(partition));
    }

    /// Notes that the metadata has a replica in place of a copy that is gone. A later topic of that name misses nothing.
    pub(super) fn claim_vanished(&self, partition: &TopicPartition, topic_id: Uuid) {
        let mut contents = self.contents.write();
        let Some(copy) = contents.vanished.get_mut(partition) else {
            return;
        };
        if *copy.claimed_by.get_or_insert(topic_id) == topic_id {
            return;
        }

        contents.vanished.remove(partition);
        // Checkpoints are locked before the contents.
        drop(contents);
        self.release_high_watermarks(|name| name == partition);
    }

    /// Lets the checkpoints drop the entries that they have kept for these copies.
    fn release_high_watermarks(&self, is_meant: impl Fn(&TopicPartition) -> bool) {
        for directory in self.online() {
            let mut checkpoints = directory.checkpoints();
            let mut released: BTreeSet<TopicPartition> = checkpoints
                .vanished
                .extract_if(.., |partition| is_meant(partition))
                .collect();
            released.retain(|partition| self.get(partition).is_none());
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
            let vanished = Vanished {
                high_watermark,
                cause,
                claimed_by: None,
            };
            self.contents
                .write()
                .vanished
                .insert(partition.clone(), vanished);
        }
    }

    /// Makes a new log suspect, because it lacks the records of the copy before it.
    pub(super) fn note_replacement(
        &self,
        partition: &TopicPartition,
        replica: &Replica,
        vanished: &Vanished,
    ) {
        // The flaw holds in memory, and is stored when the disk allows.
        if let Err(error) = replica
            .log
            .note_short(vanished.high_watermark, vanished.cause)
        {
            self.note(&replica.directory, &error);
        }
        for directory in self.online() {
            directory.checkpoints().vanished.remove(partition);
        }
        self.flaw_listener.tell();
    }

    /// Stores the flaws and inventories that their files lack. One log's error keeps no other from it.
    pub(super) fn save_evidence(&self) {
        self.save_evidence_after(|_| {});
    }

    /// The same before a stop. An inventory lists only durable segments, so all closed ones are flushed first.
    pub(super) fn save_all_evidence(&self) {
        self.save_evidence_after(|log| {
            let active_base_offset = log.segment_base_offsets().pop().unwrap_or(0);
            // Closing the log meets the same error, and reports it.
            let _ = log.flush(active_base_offset);
        });
    }

    fn save_evidence_after(&self, prepare: impl Fn(&Log)) {
        for directory in self.online() {
            let mut logs = Vec::new();
            self.visit_replicas(directory, |_, replica| {
                if replica.log.may_have_evidence() {
                    logs.push(Arc::clone(&replica.log));
                }
            });

            for log in logs {
                let was_suspect = log.is_suspect();
                prepare(&log);
                if let Err(error) = log.save_flaws().and_then(|()| log.save_inventory()) {
                    self.note_error(&error);
                }
                if log.is_suspect() && !was_suspect {
                    self.flaw_listener.tell();
                }
            }
        }
    }
}
