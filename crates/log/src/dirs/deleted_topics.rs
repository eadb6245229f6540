//! What the trash keeps so that a deleted topic can come back.
//!
//! The file `.klamm-deleted-ID` in a log directory has the topic's description, which the broker makes. The file
//! `.klamm-offsets` in each replica's folder has the entries that the checkpoints had of it. Neither is synced: a
//! deletion must not wait for the disk, and their checksums show a loss.
//!
//! `self.on` passes a result on, and takes the directory offline if the error shows a broken disk.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_layout::names::{FolderKind, TopicPartition, folder_name};
use klamm_protocol::Uuid;

use super::trash::{Expiring, FolderKey, TrashError};
use super::{Claim, CreateError, LogDirectory, LogDirs, Replica};
use crate::checkpoint::{OffsetTable, summed};
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::{Log, LogOpening};

const TOPIC_FILE_PREFIX: &str = ".klamm-deleted-";
const OFFSETS_FILE: &str = ".klamm-offsets";

/// A topic in the trash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedTopic {
    /// Its name.
    pub name: String,
    /// Its id, which an undelete keeps.
    pub topic_id: Uuid,
    /// The offset of its deletion in the metadata log.
    pub metadata_offset: i64,
    /// When it was deleted.
    pub deleted_ms: i64,
    /// When it expires.
    pub expires_ms: i64,
}

/// A deleted topic, and the file with its description.
#[derive(Clone, Debug)]
pub(super) struct KeptTopic {
    topic: DeletedTopic,
    path: PathBuf,
}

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

/// Returns a topic and its description.
fn read_topic(disk: &dyn Disk, path: &Path) -> Result<(DeletedTopic, Vec<u8>), StorageError> {
    let lines = summed::read(disk, path, |line| Some(line.to_owned()))?;
    lines
        .and_then(|lines| parse_topic(&lines))
        .ok_or_else(|| StorageError::damaged("read", path, "it describes no topic"))
}

fn parse_topic(lines: &[String]) -> Option<(DeletedTopic, Vec<u8>)> {
    let [name, id, offset, deleted_ms, expires_ms, digits] = lines else {
        return None;
    };
    let topic = DeletedTopic {
        name: name.clone(),
        topic_id: id.parse().ok()?,
        metadata_offset: offset.parse().ok()?,
        deleted_ms: deleted_ms.parse().ok()?,
        expires_ms: expires_ms.parse().ok()?,
    };

    let description: Option<Vec<u8>> = (0..digits.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok())
        .collect();
    Some((topic, description?))
}

fn hexadecimal(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits
        .filter_map(|digit| char::from_digit(digit.into(), 16))
        .collect()
}

impl LogDirs {
    /// Keeps a deleted topic's description until the topic expires. A deletion that is replayed keeps the first one.
    pub fn keep_deleted_topic(
        &self,
        topic: &DeletedTopic,
        description: &[u8],
    ) -> Result<(), StorageError> {
        let is_known = |kept: &KeptTopic| kept.topic.metadata_offset == topic.metadata_offset;
        let trash = &self.trash.contents;
        if trash
            .lock()
            .topics
            .get(&topic.topic_id)
            .is_some_and(is_known)
        {
            return Ok(());
        }
        // A description with another offset is that of another deletion of the same topic.
        self.forget_deleted_topic(topic.topic_id);

        let lines = [
            topic.name.clone(),
            topic.topic_id.to_string(),
            topic.metadata_offset.to_string(),
            topic.deleted_ms.to_string(),
            topic.expires_ms.to_string(),
            hexadecimal(description),
        ];

        // One file is enough, so the loop ends at the first directory in which the write succeeds.
        let name = format!("{TOPIC_FILE_PREFIX}{}", topic.topic_id);
        let mut outcome = Ok(());
        for directory in self.online() {
            let path = directory.path().join(&name);
            outcome = summed::create(&*self.disk, &path, lines.clone());
            if outcome.is_ok() {
                let topic = topic.clone();
                let mut contents = trash.lock();
                contents
                    .topics
                    .insert(topic.topic_id, KeptTopic { topic, path });
                break;
            }
            // The failed write may have left a part of the file.
            let _ = self.disk.remove(&path);
        }
        outcome
    }

    /// Takes note of the descriptions in a directory. One that a crash has damaged is removed.
    pub(super) fn find_deleted_topics(&self, directory: &LogDirectory) {
        let entries = self.disk.list(directory.path()).unwrap_or_default();
        let files = entries
            .iter()
            .filter(|entry| !entry.is_dir && entry.name.starts_with(TOPIC_FILE_PREFIX));

        for file in files {
            let path = directory.path().join(&file.name);
            let surplus = match read_topic(&*self.disk, &path) {
                Ok((topic, _)) => self.add_kept_topic(KeptTopic { topic, path }),
                Err(error) => {
                    tracing::warn!("{error}; this broker cannot describe that deleted topic");
                    error.is_damage().then_some(path)
                }
            };
            if let Some(path) = surplus {
                let _ = self.disk.remove(&path);
            }
        }
    }

    /// Returns the file of the earlier deletion, if the topic is known already.
    fn add_kept_topic(&self, kept: KeptTopic) -> Option<PathBuf> {
        let topics = &mut self.trash.contents.lock().topics;
        let is_later = |known: &KeptTopic| known.topic.metadata_offset > kept.topic.metadata_offset;
        if topics.get(&kept.topic.topic_id).is_some_and(is_later) {
            return Some(kept.path);
        }
        let earlier = topics.insert(kept.topic.topic_id, kept);
        earlier.map(|earlier| earlier.path)
    }

    /// Returns the topics in the trash.
    pub fn deleted_topics(&self) -> Vec<DeletedTopic> {
        let contents = self.trash.contents.lock();
        let kept = contents.topics.values();
        kept.map(|kept| kept.topic.clone()).collect()
    }

    /// Whether an undelete could still ask for this topic.
    pub fn has_deleted_topic(&self, topic_id: Uuid) -> bool {
        self.trash.contents.lock().topics.contains_key(&topic_id)
    }

    /// Removes a topic's description, and ends its hold.
    pub fn forget_deleted_topic(&self, topic_id: Uuid) {
        let kept = {
            let mut contents = self.trash.contents.lock();
            contents.holds.remove(&topic_id);
            contents.topics.remove(&topic_id)
        };
        // A file that stays expires after the next start.
        if let Some(kept) = kept {
            let _ = self.disk.remove(&kept.path);
        }
    }

    pub(super) fn expire_deleted_topics(&self, now_ms: i64) {
        let expired: Vec<(Uuid, KeptTopic)> = {
            let contents = &mut *self.trash.contents.lock();
            contents.holds.retain(|_, until_ms| now_ms < *until_ms);
            let holds = &contents.holds;
            let is_due = |id: &Uuid, kept: &mut KeptTopic| {
                kept.topic.expires_ms <= now_ms && !holds.contains_key(id)
            };
            contents.topics.extract_if(.., is_due).collect()
        };
        for (_, kept) in expired {
            let _ = self.disk.remove(&kept.path);
        }
    }

    /// Removes a deleted topic for good, with its replicas.
    pub fn remove_deleted_topic(&self, topic_id: Uuid, now_ms: i64) -> Result<(), TrashError> {
        let keys: Vec<FolderKey> = {
            let contents = self.trash.contents.lock();
            if contents.is_held(topic_id, now_ms) {
                return Err(TrashError::Held(topic_id));
            }
            let replicas = contents.replicas_from(topic_id, 0);
            replicas.map(|(key, _)| key.clone()).collect()
        };

        self.forget_deleted_topic(topic_id);
        let outcomes: Vec<_> = keys
            .iter()
            .map(|key| self.remove_expiring(key, now_ms))
            .collect();
        outcomes.into_iter().collect()
    }

    /// Keeps all of a deleted topic until `until_ms`, also on a disk that fills. Returns its description, or `None`
    /// if the topic is not in the trash. A restart ends the hold.
    pub fn hold_deleted_topic(
        &self,
        topic_id: Uuid,
        until_ms: i64,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        let path = {
            let mut contents = self.trash.contents.lock();
            let Some(path) = contents.topics.get(&topic_id).map(|kept| kept.path.clone()) else {
                return Ok(None);
            };
            let held_until_ms = contents.holds.entry(topic_id).or_default();
            *held_until_ms = until_ms.max(*held_until_ms);
            path
        };
        let (_, description) = read_topic(&*self.disk, &path)?;
        Ok(Some(description))
    }

    /// Opens the replicas of a topic that is held, and recovers them as after a crash. One that cannot be opened is
    /// left out.
    pub fn reopen_deleted_topic(
        &self,
        topic_id: Uuid,
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Vec<HeldReplica> {
        let mut indexes: Vec<i32> = {
            let contents = self.trash.contents.lock();
            let replicas = contents.replicas_from(topic_id, 0);
            replicas.map(|(key, _)| key.index).collect()
        };
        indexes.dedup();

        let mut held = Vec::new();
        for index in indexes {
            let _reopening = self.trash.reopening.lock();
            let Some((key, folder)) = self.deleted_replica(topic_id, index) else {
                continue;
            };
            if !folder.directory.is_online() {
                continue;
            }
            match self.reopen(&key, &folder, config, now_ms) {
                Ok(log) => held.push(self.describe_held(index, &log)),
                Err(error) => tracing::warn!("a deleted replica cannot come back: {error}"),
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
            is_intact: has_its_end && !log.is_suspect(),
            has_open_transaction: log.last_stable_offset() < log.high_watermark(),
        }
    }

    /// Returns a partition's folder from the latest deletion of its topic.
    fn deleted_replica(&self, topic_id: Uuid, index: i32) -> Option<(FolderKey, Expiring)> {
        let contents = self.trash.contents.lock();
        let (key, folder) = contents
            .replicas_from(topic_id, index)
            .take_while(|(key, _)| key.index == index)
            .max_by_key(|(_, folder)| folder.expiry.since_ms)?;
        Some((key.clone(), folder.clone()))
    }

    /// Returns a log of the folder that takes appends. The caller holds `reopening`.
    fn reopen(
        &self,
        key: &FolderKey,
        folder: &Expiring,
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Arc<Log>, StorageError> {
        match &folder.log {
            // An earlier call has opened it.
            Some(log) if !log.has_left() => return Ok(Arc::clone(log)),
            // This is the log from before the deletion, which takes no appends. It has to close its files first.
            Some(former) => former.release(),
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
            is_own: true,
            // The deletion has not flushed the log.
            was_clean: false,
            // Compaction may have left gaps between the segments.
            is_contiguous: false,
            now_ms,
        };
        let (log, report) = Log::open(Arc::clone(&self.disk), Arc::clone(&self.files), opening)?;
        if !report.is_empty() {
            tracing::warn!("{} was recovered: {report}", key.path.display());
        }
        // Opening uses these two offsets only to find losses, and leaves both at the log start.
        log.set_high_watermark(offsets.high_watermark);
        log.set_compacted_to(offsets.compacted_to);

        let log = Arc::new(log);
        if let Some(folder) = self.trash.contents.lock().folders.get_mut(key) {
            folder.log = Some(Arc::clone(&log));
        }
        Ok(log)
    }

    /// Takes a partition's replica out of the trash, because the metadata has its topic again. `None` if the trash
    /// has none, or only one that has to be fetched from the other replicas.
    pub(super) fn undelete(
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
        let _reopening = self.trash.reopening.lock();
        let Some((key, folder)) = self.deleted_replica(claim.topic_id, index) else {
            return Ok(None);
        };

        // The metadata no longer says that it is deleted, so it stays whatever fails below.
        if let Some(folder) = self.trash.contents.lock().folders.get_mut(&key) {
            folder.is_wanted = true;
        }
        if !folder.directory.is_online() {
            return Err(CreateError::NoDirectory);
        }

        // Somebody has emptied the trash by hand. The plan of the undelete has counted this replica as lost.
        let found = self.disk.metadata(&key.path);
        if found.is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            self.trash.contents.lock().folders.remove(&key);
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
        self.trash.contents.lock().folders.remove(&key);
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
        let cause = "the partition's folder in the trash could not be loaded";
        self.remember_copy(partition, offsets.high_watermark, cause);

        let reason = format!("its topic was undeleted, and it cannot be loaded: {error}");
        self.make_stray(partition, &key.path, &reason, now_ms)?;
        self.trash.contents.lock().folders.remove(key);
        Ok(())
    }

    /// Gives a reopened log the partition's name.
    fn bring_back(&self, partition: &TopicPartition, replica: &Replica) -> Result<(), CreateError> {
        let Replica { log, directory, .. } = replica;

        // No log or folder may have the name, and the checkpoints must lose the entries of the log that had it.
        self.contents.read().check_unused(partition)?;
        self.check_place(directory, partition)?;
        self.free_name(directory, partition)?;

        // The log start is stored before the rename, or a crash would bring deleted records back. The lock keeps the
        // next checkpoint from dropping the entry before the replica is known.
        let mut checkpoints = directory.checkpoints();
        if let Some(start) = log.log_start_to_checkpoint() {
            let known = self.on(directory, checkpoints.log_starts.read(&*self.disk))?;
            let mut starts = OffsetTable::clone(&known);
            starts.insert(&partition.topic, partition.partition, start);
            self.on(directory, checkpoints.log_starts.write(&*self.disk, starts))?;
        }

        let name = folder_name(partition, FolderKind::Current, /* unique */ 0);
        self.on(directory, log.rename(&directory.path().join(name)))?;
        {
            let mut contents = self.contents.write();
            // A start may have noted the partition's folder as lost.
            contents.vanished.remove(partition);
            contents.replicas.insert(partition.clone(), replica.clone());
        }
        drop(checkpoints);
        directory.replica_count().fetch_add(1, Ordering::Relaxed);

        // The folder needs its offsets for as long as a crash can put it back into the trash.
        if self.on(directory, log.sync_names()).is_ok() {
            let _ = self.disk.remove(&log.dir().join(OFFSETS_FILE));
        }

        // The log lacks or doubts records that another replica may have, which the broker has to know.
        if log.is_suspect() {
            self.flaw_listener.tell();
        }
        Ok(())
    }
}
