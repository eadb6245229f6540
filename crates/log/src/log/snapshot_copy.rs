//! A second copy of the producer snapshot at a tiered log's first local segment.
//!
//! Any other snapshot can be made again from the batches. This one is the only local record of the producers and the
//! open transactions of the evicted segments. The copy has the same bytes, and so the same checksum.
//!
//! Invariants:
//! - The copy is written before the segments below it go. A full disk does not wait for that, since eviction frees it.
//! - It is read whenever its snapshot cannot be, so a recovery needs no room.
//! - It is removed before its snapshot is.

use std::path::{Path, PathBuf};

use super::{Log, snapshots};
use crate::error::StorageError;
use crate::files::PartitionDir;

const PREFIX: &str = ".klamm-producers-";

/// Returns the offset in the name of a copy.
pub(super) fn parse(name: &str) -> Option<i64> {
    name.strip_prefix(PREFIX)?.parse().ok()
}

fn name(offset: i64) -> String {
    format!("{PREFIX}{offset}")
}

pub(super) fn path(home: &PartitionDir, offset: i64) -> PathBuf {
    home.join(&name(offset))
}

pub(super) fn remove(home: &PartitionDir, offset: i64) -> Result<(), StorageError> {
    home.remove_file(&name(offset))
}

/// Writes a snapshot's copy from the snapshot, or the other way round. Returns the file that it has written, which
/// is not synced. `None` if the two agree, or neither can be read.
pub(super) fn reconcile(home: &PartitionDir, offset: i64) -> Result<Option<PathBuf>, StorageError> {
    let original = snapshots::path(home, offset);
    let copy = path(home, offset);

    let (target, bytes) = match (intact_bytes(home, &original)?, intact_bytes(home, &copy)?) {
        (Some(bytes), copied) if copied.as_ref() != Some(&bytes) => (copy, bytes),
        (None, Some(bytes)) => (original, bytes),
        _ => return Ok(None),
    };

    // A new file leaves a bad sector behind.
    match home.on("remove", &target, |disk| disk.remove(&target)) {
        Err(error) if !error.is_not_found() => return Err(error),
        _ => {}
    }
    snapshots::write_file(home, &target, &bytes)?;
    Ok(Some(target))
}

/// `None` if the file is gone or damaged.
fn intact_bytes(home: &PartitionDir, path: &Path) -> Result<Option<Vec<u8>>, StorageError> {
    match snapshots::read_file(home, path) {
        Ok((bytes, _)) => Ok(Some(bytes)),
        Err(error) if error.is_shortage() => Err(error),
        Err(_) => Ok(None),
    }
}

impl Log {
    /// Makes both files of the snapshot at `offset` whole and durable. Returns the one that it has written.
    pub(super) fn reconcile_snapshot(&self, offset: i64) -> Result<Option<PathBuf>, StorageError> {
        // The lock keeps a truncation from removing the snapshot between the read and the write.
        let state = self.lock();
        if state.is_closed {
            return Ok(None);
        }
        let Some(written) = reconcile(&self.home, offset)? else {
            return Ok(None);
        };
        drop(state);

        snapshots::sync_file(&self.home, &written)?;
        self.home.sync_names()?;
        Ok(Some(written))
    }

    /// Does that for the first local segment, if there are remote records before it.
    pub(super) fn reconcile_first_snapshot(&self) {
        let offset = self.segments.load()[0].base_offset();
        if offset <= self.log_start_offset() {
            return;
        }

        match self.reconcile_snapshot(offset) {
            Ok(None) => {}
            // A log of an earlier release has no copy yet, so this may be no news.
            Ok(Some(written)) if written == path(&self.home, offset) => {
                tracing::info!(
                    "created {} as a copy of the producer snapshot",
                    written.display()
                )
            }
            Ok(Some(written)) => {
                tracing::warn!(
                    "{} was damaged or missing, and has been restored from its copy",
                    written.display()
                )
            }
            Err(error) => tracing::warn!("a producer snapshot may have no backup copy: {error}"),
        }
    }
}
