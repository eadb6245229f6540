//! Finds batches, aborted transactions and timestamps in the remote part of a log.
//!
//! An offset that no segment holds is an error. A reader is never moved past it silently.
//!
//! The catalog lists the remote segments. A span is a range of offsets with the segment to read them from. The lineage
//! is this replica's leader epochs, which leave out the segments of another history. A block is the piece of an object
//! that is fetched and cached at once.

use std::io;
use std::ops::Range;
use std::time::Duration;

use klamm_layout::names::RemoteFile;
use klamm_log::remote::{BatchSearch, Block, RemoteBatches, SegmentReader, blocks};
use klamm_log::{AbortedTransaction, RecordPosition};
use klamm_protocol::ErrorCode;
use klamm_replica::tier::{Lineage, RemoteLog, Span};
use tokio::time::{sleep, timeout};

use super::{Tier, TierError, epochs_of, id_of};
use crate::environment::Help;
use crate::limits::{TIER_READ_AHEAD_BLOCKS, TIER_RETRY_MS};
use crate::replicas::partition::Partition;

impl Tier {
    /// Returns the first batches within `offsets`, and the blocks that a reader needs next. If the store has no
    /// such batch, returns the offset up to which it has none: compaction may have left gaps.
    pub(super) async fn batches(
        &self,
        partition: &Partition,
        mut offsets: Range<i64>,
        bytes_max: u64,
    ) -> Result<Result<(RemoteBatches, Vec<Block>), i64>, TierError> {
        while let Some(span) = self
            .next_span(partition, offsets.start, |span| {
                span.offsets.start < offsets.end
            })
            .await?
        {
            let objects = self.objects(partition, &span.segment);
            let end = span.offsets.end.min(offsets.end);
            let mut reader = SegmentReader::new(&objects, &self.state.cache);
            if let Some(batches) = reader.batches(offsets.start..end, bytes_max).await? {
                // The read-ahead goes on into the next segment if the reader will need that from its first byte.
                let next = self.look(partition, |remote, lineage| {
                    remote.spans(end, lineage).next()
                });
                let next = next.filter(|next| {
                    next.segment.offsets.start == end && partition.log().is_remote(end)
                });
                let next = next.map(|next| self.objects(partition, &next.segment));

                let ahead = blocks(&objects, RemoteFile::Log, batches.end_position);
                let ahead = ahead.chain(
                    next.iter()
                        .flat_map(|next| blocks(next, RemoteFile::Log, /* position */ 0)),
                );
                return Ok(Ok((
                    batches,
                    ahead
                        .take(TIER_READ_AHEAD_BLOCKS)
                        .map(|(_, block)| block)
                        .collect(),
                )));
            }
            offsets.start = end;
        }
        Ok(Err(offsets.start))
    }

    /// Returns the aborted transactions with records within `offsets`. Their markers may be in any later segment
    /// of either tier. The local ones are read first: a segment that is evicted meanwhile is then read twice.
    pub(super) async fn aborted(
        &self,
        partition: &Partition,
        offsets: Range<i64>,
    ) -> Result<Vec<AbortedTransaction>, TierError> {
        let log = partition.log().clone();
        let Range { mut start, end } = offsets;
        let mut found = self
            .on_disk(move || log.reader().aborted_transactions(start, end))
            .await??;

        while let Some(span) = self
            .next_span(partition, start, |span| span.segment.has_aborts())
            .await?
        {
            start = span.offsets.end;
            let objects = self.objects(partition, &span.segment);
            let mut reader = SegmentReader::new(&objects, &self.state.cache);
            // This adds the transactions that began below `end` and have their markers in the span. It breaks once the
            // last stable offset has reached `end`, since no later segment can have another.
            if reader
                .collect_aborted(span.offsets, end, &mut found)
                .await?
                .is_break()
            {
                break;
            }
        }

        // The last offset is that of the marker, and so identifies a transaction that both tiers have.
        found.sort_by_key(|aborted| aborted.last_offset);
        found.dedup_by_key(|aborted| aborted.last_offset);
        Ok(found)
    }

    /// Returns the first record of both tiers whose timestamp is at least `timestamp`.
    pub(crate) async fn offset_for_timestamp(
        &self,
        partition: &Partition,
        timestamp: i64,
    ) -> Result<Option<RecordPosition>, TierError> {
        // The local log is searched first, so that a segment that is evicted meanwhile is not missed. A remote match
        // has the lower offset, and wins.
        let log = partition.log().clone();
        let local = self
            .on_disk(move || log.reader().offset_for_timestamp(timestamp))
            .await??;

        let mut offset = partition.log_start_offset();
        while let Some(span) = self
            .next_span(partition, offset, |span| {
                span.segment.max_timestamp >= timestamp
            })
            .await?
        {
            let _slot = self.state.reads.take().await;
            let objects = self.objects(partition, &span.segment);
            let found = SegmentReader::new(&objects, &self.state.cache)
                .find_timestamp(timestamp, span.offsets.start, |search| {
                    self.search_batch(search)
                })
                .await?;
            offset = span.offsets.end;
            // The segment may go on after the span, with records of another history.
            if found.is_some_and(|found| found.offset < offset) {
                return Ok(found);
            }
        }
        Ok(local)
    }

    async fn search_batch(&self, search: BatchSearch) -> io::Result<Option<RecordPosition>> {
        let environment = self.replicas.node().environment();
        match environment.helped(Help::Read, move || search.run()).await {
            Ok(found) => found,
            // An error would report the segment as damaged. This task ends with the broker.
            Err(_) => std::future::pending().await,
        }
    }

    /// Returns the first record with the largest timestamp of both tiers.
    pub(crate) async fn max_timestamp_record(
        &self,
        partition: &Partition,
    ) -> Result<Option<RecordPosition>, TierError> {
        let log = partition.log().clone();
        let local = self
            .on_disk(move || log.reader().max_timestamp_record())
            .await??;
        let start = partition.log_start_offset();

        // No span is wanted here. The search fails if the remote part of the log has a gap.
        self.next_span(partition, start, |_| false).await?;
        let largest = self.look(partition, |remote, lineage| {
            remote
                .spans(start, lineage)
                .map(|span| span.segment.max_timestamp)
                .max()
        });

        match largest.filter(|largest| local.is_none_or(|local| local.timestamp <= *largest)) {
            Some(largest) => Ok(self
                .offset_for_timestamp(partition, largest)
                .await?
                .or(local)),
            None => Ok(local),
        }
    }

    /// Returns the first offset that is not in the store.
    pub(crate) async fn copied_to(&self, partition: &Partition) -> Result<i64, TierError> {
        if !self.state.replay.lock().is_current(id_of(partition)) {
            self.catch_up(id_of(partition)).await?;
        }
        let start = partition.log().local_log_start_offset();
        Ok(self.look(partition, |remote, lineage| {
            remote.copied_to(start, lineage)
        }))
    }

    /// Returns the last offset that was copied, or −1. As in Kafka, it may lie below the log start.
    pub(crate) async fn last_copied(&self, partition: &Partition) -> Result<i64, TierError> {
        let copied_to = self.copied_to(partition).await?;
        Ok(copied_to.min(self.look(partition, |remote, _| remote.highest_end())) - 1)
    }

    /// Returns the first offset of both tiers. Between a crash and the next plan, the log's own may be that of
    /// an expired segment, and a consumer that began there would be reset.
    pub(crate) async fn log_start_offset(&self, partition: &Partition) -> Result<i64, TierError> {
        self.first_replay(partition).await?;
        let offsets = partition.log_start_offset()..partition.log().local_log_start_offset();
        let start = self.look(partition, |remote, lineage| {
            remote.known_start(offsets, lineage)
        });
        Ok(start.min(partition.high_watermark()))
    }

    /// Waits briefly for the round that follows a start. All partitions share its replay.
    async fn first_replay(&self, partition: &Partition) -> Result<(), TierError> {
        let replayed = async {
            while !self.state.replay.lock().was_current(id_of(partition)) {
                self.state.round_due.notify_one();
                sleep(Duration::from_millis(TIER_RETRY_MS / 20)).await;
            }
        };
        let replayed = timeout(Duration::from_millis(2 * TIER_RETRY_MS), replayed).await;
        replayed.map_err(|_| TierError::Metadata(ErrorCode::REQUEST_TIMED_OUT))
    }

    /// Returns the first wanted span from `offset` on; `None` if there is none before the local log.
    async fn next_span(
        &self,
        partition: &Partition,
        offset: i64,
        is_wanted: impl Fn(&Span) -> bool,
    ) -> Result<Option<Span>, TierError> {
        let find = || {
            let local_start = partition.log().local_log_start_offset();
            let mut reached = offset;
            let found = self.look(partition, |remote, lineage| {
                let spans = remote
                    .spans(offset, lineage)
                    .take_while(|span| span.offsets.start < local_start);
                spans
                    .inspect(|span| reached = span.offsets.end)
                    .find(&is_wanted)
            });
            // The spans end at the first gap, so they must reach the local log unless one is wanted.
            if found.is_some() || reached >= local_start {
                Ok(found)
            } else {
                Err(TierError::NoSegment(reached))
            }
        };

        if let Ok(found) = find() {
            return Ok(found);
        }

        // The catalog may be behind, so a gap counts only after a replay.
        let caught_up = self.catch_up(id_of(partition)).await;
        find().map_err(|missing| {
            // After a restart the log start may be stale. The next round of tiered storage corrects it.
            self.state.round_due.notify_one();
            caught_up.err().unwrap_or(missing)
        })
    }

    /// Calls `look` with the partition's remote segments and its lineage, under the catalog's lock.
    pub(super) fn look<T>(
        &self,
        partition: &Partition,
        look: impl FnOnce(&RemoteLog, Lineage<'_>) -> T,
    ) -> T {
        let log = partition.log();
        let end_offset = log.log_end_offset();
        let epochs = epochs_of(&log.epochs());
        look(
            self.state.replay.lock().catalog.log(id_of(partition)),
            Lineage {
                epochs: &epochs,
                end_offset,
            },
        )
    }
}
