//! Tells appends whether their volume has enough free space, without a system call for each one.
//!
//! The estimate errs low: every byte is counted several times, because indexes, the journal and other directories on
//! the volume grow too. A write is only rejected after a new measurement. So the measurements come closer together as
//! the space runs out, and a fast writer cannot fill the disk between two of them.

use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

use super::{Disk, Space};

/// How many times each written byte is subtracted from the estimate.
const WEIGHT: u64 = 4;

/// The estimated free space of one volume. It starts at 0, so the first write measures it.
#[derive(Debug, Default)]
pub(crate) struct FreeSpace {
    total_bytes: AtomicU64,
    usable_bytes: AtomicI64,
}

impl FreeSpace {
    /// Replaces the estimate with a measurement.
    pub(crate) fn set(&self, space: Space) {
        self.total_bytes.store(space.total_bytes, Relaxed);
        self.usable_bytes.store(signed(space.usable_bytes), Relaxed);
    }

    /// Counts a write of `bytes`, if the volume of `path` has the free space that `needed_bytes` returns for its size.
    /// The error is the measurement that fell short.
    pub(crate) fn take(
        &self,
        disk: &dyn Disk,
        path: &Path,
        bytes: u64,
        needed_bytes: impl Fn(u64) -> u64,
    ) -> Result<(), Space> {
        let weight = signed(bytes.saturating_mul(WEIGHT));
        let estimate = self.usable_bytes.fetch_sub(weight, Relaxed);
        if estimate > signed(needed_bytes(self.total_bytes.load(Relaxed))) {
            return Ok(());
        }

        // If the disk has failed, the write itself reports that.
        let Ok(space) = disk.space(path) else {
            return Ok(());
        };
        self.set(space);
        if space.usable_bytes < needed_bytes(space.total_bytes) {
            return Err(space);
        }
        self.usable_bytes.fetch_sub(weight, Relaxed);
        Ok(())
    }
}

fn signed(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}
