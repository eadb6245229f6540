//! Keeps an idempotent producer's later batches from passing one that was put off.
//!
//! A log takes any sequence number from a producer that it does not know yet. So if the first batch has to be
//! sent again because the registry was away, the second could be appended before it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_protocol::Uuid;
use klamm_records::BatchHeader;
use parking_lot::Mutex;

use crate::limits::{SCHEMA_GAP_AGE_MAX_MS, SCHEMA_GAPS_MAX};

/// A partition, and a producer's id and epoch.
type Writer = ((Uuid, i32), i64, i16);

#[derive(Default)]
pub(super) struct Gaps {
    /// The sequence number of the first batch that was put off, and when that last happened.
    first: Mutex<HashMap<Writer, (i32, i64)>>,
    /// Spares other batches the lock.
    has_any: AtomicBool,
}

impl Gaps {
    /// Notes whether a batch is put off. Returns whether it comes behind one that was.
    pub(super) fn is_behind(
        &self,
        partition: (Uuid, i32),
        header: &BatchHeader,
        is_put_off: bool,
        now_ms: impl Fn() -> i64,
    ) -> bool {
        if !header.has_producer_id() || !(is_put_off || self.has_any.load(Ordering::Relaxed)) {
            return false;
        }

        let mut first = self.first.lock();
        let now_ms = now_ms();
        first.retain(|_, (_, at_ms)| now_ms - *at_ms < SCHEMA_GAP_AGE_MAX_MS);

        let writer = (partition, header.producer_id, header.producer_epoch);
        let is_behind = first
            .get(&writer)
            .is_some_and(|(sequence, _)| header.base_sequence > *sequence);
        if !is_behind {
            first.remove(&writer);
            if is_put_off && first.len() < SCHEMA_GAPS_MAX {
                first.insert(writer, (header.base_sequence, now_ms));
            }
        }
        self.has_any.store(!first.is_empty(), Ordering::Relaxed);
        is_behind
    }
}
