//! The age of the first record at or after an offset.
//!
//! The record is fetched, because no request returns the timestamp of an offset. That needs the
//! right to read the topic, and the age is only as accurate as the record's timestamp.

use futures_util::future::BoxFuture;
use klamm_client::unstable::{AbortedRun, Fetch, FetchFrom, fetch_one};
use klamm_client::{Admin, IsolationLevel, OffsetSpec, Topic, TopicPartition};
use klamm_protocol::ErrorCode;
use klamm_records::{AnyBatch, DecompressLimits, any_batches};

use crate::offsets;

/// The fetches for one partition. More than one is needed only behind markers and deleted records.
const FETCHES_MAX: usize = 8;
/// A broker sends the first batch whole, however large it is.
const FETCH_BYTES: i32 = 4096;
/// Aborted records are skipped in larger steps.
const TRANSACTIONS_BYTES: i32 = 256 << 10;
const FETCH_WAIT_MS: i32 = 500;
/// With this epoch, the leader does not compare the fetch's epoch with its own.
const ANY_LEADER_EPOCH: i32 = -1;
const DECOMPRESSED: DecompressLimits = DecompressLimits {
    record_bytes_max: 8 << 20,
    batch_bytes_max: 8 << 20,
};

/// Returns the age of the first record from `offset` on; `None` if it cannot be read.
/// It is 0 if no record is left below `end`.
#[inline(never)]
pub fn age_ms<'a>(
    admin: &'a Admin,
    topic: &'a Topic,
    partition: &'a TopicPartition,
    mut offset: i64,
    end: i64,
    now_ms: i64,
) -> BoxFuture<'a, Option<i64>> {
    Box::pin(async move {
        let leader = topic
            .partitions
            .iter()
            .find(|found| found.index == partition.partition)?
            .leader?;
        let connection = admin.connection(Some(leader)).await.ok()?;

        for _ in 0..FETCHES_MAX {
            if offset >= end {
                return Some(0);
            }
            let from = FetchFrom {
                name: partition,
                topic_id: topic.id,
                leader_epoch: ANY_LEADER_EPOCH,
                offset,
            };
            let fetched = fetch_one(&connection, from, FETCH_BYTES, FETCH_WAIT_MS)
                .await
                .ok()?;

            if matches!(fetched, Err(ErrorCode::OFFSET_OUT_OF_RANGE)) {
                // The offset is no longer in the log, so the search resumes at the log start offset.
                let spec = OffsetSpec::Earliest;
                let isolation = IsolationLevel::ReadUncommitted;
                let starts =
                    offsets::look_up(admin, std::slice::from_ref(partition), spec, isolation)
                        .await
                        .ok()?;
                offset = *starts.get(partition)?;
                continue;
            }

            let mut bytes = fetched.ok()?.bytes;
            let mut aborted = Vec::new();
            // No consumer commits past aborted records, so they would look like a lag that never ends.
            // Only a fetch of committed records names the aborted transactions, so it is repeated as one.
            if klamm_records::batches(&bytes)
                .flatten()
                .any(|batch| batch.header().attributes.is_transactional())
            {
                let committed = Fetch {
                    is_committed_only: true,
                    ..Fetch::new(vec![from], TRANSACTIONS_BYTES, /* max_wait_ms */ 0)
                };
                let mut fetched = committed
                    .send(&connection, /* buffer */ Vec::new())
                    .await
                    .ok()?;
                // An open transaction gives no batches here. The first answer is then kept, so its
                // records count as lag.
                if let Some(answer) = fetched
                    .partitions
                    .pop()
                    .filter(|answer| !answer.batches.is_empty())
                {
                    bytes = fetched.batches(&answer).to_vec();
                    aborted = answer.aborted;
                }
            }

            if let Some(timestamp) = first_timestamp(&bytes, aborted, &mut offset) {
                return (timestamp >= 0).then(|| now_ms.saturating_sub(timestamp).max(0));
            }
        }
        None
    })
}

/// Returns the timestamp of the first record from `offset` on that is not aborted. Without one,
/// `offset` moves past the batches.
fn first_timestamp(bytes: &[u8], mut aborted: Vec<AbortedRun>, offset: &mut i64) -> Option<i64> {
    for batch in any_batches(bytes).map_while(Result::ok) {
        // The older formats have no transactions.
        let header = if let AnyBatch::V2(batch) = &batch {
            Some(*batch.header())
        } else {
            None
        };
        let is_marker = header.is_some_and(|header| header.attributes.is_control());
        // A run is an aborted transaction: its producer's batches from `first_offset` up to the next marker.
        let is_in = |run: &AbortedRun| {
            header.is_some_and(|header| {
                header.attributes.is_transactional()
                    && header.producer_id == run.producer_id
                    && run.first_offset <= header.base_offset
            })
        };
        let is_skipped = is_marker || aborted.iter().any(is_in);
        // A marker ends its producer's aborted transaction.
        aborted.retain(|run| !is_marker || !is_in(run));

        let found = || {
            let mut records = batch.records(DECOMPRESSED)?;
            while let Some(record) = records.next_record()? {
                if record.offset >= *offset {
                    return Ok(Some(record.timestamp));
                }
            }
            Ok::<_, klamm_records::RecordError>(None)
        };
        // A batch that is too large to unpack counts with its newest record.
        if !is_skipped && let Some(timestamp) = found().unwrap_or(Some(batch.max_timestamp())) {
            return Some(timestamp);
        }
        *offset = batch.last_offset().saturating_add(1).max(*offset);
    }
    None
}

#[cfg(test)]
mod tests {
    use klamm_records::{BatchBuilder, EndTxnMarker, NewRecord};

    use super::*;

    #[test]
    fn the_first_unread_record_counts_and_a_marker_does_not() {
        let mut builder = BatchBuilder::new(10);
        for timestamp in [100, 200, 300] {
            builder.append(&NewRecord {
                timestamp,
                ..Default::default()
            });
        }
        let mut marker = EndTxnMarker {
            committed: true,
            coordinator_epoch: 0,
        }
        .to_batch(1, 0, 400);
        marker.stamp(13, 0);
        let bytes = [builder.build(), marker.into_bytes()].concat();
        for (from, expected) in [(5, (Some(100), 5)), (11, (Some(200), 11)), (13, (None, 14))] {
            let mut offset = from;
            assert_eq!(
                (first_timestamp(&bytes, Vec::new(), &mut offset), offset),
                expected
            );
        }
    }
}
