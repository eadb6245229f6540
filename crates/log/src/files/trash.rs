//! Keeps a segment that a log is about to lose, because it may be the last copy of some records.
//!
//! The segment gets a second name in a `-stray` folder beside the log, which only a person removes. Apache Kafka
//! opens such folders, so the files have an ending that it ignores.

use std::io::IoSlice;
use std::ops::Range;
use std::path::PathBuf;

use klamm_layout::names::{
    FileKind, FolderKind, KEPT_SUFFIX, file_name, folder_name, parse_folder_name,
};

use super::Home;
use crate::disk::{self, Access};
use crate::error::{KEEP_IN_TRASH, StorageError};

/// The file in a folder of the trash that says why its segments are there.
pub const REASON_FILE: &str = "reason.txt";

impl Home {
    /// Keeps the log files with these base offsets, which hold `offsets`. Returns their folder. `None` for a copy
    /// that is being moved, whose original has the records.
    ///
    /// The files must be replaced or removed afterwards, and not changed in place.
    pub(crate) fn keep_in_trash(
        &self,
        base_offsets: &[i64],
        offsets: &Range<i64>,
        reason: &str,
    ) -> Result<Option<PathBuf>, StorageError> {
        let own = self.path();
        let name = own.file_name().and_then(|name| name.to_str());
        let Some((partition, FolderKind::Current)) = name.and_then(parse_folder_name) else {
            return Ok(None);
        };

        // The name follows from the offsets, so that a truncation that is tried again keeps one folder.
        let unique = u128::from(offsets.start as u64) << 64 | u128::from(offsets.end as u64);
        let folder = own.with_file_name(folder_name(&partition, FolderKind::Stray, unique));
        // An error names this operation, from which a truncation knows that the log is still unchanged.
        self.on(KEEP_IN_TRASH, &folder, |disk| {
            disk.create_dir(&folder)?;
            for &base_offset in base_offsets {
                let name = file_name(base_offset, FileKind::Log);
                let kept = folder.join(format!("{name}{KEPT_SUFFIX}"));
                // An earlier attempt may have made the link.
                if disk.metadata(&kept).is_err() {
                    disk.link(&own.join(name), &kept)?;
                }
            }

            let note = disk.open(&folder.join(REASON_FILE), Access::Create)?;
            disk::write_all_at(&*note, &mut [IoSlice::new(reason.as_bytes())], 0)?;
            disk.sync_dir(&folder)?;
            // The sync of the log directory makes the new folder's name durable.
            disk.sync_dir(self.volume.path())
        })?;
        Ok(Some(folder))
    }
}
