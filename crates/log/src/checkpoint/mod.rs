//! The small text files of a log directory and of a partition.
//!
//! Checkpoints are replaced in one step, so a reader sees the old or the new content; anything else is reported as
//! damage, with the line.

mod clean_shutdown;
mod meta_properties;
mod offsets;
mod partition_metadata;
pub(crate) mod summed;

use std::path::Path;

use klamm_layout::checkpoint::{CheckpointLine, parse, text};

pub use clean_shutdown::CleanShutdown;
pub use meta_properties::MetaProperties;
pub(crate) use offsets::{
    CLEANER_OFFSET_CHECKPOINT, LEGACY_ENTRY, LOG_START_OFFSET_CHECKPOINT, OWN_ENTRY, OffsetTable,
    RECOVERY_POINT_CHECKPOINT, REPLICATION_OFFSET_CHECKPOINT,
};
pub use offsets::{OffsetCheckpoint, read_offsets};
pub(crate) use partition_metadata::PARTITION_METADATA_FILE;
pub use partition_metadata::PartitionMetadata;

use crate::bounds::{CHECKPOINT_BYTES_MAX, UNREADABLE_ATTEMPTS};
use crate::disk::{self, Disk};
use crate::error::StorageError;

/// The entries of a checkpoint; `None` when there is no such file.
pub(crate) fn read<L: CheckpointLine>(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Option<Vec<L>>, StorageError> {
    let Some(text) = read_text(disk, path)? else {
        return Ok(None);
    };
    parse(&text)
        .map(Some)
        .map_err(|error| StorageError::damaged("read", path, error))
}

/// Replaces a checkpoint. With `sync` it is durable on return.
pub(crate) fn write<L: CheckpointLine>(
    disk: &dyn Disk,
    path: &Path,
    entries: &[L],
    sync: bool,
) -> Result<(), StorageError> {
    write_text(disk, path, &text(entries), sync)
}

/// A small text file; `None` when there is no such file.
fn read_text(disk: &dyn Disk, path: &Path) -> Result<Option<String>, StorageError> {
    match disk::read_file(disk, path, CHECKPOINT_BYTES_MAX) {
        Ok(bytes) => match String::from_utf8(bytes) {
            Ok(text) => Ok(Some(text)),
            Err(_) => Err(StorageError::damaged(
                "read",
                path,
                "the file is not valid text",
            )),
        },
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(e) => Err(StorageError::new("read", path, e)),
    }
}

/// As [`read_text`], for a file that a log can do without. A bad sector counts as damage to the file, and not as a
/// failure of the whole disk.
pub(crate) fn read_replaceable_text(
    disk: &dyn Disk,
    path: &Path,
) -> Result<Option<String>, StorageError> {
    let mut attempts = 1;
    loop {
        match read_text(disk, path) {
            Err(error) if error.may_be_bad_sector() && attempts < UNREADABLE_ATTEMPTS => {
                attempts += 1
            }
            Err(error) if error.may_be_bad_sector() => {
                return Err(StorageError::damaged(
                    "read",
                    path,
                    error.source.to_string(),
                ));
            }
            read => return read,
        }
    }
}

fn write_text(disk: &dyn Disk, path: &Path, text: &str, sync: bool) -> Result<(), StorageError> {
    disk::replace_file(disk, path, text.as_bytes(), sync)
        .map_err(|e| StorageError::new("write", path, e))
}

/// The value of `key` in lines of `key=value` or `key: value`.
fn property<'a>(text: &'a str, key: &str, separator: char) -> Option<&'a str> {
    text.lines()
        .filter(|line| !line.starts_with('#'))
        .find_map(|line| {
            let (name, value) = line.split_once(separator)?;
            (name.trim() == key).then_some(value.trim())
        })
}
