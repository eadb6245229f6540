//! Restores the replicas of a deleted topic.
//!
//! The file `.klamm-offsets` in each replica's folder holds its former checkpoint entries. It is
//! not synced: a deletion must not wait for the disk, and the checksum reveals a loss.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_layout::names::{FolderKind, TopicPartition, folder_name};
use klamm_protocol::Uuid;

use super::{ExpiringFolder, FolderKey, Trash};
use crate::checkpoint::{OffsetTable, summed};
use crate::config::LogConfig;
use crate::dirs::{Claim, CreateError, Replica};
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::{LastWriter, Log, LogOpening};

const OFFSETS_FILE: &str = ".klamm-offsets";

/// A replica in the trash, as it would come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldReplica {
    /// The partition's index.
    pub index: i32,
    /// The leader epoch of its last record.
    pub last_epoch: Option<i32>,
    /// Its log end offset.
    pub end_offset: i64,
    /// The end of its committed records, as far as it knew.
    pub high_watermark: i64,
    /// Whether it has all that it had at the deletion.
    pub is_intact: bool,
    /// Whether the deletion came in the middle of a transaction.
    pub has_open_transaction: bool,
}

/// The offsets of a log that its files do not tell.
#[derive(Clone, Copy, Debug, Default)]
struct Offsets {
    log_start: i64,
    recovery_point: i64,
    high_watermark: i64,
    compacted_to: i64,
    log_end: i64,
}

impl Offsets {
    /// `None` if the file is missing or damaged.
    fn read(disk: &dyn Disk, folder: &Path) -> Option<Self> {
        let parse = |line: &str| line.parse::<i64>().ok();
        let numbers = summed::read(disk, &folder.join(OFFSETS_FILE), parse).ok()??;
        let [
            log_start,
            recovery_point,
            high_watermark,
            compacted_to,
            log_end,
        ] = numbers[..]
        else {
            return None;
        };
        Some(Self {
            log_start,
            recovery_point,
            high_watermark,
            compacted_to,
            log_end,
        })
    }
}

/// Stores the offsets of a log whose work has ended. Without the file the replica does not count as intact.
pub(super) fn store_offsets(disk: &dyn Disk, log: &Log) {
    if log.log_end_offset() == 0 {
        return;
    }

    let numbers = [
        log.log_start_offset(),
        log.verified_to(),
        log.high_watermark(),
        log.compacted_to(),
        log.log_end_offset(),
    ];
    let path = log.dir().join(OFFSETS_FILE);
    let _ = disk.remove(&path);
    if let Err(error) = summed::create(disk, &path, numbers.map(|number| number.to_string())) {
        tracing::debug!("{error}");
    }
}

impl Trash {
    /// Opens the replicas of a topic that is held, and recovers them as after a crash. One that cannot be opened is
    /// left out.
    pub fn reopen_deleted_topic(
        &self,
        topic_id: Uuid,
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Vec<HeldReplica> {
        let mut indexes: Vec<i32> = {
            let contents = self.contents.lock();
            let replicas = contents.replicas_from(topic_id, 0);
            replicas.map(|(key, _)| key.index).collect()
        };
        indexes.dedup();

        let mut held = Vec::new();
        for index in indexes {
            let _reopening = self.reopening.lock();
            let Some((key, folder)) = self.deleted_replica(topic_id, index) else {
                continue;
            };
            if !folder.directory.is_online() {
                continue;
            }
            match self.reopen(&key, &folder, config, now_ms) {
                Ok(log) => held.push(self.describe_held(index, &log)),
                Err(error) => {
                    tracing::warn!("cannot restore a deleted replica from the trash: {error}")
                }
            }
        }
        held
    }

    fn describe_held(&self, index: i32, log: &Log) -> HeldReplica {
        let end_offset = log.log_end_offset();
        let stored = Offsets::read(&*self.disk, &log.dir());
        let has_its_end = stored.map_or(end_offset == 0, |stored| stored.log_end <= end_offset);
        HeldReplica {
            index,
            last_epoch: log.epoch_for_offset(end_offset - 1),
            end_offset,
            high_watermark: log.high_watermark(),
            is_intact: has_its_end && !log.damage().is_suspect(),
            has_open_transaction: log.last_stable_offset() < log.high_watermark(),
        }
    }

    /// Returns a partition's folder from the latest deletion of its topic.
    fn deleted_replica(&self, topic_id: Uuid, index: i32) -> Option<(FolderKey, ExpiringFolder)> {
        let contents = self.contents.lock();
        let (key, folder) = contents
            .replicas_from(topic_id, index)
            .take_while(|(key, _)| key.index == index)
            .max_by_key(|(_, folder)| folder.correction.apply(folder.expiry.since_ms))?;
        Some((key.clone(), folder.clone()))
    }

    /// Returns a log of the folder that takes appends. The caller holds `reopening`.
    fn reopen(
        &self,
        key: &FolderKey,
        folder: &ExpiringFolder,
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Arc<Log>, StorageError> {
        match &folder.log {
            // An earlier call has opened it.
            Some(log) if !log.has_left() => return Ok(Arc::clone(log)),
            // This is the log from before the deletion, which takes no appends. It has to close its files first.
            Some(former) => former.lifecycle().release(),
            None => {}
        }

        // Without the file all offsets are 0, so the whole log is verified.
        let offsets = Offsets::read(&*self.disk, &key.path).unwrap_or_default();
        let opening = LogOpening {
            dir: key.path.clone(),
            config: Arc::clone(config),
            log_start_offset: offsets.log_start,
            recovery_point: offsets.recovery_point,
            high_watermark: offsets.high_watermark,
            compacted_to: offsets.compacted_to,
            // Klamm has deleted the log, so its own files in the folder are up to date.
            last_writer: LastWriter::ThisRelease,
            // The deletion has not flushed the log.
            was_clean: false,
            // Compaction may have left gaps between the segments.
            is_contiguous: false,
            now_ms,
        };
        let (log, report) = Log::open(
            Arc::clone(&self.disk),
            Arc::clone(self.directories.files()),
            opening,
        )?;
        if !report.is_empty() {
            tracing::warn!("{} was recovered: {report}", key.path.display());
        }
        // Opening uses these two offsets only to find losses, and leaves both at the log start.
        log.set_high_watermark(offsets.high_watermark);
        log.cleaner().set_compacted_to(offsets.compacted_to);

        let log = Arc::new(log);
        if let Some(folder) = self.contents.lock().folders.get_mut(key) {
            folder.log = Some(Arc::clone(&log));
        }
        Ok(log)
    }

    /// Takes a partition's replica out of the trash, because the metadata has its topic again. `None` if the trash
    /// has none, or only one that has to be fetched from the other replicas.
    pub(in crate::dirs) fn undelete(
        &self,
        claim: &Claim,
        now_ms: i64,
    ) -> Result<Option<Replica>, CreateError> {
        // Most partitions are new, and must not wait for the undelete of another topic.
        let index = claim.partition.partition;
        if self.deleted_replica(claim.topic_id, index).is_none() {
            return Ok(None);
        }

        // The folder is looked up again, since it may have gone during the wait for the lock.
        let _reopening = self.reopening.lock();
        let Some((key, folder)) = self.deleted_replica(claim.topic_id, index) else {
            return Ok(None);
        };

        // The metadata no longer says that it is deleted, so it stays whatever fails below.
        if let Some(folder) = self.contents.lock().folders.get_mut(&key) {
            folder.is_wanted = true;
        }
        if !folder.directory.is_online() {
            return Err(CreateError::NoDirectory);
        }

        // Somebody has emptied the trash by hand. The plan of the undelete has counted this replica as lost.
        let found = self.disk.metadata(&key.path);
        if found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            self.contents.lock().folders.remove(&key);
            return Ok(None);
        }

        let log = match self.reopen(&key, &folder, &claim.config, now_ms) {
            Ok(log) => log,
            // The only replica is never given up, and a lack of space, descriptors or memory is temporary.
            Err(error) if claim.is_alone || error.is_full() || error.is_shortage() => {
                return Err(error.into());
            }
            Err(error) => {
                self.give_up_deleted_replica(&claim.partition, &key, &error, now_ms)?;
                return Ok(None);
            }
        };

        let replica = Replica {
            log,
            directory: folder.directory,
            topic_id: Some(claim.topic_id),
        };
        self.bring_back(&claim.partition, &replica)?;
        self.contents.lock().folders.remove(&key);
        Ok(Some(replica))
    }

    /// Keeps a folder that cannot be opened as a stray. The new log in its place is suspect until it has caught up.
    fn give_up_deleted_replica(
        &self,
        partition: &TopicPartition,
        key: &FolderKey,
        error: &StorageError,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let offsets = Offsets::read(&*self.disk, &key.path).unwrap_or_default();
        let cause = "the partition's directory in the trash could not be loaded";
        self.suspects
            .remember_copy(partition, offsets.high_watermark, cause);

        let reason = format!("its topic was undeleted, but it cannot be loaded: {error}");
        self.make_stray(partition, &key.path, &reason, now_ms)?;
        self.contents.lock().folders.remove(key);
        Ok(())
    }

    /// Gives a reopened log the partition's name.
    fn bring_back(&self, partition: &TopicPartition, replica: &Replica) -> Result<(), CreateError> {
        let Replica { log, directory, .. } = replica;

        // No log or folder may have the name, and the checkpoints must lose the entries of the log that had it.
        self.catalog.check_unused(partition)?;
        self.directories.check_place(directory, partition)?;
        self.checkpointer.free_name(directory, partition)?;

        // The log start is stored before the rename, or a crash would bring deleted records back. The lock keeps the
        // next checkpoint from dropping the entry before the replica is known.
        let mut checkpoints = directory.checkpoints();
        if let Some(start) = log.log_start_to_checkpoint() {
            let known = self
                .directories
                .on(directory, checkpoints.log_starts.read(&*self.disk))?;
            let mut starts = OffsetTable::clone(&known);
            starts.insert(&partition.topic, partition.partition, start);
            self.directories
                .on(directory, checkpoints.log_starts.write(&*self.disk, starts))?;
        }

        let name = folder_name(partition, FolderKind::Current, /* unique */ 0);
        self.directories.on(
            directory,
            log.lifecycle().rename(&directory.path().join(name)),
        )?;
        // Startup may have noted the partition's folder as lost.
        self.suspects.take_vanished(partition);
        self.catalog.insert_current(partition, replica.clone());
        drop(checkpoints);
        directory.replica_count().fetch_add(1, Ordering::Relaxed);

        // The folder needs its offsets for as long as a crash can put it back into the trash.
        if self
            .directories
            .on(directory, log.lifecycle().sync_names())
            .is_ok()
        {
            let _ = self.disk.remove(&log.dir().join(OFFSETS_FILE));
        }

        // The log lacks or doubts records that another replica may have, which the broker has to know.
        if log.damage().is_suspect() {
            self.suspects.notify();
        }
        Ok(())
    }
}
