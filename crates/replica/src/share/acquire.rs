//! Acquires records for a member, among the batches that were read from the log.
//!
//! Records in flight are kept as *runs*: consecutive offsets with one state. `isolate` splits the runs at the bounds of
//! a range, and returns those inside.

use std::sync::Arc;

use super::aborted::LogBatch;
use super::in_flight::{Holder, Run};
use super::partition::SharePartition;
use super::record_state::RecordState;

/// From this delivery on, at the earliest, records are delivered in ever smaller numbers, so that one
/// that makes its consumers fail does not take the others with it.
const CAREFUL_DELIVERY_MIN: i16 = 2;

/// How strictly the limit on the number of records applies (KIP-1206).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcquireMode {
    /// Whole batches of the log, even if there are more records in the last one.
    BatchOptimized,
    /// Not a record more than asked for.
    RecordLimit,
}

/// A member's request to acquire records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acquisition<'m> {
    /// The member.
    pub member_id: &'m str,
    /// How `records_max` is meant.
    pub mode: AcquireMode,
    /// After how many records a new range begins.
    pub batch_size: i64,
    /// How many records the member wants.
    pub records_max: i64,
}

/// The batches that were read from the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchedBatches<'b> {
    /// The offset from which on the log was read.
    pub fetch_offset: i64,
    /// The batches, in the order of the log.
    pub batches: &'b [LogBatch],
}

/// Records that a member has acquired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcquiredRecords {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// How often they have been delivered, with this time.
    pub delivery_count: i16,
}

/// An acquisition in progress.
struct PendingAcquisition<'a> {
    acquisition: &'a Acquisition<'a>,
    batches: &'a [LogBatch],
    holder: Holder,
    /// The last offset that may be acquired.
    last: i64,
    /// How many records may still be acquired.
    room: i64,
    acquired: Vec<AcquiredRecords>,
}

impl SharePartition {
    /// Acquires records for a member among the batches that were read. Records of aborted
    /// transactions are archived, and not acquired.
    pub fn acquire(
        &mut self,
        acquisition: &Acquisition<'_>,
        fetched: FetchedBatches<'_>,
        now_ms: i64,
    ) -> Vec<AcquiredRecords> {
        let (Some(first), Some(last)) = (fetched.batches.first(), fetched.batches.last()) else {
            return Vec::new();
        };
        let Some((room, last)) = self.room(
            acquisition.records_max,
            fetched.fetch_offset,
            last.last_offset,
        ) else {
            return Vec::new();
        };
        self.finish_compacted(fetched.fetch_offset, first.base_offset);

        let lock_deadline_ms = now_ms + self.settings.record_lock_duration_ms;
        let member_id: Arc<str> = acquisition.member_id.into();
        let mut taking = PendingAcquisition {
            acquisition,
            batches: fetched.batches,
            holder: Holder {
                member_id,
                lock_deadline_ms,
            },
            last,
            room,
            acquired: Vec::new(),
        };
        if self.take_available(&mut taking, first.base_offset) {
            self.take_new(&mut taking);
        }

        // The timer must fire when the new locks expire.
        if !taking.acquired.is_empty() {
            self.schedule(Some(lock_deadline_ms));
        }
        let acquired = self.finish_aborted(taking.acquired, fetched.batches);
        // The start offset can pass the compacted and aborted records that were just archived.
        self.advance_start();
        acquired
    }

    /// Returns how many records may be acquired, and up to which offset. If too many are in flight,
    /// only records that were delivered before may be.
    fn room(&self, records_max: i64, fetch_offset: i64, last: i64) -> Option<(i64, i64)> {
        let room = records_max.min(self.room_for_new());
        if records_max <= 0 || last < self.start_offset {
            None
        } else if room > 0 {
            Some((room, last))
        } else if fetch_offset < self.next_offset {
            Some((
                records_max.min(self.next_offset - fetch_offset),
                last.min(self.next_offset - 1),
            ))
        } else {
            None
        }
    }

    /// Archives the available records between the fetch offset and the first batch, which the log
    /// no longer has.
    fn finish_compacted(&mut self, fetch_offset: i64, base_offset: i64) {
        if fetch_offset < base_offset {
            let is_gone = |run: &Run| run.is_available();
            self.finish(fetch_offset, base_offset - 1, is_gone);
        }
    }

    /// Acquires records that were delivered before and released. Returns false if no new records
    /// may follow them.
    fn take_available(&mut self, taking: &mut PendingAcquisition<'_>, from: i64) -> bool {
        let careful = self.careful_delivery();
        let limit = self.settings.delivery_count_limit;
        let mut at = from.max(self.start_offset);
        while taking.room > 0 && at <= taking.last {
            let available = self
                .in_flight
                .within(at, taking.last)
                .find(|(_, _, run)| run.is_available());
            let available = available
                .map(|(first, last, run)| (first, last, run.delivery_count, run.acquired_with));
            let Some((first, last, count, acquired_with)) = available else {
                break;
            };

            // Records that have failed often are delivered apart from others. Their number halves
            // with each delivery, and the last delivery has a single record.
            let is_careful = count >= careful;
            if is_careful && !taking.acquired.is_empty() {
                return false;
            }
            let length_max = if !is_careful {
                i64::MAX
            } else if count == limit - 1 {
                1
            } else {
                // `acquired_with` is the number of records that were acquired together at first.
                (acquired_with >> (count - careful + 1)).max(1)
            };

            let end = taking
                .end(first, last)
                .min(first.saturating_add(length_max - 1));
            for (_, run) in self.in_flight.isolate(first, end) {
                run.state = RecordState::Acquired;
                run.delivery_count += 1;
                run.holder = Some(taking.holder.clone());
            }
            taking.push(first, end, count + 1);

            if is_careful {
                return false;
            }
            at = end + 1;
        }
        true
    }

    /// The number of deliveries after which a record is delivered with few others.
    fn careful_delivery(&self) -> i16 {
        let limit = self.settings.delivery_count_limit;
        CAREFUL_DELIVERY_MIN.max(limit / 2 + limit % 2)
    }

    /// Acquires records that were never delivered.
    fn take_new(&mut self, taking: &mut PendingAcquisition<'_>) {
        let Some(batch) = taking
            .batches
            .iter()
            .find(|batch| batch.last_offset >= self.next_offset)
        else {
            return;
        };
        let first = batch.base_offset.max(self.next_offset);
        if taking.room <= 0 || first > taking.last {
            return;
        }

        if self.in_flight.is_empty() {
            self.start_offset = first;
        }
        let last = taking.end(first, taking.last);
        for (first, last) in taking.ranges(first, last) {
            let mut run = Run::free(first, last, RecordState::Acquired, 1);
            run.holder = Some(taking.holder.clone());
            self.in_flight.insert(first, run);
            taking.acquired.push(AcquiredRecords {
                first_offset: first,
                last_offset: last,
                delivery_count: 1,
            });
        }
        self.next_offset = last + 1;
    }

    /// Archives the acquired records of aborted transactions, and returns the rest.
    fn finish_aborted(
        &mut self,
        acquired: Vec<AcquiredRecords>,
        batches: &[LogBatch],
    ) -> Vec<AcquiredRecords> {
        let aborted: Vec<_> = batches.iter().filter(|batch| batch.is_aborted).collect();
        if aborted.is_empty() {
            return acquired;
        }

        let mut kept = Vec::new();
        for mut range in acquired {
            for batch in &aborted {
                let first = batch.base_offset.max(range.first_offset);
                let last = batch.last_offset.min(range.last_offset);
                if first > last {
                    continue;
                }

                self.finish(first, last, Run::is_acquired);
                if range.first_offset < first {
                    kept.push(AcquiredRecords {
                        last_offset: first - 1,
                        ..range
                    });
                }
                range.first_offset = last + 1;
            }
            if range.first_offset <= range.last_offset {
                kept.push(range);
            }
        }
        kept
    }

    /// Archives records without a write to the share coordinator. A leader that loads the state
    /// comes to the same result.
    fn finish(&mut self, first: i64, last: i64, which: impl Fn(&Run) -> bool) {
        let mut count = 0;
        for (first, run) in self
            .in_flight
            .isolate(first, last)
            .filter(|(_, run)| which(run))
        {
            run.state = RecordState::Archived;
            run.holder = None;
            count += run.last - first + 1;
        }
        self.delivery_complete_count += count as i32;
    }
}

impl PendingAcquisition<'_> {
    /// The last offset to acquire of `first..=last` within the room that is left.
    fn end(&self, first: i64, last: i64) -> i64 {
        if last - first < self.room {
            return last;
        }

        let end = first + self.room - 1;
        match self.acquisition.mode {
            AcquireMode::RecordLimit => end,
            AcquireMode::BatchOptimized => {
                let mut batches = self.batches.iter();
                let batch =
                    batches.find(|batch| (batch.base_offset..=batch.last_offset).contains(&end));
                batch.map_or(end, |batch| batch.last_offset).min(last)
            }
        }
    }

    /// Splits new records where batches of the log begin, into ranges of at least `batch_size`.
    fn ranges(&self, first: i64, last: i64) -> Vec<(i64, i64)> {
        let mut ranges = Vec::new();
        let mut from = first;
        let starts = self
            .batches
            .iter()
            .map(|batch| batch.base_offset)
            .filter(|base| *base <= last);

        if self.acquisition.mode == AcquireMode::BatchOptimized
            && last - first >= self.acquisition.batch_size
        {
            for base in starts {
                if base - from >= self.acquisition.batch_size.max(1) {
                    ranges.push((from, base - 1));
                    from = base;
                }
            }
        }
        ranges.push((from, last));
        ranges
    }

    /// Notes records that were delivered before, in one range with those before them if they are alike.
    fn push(&mut self, first_offset: i64, last_offset: i64, delivery_count: i16) {
        self.room -= last_offset - first_offset + 1;
        match self.acquired.last_mut() {
            Some(range)
                if range.last_offset + 1 == first_offset
                    && range.delivery_count == delivery_count =>
            {
                range.last_offset = last_offset;
            }
            _ => self.acquired.push(AcquiredRecords {
                first_offset,
                last_offset,
                delivery_count,
            }),
        }
    }
}
