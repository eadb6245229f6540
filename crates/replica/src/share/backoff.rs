//! Back-off: a record waits before its next delivery if it was released, its lock has expired, or its member has
//! lost its connection.
//!
//! The wait is in memory only. The share coordinator stores the record as available, so the stored state stays
//! Kafka's, and a new leader begins the wait again.
//!
//! A waiting record holds the start offset back for minutes while millions of later records finish. So with
//! back-off the limit counts unfinished records instead of the span of offsets, and finished records are merged,
//! both here and in the share coordinator. The state then grows with the unfinished records only. A dead letter
//! that is kept until it is written holds the start offset back too, so such a group counts in the same way.

use super::partition::SharePartition;
use super::record_state::RecordState;
use super::writes::StateBatch;

/// No new records are acquired while the state has this many runs.
const RUNS_MAX: usize = 10_000;
/// Nor while so many offsets are in flight, since the wire has 32 bits for the count of finished records.
const SPAN_MAX: i64 = 1 << 30;
/// With jitter, records that failed together come back in at most this many pieces. Each piece is a fetch that
/// carries whole batches of the log.
const JITTER_PIECES_MAX: i64 = 32;

/// How long records wait between two deliveries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    /// `klamm.share.retry.backoff.ms`: the wait after the first delivery.
    pub first_ms: i64,
    /// `klamm.share.retry.backoff.max.ms`: the longest wait.
    pub max_ms: i64,
    /// `klamm.share.retry.backoff.jitter.percent`: a wait is shorter by up to this share.
    pub jitter_percent: i64,
}

impl Backoff {
    /// Returns the wait after this many deliveries. A machine may not depend on `klamm-net`, whose `Backoff` all
    /// retries use.
    #[must_use]
    pub fn wait_ms(self, delivery_count: i16) -> i64 {
        let doublings = u32::try_from(delivery_count - 1).unwrap_or(0);
        self.first_ms
            .saturating_mul(2_i64.saturating_pow(doublings))
            .min(self.max_ms)
    }

    /// Returns the wait with its jitter. Machines get no random numbers, so the offset and the time stand in for one.
    fn jittered_ms(self, delivery_count: i16, offset: i64, now_ms: i64) -> i64 {
        let wait_ms = self.wait_ms(delivery_count);
        let range_ms = wait_ms.saturating_mul(self.jitter_percent) / 100;

        // The finalizer of SplitMix64, which gives neighbouring offsets unrelated numbers.
        let mut mixed = (offset as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ now_ms as u64;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^= mixed >> 31;

        wait_ms - (mixed % (range_ms as u64 + 1)) as i64
    }
}

/// Records that wait for their next delivery.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wait {
    /// The first offset.
    pub first_offset: i64,
    /// The last offset.
    pub last_offset: i64,
    /// When the records are delivered again.
    pub until_ms: i64,
}

impl SharePartition {
    /// Makes those of these records wait that have just become available again.
    pub(super) fn begin_waits(&mut self, changed: &[StateBatch], now_ms: i64) {
        let Some(backoff) = self.settings.backoff else {
            return;
        };
        let pieces_max = match backoff.jitter_percent {
            0 => 1,
            _ => JITTER_PIECES_MAX,
        };

        let failed = changed
            .iter()
            .filter(|batch| batch.state == RecordState::Available && batch.delivery_count > 0);
        for batch in failed {
            let piece_length = (batch.last_offset - batch.first_offset) / pieces_max + 1;
            for first in (batch.first_offset..=batch.last_offset).step_by(piece_length as usize) {
                let last = batch.last_offset.min(first + piece_length - 1);
                let wait_ms = backoff.jittered_ms(batch.delivery_count, first, now_ms);
                let until_ms = now_ms.saturating_add(wait_ms);

                for (_, run) in self.in_flight.isolate(first, last) {
                    run.waits_until_ms = Some(until_ms);
                }
                self.schedule(Some(until_ms));
            }
        }
    }

    /// Ends the waits of the records in this range, and returns how many did wait.
    pub fn end_waits(&mut self, first_offset: i64, last_offset: i64) -> i64 {
        let last_offset = last_offset.min(self.next_offset - 1);
        if last_offset < first_offset {
            return 0;
        }

        let mut count = 0;
        for (first, run) in self.in_flight.isolate(first_offset, last_offset) {
            if run.waits_until_ms.take().is_some() {
                count += run.last - first + 1;
            }
        }
        self.may_have_available = true;
        count
    }

    /// Returns the records that wait, in the order of their offsets.
    pub fn waits(&self) -> impl Iterator<Item = Wait> {
        self.in_flight.iter().filter_map(|(first_offset, run)| {
            Some(Wait {
                first_offset,
                last_offset: run.last,
                until_ms: run.waits_until_ms?,
            })
        })
    }

    /// Makes loaded records wait again. `known` are the [waits](Self::waits) that this leader had when it last
    /// dropped the same state; without them, each record that was delivered before waits from now on.
    pub fn resume_waits(&mut self, known: Option<&[Wait]>, now_ms: i64) {
        if self.settings.backoff.is_none() {
            return;
        }

        match known {
            None => {
                let runs = self.in_flight.iter();
                let loaded: Vec<_> = runs.map(|(first, run)| run.stored_as(first)).collect();
                self.begin_waits(&loaded, now_ms);
            }
            Some(waits) => {
                for wait in waits {
                    let runs = self.in_flight.isolate(wait.first_offset, wait.last_offset);
                    for (_, run) in runs.filter(|(_, run)| run.is_available()) {
                        run.waits_until_ms = Some(wait.until_ms);
                    }
                }
            }
        }

        self.schedule(self.waits().map(|wait| wait.until_ms).min());
    }

    /// Returns the last offset that a read from `fetch_offset` needs; `None` if it may go on to new records.
    ///
    /// A response has all batches between its first and its last record. Without this bound, one retry would
    /// bring along everything that has finished since its first delivery.
    #[must_use]
    pub fn last_offset_to_read(&self, fetch_offset: i64) -> Option<i64> {
        let reach = fetch_offset.saturating_add(self.settings.max_record_locks);
        if !self.counts_unfinished() || reach >= self.next_offset {
            return None;
        }

        let available = self
            .in_flight
            .within(fetch_offset, reach)
            .filter(|(_, _, run)| run.is_available());
        Some(available.last().map_or(fetch_offset, |(_, last, _)| last))
    }

    /// Returns whether the limit counts unfinished records, and not the span of their offsets as in Kafka.
    pub(super) fn counts_unfinished(&self) -> bool {
        self.settings.backoff.is_some() || self.settings.has_dead_letter_topic
    }

    /// Returns how many records that were never delivered may be acquired; it is not positive if none may.
    pub(super) fn room_for_new(&self) -> i64 {
        if !self.counts_unfinished() {
            return self.settings.max_record_locks - self.in_flight_count();
        }
        if self.in_flight.run_count() >= RUNS_MAX || self.in_flight_count() >= SPAN_MAX {
            return 0;
        }

        let unfinished = self
            .in_flight
            .iter()
            .filter(|(_, run)| !run.state.is_terminal());
        self.settings.max_record_locks
            - unfinished
                .map(|(first, run)| run.last - first + 1)
                .sum::<i64>()
    }

    /// Returns a change in a form that the share coordinator merges with its finished neighbours.
    ///
    /// The coordinator merges only adjacent batches of one state and delivery count, and a higher count or state
    /// overrides a lower one. So all finished records are stored as archived at the delivery limit. The batch
    /// also covers its finished neighbours, of which aborted and compacted records were never stored.
    pub(super) fn mergeable(&self, batch: StateBatch) -> StateBatch {
        if !self.counts_unfinished() || !batch.state.is_terminal() {
            return batch;
        }

        let before = self
            .in_flight
            .before(batch.first_offset)
            .filter(|(_, run)| run.is_finished());
        let after = self
            .in_flight
            .after(batch.last_offset)
            .filter(|run| run.is_finished());
        StateBatch {
            first_offset: before.map_or(batch.first_offset, |(first, _)| first),
            last_offset: after.map_or(batch.last_offset, |run| run.last),
            state: RecordState::Archived,
            delivery_count: batch.delivery_count.max(self.settings.delivery_count_limit),
        }
    }
}
