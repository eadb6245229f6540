//! Room on a disk that is full.
//!
//! A node writes a little when it starts, and only a running node can delete what fills its disk.
//! The expiring folders in the trash are removed first. Indexes come next, since they are all that
//! a log can spare. The first start with enough room rebuilds them, and until then reads take
//! longer.

use std::path::Path;

use klamm_layout::names::{
    FileKind, FolderKind, TopicPartition, file_name, parse_file_name, parse_folder_name,
};

use super::folders::remove_folder;
use super::trash::expiry::Expiry;
use super::{Directories, LogDirectory};
use crate::error::StorageError;
use crate::volume::has_room;

impl Directories {
    /// Removes expiring folders and indexes where a disk is full, until there is room for a start. To be
    /// called before any log is opened; that of `except` keeps its own.
    pub fn make_room(&self, except: &TopicPartition) {
        for directory in self
            .online()
            .filter(|directory| !has_room(&*self.disk, directory.path()))
        {
            let path = directory.path().display();
            let folders = self.remove_expiring_folders(directory);
            if folders > 0 {
                tracing::warn!(
                    "the disk of {path} is full: removed {folders} deleted or moved replicas from the trash early"
                );
            }
            if has_room(&*self.disk, directory.path()) {
                continue;
            }

            match self.remove_indexes(directory, except) {
                Ok(0) => {
                    tracing::warn!(
                        "the disk of {path} is full, and there are no index files that could be removed to \
                        free space"
                    )
                }
                Ok(count) => tracing::warn!(
                    "the disk of {path} is full: removed {count} indexes so that the node can start. Reads are \
                     slower until a restart finds enough space to rebuild them"
                ),
                Err(error) => {
                    tracing::warn!("cannot free space on the full disk of {path}: {error}")
                }
            }
        }
    }

    /// Returns how many were removed.
    fn remove_expiring_folders(&self, directory: &LogDirectory) -> usize {
        let mut names = directory.folders(&*self.disk).unwrap_or_default();
        names.retain(|name| matches!(parse_folder_name(name), Some((_, FolderKind::Deleted))));
        names.sort_by_key(|name| Expiry::of_folder(name).expires_ms);

        let mut removed = 0;
        for name in &names {
            if has_room(&*self.disk, directory.path()) {
                break;
            }
            if remove_folder(&*self.disk, &directory.path().join(name)).is_ok() {
                removed += 1;
            }
        }
        removed
    }

    /// Removes the indexes of closed segments until the disk has room. Returns the number of files removed.
    fn remove_indexes(
        &self,
        directory: &LogDirectory,
        except: &TopicPartition,
    ) -> Result<usize, StorageError> {
        let mut count = 0;
        for name in directory.folders(&*self.disk)? {
            let is_current = parse_folder_name(&name).is_some_and(|(partition, kind)| {
                kind == FolderKind::Current && partition != *except
            });
            if !is_current {
                continue;
            }

            let dir = directory.path().join(name);
            for base_offset in self.finished_segments(&dir)? {
                if has_room(&*self.disk, directory.path()) {
                    return Ok(count);
                }

                // The offset index goes first, because its absence makes a start rebuild both.
                for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
                    let path = dir.join(file_name(base_offset, kind));
                    // An earlier start may have removed it already.
                    if self.disk.remove(&path).is_ok() {
                        count += 1;
                    }
                }
            }
        }
        Ok(count)
    }

    /// The base offsets of all segments but the last.
    fn finished_segments(&self, dir: &Path) -> Result<Vec<i64>, StorageError> {
        let entries = self
            .disk
            .list(dir)
            .map_err(|e| StorageError::new("list", dir, e))?;

        let logs = entries
            .iter()
            .filter_map(|entry| match parse_file_name(&entry.name)? {
                (base_offset, FileKind::Log, "") => Some(base_offset),
                _ => None,
            });
        let mut logs: Vec<i64> = logs.collect();
        logs.sort_unstable();
        logs.pop();
        Ok(logs)
    }
}
