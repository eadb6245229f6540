//! The metadata log on disk: the partition folder `__cluster_metadata-0`, with its snapshots and the
//! `quorum-state` file.
//!
//! Offsets and epochs are decided by the quorum; here batches are written and read as they are.

mod damage;
mod error;
mod snapshot_files;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_layout::names::TopicPartition;
use klamm_log::disk::{self, Access, Disk};
use klamm_log::{FileSlice, Log, LogDirs};
use klamm_metadata::log_batch::{LogBatch, decode_batch};
use klamm_metadata::snapshot::SnapshotId;
use klamm_quorum::log_state::EpochStart;
use klamm_quorum::{ElectionState, LogState, OffsetAndEpoch};
use klamm_records::{BatchError, batches};
use parking_lot::Mutex;

pub(super) use self::damage::ExpectedContents;
pub(crate) use self::damage::SuspectedDamage;
pub use self::error::MetadataLogError;
pub(crate) use self::snapshot_files::SnapshotFile;
use super::stored::{LEDGER_FILE, LedgerFile, LedgerUpdate};

/// The folder's name.
pub(crate) const FOLDER: &str = "__cluster_metadata-0";
/// The file that Kafka's format tool leaves in the metadata directory of a cluster that never ran.
pub(crate) const KAFKA_BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";
pub(crate) const QUORUM_STATE_FILE: &str = "quorum-state";
const QUORUM_STATE_BYTES_MAX: u64 = 1024 * 1024;
/// The end of a snapshot's name while it is being loaded.
const UNFINISHED_SUFFIX: &str = ".part";
const READ_BYTES: usize = 8 * 1024 * 1024;

/// The metadata log.
pub(crate) fn metadata_name() -> TopicPartition {
    TopicPartition::new("__cluster_metadata", 0)
}

/// The log, its snapshots and the election state.
pub(crate) struct MetadataLog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    log: Arc<Log>,
    /// Checkpoints the log's recovery point. This is immediate after a truncation, since the next records are not on
    /// the device.
    dirs: Arc<LogDirs>,
    /// Locked while `quorum-state` is written too, so that a check finds both in step.
    ledger: Mutex<LedgerFile>,
    doubt: Mutex<Option<SuspectedDamage>>,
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
                .checkpointer()
                .lower_recovery_point(&metadata_name(), latest.end_offset)?;
            log.log
                .truncate_fully_and_start_at(latest.end_offset, latest.end_offset, now_ms)?;
        }
        log.remove_superseded_snapshots(latest)?;
        Ok(log)
    }

    /// Whether a snapshot that another node took replaces the log as a whole.
    fn is_behind(&self, snapshot: SnapshotId) -> bool {
        let end_offset = self.log.log_end_offset();
        let epoch = self.log.latest_epoch();
        let is_older = epoch.is_some_and(|epoch| epoch < snapshot.epoch);
        // A log that ends at the snapshot's end offset with another epoch came from a leader whose records were
        // never committed.
        let is_another =
            end_offset == snapshot.end_offset && epoch.is_some_and(|epoch| epoch != snapshot.epoch);
        end_offset < snapshot.end_offset || is_older || is_another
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
        reached: LedgerUpdate,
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
            "If the controllers were reformatted or have lost records, {} may be the last copy of the metadata: \
             stop all nodes, and run `klamm quorum recover --from` with only that directory, which discards what \
             the controllers have written since. To discard this copy instead, move it and {} away",
            self.dir.display(),
            self.dir.with_file_name(LEDGER_FILE).display()
        )
    }

    /// Returns the next steps for a node whose copy a recovered quorum does not continue.
    pub(super) fn left_behind_advice(&self) -> String {
        format!(
            "The quorum was recovered from another copy. If this node was reformatted after the metadata was lost, it \
             has only the metadata of an empty cluster: move {} and {} away, and start it again. Otherwise it has \
             changes that the recovered metadata lacks; `klamm manual disasters` explains how to choose between them",
            self.dir.display(),
            self.dir.with_file_name(LEDGER_FILE).display()
        )
    }

    /// Returns the batch that has this offset. `None` if it is deleted or unreadable.
    pub(super) fn batch_at(&self, offset: i64) -> Option<LogBatch> {
        if offset < self.log.log_start_offset() {
            return None;
        }
        let bytes = self.read(offset, /* bytes_max */ 1).ok()?;
        let batch = decode_batch(&batches(&bytes).next()?.ok()?).ok()?;
        (batch.base_offset <= offset).then_some(batch)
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
                // Only a batch that has records from `offset` on is kept.
                if next > offset {
                    decoded.push(batch);
                }
            }

            // A read that brings nothing is right only at the log end.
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
        let slice = self.log.read(
            offset,
            i64::MAX,
            bytes_max,
            /* min_one_batch */ true,
            None,
        )?;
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
        // The segment's name is not known here, so an error names the folder.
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

            // The CRC covers neither the offset nor the epoch, so both are compared with the log's own. Only the
            // first batch may begin before the offset.
            let is_in_place = header.base_offset == next
                || next == offset && (header.base_offset..header.next_offset()).contains(&offset);
            let epoch = self.log.epoch_for_offset(next);
            if !is_in_place || epoch.is_some_and(|epoch| epoch != header.partition_leader_epoch) {
                return Err(misplaced(next));
            }
            next = header.next_offset();
        }
        // The log returns whole batches, so a rest means that a length is wrong.
        if !all.rest().is_empty() {
            return Err(misplaced(next));
        }
        Ok(bytes)
    }

    /// Replaces a file of the folder, durably. A folder that somebody has removed is made again.
    fn replace_file(&self, name: &str, bytes: &[u8]) -> Result<(), MetadataLogError> {
        let replace = || {
            disk::replace_file(
                &*self.disk,
                &self.dir.join(name),
                bytes,
                /* sync */ true,
            )
        };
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

    /// Lowers the ledger to the end that the log is about to get.
    pub(super) fn note_cut(&self, end: OffsetAndEpoch) -> Result<(), MetadataLogError> {
        self.ledger.lock().note_cut(end)
    }

    /// Cuts the log: it ends at `offset`.
    pub(crate) fn truncate(&self, offset: i64, now_ms: i64) -> Result<(), MetadataLogError> {
        self.log.truncate_to(offset, now_ms)?;
        Ok(self.dirs.checkpointer().checkpoint_offsets()?)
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
        self.log.retention().advance_log_start(snapshot.end_offset);
        self.log.retention().delete_old_segments(now_ms)?;
        self.remove_snapshots_before(snapshot)
    }

    /// Removes files of deleted segments whose time has come.
    pub(crate) fn remove_deleted_files(&self, now_ms: i64) -> Result<(), MetadataLogError> {
        self.log.retention().remove_deleted_files(now_ms)?;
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
        disk::replace_file(disk, &path, snapshot, /* sync */ true).map_err(error)?;
    }
    Ok(())
}

/// Closes the metadata log's folder to other users: it holds SCRAM credentials and the passwords of settings.
pub(crate) fn make_private(disk: &dyn Disk, dir: &Path) {
    if let Err(error) = disk.make_private(dir) {
        tracing::warn!(
            "{} contains credentials, but its permissions cannot be restricted to its owner: {error}",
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
        dirs.directories()
            .format(CLUSTER, 1, || klamm_protocol::Uuid::from_u128(7 << 64))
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
        dirs.directories().begin(&directory).unwrap();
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
        dirs.checkpointer().checkpoint_offsets().unwrap();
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
