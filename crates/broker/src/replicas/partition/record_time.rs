//! Finds the time of the first record that waits for a consumer, from which its lag in seconds follows.

use klamm_log::disk::read_exact_at;
use klamm_records::BatchHeader;

use super::Partition;

/// Transaction markers in a row that are skipped. No consumer commits behind the last ones.
const MARKERS_MAX: usize = 16;

impl Partition {
    /// Returns the offset and the latest timestamp of the first batch of records from `offset` on that is
    /// committed and on this disk; both −1 if there is none. `None` if the log cannot be read. Waits for the disk.
    pub(crate) fn first_waiting_batch(&self, offset: i64) -> Option<(i64, i64)> {
        let log = self.log();
        let end_offset = log.high_watermark();
        let mut offset = offset
            .max(log.local_log_start_offset())
            .max(log.log_start_offset());

        for _ in 0..MARKERS_MAX {
            if offset >= end_offset {
                break;
            }
            let Some(data) = log
                .read(offset, end_offset, 1, /* min_one_batch */ true, None)
                .ok()?
                .data
            else {
                break;
            };
            let mut bytes = [0; BatchHeader::SIZE];
            read_exact_at(&*data.file, &mut bytes, data.position).ok()?;
            let header = BatchHeader::parse(&bytes).ok()?;
            if !header.attributes.is_control() {
                return Some((header.base_offset, header.max_timestamp));
            }
            offset = header.base_offset + i64::from(header.last_offset_delta) + 1;
        }
        Some((-1, -1))
    }
}
