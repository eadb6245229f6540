//! The two files of a journal. They are filled with zeros once, so a sync has no length and no blocks to record.

use std::io::IoSlice;
use std::path::{Path, PathBuf};

use super::entry;
use crate::disk::{self, Access, Disk, File};
use crate::error::{SYNC, StorageError};

/// Zeros are written in pieces of this size.
const ZEROS_BYTES: u64 = 1 << 20;

/// Returns the file of a generation. Kafka refuses unknown folders in a log directory, and ignores files.
pub(super) fn path(directory: &Path, generation: u64) -> PathBuf {
    directory.join(format!(".klamm-journal-{}", generation % 2))
}

/// Removes both files. The older one goes first, since it may have entries that the newer one voids.
pub(super) fn remove(
    disk: &dyn Disk,
    directory: &Path,
    newest_generation: u64,
) -> Result<(), StorageError> {
    for path in [
        path(directory, newest_generation + 1),
        path(directory, newest_generation),
    ] {
        remove_one(disk, directory, &path)?;
    }
    Ok(())
}

/// Removes a file for good, if it exists.
pub(super) fn remove_one(
    disk: &dyn Disk,
    directory: &Path,
    path: &Path,
) -> Result<(), StorageError> {
    match disk
        .remove(path)
        .map_err(|e| StorageError::new("remove", path, e))
    {
        Err(error) if error.is_not_found() => return Ok(()),
        removed => removed?,
    }
    disk.sync_dir(directory)
        .map_err(|e| StorageError::new(SYNC, directory, e))
}

/// The open files, and the place of the next entry.
#[derive(Debug)]
pub(super) struct Files {
    directory: PathBuf,
    files: Vec<Box<dyn File>>,
    pub(super) generation: u64,
    pub(super) position: u64,
    /// The checksum of the entry before `position`.
    checksum: u32,
}

impl Files {
    pub(super) fn create(
        disk: &dyn Disk,
        directory: &Path,
        bytes: u64,
    ) -> Result<Self, StorageError> {
        let zeros = vec![0; bytes.min(ZEROS_BYTES) as usize];
        let create = |path: &Path| {
            let file = disk.open(path, Access::Create)?;
            for position in (0..bytes).step_by(zeros.len()) {
                disk::write_all_at(&*file, &mut [IoSlice::new(&zeros)], position)?;
            }
            file.sync_data().map(|()| file)
        };

        let mut files = Vec::new();
        for path in [path(directory, 0), path(directory, 1)] {
            files.push(create(&path).map_err(|e| StorageError::new("create", &path, e))?);
        }
        disk.sync_dir(directory)
            .map_err(|e| StorageError::new(SYNC, directory, e))?;

        Ok(Self {
            directory: directory.to_owned(),
            files,
            generation: 1,
            position: 0,
            checksum: 0,
        })
    }

    /// Goes on at the beginning of the other file.
    pub(super) fn begin_generation(&mut self) {
        self.generation += 1;
        self.position = 0;
        self.checksum = 0;
    }

    /// Makes these entries durable. After an error the next call writes at the same place.
    pub(super) fn append(&mut self, entries: &mut [u8]) -> Result<(), StorageError> {
        let checksum = entry::seal(entries, self.generation, self.checksum);
        let file = &*self.files[(self.generation % 2) as usize];
        let failed =
            |operation, e| StorageError::new(operation, &path(&self.directory, self.generation), e);

        disk::write_all_at(file, &mut [IoSlice::new(entries)], self.position)
            .map_err(|e| failed("write", e))?;
        file.sync_data().map_err(|e| failed(SYNC, e))?;

        self.position += entries.len() as u64;
        self.checksum = checksum;
        Ok(())
    }
}
