//! The order of a key's changes. Within a partition the later offset wins, and between partitions the later timestamp.
//!
//! A key has records in two partitions after its topic has gained some. So each row of an upsert is stored with the
//! timestamp and the partition of its record, in a column that is not in the table's schema.

use twox_hash::XxHash3_64;

use crate::format::row::{Cell, Fields};
use crate::format::schema::STAMP_ID;

const ORIGIN_BITS: u32 = 20;
const ORIGIN_MASK: i64 = (1 << ORIGIN_BITS) - 1;

/// A timestamp in milliseconds, followed by [`ORIGIN_BITS`] that stand for a partition of a topic. The default, which
/// the rows of other writers have, is older than any record.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Stamp(pub(super) i64);

/// The number of a topic's partition 0. Several topics may fill one table.
#[derive(Clone, Copy)]
pub(crate) struct Origin(i64);

impl Origin {
    pub(crate) fn of(topic: &str) -> Self {
        Self(XxHash3_64::oneshot(topic.as_bytes()) as i64 & ORIGIN_MASK)
    }

    /// Timestamps beyond the year 2248 are all the same.
    pub(crate) fn stamp(self, partition: i32, timestamp_ms: Option<i64>) -> Stamp {
        let time_ms = timestamp_ms.unwrap_or(0).clamp(0, i64::MAX >> ORIGIN_BITS);
        Stamp((time_ms << ORIGIN_BITS) | ((self.0 + i64::from(partition)) & ORIGIN_MASK))
    }
}

impl Stamp {
    /// Whether `next`, a change that is read after this one, is the older of the two.
    pub(super) fn outdates(self, next: Self) -> bool {
        self.0 & ORIGIN_MASK != next.0 & ORIGIN_MASK
            && self.0 >> ORIGIN_BITS > next.0 >> ORIGIN_BITS
    }

    /// Returns the stamp that a key has after this change. A key's time never goes back, even if that of its
    /// partition does, so the greatest of its stamps is its latest.
    pub(super) fn after(self, earlier: Self) -> Self {
        Self((self.0.max(earlier.0) & !ORIGIN_MASK) | (self.0 & ORIGIN_MASK))
    }

    /// Ends a row of a batch.
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        Cell::Long(self.0).write_field(STAMP_ID, out);
    }

    /// Returns the stamp of a row of a batch, which is its last field.
    pub(super) fn at_end(row: &[u8]) -> Self {
        Self(i64::from_le_bytes(
            *row.last_chunk()
                .expect("each row of upserts ends with its stamp"),
        ))
    }

    pub(super) fn put_at_end(self, row: &mut [u8]) {
        *row.last_chunk_mut()
            .expect("each row of upserts ends with its stamp") = self.0.to_le_bytes();
    }

    /// Returns the stamp of a row that was read from a file.
    pub(super) fn stored(row: &[u8]) -> Self {
        if let Cell::Long(number) = Fields(row).get(STAMP_ID) {
            Self(number)
        } else {
            Self::default()
        }
    }
}
