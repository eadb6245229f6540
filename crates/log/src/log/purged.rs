//! The offset below which compaction has removed tombstones or transaction markers.
//!
//! A replica that ends below it may have records whose deletion or abort it can no longer fetch. That is the state
//! of a node whose disk was restored from an old copy.

use std::sync::atomic::Ordering;

use super::Log;
use crate::checkpoint::summed;
use crate::error::StorageError;
use crate::files::Home;

/// The file in a partition's folder. A log that has lost no tombstone and no marker has none.
pub(super) const PURGED_FILE: &str = ".klamm-purged";

/// Returns the stored offset. `None` if the file is damaged.
pub(super) fn read(home: &Home) -> Result<Option<i64>, StorageError> {
    let path = home.join(PURGED_FILE);
    match summed::read(home.disk(), &path, |line| line.parse::<i64>().ok()) {
        Ok(offsets) => Ok(Some(offsets.into_iter().flatten().max().unwrap_or(0))),
        Err(error) if error.is_shortage() => Err(error),
        Err(_) => Ok(None),
    }
}

impl Log {
    /// Returns the offset below which this log, or the one that it was copied from, may have lost tombstones and
    /// transaction markers.
    pub fn purged_offset(&self) -> i64 {
        self.purged_offset.load(Ordering::Acquire)
    }

    /// Raises that offset, and waits until it is durable.
    pub fn raise_purged_offset(&self, offset: i64) -> Result<(), StorageError> {
        let state = self.lock();
        if offset <= self.purged_offset() || state.is_closed {
            return Ok(());
        }

        let path = self.home.join(PURGED_FILE);
        summed::replace(self.home.disk(), &path, [offset.to_string()])?;
        self.purged_offset.store(offset, Ordering::Release);
        Ok(())
    }
}
