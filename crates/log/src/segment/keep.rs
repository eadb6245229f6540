//! Keeps the damaged bytes of a segment in the trash, before a salvage replaces its file.

use std::ops::Range;

use klamm_layout::names::{FileKind, file_name};

use super::Survey;
use crate::error::{KEEP_IN_TRASH, StorageError};
use crate::files::PartitionDir;
use crate::files::trash::{Cut, CutCause};

impl Survey {
    /// Keeps the damaged bytes of the segment, from which an operator may get more than the checksums
    /// allow. Damage at the end of the file reaches up to `end_offset`.
    pub(crate) fn keep_damaged(
        &self,
        home: &PartitionDir,
        base_offset: i64,
        end_offset: i64,
        epoch_at: impl Fn(i64) -> Option<i32>,
        now_ms: i64,
    ) -> Result<(), StorageError> {
        let path = home.join(&file_name(base_offset, FileKind::Log));
        let size = match home.on(KEEP_IN_TRASH, &path, |disk| disk.metadata(&path)) {
            Err(error) if error.is_not_found() => return Ok(()),
            found => found?.size,
        };

        let mut first_bytes = Vec::new();
        let mut offsets: Option<Range<i64>> = None;
        for (number, run) in self.runs.iter().enumerate() {
            let (next_position, next_offset) = match self.runs.get(number + 1) {
                Some(next) => (next.bytes.start, next.offsets.start),
                None => (size, end_offset),
            };
            if run.bytes.end < next_position {
                first_bytes.push(run.bytes.end..next_position);
                let start = offsets.map_or(run.offsets.end, |offsets| offsets.start);
                // Bytes whose offsets are unknown count as one record.
                offsets = Some(start..next_offset.max(run.offsets.end.saturating_add(1)));
            }
        }
        let Some(offsets) = offsets else {
            return Ok(());
        };

        let cut = Cut {
            cause: CutCause::Damage {
                last_epoch: epoch_at(offsets.end - 1),
            },
            offsets,
            base_offsets: vec![base_offset],
            first_bytes,
        };
        let reason = self.runs.iter().find_map(|run| run.damage.as_deref());
        home.keep_in_trash(cut, reason.unwrap_or("they are damaged"), now_ms)
    }
}
