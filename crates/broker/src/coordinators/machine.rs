//! The contract of all coordinators: a deterministic machine for each partition of an internal topic.
//!
//! The [driver](super::driver) serialises a machine's inputs and carries its outputs out:
//! 1. it sends the answers of a [`Step`];
//! 2. it appends the step's write, and reports the outcome with [`Machine::appended`] or
//!    [`Machine::append_failed`] before any other input;
//! 3. it calls [`Machine::committed`] when the partition's high watermark passes new records;
//! 4. it calls [`Machine::on_timer`] at [`Machine::next_deadline_ms`].

use std::sync::Arc;

use klamm_coordinator::{Moment, RequestId};
use klamm_metadata::{MetadataDelta, MetadataImage};
use klamm_protocol::{DecodeError, EncodeError, ErrorCode, Uuid, Writer};
use klamm_records::{AcceptedBatch, BatchBuilder, Compression, NewRecord};

use crate::events::Event;
use crate::replicas::partition::TransactionRules;

/// Smaller batches are not compressed. Most hold a single commit, which a codec would only enlarge.
const COMPRESSED_BATCH_BYTES_MIN: usize = 1024;

/// Answers to requests, each with the request that it belongs to.
pub(crate) type Answers<M> = Vec<(RequestId, <M as Machine>::Response)>;

/// The effects of one input.
pub(crate) struct Step<'a, M: Machine> {
    /// May leave at once.
    pub(crate) answers: Answers<M>,
    /// To be appended to the machine's partition before its next input.
    pub(crate) write: Option<M::Write<'a>>,
}

/// The coordinator of one partition of an internal topic.
pub(crate) trait Machine: Sized + Send + 'static {
    /// The internal topic whose partitions the machines replay.
    const TOPIC: &'static str;
    type Settings: Clone + Send + Sync + 'static;
    type Response: Send + 'static;
    /// Records for one batch, and what happens when they are committed.
    type Write<'a>;

    /// A machine that coordinates nothing and refuses each request with NOT_COORDINATOR.
    fn inactive(settings: Self::Settings) -> Self;

    /// From now on records are replayed, and requests are refused with COORDINATOR_LOAD_IN_PROGRESS. This
    /// broker leads the partition in this epoch.
    fn start_loading(&mut self, leader_epoch: i32);

    /// True until [`Machine::finish_loading`].
    fn is_loading(&self) -> bool;

    /// Replays one record. `producer_id` is that of its batch where the batch is transactional, else −1.
    ///
    /// # Errors
    /// When the record cannot be read.
    fn replay(
        &mut self,
        record_offset: i64,
        producer_id: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), DecodeError>;

    /// Replays the marker that ends a producer's transaction.
    fn replay_marker(&mut self, _record_offset: i64, _producer_id: i64, _is_commit: bool) {}

    /// Everything below `end_offset` has been replayed and is committed: the machine coordinates from now on.
    fn finish_loading(&mut self, end_offset: i64, now: Moment);

    /// The batch that a write appends.
    ///
    /// # Errors
    /// When a record does not fit into its format.
    fn batch(
        write: &Self::Write<'_>,
        compression: Compression,
        now_ms: i64,
    ) -> Result<AcceptedBatch<'static>, EncodeError>;

    /// Returns the checks that the log applies to the batch if it is transactional.
    fn transaction_rules(_write: &Self::Write<'_>) -> TransactionRules {
        TransactionRules::default()
    }

    /// The write of the last step is in the log, its first record at `base_offset`.
    fn appended(&mut self, write: Self::Write<'_>, base_offset: i64, now: Moment);

    /// Returns the event of the write that was just appended, if it is one.
    fn take_event(&mut self) -> Option<Event> {
        None
    }

    /// The write of the last step could not be appended.
    fn append_failed(
        &mut self,
        write: Self::Write<'_>,
        error: ErrorCode,
        now: Moment,
    ) -> Answers<Self>;

    /// Everything below `end_offset` is committed.
    fn committed(&mut self, end_offset: i64, now: Moment) -> Answers<Self>;

    /// When [`Machine::on_timer`] is due, on the monotonic clock. `None` if nothing waits.
    fn next_deadline_ms(&self) -> Option<i64>;

    /// Does one thing that is due.
    fn on_timer(&mut self, now: Moment) -> Step<'static, Self>;

    /// Drops the state after this broker has lost the partition. Returns answers that send every
    /// waiting client to look for the new coordinator.
    fn unload(&mut self, now: Moment) -> Answers<Self>;

    /// The cluster's metadata is `image` now; `delta` lies between it and the image before. The first image
    /// comes with an empty delta.
    fn follow_metadata(&mut self, _image: &Arc<MetadataImage>, _delta: &MetadataDelta) {}

    /// Everything below this offset is committed and superseded, and may be deleted from the log. Where the
    /// topic is compacted instead, that is nothing.
    fn redundant_below(&self) -> i64 {
        0
    }

    /// Topics were deleted.
    fn topics_deleted(&mut self, _topics: &[(Uuid, &str)], _now: Moment) {}

    /// Panics if an invariant is broken. Returns about how many entries it has visited.
    fn check(&self) -> usize;
}

/// Adds a coordinator's record to a batch. `encode_value` returns false for a tombstone.
///
/// # Errors
/// Also for a string that Apache Kafka would not read, since that one record would keep it from loading the
/// partition. Tombstones pass, so that such a record from an earlier release can be removed.
pub(crate) fn append_record(
    builder: &mut BatchBuilder,
    now_ms: i64,
    encode_key: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    encode_value: impl FnOnce(&mut Writer) -> Result<bool, EncodeError>,
) -> Result<(), EncodeError> {
    let mut key = Writer::new();
    let mut value = Writer::new();
    encode_key(&mut key)?;
    let has_value = encode_value(&mut value)?;

    if has_value && (key.has_long_string() || value.has_long_string()) {
        let length = key.total_len() + value.total_len();
        return Err(EncodeError::TooLong {
            what: "a string in a record",
            length,
        });
    }

    let key = Some(key.as_bytes());
    let value = has_value.then_some(value.as_bytes());
    builder.append(&NewRecord {
        timestamp: now_ms,
        key,
        value,
        headers: &[],
    });
    Ok(())
}

/// Returns a coordinator's batch, compressed if it is large enough to gain from that.
pub(crate) fn finish_batch(
    builder: BatchBuilder,
    compression: Compression,
) -> AcceptedBatch<'static> {
    if builder.size() < COMPRESSED_BATCH_BYTES_MIN {
        return builder.finish();
    }
    builder.codec(compression).finish()
}

#[cfg(test)]
mod tests {
    use klamm_protocol::STRING_BYTES_MAX;

    use super::*;

    #[test]
    fn only_large_batches_are_compressed() {
        let size = |length: usize, compression| {
            let mut builder = BatchBuilder::new(0);
            let key = |key: &mut Writer| key.string(true, &"x".repeat(length));
            append_record(&mut builder, 0, key, |_| Ok(true)).unwrap();
            finish_batch(builder, compression).size()
        };
        assert!(size(30_000, Compression::None) > 30_000);
        for &compression in &Compression::ALL[1..] {
            assert_eq!(size(500, compression), size(500, Compression::None));
            assert!(size(30_000, compression) < 10_000);
        }
    }

    #[test]
    fn a_string_that_kafka_cannot_read_is_stored_only_in_a_tombstone() {
        let append = |length: usize, has_value: bool| {
            let key = |key: &mut Writer| key.string(true, &"x".repeat(length));
            append_record(&mut BatchBuilder::new(0), 0, key, |_| Ok(has_value)).is_ok()
        };
        assert!(append(STRING_BYTES_MAX, true));
        assert!(!append(STRING_BYTES_MAX + 1, true));
        assert!(append(STRING_BYTES_MAX + 1, false));
    }
}
