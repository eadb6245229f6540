//! The snapshots in the metadata log's folder: listing, reading, writing, installing and removing them.

use std::io;

use klamm_log::disk::{self, Access, File};
use klamm_metadata::snapshot::{Snapshot, SnapshotId};
use klamm_quorum::OffsetAndEpoch;
use klamm_records::batches;

use super::{
    KAFKA_BOOTSTRAP_FILE, MetadataLog, MetadataLogError, SuspectedDamage, UNFINISHED_SUFFIX,
};
use crate::controller::stored::Survey;
use crate::limits::SNAPSHOT_BYTES_MAX;

/// More than a snapshot's first batch has, which holds its time and the voters.
const SNAPSHOT_HEADER_BYTES: usize = 64 * 1024;

/// A snapshot as it lies on disk.
pub(crate) struct SnapshotFile {
    pub(crate) file: Box<dyn File>,
    /// Its bytes.
    pub(crate) size: u64,
}

impl MetadataLog {
    /// The snapshots, oldest first.
    pub(crate) fn snapshots(&self) -> Result<Vec<SnapshotId>, MetadataLogError> {
        let entries = self
            .disk
            .list(&self.dir)
            .map_err(|source| MetadataLogError::file(&self.dir, source))?;
        let mut ids: Vec<_> = entries
            .iter()
            .filter_map(|entry| SnapshotId::from_file_name(&entry.name))
            .collect();
        ids.sort_unstable();
        Ok(ids)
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
        self.dirs.checkpointer().checkpoint_offsets()?;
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
            self.doubt(SuspectedDamage::Snapshot);
            return Ok(None);
        };
        let header = batches(&bytes[..read]).next().and_then(Result::ok);
        Ok(header.and_then(|batch| Snapshot::timestamp_of(&batch)))
    }

    pub(super) fn remove_snapshots_before(
        &self,
        snapshot: SnapshotId,
    ) -> Result<(), MetadataLogError> {
        let mut older = self.snapshots()?.into_iter().filter(|id| *id < snapshot);
        older.try_for_each(|id| self.remove_file(&id.to_string()))
    }

    /// Removes the snapshots that end before the log start. A node leaves them if it stops just
    /// after it has deleted the log's front. Followers would take their epoch for that of the log's
    /// beginning.
    pub(super) fn remove_superseded_snapshots(
        &self,
        latest: SnapshotId,
    ) -> Result<(), MetadataLogError> {
        let begin = self.log.log_start_offset().min(latest.end_offset);
        let mut superseded = self
            .snapshots()?
            .into_iter()
            .filter(|id| id.end_offset < begin);
        superseded.try_for_each(|id| self.remove_file(&id.to_string()))
    }

    pub(super) fn remove_unfinished_snapshots(&self) -> Result<(), MetadataLogError> {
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
}
