//! Reading the log for a member of a share group.
//!
//! The machine is the `SharePartition`, which has the delivery state of each record and does no I/O.

use std::sync::Arc;

use klamm_log::disk::without_waiting;
use klamm_net::FileSlice;
use klamm_protocol::ErrorCode;
use klamm_replica::FetchParams;
use klamm_replica::share::{
    AcquiredRecords, Acquisition, FetchedBatches, SharePartition, mark_aborted,
};
use tokio::sync::Notify;

use super::SharedPartitions;
use super::log_batches::{Reach, log_batches, narrow};
use super::settings::ShareSettings;
use super::shared_partition::{Phase, SharedPartition};
use crate::environment::Stopped;
use crate::replicas::partition::{FetchedPartition, Reader};
use crate::replicas::traffic::Traffic;
use crate::tier::RemoteFetchParams;

/// A member's fetch parameters for one partition.
pub(crate) struct ShareFetchParams<'w> {
    pub(crate) acquisition: Acquisition<'w>,
    pub(crate) bytes_max: usize,
    /// Whether a whole batch is given even if it is larger.
    pub(crate) min_one_batch: bool,
    pub(crate) shares: &'w Arc<SharedPartitions>,
    /// Notified when records from tiered storage have arrived.
    pub(crate) woken: &'w Arc<Notify>,
    /// The request's limit, which is the size of reads from tiered storage.
    pub(crate) request_bytes_max: usize,
}

/// The log from the next offset to acquire on. It is read before the share partition is locked, since that may take
/// a wait for the disk.
pub(crate) struct PrefetchedRecords {
    offset: i64,
    fetched: FetchedPartition,
}

impl PrefetchedRecords {
    /// Returns how many bytes there are to acquire, up to `bytes_max`.
    pub(crate) fn bytes(&self, bytes_max: usize) -> usize {
        if self.fetched.is_remote {
            bytes_max
        } else {
            self.fetched.record_bytes()
        }
    }

    /// Whether a read from `offset` for this wish would find the same.
    fn serves(&self, offset: i64, wish: &ShareFetchParams<'_>) -> bool {
        let fits = wish.min_one_batch || self.fetched.record_bytes() <= wish.bytes_max;
        self.offset == offset && fits
    }
}

/// The result of a member's fetch from one partition.
#[derive(Default)]
pub(crate) struct ShareFetchResult {
    pub(crate) error_code: ErrorCode,
    pub(crate) slice: Option<FileSlice>,
    pub(crate) acquired: Vec<AcquiredRecords>,
    /// Whether the log start offset has passed the wanted offset. Members are answered at once, and
    /// ask again.
    pub(crate) is_out_of_range: bool,
    /// The traffic counters to update when the slice is sent.
    pub(crate) traffic: Option<Arc<Traffic>>,
}

impl ShareFetchResult {
    pub(crate) fn failed(error_code: ErrorCode) -> Self {
        Self {
            error_code,
            ..Self::default()
        }
    }

    pub(crate) fn record_bytes(&self) -> usize {
        self.slice.as_ref().map_or(0, |slice| slice.length)
    }

    pub(crate) fn record_count(&self) -> i64 {
        self.acquired
            .iter()
            .map(|range| range.last_offset - range.first_offset + 1)
            .sum()
    }

    /// True when the answer must not wait for more.
    pub(crate) fn is_urgent(&self) -> bool {
        self.error_code.is_error() || self.is_out_of_range || self.slice.is_some()
    }
}

impl SharedPartition {
    /// Reads up to `bytes_max` of what can be acquired next. `None` if there is nothing.
    pub(crate) async fn available(
        &self,
        settings: &ShareSettings,
        bytes_max: usize,
    ) -> Stopped<Option<PrefetchedRecords>> {
        let next = self.next_fetch_offset();
        let Some(offset) = next.filter(|offset| !self.is_at_end(*offset)) else {
            return Ok(None);
        };

        let wanted = self.wanted(offset, bytes_max);
        let reading = self
            .partition
            .reader()
            .fetch_with_help(wanted, reader(settings));
        let fetched = reading.await?;
        Ok(Some(PrefetchedRecords { offset, fetched }))
    }

    /// Lets a member acquire what it may. Nothing while the state is being loaded.
    pub(crate) fn take(
        self: &Arc<Self>,
        wish: &ShareFetchParams<'_>,
        mut available: Option<PrefetchedRecords>,
        settings: &ShareSettings,
        now_ms: i64,
    ) -> ShareFetchResult {
        let mut phase = self.phase.lock();
        let machine = match &mut *phase {
            Phase::Loading => return ShareFetchResult::default(),
            Phase::Ended(error_code) => return ShareFetchResult::failed(*error_code),
            Phase::Active(machine) => machine,
        };

        machine.set_settings(settings.records.clone());
        // A partition whose locks are all in use reads nothing, and so would not see that their records are gone.
        // Neither is a record read while it waits for its retry.
        if machine.next_fetch_offset().is_none() || self.has_deleted_a_waiting_record(machine) {
            self.follow_log_start(machine, wish.shares);
        }

        let taken = loop {
            let Some(offset) = machine.next_fetch_offset() else {
                break ShareFetchResult::default();
            };
            if self.is_at_end(offset) {
                break ShareFetchResult::default();
            }

            // The lock is held, so the read must not wait for the disk. One that would have to comes back `is_cold`.
            let fetched = without_waiting(|| self.read(offset, available.take(), wish, settings));
            if fetched.is_cold {
                // Another member or aborted records have moved the offset since `available` was read. The request is
                // woken to read again without the lock.
                wish.woken.notify_one();
                break ShareFetchResult::default();
            }
            let taken = self.take_from(offset, fetched, machine, wish, settings, now_ms);
            // If everything that was read is aborted records and markers, there may be more after
            // it.
            if taken.is_urgent() || machine.next_fetch_offset() == Some(offset) {
                break taken;
            }
        };

        // New record locks may have moved the timer's next deadline.
        self.end_step(machine);
        taken
    }

    fn has_deleted_a_waiting_record(&self, machine: &SharePartition) -> bool {
        let log_start_offset = self.partition.log_start_offset();
        // The first comparison spares nearly all fetches the search.
        machine.start_offset() < log_start_offset
            && machine
                .waits()
                .any(|wait| wait.first_offset < log_start_offset)
    }

    /// Gives up the records that the log no longer has, and reports those that were not finished.
    fn follow_log_start(
        self: &Arc<Self>,
        machine: &mut SharePartition,
        shares: &Arc<SharedPartitions>,
    ) {
        let deleted = machine.log_start_moved(self.partition.log_start_offset());
        if deleted == 0 {
            return;
        }

        tracing::warn!(
            "up to {deleted} records of {}-{} were deleted before share group {} had processed them",
            self.partition.topic(),
            self.partition.index(),
            self.key().group_id
        );
        self.counts.deleted.add(deleted as u64);

        // As in Kafka, the next acknowledgement stores the new start. Without a record left none comes, and the
        // group would keep the lag of the deleted ones.
        if self.is_at_end(machine.start_offset()) {
            drop(self.store(shares, machine.write_start()));
        }
    }

    fn is_at_end(&self, offset: i64) -> bool {
        offset >= self.partition.high_watermark() && offset >= self.partition.log_start_offset()
    }

    /// Returns the batches from `fetch_offset` on, from the local log or from tiered storage.
    fn read(
        &self,
        fetch_offset: i64,
        available: Option<PrefetchedRecords>,
        wish: &ShareFetchParams<'_>,
        settings: &ShareSettings,
    ) -> FetchedPartition {
        let reader = reader(settings);
        let mut fetched = match available.filter(|available| available.serves(fetch_offset, wish)) {
            Some(available) => available.fetched,
            None => {
                let wanted = self.wanted(fetch_offset, wish.bytes_max);
                self.partition
                    .reader()
                    .fetch(&wanted, wish.bytes_max, wish.min_one_batch, reader)
            }
        };

        // `serve` fills in the records if a read from tiered storage has them ready. Otherwise it starts that read,
        // which wakes the request. A `room` of `None` takes a batch of any size.
        if fetched.is_remote {
            let wanted = self.wanted(fetch_offset, wish.request_bytes_max);
            let room = (!wish.min_one_batch).then_some(wish.bytes_max);
            let woken = Some(wish.woken);
            RemoteFetchParams {
                wanted,
                reader,
                room,
                tier: wish.shares.tier.as_ref(),
                woken,
            }
            .serve(&self.partition, &mut fetched);
        }
        fetched
    }

    /// Acquires records of a read for a member, and narrows the read to the batches that hold them.
    fn take_from(
        self: &Arc<Self>,
        fetch_offset: i64,
        fetched: FetchedPartition,
        machine: &mut SharePartition,
        wish: &ShareFetchParams<'_>,
        settings: &ShareSettings,
        now_ms: i64,
    ) -> ShareFetchResult {
        match fetched.error_code {
            ErrorCode::NONE => {}
            ErrorCode::OFFSET_OUT_OF_RANGE => {
                self.follow_log_start(machine, wish.shares);
                return ShareFetchResult {
                    is_out_of_range: true,
                    ..ShareFetchResult::default()
                };
            }
            error_code => return ShareFetchResult::failed(error_code),
        }
        // Nothing is readable yet, or the records have yet to come from tiered storage.
        let Some(mut slice) = fetched.slice else {
            return ShareFetchResult::default();
        };

        // Only the heads of the batches that can be acquired are read. The redelivery of old records may have a last
        // offset, so that its response does not bring along all that has finished since.
        let records_max = wish
            .acquisition
            .records_max
            .min(settings.records.max_record_locks);
        let last_offset = machine
            .last_offset_to_read(fetch_offset)
            .unwrap_or(i64::MAX);
        let reach = Reach {
            fetch_offset,
            next_offset: machine.next_offset(),
            records_max,
            last_offset,
        };
        let mut batches = match log_batches(&mut slice, reach) {
            Ok(batches) => batches,
            Err(error) => {
                let topic = self.partition.topic();
                let index = self.partition.index();
                tracing::error!("{topic}-{index} cannot be read for a share group: {error}");
                return ShareFetchResult::failed(ErrorCode::CORRUPT_MESSAGE);
            }
        };

        let aborted = fetched.aborted_transactions.iter().flatten();
        let aborted: Vec<_> = aborted
            .map(|aborted| (aborted.producer_id, aborted.first_offset))
            .collect();
        mark_aborted(&mut batches, &aborted);

        let read = FetchedBatches {
            fetch_offset,
            batches: &batches,
        };
        let acquired = machine.acquire(&wish.acquisition, read, now_ms);
        if acquired.is_empty() {
            return ShareFetchResult::default();
        }
        // librdkafka never acknowledges a response that has only transaction markers, so the machine may finish them
        // itself. The write goes on without its receiver.
        if let Some(write) = machine.pass_markers(&acquired, &batches, now_ms) {
            drop(self.store(wish.shares, write));
            return ShareFetchResult::default();
        }

        let slice = Some(narrow(slice, &batches, &acquired));
        ShareFetchResult {
            slice,
            acquired,
            traffic: fetched.traffic,
            ..ShareFetchResult::default()
        }
    }

    pub(super) fn wanted(&self, fetch_offset: i64, bytes_max: usize) -> FetchParams {
        FetchParams {
            fetch_offset,
            max_bytes: i32::try_from(bytes_max).unwrap_or(i32::MAX),
            current_leader_epoch: self.leader_epoch(),
            last_fetched_epoch: -1,
            log_start_offset: -1,
            high_watermark: i64::MAX,
        }
    }
}

fn reader(settings: &ShareSettings) -> Reader {
    Reader::Consumer {
        isolation: settings.isolation,
        from_follower: false,
    }
}
