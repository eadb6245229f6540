//! An open log's leader epochs. They have a lock of their own, so lookups do not wait for appends.

use std::path::Path;

use klamm_layout::epochs::LEADER_EPOCH_CHECKPOINT;

use crate::epochs::LeaderEpochs;
use crate::error::StorageError;
use crate::files::PartitionDir;
use crate::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard, rank};

#[derive(Debug)]
pub(super) struct EpochCache(RwLock<LeaderEpochs, rank::LogEpochs>);

impl EpochCache {
    pub(super) fn new(epochs: LeaderEpochs) -> Self {
        Self(RwLock::new(epochs))
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, LeaderEpochs> {
        self.0.read()
    }

    /// Requires the log's lock, so that the epochs change together with the records.
    pub(super) fn write(&self) -> RwLockWriteGuard<'_, LeaderEpochs> {
        self.0.write()
    }

    /// Notes the epoch of an appended batch.
    pub(super) fn note_batch(&self, epoch: i32, base_offset: i64) {
        // Most of the time the epoch is known, which needs only the shared lock.
        let latest = self.read().latest();
        if latest.is_none_or(|latest| latest.epoch != epoch) {
            self.write().assign(epoch, base_offset);
        }
    }

    /// Writes the checkpoint if it is outdated.
    pub(super) fn save(&self, home: &PartitionDir, sync: bool) -> Result<(), StorageError> {
        let mut epochs = self.0.write();
        epochs.save(home.disk(), &home.join(LEADER_EPOCH_CHECKPOINT), sync)
    }

    /// Renames the log's directory between two saves, so that none writes to the former name.
    pub(super) fn rename_home(&self, home: &PartitionDir, to: &Path) -> Result<(), StorageError> {
        let _epochs = self.0.write();
        home.rename(to)
    }
}
