//! The checkpoints of one log directory.
//!
//! Their key is only the partition's name, so an entry must be removed before another log takes
//! that name. Otherwise it would cut the new log's recovery short, or mark its records as deleted.
//!
//! Several threads write them. A writer holds the lock from gathering the offsets until they are written, so
//! that older offsets never replace newer ones.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::LogDirectory;
use super::topic_ids::TopicIds;
use crate::checkpoint::{
    CLEANER_OFFSET_CHECKPOINT, LEGACY_ENTRY, LOG_START_OFFSET_CHECKPOINT, OWN_ENTRY, OffsetTable,
    RECOVERY_POINT_CHECKPOINT, REPLICATION_OFFSET_CHECKPOINT,
};
use crate::config::LogConfig;
use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::{LastWriter, Log, LogOpening};
use klamm_layout::names::TopicPartition;

/// The four checkpoints of a directory.
#[derive(Debug)]
pub(super) struct Checkpoints {
    pub(super) recovery_points: Checkpoint,
    pub(super) log_starts: Checkpoint,
    pub(super) high_watermarks: Checkpoint,
    pub(super) compacted_to: Checkpoint,
    /// Deleted partitions that may still have entries. A start drops those of partitions without a folder.
    pub(super) deleted: BTreeSet<TopicPartition>,
    /// Partitions whose copy is gone. Their high watermarks stay until a new log has stored that it lacks those records,
    /// since nothing else would tell another start.
    pub(super) vanished: BTreeSet<TopicPartition>,
    /// The topic ids that this process has last written beside them.
    pub(super) topic_ids: TopicIds,
    /// The latest catalog version that `topic_ids` is known to match.
    pub(super) topic_ids_version: Option<u64>,
}

/// A checkpoint file, which is read at most once.
#[derive(Debug)]
pub(super) struct Checkpoint {
    path: PathBuf,
    /// `None` before the file is read, and after a write that failed.
    content: Option<Arc<OffsetTable>>,
    /// Whether this process wrote the content. A process that crashed may have left it unsynced.
    is_durable: bool,
    /// The inputs that the content was built from, if known. Every change to the file resets it.
    pub(super) source: Option<CheckpointSource>,
}

/// The inputs of a checkpoint. Comparing them is much cheaper than building its table again.
#[derive(Debug)]
pub(super) struct CheckpointSource {
    pub(super) catalog_version: u64,
    /// One for each replica in the directory, in the catalog's order.
    pub(super) offsets: Vec<i64>,
}

impl Checkpoint {
    /// Returns the content. A damaged file costs only time: it is taken for missing, and logs are verified
    /// from their beginning.
    pub(super) fn read(&mut self, disk: &dyn Disk) -> Result<Arc<OffsetTable>, StorageError> {
        if let Some(known) = &self.content {
            return Ok(Arc::clone(known));
        }

        let table = match OffsetTable::read(disk, &self.path) {
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, "ignoring an unreadable checkpoint file");
                OffsetTable::default()
            }
            other => other?,
        };
        Ok(Arc::clone(self.content.insert(Arc::new(table))))
    }

    pub(super) fn write(
        &mut self,
        disk: &dyn Disk,
        table: OffsetTable,
    ) -> Result<(), StorageError> {
        self.content = None;
        self.is_durable = false;
        self.source = None;

        table.write(disk, &self.path)?;

        self.content = Some(Arc::new(table));
        self.is_durable = true;
        Ok(())
    }

    pub(super) fn write_if_changed(
        &mut self,
        disk: &dyn Disk,
        table: OffsetTable,
    ) -> Result<(), StorageError> {
        if *self.read(disk)? == table {
            Ok(())
        } else {
            self.write(disk, table)
        }
    }

    /// Lowers one log's entry. Writes only where it is higher.
    pub(super) fn lower(
        &mut self,
        disk: &dyn Disk,
        partition: &TopicPartition,
        offset: i64,
    ) -> Result<(), StorageError> {
        let known = self.read(disk)?;
        if known.get(partition) <= Some(offset) {
            return Ok(());
        }

        let mut lowered = OffsetTable::clone(&known);
        lowered.insert(&partition.topic, partition.partition, offset);
        self.write(disk, lowered)
    }

    /// Removes the file for good, which needs no room.
    fn remove(&mut self, disk: &dyn Disk) -> io::Result<()> {
        self.content = None;
        self.is_durable = false;
        self.source = None;

        if let Err(error) = disk.remove(&self.path)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
        if let Some(directory) = self.path.parent() {
            disk.sync_dir(directory)?;
        }

        self.content = Some(Arc::default());
        self.is_durable = true;
        Ok(())
    }

    /// Whether the content is known, and `holds` accepts the partition's entry.
    fn says(&self, name: &TopicPartition, holds: impl FnOnce(Option<i64>) -> bool) -> bool {
        self.content
            .as_ref()
            .is_some_and(|table| holds(table.get(name)))
    }
}

impl Checkpoints {
    pub(super) fn new(directory: &Path) -> Self {
        let file = |name| Checkpoint {
            path: directory.join(name),
            content: None,
            is_durable: false,
            source: None,
        };
        Self {
            recovery_points: file(RECOVERY_POINT_CHECKPOINT),
            log_starts: file(LOG_START_OFFSET_CHECKPOINT),
            high_watermarks: file(REPLICATION_OFFSET_CHECKPOINT),
            compacted_to: file(CLEANER_OFFSET_CHECKPOINT),
            deleted: BTreeSet::new(),
            vanished: BTreeSet::new(),
            topic_ids: TopicIds::new(),
            topic_ids_version: None,
        }
    }

    /// Whether the file of log starts is known to have an entry for this log.
    pub(super) fn has_log_start(&self, name: &TopicPartition) -> bool {
        self.log_starts.says(name, |offset| offset.is_some())
    }

    /// Whether the checkpoints are still true of a log that was truncated. They mostly are: a follower drops
    /// only its newest records.
    pub(super) fn hold_for(&self, name: &TopicPartition, log: &Log) -> bool {
        self.recovery_points.is_durable
            && self
                .recovery_points
                .says(name, |offset| offset <= Some(log.verified_to()))
            && self
                .log_starts
                .says(name, |offset| offset == log.log_start_to_checkpoint())
            && self
                .compacted_to
                .says(name, |offset| offset <= Some(log.compacted_to()))
    }

    /// Makes the checkpoints true of a log that was truncated, without a write. Returns whether that has worked. A start
    /// after a crash then verifies and compacts all logs of the directory from their beginning.
    pub(super) fn withdraw(&mut self, disk: &dyn Disk, name: &TopicPartition, log: &Log) -> bool {
        self.is_start_true(disk, name, log)
            && self
                .recovery_points
                .remove(disk)
                .and_then(|()| self.compacted_to.remove(disk))
                .is_ok()
    }

    /// Whether the log could be opened with the start that is stored for it.
    pub(super) fn is_start_true(
        &mut self,
        disk: &dyn Disk,
        name: &TopicPartition,
        log: &Log,
    ) -> bool {
        // An older start is harmless, unless records below the present one may have no remote copy. A follower that has
        // emptied its log learns the start again, with its first records.
        self.log_starts.read(disk).is_ok_and(|starts| {
            if log.config().is_tiered && log.size() > 0 {
                starts.get(name) == log.log_start_to_checkpoint()
            } else {
                starts.get(name) <= Some(log.log_start_offset())
            }
        })
    }

    /// Removes the entries of logs that are gone. Writes only where there are some.
    pub(super) fn forget(
        &mut self,
        disk: &dyn Disk,
        is_gone: impl Fn(&TopicPartition) -> bool,
    ) -> Result<(), StorageError> {
        let Self {
            recovery_points,
            log_starts,
            high_watermarks,
            compacted_to,
            vanished,
            ..
        } = self;
        for checkpoint in [recovery_points, log_starts, compacted_to] {
            let kept = checkpoint.read(disk)?.without(&is_gone);
            checkpoint.write_if_changed(disk, kept)?;
        }

        let is_forgotten = |name: &TopicPartition| is_gone(name) && !vanished.contains(name);
        let kept = high_watermarks.read(disk)?.without(is_forgotten);
        high_watermarks.write_if_changed(disk, kept)
    }

    /// Removes the entries of [`Self::deleted`].
    pub(super) fn forget_deleted(&mut self, disk: &dyn Disk) -> Result<(), StorageError> {
        if self.deleted.is_empty() {
            return Ok(());
        }

        let deleted = std::mem::take(&mut self.deleted);
        let forgotten = self.forget(disk, |name| deleted.contains(name));
        forgotten.inspect_err(|_| self.deleted = deleted)
    }

    /// Returns the content of all four.
    pub(super) fn load(&mut self, disk: &dyn Disk) -> Result<Offsets, StorageError> {
        Ok(Offsets {
            recovery_points: self.recovery_points.read(disk)?,
            log_starts: self.log_starts.read(disk)?,
            high_watermarks: self.high_watermarks.read(disk)?,
            compacted_to: self.compacted_to.read(disk)?,
        })
    }
}

/// The content of a directory's checkpoints.
#[derive(Debug)]
pub(super) struct Offsets {
    pub(super) recovery_points: Arc<OffsetTable>,
    pub(super) log_starts: Arc<OffsetTable>,
    pub(super) high_watermarks: Arc<OffsetTable>,
    pub(super) compacted_to: Arc<OffsetTable>,
}

impl Offsets {
    /// Returns the partition of each entry.
    pub(super) fn names(&self) -> impl Iterator<Item = TopicPartition> {
        let tables = [
            &self.recovery_points,
            &self.log_starts,
            &self.high_watermarks,
            &self.compacted_to,
        ];
        let entries = tables.into_iter().flat_map(|table| table.entries());
        entries
            .filter(|(topic, index, _)| ![OWN_ENTRY, LEGACY_ENTRY].contains(&(*topic, *index)))
            .map(|(topic, index, _)| TopicPartition::new(topic, index))
    }

    fn last_writer(&self, directory: &LogDirectory) -> LastWriter {
        let has = |entry| self.high_watermarks.offset(entry).is_some();
        if has(OWN_ENTRY) && directory.had_shutdown_marker() {
            LastWriter::ThisRelease
        } else if has(LEGACY_ENTRY) {
            LastWriter::Release030
        } else if self.high_watermarks.entries().next().is_some() {
            LastWriter::Other
        } else {
            LastWriter::Unknown
        }
    }

    pub(super) fn opening(
        &self,
        partition: &TopicPartition,
        dir: PathBuf,
        config: Arc<LogConfig>,
        directory: &LogDirectory,
        now_ms: i64,
    ) -> LogOpening {
        let of = |offsets: &OffsetTable| offsets.get(partition).unwrap_or(0);
        let log_start_offset = of(&self.log_starts);
        let recovery_point = of(&self.recovery_points);

        LogOpening {
            dir,
            config,
            log_start_offset,
            recovery_point,
            high_watermark: of(&self.high_watermarks),
            compacted_to: of(&self.compacted_to),
            last_writer: self.last_writer(directory),
            was_clean: directory.was_clean(),
            is_contiguous: false,
            now_ms,
        }
    }
}
