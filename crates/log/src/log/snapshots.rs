//! Which producer snapshots a partition has, and taking new ones.

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::path::{Path, PathBuf};

use super::{Segments, snapshot_copy};
use crate::bounds::SNAPSHOT_BYTES_MAX;
use crate::disk::{self, Access};
use crate::error::{SYNC, StorageError};
use crate::files::PartitionDir;
use crate::producers::{ProducerState, ProducerStates, read_snapshot, snapshot};
use klamm_layout::names::{FileKind, file_name};

#[derive(Debug, Default)]
pub(super) struct Snapshots {
    offsets: BTreeSet<i64>,
    /// The offset that the state was at when it was loaded or a snapshot taken: another one there would say
    /// the same.
    last_offset: i64,
    unsynced: BTreeSet<i64>,
}

impl Snapshots {
    pub(super) fn new(offsets: BTreeSet<i64>) -> Self {
        Self {
            offsets,
            ..Self::default()
        }
    }

    /// Counts the copies at segments' base offsets as snapshots, since their originals may be gone. Removes the other
    /// copies, which a crash or other software has left.
    pub(super) fn adopt_copies(
        &mut self,
        home: &PartitionDir,
        copies: &BTreeSet<i64>,
        segments: &Segments,
    ) -> Result<(), StorageError> {
        for &offset in copies {
            if segments
                .iter()
                .any(|segment| segment.base_offset() == offset)
            {
                self.offsets.insert(offset);
            } else {
                home.name_changed();
                snapshot_copy::remove(home, offset)?;
            }
        }
        Ok(())
    }

    /// Returns the offset of the newest snapshot in `above + 1..=up_to`.
    pub(super) fn latest_in(&self, above: i64, up_to: i64) -> Option<i64> {
        self.offsets
            .range(..=up_to)
            .next_back()
            .copied()
            .filter(|offset| *offset > above)
    }

    pub(super) fn offsets(&self) -> Vec<i64> {
        self.offsets.iter().copied().collect()
    }

    pub(super) fn set_last_offset(&mut self, offset: i64) {
        self.last_offset = offset;
    }

    /// Writes the state's snapshot, unless there is one at its offset.
    pub(super) fn take(
        &mut self,
        home: &PartitionDir,
        states: &ProducerStates,
    ) -> Result<(), StorageError> {
        let offset = states.end_offset();
        if offset <= self.last_offset || self.offsets.contains(&offset) {
            return Ok(());
        }
        self.write(home, states)
    }

    /// Writes the state's snapshot, which may be older than others.
    pub(super) fn write(
        &mut self,
        home: &PartitionDir,
        states: &ProducerStates,
    ) -> Result<(), StorageError> {
        let offset = states.end_offset();
        write_file(home, &path(home, offset), &snapshot::write(states))?;

        self.offsets.insert(offset);
        self.last_offset = self.last_offset.max(offset);
        self.unsynced.insert(offset);
        Ok(())
    }

    /// Marks the snapshots from `offset` on as unsynced. After an unclean stop they may be only in
    /// the page cache.
    pub(super) fn unsynced_from(&mut self, offset: i64) {
        self.unsynced.extend(self.offsets.range(offset..));
    }

    pub(super) fn has_unsynced(&self) -> bool {
        !self.unsynced.is_empty()
    }

    pub(super) fn take_unsynced(&mut self) -> BTreeSet<i64> {
        std::mem::take(&mut self.unsynced)
    }

    /// Removes the snapshots for which `wanted` says no.
    pub(super) fn retain(
        &mut self,
        home: &PartitionDir,
        wanted: impl Fn(i64) -> bool,
    ) -> Result<(), StorageError> {
        let unwanted: Vec<i64> = self
            .offsets
            .iter()
            .copied()
            .filter(|offset| !wanted(*offset))
            .collect();
        for offset in unwanted {
            self.remove(home, offset)?;
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, home: &PartitionDir, offset: i64) -> Result<(), StorageError> {
        self.offsets.remove(&offset);
        self.unsynced.remove(&offset);
        home.name_changed();
        snapshot_copy::remove(home, offset)?;
        home.remove_file(&file_name(offset, FileKind::Snapshot))
    }

    /// Of the snapshots that belong to no segment only the newest is of use, and only if it is beyond all
    /// segments' bases.
    pub(super) fn remove_strays(
        &mut self,
        home: &PartitionDir,
        base_offsets: &[i64],
    ) -> Result<(), StorageError> {
        let newest = self.offsets.last().copied();
        self.retain(home, |offset| {
            base_offsets.binary_search(&offset).is_ok() || Some(offset) == newest
        })
    }
}

/// The producers in a snapshot, or else in its copy; an error of damage if the bytes are not what was written.
pub(super) fn read(home: &PartitionDir, offset: i64) -> Result<Vec<ProducerState>, StorageError> {
    let (_, producers) = match read_file(home, &path(home, offset)) {
        Err(error) if error.unreadable_file().is_some() => {
            let copied = read_file(home, &snapshot_copy::path(home, offset));
            // A lack of descriptors must not pass for the loss of both files.
            copied.map_err(|other| if other.is_shortage() { other } else { error })?
        }
        read => read?,
    };
    Ok(producers)
}

/// Returns the bytes of a snapshot or of a copy, and the producers in them.
pub(super) fn read_file(
    home: &PartitionDir,
    path: &Path,
) -> Result<(Vec<u8>, Vec<ProducerState>), StorageError> {
    let bytes = home.on("read", path, |disk| {
        disk::read_file(disk, path, SNAPSHOT_BYTES_MAX)
    })?;
    let producers =
        read_snapshot(&bytes).map_err(|what| StorageError::damaged("read", path, what))?;
    Ok((bytes, producers))
}

pub(super) fn write_file(
    home: &PartitionDir,
    path: &Path,
    bytes: &[u8],
) -> Result<(), StorageError> {
    home.on("write", path, |disk| {
        let file = disk.open(path, Access::Create)?;
        // ext4 writes a truncated file to the device as soon as it is closed.
        if file.size()? > 0 {
            file.set_size(0)?;
        }
        // A full disk must not leave half a snapshot. If it stays all the same, the next start removes it.
        disk::write_all_at(&*file, &mut [IoSlice::new(bytes)], 0)
            .inspect_err(|_| drop(disk.remove(path)))
    })?;

    home.name_changed();
    Ok(())
}

pub(super) fn sync(home: &PartitionDir, offset: i64) -> Result<(), StorageError> {
    sync_file(home, &path(home, offset))
}

pub(super) fn sync_file(home: &PartitionDir, path: &Path) -> Result<(), StorageError> {
    match home.on(SYNC, path, |disk| {
        disk.open(path, Access::Write)?.sync_data()
    }) {
        Err(e) if e.is_not_found() => Ok(()),
        other => other,
    }
}

pub(super) fn path(home: &PartitionDir, offset: i64) -> PathBuf {
    home.join(&file_name(offset, FileKind::Snapshot))
}
