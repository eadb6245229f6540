//! The metadata log on disk: the partition folder `__cluster_metadata-0`, with its snapshots and the
//! `quorum-state` file.
//!
//! Offsets and epochs are decided by the quorum; here batches are written and read as they are.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_log::disk::{self, Access, Disk, File};
use klamm_log::{FileSlice, Log, LogDirs, ReadError, ScrubPosition, StorageError, TopicPartition};
use klamm_metadata::log_batch::{LogBatch, LogBatchError, decode_batch};
use klamm_metadata::snapshot::{Snapshot, SnapshotError, SnapshotId};
use klamm_quorum::election_state::ElectionStateError;
use klamm_quorum::log_state::EpochStart;
use klamm_quorum::{ElectionState, LogState, OffsetAndEpoch};
use klamm_records::{BatchError, batches};
use parking_lot::Mutex;

use super::stored::{
    Contents, Damage, LEDGER_FILE, LedgerFile, Reached, Survey, is_evidence, is_same_election,
    keep_aside,
};
use crate::limits::{METADATA_SCAN_BYTES, SNAPSHOT_BYTES_MAX};

/// The folder's name.
pub(crate) const FOLDER: &str = "__cluster_metadata-0";
/// What Kafka's formatting leaves in the metadata directory of a cluster that never ran.
pub(crate) const KAFKA_BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";
pub(crate) const QUORUM_STATE_FILE: &str = "quorum-state";
const QUORUM_STATE_BYTES_MAX: u64 = 1024 * 1024;
/// The end of a snapshot's name while it is being loaded.
const UNFINISHED_SUFFIX: &str = ".part";
/// More than a snapshot's first batch has, which holds its time and the voters.
const SNAPSHOT_HEADER_BYTES: usize = 64 * 1024;
const READ_BYTES: usize = 8 * 1024 * 1024;

/// The metadata log.
pub(crate) fn metadata_name() -> TopicPartition {
    TopicPartition::new("__cluster_metadata", 0)
}

/// The metadata log cannot be used as it is.
#[derive(Debug, thiserror::Error)]
pub enum MetadataLogError {
    /// The disk refused.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The log cannot be read.
    #[error("the metadata log cannot be read: {0}")]
    Read(#[from] ReadError),
    /// The log takes no batch.
    #[error("the metadata log cannot be appended to: {0}")]
    Append(#[from] klamm_log::AppendError),
    /// A file of the folder cannot be read or written.
    #[error("{}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
    /// A batch is damaged.
    #[error("{}: the metadata log is damaged after offset {offset}: {source}", dir.display())]
    Batch {
        /// The log's folder.
        dir: PathBuf,
        /// Everything before it is intact.
        offset: i64,
        /// What is wrong with the batch.
        source: BatchError,
    },
    /// Between two batches some are missing, which no controller leaves out.
    #[error("{}: the metadata log has a gap between offsets {offset} and {found}", dir.display())]
    Gap {
        /// The log's folder.
        dir: PathBuf,
        /// Everything before it is intact.
        offset: i64,
        /// The first offset behind the gap.
        found: i64,
    },
    /// A batch has another offset or epoch than the log has at its place.
    #[error("{}: the batch at offset {offset} of the metadata log is out of order", dir.display())]
    Misplaced {
        /// The log's folder.
        dir: PathBuf,
        /// Everything before it is intact.
        offset: i64,
    },
    /// The indexes or checkpoints contradict the batches.
    #[error("{}: an index or a checkpoint of the metadata log does not fit its batches", dir.display())]
    Derived {
        /// The log's folder.
        dir: PathBuf,
    },
    /// A batch's records are of newer software, or never were what a controller writes.
    #[error("{}: the metadata log cannot be read: {source}", dir.display())]
    Records {
        /// The log's folder.
        dir: PathBuf,
        /// Which record it is, and what is wrong with it.
        source: LogBatchError,
    },
    /// A batch is damaged in a way that hides those behind it.
    #[error("{}: nothing can be read from offset {offset} on, but the log ends at {end}: the disk has damaged it", dir.display())]
    Unreadable {
        /// The folder.
        dir: PathBuf,
        /// Where reading stops.
        offset: i64,
        /// Where the log ends.
        end: i64,
    },
    /// A snapshot is damaged.
    #[error("{}: {source}", path.display())]
    Snapshot {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: SnapshotError,
    },
    /// The election state is damaged.
    #[error("{}: {source}", path.display())]
    ElectionState {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        source: ElectionStateError,
    },
}

impl MetadataLogError {
    pub(crate) fn file(path: &Path, source: io::Error) -> Self {
        Self::File {
            path: path.to_owned(),
            source,
        }
    }

    /// Whether a file's content or an unreadable part of it may be the cause, so that writing it again may help.
    pub(crate) fn may_be_damage(&self) -> bool {
        match self {
            Self::Storage(error) | Self::Read(ReadError::Storage(error)) => {
                is_evidence(&error.source)
                    && (error.is_damage()
                        || error.operation == "read"
                        || error.postpones_truncation()
                        || error.source.kind() == io::ErrorKind::NotFound)
            }
            Self::File { source, .. } => is_evidence(source),
            Self::Append(_) | Self::Records { .. } => false,
            _ => true,
        }
    }
}

/// Why the files are to be checked at once.
#[derive(Clone, Copy)]
pub(crate) enum Doubt {
    /// The batches from this offset on could not be read for another node.
    Batches(i64),
    /// A snapshot could not be read.
    Snapshot,
}

/// What the files must have at least. Appends go on during a check.
pub(super) struct Expected {
    pub(super) end_offset: i64,
    pub(super) log_bytes: u64,
    pub(super) snapshot: Option<SnapshotId>,
    pub(super) doubt: Option<Doubt>,
}

/// A snapshot as it lies on disk.
pub(crate) struct SnapshotFile {
    pub(crate) file: Box<dyn File>,
    /// Its bytes.
    pub(crate) size: u64,
}

/// The log, its snapshots and the election state.
pub(crate) struct MetadataLog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    log: Arc<Log>,
    /// Where its recovery point is checkpointed: at once when the log is cut, since what comes next is not on
    /// the device.
    dirs: Arc<LogDirs>,
    /// Locked while `quorum-state` is written too, so that a check finds both in step.
    ledger: Mutex<LedgerFile>,
    doubt: Mutex<Option<Doubt>>,
}

impl MetadataLog {
    /// The log in a folder that a log directory opened.
    ///
    /// # Errors
    /// When the log ends before its oldest snapshot and cannot be made to begin there.
    pub(crate) fn new(
        disk: Arc<dyn Disk>,
        dirs: Arc<LogDirs>,
        log: Arc<Log>,
        ledger: LedgerFile,
        now_ms: i64,
    ) -> Result<Self, MetadataLogError> {
        let log = Self {
            disk,
            dir: log.dir(),
            log,
            dirs,
            ledger: Mutex::new(ledger),
            doubt: Mutex::new(None),
        };

        log.remove_unfinished_snapshots()?;
        let Some(latest) = log.snapshots()?.last().copied() else {
            return Ok(log);
        };
        if log.is_behind(latest) {
            log.dirs
                .lower_recovery_point(&metadata_name(), latest.end_offset)?;
            log.log
                .truncate_fully_and_start_at(latest.end_offset, latest.end_offset, now_ms)?;
        }
        log.remove_superseded_snapshots(latest)?;
        Ok(log)
    }

    /// Removes the snapshots that end before the log start. A node leaves them if it stops just
    /// after it has deleted the log's front. Followers would take their epoch for that of the log's
    /// beginning.
    fn remove_superseded_snapshots(&self, latest: SnapshotId) -> Result<(), MetadataLogError> {
        let begin = self.log.log_start_offset().min(latest.end_offset);
        let mut superseded = self
            .snapshots()?
            .into_iter()
            .filter(|id| id.end_offset < begin);
        superseded.try_for_each(|id| self.remove_file(&id.to_string()))
    }

    /// Whether a snapshot that another node took replaces the log as a whole.
    fn is_behind(&self, snapshot: SnapshotId) -> bool {
        let end_offset = self.log.log_end_offset();
        let epoch = self.log.latest_epoch();
        let is_older = epoch.is_some_and(|epoch| epoch < snapshot.epoch);
        // What ends where the snapshot ends and has another epoch there is of a leader whose records were
        // never committed.
        let is_another =
            end_offset == snapshot.end_offset && epoch.is_some_and(|epoch| epoch != snapshot.epoch);
        end_offset < snapshot.end_offset || is_older || is_another
    }

    fn remove_unfinished_snapshots(&self) -> Result<(), MetadataLogError> {
        let entries = self
            .disk
            .list(&self.dir)
            .map_err(|source| self.file_error("", source))?;
        for entry in entries
            .iter()
            .filter(|entry| entry.name.ends_with(UNFINISHED_SUFFIX))
        {
            self.remove_file(&entry.name)?;
        }
        Ok(())
    }

    /// Removes a file, unless another has.
    fn remove_file(&self, name: &str) -> Result<(), MetadataLogError> {
        match self.disk.remove(&self.dir.join(name)) {
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                Err(self.file_error(name, source))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// The log's shape, for the quorum.
    pub(crate) fn state(&self) -> Result<LogState, MetadataLogError> {
        let snapshots = self.snapshots()?;
        let epochs = self.log.epochs().into_iter().map(|start| EpochStart {
            epoch: start.epoch,
            offset: start.start_offset,
        });
        Ok(LogState {
            start_offset: self.log.log_start_offset(),
            end_offset: self.log.log_end_offset(),
            flushed_offset: self.log.recovery_point(),
            epochs: epochs.collect(),
            latest_snapshot: snapshots.last().copied(),
            earliest_snapshot: snapshots.first().copied(),
        })
    }

    /// Appends a batch that has its offset and epoch.
    pub(crate) fn append(
        &self,
        batch: &[u8],
        epoch: i32,
        now_ms: i64,
    ) -> Result<(), MetadataLogError> {
        self.log.append_as_follower(batch, epoch, now_ms)?;
        Ok(())
    }

    /// Makes everything durable that was appended before the call; returns up to where.
    pub(crate) fn flush(&self) -> Result<i64, MetadataLogError> {
        Ok(self.log.flush(self.log.log_end_offset())?.recovery_point)
    }

    /// Flushes the log, and then notes in the ledger how far it had `reached` before the call.
    pub(super) fn flush_to(
        &self,
        reached: Reached,
        committed_offset: i64,
    ) -> Result<(), MetadataLogError> {
        self.flush()?;
        self.ledger.lock().note_flush(reached, committed_offset)
    }

    /// Keeps this node from voting and leading after its next start, until it has caught up with a leader.
    pub(super) fn withdraw_vote(&self) -> Result<(), MetadataLogError> {
        self.ledger.lock().forget_end()
    }

    /// Returns the next steps for a node whose copy the active controller does not continue.
    pub(super) fn last_copy_advice(&self) -> String {
        format!(
            "If the controllers were formatted again or have lost records, {} may be the last copy of the metadata: \
             stop all nodes, and run `klamm quorum recover --from` with it alone, which gives up what the controllers \
             have written since. To give the copy up instead, move it and {} away",
            self.dir.display(),
            self.dir.with_file_name(LEDGER_FILE).display()
        )
    }

    /// Has the driver check the files.
    pub(crate) fn doubt(&self, doubt: Doubt) {
        *self.doubt.lock() = Some(doubt);
    }

    pub(super) fn take_doubt(&self) -> Option<Doubt> {
        self.doubt.lock().take()
    }

    /// Reads all files, and returns the first damage.
    pub(super) fn check(&self, expected: Expected) -> Result<Option<Damage>, MetadataLogError> {
        let survey = Survey::of(&*self.disk, &self.dir, None)?;
        let damaged = |what: String| Ok(Some(Damage::new(&self.dir, what)));
        if survey.damage.is_some() {
            return Ok(survey.damage);
        }

        if let Some(gone) = expected
            .snapshot
            .filter(|id| survey.snapshot_id() < Some(*id))
        {
            return damaged(format!("{gone} is gone"));
        }
        // Bad bytes behind all that is expected are those of an append that is under way.
        if survey.end.offset < expected.end_offset || survey.intact_bytes < expected.log_bytes {
            return match survey.tail {
                Some(tail) => Ok(Some(tail)),
                None => damaged("a segment is gone or too short".to_owned()),
            };
        }

        // The survey uses no index.
        if let Some(error) = self.scrub()? {
            return damaged(error.to_string());
        }
        if let Some(Doubt::Batches(offset)) = expected.doubt {
            match self.read(offset, READ_BYTES) {
                Err(MetadataLogError::Read(ReadError::OffsetOutOfRange { .. })) | Ok(_) => {}
                Err(error) if error.may_be_damage() => return damaged(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        self.check_election_state()
    }

    /// Compares the indexes with the batches. Returns what is wrong.
    fn scrub(&self) -> Result<Option<StorageError>, MetadataLogError> {
        let mut next = Some(ScrubPosition::default());
        while let Some(position) = next {
            let step = self.log().scrub(position, METADATA_SCAN_BYTES as u64);
            match step.error {
                Some(error) if error.is_shortage() => return Err(error.into()),
                Some(error) => return Ok(Some(error)),
                None => next = step.next,
            }
        }
        Ok(None)
    }

    fn check_election_state(&self) -> Result<Option<Damage>, MetadataLogError> {
        let mut ledger = self.ledger.lock();
        if ledger.restore()? {
            tracing::info!("{LEDGER_FILE} was missing or damaged, and is written again");
        }

        let what = match read_election_state(&*self.disk, &self.dir) {
            Ok(stored) => {
                let stored = stored.unwrap_or_default();
                if is_same_election(&stored, &ledger.ledger().election) {
                    return Ok(None);
                }
                "it is gone, or has been changed".to_owned()
            }
            Err(MetadataLogError::ElectionState { source, .. }) => source.to_string(),
            Err(MetadataLogError::File { source, .. }) if is_evidence(&source) => {
                source.to_string()
            }
            Err(error) => return Err(error),
        };
        Ok(Some(Damage::new(&self.dir.join(QUORUM_STATE_FILE), what)))
    }

    /// Does the part of a rewrite that needs room: writes the snapshot, and keeps the old files aside. Returns their
    /// folder. The log is as usable as before after an error.
    pub(super) fn prepare_rewrite(
        &self,
        contents: &Contents,
        unique: u128,
        reason: &str,
    ) -> Result<Option<PathBuf>, MetadataLogError> {
        let Some((id, bytes)) = &contents.snapshot else {
            return keep_aside(&*self.disk, &self.dir, unique, reason);
        };

        // A damaged snapshot may have the new one's name.
        let unfinished = format!("{id}.new{UNFINISHED_SUFFIX}");
        self.replace_file(&unfinished, bytes)?;
        let kept = keep_aside(&*self.disk, &self.dir, unique, reason)?;

        let name = id.to_string();
        self.disk
            .rename(&self.dir.join(unfinished), &self.dir.join(&name))
            .and_then(|()| self.disk.sync_dir(&self.dir))
            .map_err(|source| self.file_error(&name, source))?;
        Ok(kept)
    }

    /// Replaces the segments by the batches behind the prepared snapshot. A crash in between loses them, which the
    /// ledger then shows.
    pub(super) fn rewrite(
        &self,
        contents: &Contents,
        epoch: i32,
        now_ms: i64,
    ) -> Result<(), MetadataLogError> {
        let start = contents.offsets.start;
        self.log.truncate_fully_and_start_at(start, start, now_ms)?;
        self.dirs.checkpoint_offsets()?;

        // One append for each batch, since no append may exceed a segment.
        for batch in batches(&contents.batches) {
            let batch = batch.map_err(|source| self.damaged(start, source))?;
            self.append(batch.bytes(), epoch, now_ms)?;
        }
        self.flush()?;

        match &contents.snapshot {
            Some((id, _)) => self.remove_snapshots_before(*id),
            None => Ok(()),
        }
    }

    /// Reads and decodes every batch from `offset` on. A clean stop leaves nothing to recover, so each is
    /// verified here.
    pub(crate) fn batches_from(&self, mut offset: i64) -> Result<Vec<LogBatch>, MetadataLogError> {
        let mut decoded = Vec::new();
        loop {
            let bytes = self.read(offset, READ_BYTES)?;
            let mut next = offset;
            for batch in batches(&bytes) {
                let intact = batch.and_then(|batch| batch.check_crc().map(|()| batch));
                let batch = intact.map_err(|source| self.damaged(next, source))?;
                let batch = decode_batch(&batch).map_err(|source| MetadataLogError::Records {
                    dir: self.dir.clone(),
                    source,
                })?;

                if batch.base_offset > next {
                    let dir = self.dir.clone();
                    let found = batch.base_offset;
                    return Err(MetadataLogError::Gap {
                        dir,
                        offset: next,
                        found,
                    });
                }
                next = batch.last_offset + 1;
                if next > offset {
                    decoded.push(batch);
                }
            }

            if next == offset {
                let end = self.log.log_end_offset();
                return if offset < end {
                    Err(MetadataLogError::Unreadable {
                        dir: self.dir.clone(),
                        offset,
                        end,
                    })
                } else {
                    Ok(decoded)
                };
            }
            offset = next;
        }
    }

    fn damaged(&self, offset: i64, source: BatchError) -> MetadataLogError {
        MetadataLogError::Batch {
            dir: self.dir.clone(),
            offset,
            source,
        }
    }

    fn read(&self, offset: i64, bytes_max: usize) -> Result<Vec<u8>, MetadataLogError> {
        let slice = self.log.read(offset, i64::MAX, bytes_max, true, None)?;
        let Some(data) = slice.data else {
            return Ok(Vec::new());
        };
        self.read_checked(offset, &data)
    }

    /// Reads the batches that the log has found from `offset` on. The log itself trusts what it has just appended, but
    /// a follower that meets a wrong byte would never get past it.
    pub(crate) fn read_checked(
        &self,
        offset: i64,
        data: &FileSlice,
    ) -> Result<Vec<u8>, MetadataLogError> {
        let mut bytes = vec![0; data.length];
        disk::read_exact_at(&*data.file, &mut bytes, data.position)
            .map_err(|source| self.file_error("", source))?;

        let misplaced = |offset| MetadataLogError::Misplaced {
            dir: self.dir.clone(),
            offset,
        };
        let mut next = offset;
        let mut all = batches(&bytes);
        for batch in &mut all {
            let intact = batch.and_then(|batch| batch.check_crc().map(|()| batch));
            let header = *intact
                .map_err(|source| self.damaged(next, source))?
                .header();

            // Only the first batch may begin before the offset.
            let is_in_place = header.base_offset == next
                || next == offset && (header.base_offset..header.next_offset()).contains(&offset);
            let epoch = self.log.epoch_for_offset(next);
            if !is_in_place || epoch.is_some_and(|epoch| epoch != header.partition_leader_epoch) {
                return Err(misplaced(next));
            }
            next = header.next_offset();
        }
        if !all.rest().is_empty() {
            return Err(misplaced(next));
        }
        Ok(bytes)
    }

    /// The snapshots, oldest first.
    pub(crate) fn snapshots(&self) -> Result<Vec<SnapshotId>, MetadataLogError> {
        snapshots(&*self.disk, &self.dir)
    }

    /// Reads a snapshot.
    pub(crate) fn load_snapshot(&self, id: SnapshotId) -> Result<Snapshot, MetadataLogError> {
        let path = self.dir.join(id.to_string());
        let bytes = disk::read_file(&*self.disk, &path, SNAPSHOT_BYTES_MAX);
        let bytes = bytes.map_err(|source| self.file_error(&id.to_string(), source))?;
        Snapshot::decode(&bytes).map_err(|source| MetadataLogError::Snapshot { path, source })
    }

    /// The records that Kafka's storage tool has chosen for a new cluster, which it leaves beside the
    /// metadata log's folder.
    pub(crate) fn load_kafka_bootstrap(&self) -> Result<Option<Snapshot>, MetadataLogError> {
        let path = self.dir.with_file_name(KAFKA_BOOTSTRAP_FILE);
        match disk::read_file(&*self.disk, &path, SNAPSHOT_BYTES_MAX) {
            Ok(bytes) => Snapshot::decode(&bytes)
                .map(Some)
                .map_err(|source| MetadataLogError::Snapshot { path, source }),
            Err(source) if source.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(MetadataLogError::File { path, source }),
        }
    }

    /// Writes a snapshot, durable on return.
    pub(crate) fn save_snapshot(
        &self,
        id: SnapshotId,
        bytes: &[u8],
    ) -> Result<(), MetadataLogError> {
        self.replace_file(&id.to_string(), bytes)
    }

    /// Replaces a file of the folder, durably. A folder that somebody has removed is made again.
    fn replace_file(&self, name: &str, bytes: &[u8]) -> Result<(), MetadataLogError> {
        let replace = || disk::replace_file(&*self.disk, &self.dir.join(name), bytes, true);
        let saved = match replace() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                create_folder(&*self.disk, &self.dir).and_then(|()| replace())
            }
            saved => saved,
        };
        if saved.is_err() {
            let _ = self.disk.remove(&self.dir.join(format!("{name}.tmp")));
        }
        saved.map_err(|source| self.file_error(name, source))
    }

    /// A file for a snapshot that is being loaded, empty.
    pub(crate) fn begin_snapshot(&self, id: SnapshotId) -> Result<Box<dyn File>, MetadataLogError> {
        let name = format!("{id}{UNFINISHED_SUFFIX}");
        let begun = self.disk.open(&self.dir.join(&name), Access::Create);
        begun
            .and_then(|file| file.set_size(0).map(|()| file))
            .map_err(|source| self.file_error(&name, source))
    }

    /// Reads a snapshot that was loaded, once it is durable.
    pub(crate) fn check_snapshot(
        &self,
        id: SnapshotId,
        file: &dyn File,
    ) -> Result<Snapshot, MetadataLogError> {
        let name = format!("{id}{UNFINISHED_SUFFIX}");
        file.sync_data()
            .map_err(|source| self.file_error(&name, source))?;
        let path = self.dir.join(&name);
        let bytes = disk::read_file(&*self.disk, &path, SNAPSHOT_BYTES_MAX)
            .map_err(|source| self.file_error(&name, source))?;
        Snapshot::decode(&bytes).map_err(|source| MetadataLogError::Snapshot { path, source })
    }

    /// Has a snapshot that was loaded and checked replace the log and the snapshots before it.
    pub(crate) fn install_snapshot(
        &self,
        id: SnapshotId,
        now_ms: i64,
    ) -> Result<(), MetadataLogError> {
        self.note_cut(OffsetAndEpoch {
            offset: id.end_offset,
            epoch: id.epoch,
        })?;

        let name = id.to_string();
        let unfinished = format!("{id}{UNFINISHED_SUFFIX}");
        let renamed = self
            .disk
            .rename(&self.dir.join(&unfinished), &self.dir.join(&name));
        renamed
            .and_then(|()| self.disk.sync_dir(&self.dir))
            .map_err(|source| self.file_error(&name, source))?;

        // The snapshot is durable before the log goes. After a crash in between, `new` finds the
        // log behind it and finishes the job.
        self.log
            .truncate_fully_and_start_at(id.end_offset, id.end_offset, now_ms)?;
        self.dirs.checkpoint_offsets()?;
        self.remove_snapshots_before(id)
    }

    /// A snapshot's file; none where there is no such snapshot.
    pub(crate) fn open_snapshot(
        &self,
        id: SnapshotId,
    ) -> Result<Option<SnapshotFile>, MetadataLogError> {
        let name = id.to_string();
        let opened = self.disk.open(&self.dir.join(&name), Access::Read);
        match opened.and_then(|file| file.size().map(|size| SnapshotFile { file, size })) {
            Ok(opened) => Ok(Some(opened)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(self.file_error(&name, source)),
        }
    }

    /// Whether a snapshot's file is there and has the right checksums.
    pub(crate) fn is_snapshot_intact(&self, id: SnapshotId) -> Result<bool, MetadataLogError> {
        let path = self.dir.join(id.to_string());
        Ok(Survey::check_snapshot(&*self.disk, &path)?.is_none())
    }

    /// Bytes of all snapshots. One that goes meanwhile, because another takes its place, has none.
    pub(crate) fn snapshot_bytes(&self) -> Result<u64, MetadataLogError> {
        let size = |id: SnapshotId| {
            let name = id.to_string();
            let metadata = self.disk.metadata(&self.dir.join(&name));
            match metadata {
                Ok(metadata) => Ok(metadata.size),
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
                Err(source) => Err(self.file_error(&name, source)),
            }
        };
        self.snapshots()?.into_iter().map(size).sum()
    }

    /// The time of the last record in the oldest snapshot but the one that formatting wrote, in milliseconds.
    pub(crate) fn oldest_snapshot_ms(&self) -> Result<Option<i64>, MetadataLogError> {
        let mut taken = self
            .snapshots()?
            .into_iter()
            .filter(|id| *id != SnapshotId::BOOTSTRAP);
        let Some(oldest) = taken.next() else {
            return Ok(None);
        };
        let Some(SnapshotFile { file, .. }) = self.open_snapshot(oldest)? else {
            return Ok(None);
        };

        let mut bytes = vec![0; SNAPSHOT_HEADER_BYTES];
        let Ok(read) = disk::read_up_to_at(&*file, &mut bytes, 0) else {
            self.doubt(Doubt::Snapshot);
            return Ok(None);
        };
        let header = batches(&bytes[..read]).next().and_then(Result::ok);
        Ok(header.and_then(|batch| Snapshot::timestamp_of(&batch)))
    }

    /// Lowers the ledger to the end that the log is about to get.
    pub(super) fn note_cut(&self, end: OffsetAndEpoch) -> Result<(), MetadataLogError> {
        self.ledger.lock().note_cut(end)
    }

    /// Cuts the log: it ends at `offset`.
    pub(crate) fn truncate(&self, offset: i64, now_ms: i64) -> Result<(), MetadataLogError> {
        self.log.truncate_to(offset, now_ms)?;
        Ok(self.dirs.checkpoint_offsets()?)
    }

    /// Deletes the log before `snapshot`, and the snapshots before it, which it replaces.
    pub(crate) fn delete_before(
        &self,
        snapshot: SnapshotId,
        now_ms: i64,
    ) -> Result<(), MetadataLogError> {
        // The quorum keeps the real high watermark. The log's own is set only because the log start
        // cannot pass it.
        self.log.set_high_watermark(self.log.recovery_point());
        self.log.advance_log_start(snapshot.end_offset);
        self.log.delete_old_segments(now_ms)?;
        self.remove_snapshots_before(snapshot)
    }

    fn remove_snapshots_before(&self, snapshot: SnapshotId) -> Result<(), MetadataLogError> {
        let mut older = self.snapshots()?.into_iter().filter(|id| *id < snapshot);
        older.try_for_each(|id| self.remove_file(&id.to_string()))
    }

    /// Removes files of deleted segments whose time has come.
    pub(crate) fn remove_deleted_files(&self, now_ms: i64) -> Result<(), MetadataLogError> {
        self.log.remove_deleted_files(now_ms)?;
        Ok(())
    }

    /// Writes the election state, whose file has `text`. It is durable on return.
    pub(crate) fn save_election_state(
        &self,
        state: ElectionState,
        text: &str,
    ) -> Result<(), MetadataLogError> {
        let mut ledger = self.ledger.lock();
        self.replace_file(QUORUM_STATE_FILE, text.as_bytes())?;
        ledger.note_election(state)
    }

    fn file_error(&self, name: &str, source: io::Error) -> MetadataLogError {
        MetadataLogError::File {
            path: self.dir.join(name),
            source,
        }
    }
}

/// Reads the election state of a folder. `None` if it has none.
pub(crate) fn read_election_state(
    disk: &dyn Disk,
    dir: &Path,
) -> Result<Option<ElectionState>, MetadataLogError> {
    let path = dir.join(QUORUM_STATE_FILE);
    match disk::read_file(disk, &path, QUORUM_STATE_BYTES_MAX) {
        Ok(text) => ElectionState::from_json(&text)
            .map(Some)
            .map_err(|source| MetadataLogError::ElectionState { path, source }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(MetadataLogError::File { path, source }),
    }
}

fn create_folder(disk: &dyn Disk, dir: &Path) -> io::Result<()> {
    disk.create_dir(dir)?;
    make_private(disk, dir);
    disk.sync_dir(dir.parent().unwrap_or(dir))
}

fn snapshots(disk: &dyn Disk, dir: &Path) -> Result<Vec<SnapshotId>, MetadataLogError> {
    let entries = disk
        .list(dir)
        .map_err(|source| MetadataLogError::file(dir, source))?;
    let mut ids: Vec<_> = entries
        .iter()
        .filter_map(|entry| SnapshotId::from_file_name(&entry.name))
        .collect();
    ids.sort_unstable();
    Ok(ids)
}

/// Makes the folder with the snapshot that a cluster begins with. Leaves alone what is there.
pub(crate) fn format(
    disk: &dyn Disk,
    log_dir: &Path,
    snapshot: &[u8],
) -> Result<(), MetadataLogError> {
    let dir = log_dir.join(FOLDER);
    let error = |source| MetadataLogError::File {
        path: dir.clone(),
        source,
    };
    create_folder(disk, &dir).map_err(error)?;
    let path = dir.join(SnapshotId::BOOTSTRAP.to_string());
    if disk.open(&path, Access::Read).is_err() {
        disk::replace_file(disk, &path, snapshot, true).map_err(error)?;
    }
    Ok(())
}

/// Closes the metadata log's folder to other users: it holds SCRAM credentials and the passwords of settings.
pub(crate) fn make_private(disk: &dyn Disk, dir: &Path) {
    if let Err(error) = disk.make_private(dir) {
        tracing::warn!(
            "{} holds credentials, and cannot be closed to other users: {error}",
            dir.display()
        );
    }
}

#[cfg(test)]
mod tests {
    use klamm_log::LogConfig;
    use klamm_log::disk::simulated::{Crash, SimulatedDisk};
    use klamm_records::{BatchBuilder, NewRecord};

    use super::*;
    use crate::controller::stored::Ledger;

    const CLUSTER: &str = "cluster";

    fn open(disk: &SimulatedDisk) -> (Arc<LogDirs>, Arc<Log>) {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let dirs = Arc::new(LogDirs::open(disk, &["/data".into()], 100).unwrap());
        dirs.format(CLUSTER, 1, || klamm_protocol::Uuid::from_u128(7 << 64))
            .unwrap();
        let directory = dirs.directories()[0].clone();
        let (log, _) = dirs
            .open_separately(
                &directory,
                &metadata_name(),
                Arc::new(LogConfig::default()),
                0,
            )
            .unwrap();
        dirs.begin(&directory).unwrap();
        (dirs, log)
    }

    fn metadata_log(disk: &SimulatedDisk, dirs: Arc<LogDirs>, log: Arc<Log>) -> MetadataLog {
        let disk: Arc<dyn Disk> = Arc::new(disk.clone());
        let ledger = Ledger::new(CLUSTER, klamm_protocol::Uuid::ZERO);
        let ledger = LedgerFile::new(disk.clone(), Path::new("/data"), ledger, false);
        MetadataLog::new(disk, dirs, log, ledger, 0).unwrap()
    }

    fn batch(offset: i64, epoch: i32) -> Vec<u8> {
        let value = "v".repeat(700);
        let mut builder = BatchBuilder::new(0);
        builder.append(&NewRecord {
            timestamp: 1,
            key: None,
            value: Some(value.as_bytes()),
            headers: &[],
        });
        let batch = builder.finish();
        let mut header = *batch.header();
        (header.base_offset, header.partition_leader_epoch) = (offset, epoch);
        [&header.write()[..], batch.body()].concat()
    }

    fn append(log: &Log, offsets: std::ops::Range<i64>, epoch: i32) {
        for offset in offsets {
            log.append_as_follower(&batch(offset, epoch), epoch, 0)
                .unwrap();
        }
    }

    /// As many records as the snapshot replaces, of a leader that never had them committed.
    #[test]
    fn a_log_of_another_epoch_that_ends_with_a_snapshot_is_replaced() {
        for (epoch, begin) in [(1, 0), (3, 10)] {
            let disk = SimulatedDisk::seeded(1);
            let (dirs, log) = open(&disk);
            append(&log, 0..10, epoch);
            let name = SnapshotId {
                end_offset: 10,
                epoch: 1,
            }
            .to_string();
            disk::replace_file(&disk, &log.dir().join(name), b"replaces the log", true).unwrap();
            let log = metadata_log(&disk, dirs, log);
            assert_eq!(
                (log.log().log_start_offset(), log.log().log_end_offset()),
                (begin, 10)
            );
        }
    }

    /// A snapshot that another node took is on disk, and the log that it replaces was not cut yet. What is
    /// appended behind the cut is not on the device for the log having been there once up to beyond it.
    #[test]
    fn a_log_that_a_snapshot_replaces_at_a_start_is_recovered_from_there() {
        let disk = SimulatedDisk::seeded(1);
        let (dirs, log) = open(&disk);
        append(&log, 0..30, 1);
        log.flush(30).unwrap();
        dirs.checkpoint_offsets().unwrap();
        let name = SnapshotId {
            end_offset: 10,
            epoch: 2,
        }
        .to_string();
        disk::replace_file(&disk, &log.dir().join(name), b"replaces the log", true).unwrap();
        drop((dirs, log));
        disk.restart(Crash::Power);
        let (dirs, log) = open(&disk);
        let log = metadata_log(&disk, dirs, log);
        assert_eq!(
            (log.log().log_start_offset(), log.log().log_end_offset()),
            (10, 10)
        );
        append(log.log(), 10..20, 2);
        drop(log);
        disk.restart(Crash::Power);
        let checkpoint = Path::new("/data/recovery-point-offset-checkpoint");
        let known = klamm_log::read_offsets(&disk, checkpoint).unwrap();
        assert_eq!(known.get(&metadata_name()), Some(&10));
    }
}
