//! Keeps a producer's second batch from overtaking its refused first one.
//!
//! A log takes any sequence number from a producer that it does not know, since the producer's state may have expired
//! or its topic may be a new one of the same name. So if the first batch is refused, as by a broker that is just
//! becoming the leader, the second would be taken, and the retry of the first would fail for ever.
//!
//! Both batches come over one connection, which therefore remembers the refusal. A rule for all empty logs would also
//! refuse a producer that goes on in a topic that was created again, and that is fatal to librdkafka.

use std::collections::VecDeque;

use klamm_protocol::Uuid;
use parking_lot::Mutex;

use crate::limits::{REFUSED_FIRST_BATCH_MS, REFUSED_FIRST_BATCHES_MAX};

/// The batches that one epoch of a producer sends to one partition. A request names the topic by its name or its id.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Sequence {
    pub(crate) producer_id: i64,
    pub(crate) producer_epoch: i16,
    pub(crate) topic_name: String,
    pub(crate) topic_id: Uuid,
    pub(crate) partition_index: i32,
}

/// The sequences whose first batch was refused on one connection, with the time. The oldest comes first.
#[derive(Debug, Default)]
pub(crate) struct RefusedFirstBatches(Mutex<VecDeque<(Sequence, i64)>>);

impl RefusedFirstBatches {
    pub(crate) fn note(&self, sequence: Sequence, now_ms: i64) {
        let mut refused = self.0.lock();
        refused.retain(|(known, _)| *known != sequence);
        if refused.len() == REFUSED_FIRST_BATCHES_MAX {
            refused.pop_front();
        }
        refused.push_back((sequence, now_ms));
    }

    /// Whether the first batch of this sequence was refused lately. Most connections have no refusal, and do not call
    /// `sequence`.
    pub(crate) fn contains(&self, sequence: impl FnOnce() -> Sequence, now_ms: i64) -> bool {
        let mut refused = self.0.lock();
        while refused
            .front()
            .is_some_and(|(_, at_ms)| now_ms.abs_diff(*at_ms) > REFUSED_FIRST_BATCH_MS)
        {
            refused.pop_front();
        }
        if refused.is_empty() {
            return false;
        }

        let sequence = sequence();
        refused.iter().any(|(known, _)| *known == sequence)
    }
}
