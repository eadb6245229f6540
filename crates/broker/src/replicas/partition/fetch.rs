//! Serves a partition's part of a Fetch: which slice of which file, and the offsets alongside it.

use std::sync::Arc;
use std::task::Waker;

use klamm_log::disk::without_waiting;
use klamm_log::{Log, ReadError, Slice};
use klamm_net::FileSlice;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, LeaderIdAndEpoch,
};
use klamm_replica::{FetchParams, FollowerFetch, IsrProposal};
use tokio::sync::Notify;

use super::{FetchedPartition, LogFile, Partition, Reader, WaiterGuard};
use crate::environment::{Help, Stopped};

/// Reads for consumers and followers, and registers their long polls.
#[derive(Clone, Copy)]
pub(crate) struct FetchReader<'a> {
    pub(super) partition: &'a Arc<Partition>,
}

impl FetchReader<'_> {
    /// Serves a fetch: at most `bytes_max` bytes, but with `min_one_batch` a whole batch if there
    /// is one. A worker calls it only within [`without_waiting`].
    pub(crate) fn fetch(
        &self,
        wanted: &FetchParams,
        bytes_max: usize,
        min_one_batch: bool,
        reader: Reader,
    ) -> FetchedPartition {
        self.fetch_below(None, wanted, bytes_max, min_one_batch, reader)
    }

    /// Serves a fetch of at least one batch, on a helper thread if it has to wait for the disk.
    pub(crate) async fn fetch_with_help(
        self,
        wanted: FetchParams,
        reader: Reader,
    ) -> Stopped<FetchedPartition> {
        let bytes_max = wanted.max_bytes.max(0) as usize;
        let min_one_batch = true;
        let fetched = without_waiting(|| self.fetch(&wanted, bytes_max, min_one_batch, reader));
        if !fetched.is_cold {
            return Ok(fetched);
        }

        let partition = Arc::clone(self.partition);
        let fetch = move || {
            partition
                .reader()
                .fetch(&wanted, bytes_max, min_one_batch, reader)
        };
        self.partition.environment.helped(Help::Read, fetch).await
    }

    /// Like [`Self::fetch`], but a follower gets only the records below `offered_end`. The relay
    /// sends it the later ones through an object store.
    pub(crate) fn fetch_below(
        &self,
        offered_end: Option<i64>,
        wanted: &FetchParams,
        bytes_max: usize,
        min_one_batch: bool,
        reader: Reader,
    ) -> FetchedPartition {
        if let Err(error_code) = self.check_reader(wanted.current_leader_epoch, reader) {
            return self.rejection(error_code);
        }

        let log = self.partition.log();
        let mut fetched = self.offsets(&log, reader);
        if wanted.fetch_offset < fetched.log_start_offset {
            fetched.error_code = ErrorCode::OFFSET_OUT_OF_RANGE;
            return fetched;
        }

        // Checked before the read. A reader with a diverged log may fetch beyond the log end, and
        // must learn where to truncate instead of getting OFFSET_OUT_OF_RANGE.
        match diverging_epoch(&log, wanted) {
            Ok(diverging_epoch) => fetched.diverging_epoch = diverging_epoch,
            Err(error_code) => fetched.error_code = error_code,
        }
        if fetched.is_urgent() {
            return fetched;
        }

        // Most partitions of most fetches have nothing new.
        let offset = wanted.fetch_offset;
        if offset == log.log_end_offset() {
            fetched.aborted_transactions = reader.is_read_committed().then(Vec::new);
            return fetched;
        }

        // Consumers read only up to the offsets that this response reports. Followers read
        // everything, since records are committed only after they have fetched them.
        let end_offset = match reader {
            Reader::Follower { .. } => offered_end.unwrap_or(i64::MAX),
            Reader::Consumer { .. } if reader.is_read_committed() => fetched.last_stable_offset,
            Reader::Consumer { .. } => fetched.high_watermark,
        };
        let hint = self.partition.read_hints.get(offset);
        match log.read_to_send(offset, end_offset, bytes_max, min_one_batch, hint) {
            Ok(slice) => self.add_slice(slice, offset, reader, &mut fetched),
            Err(error) => self.add_error(&error, offset, &mut fetched),
        }

        // Checked last, because a segment that is evicted during the read takes its aborted
        // transactions along.
        if log.is_remote(offset) {
            return moved_to_tier(fetched, reader);
        }
        fetched
    }

    /// Completes a response with records from tiered storage.
    pub(crate) fn add_remote_slice(
        &self,
        slice: FileSlice,
        aborted: Option<&[klamm_log::AbortedTransaction]>,
        fetched: &mut FetchedPartition,
    ) {
        fetched.aborted_transactions =
            aborted.map(|aborted| aborted.iter().map(aborted_transaction).collect());
        fetched.slice = Some(slice);
        fetched.has_more = true;
        fetched.is_remote = false;
        fetched.traffic = Some(self.partition.traffic.clone());
    }

    /// Passes a follower's log end to the leader machine, and puts the resulting high watermark
    /// into the response. Returns the ISR change to propose. `offered_end_offset` is the
    /// `offered_end` of [`Self::fetch_below`].
    pub(crate) fn count_follower(
        &self,
        replica_id: i32,
        broker_epoch: i64,
        wanted: &FetchParams,
        offered_end_offset: Option<i64>,
        fetched: &mut FetchedPartition,
    ) -> Option<IsrProposal> {
        // After an error or a divergence the fetch offset proves nothing about the records that the
        // follower has.
        if fetched.is_urgent() {
            return None;
        }

        let fetch = FollowerFetch {
            replica_id,
            broker_epoch,
            fetch_offset: wanted.fetch_offset,
            log_start_offset: wanted.log_start_offset,
            offered_end_offset,
            sent_end_offset: None,
        };
        let leader = self.partition.leader();
        match leader.follower_fetched(wanted.current_leader_epoch, fetch) {
            Ok(proposal) => {
                fetched.high_watermark = self.partition.high_watermark();
                proposal
            }
            Err(error_code) => {
                *fetched = FetchedPartition::failed(error_code);
                None
            }
        }
    }

    /// Like [`Self::count_follower`], without a read. `sent_end_offset` is the end of the records
    /// that are in flight to the follower. If the position is invalid, the next fetch that reads
    /// the partition reports why.
    pub(crate) fn count_position(
        &self,
        reader: Reader,
        wanted: &FetchParams,
        sent_end_offset: Option<i64>,
    ) -> Option<IsrProposal> {
        let Reader::Follower {
            replica_id,
            broker_epoch,
        } = reader
        else {
            return None;
        };

        // A fetch that ends where it begins checks the position, and touches no file.
        let bytes_max = 0;
        let checked = self.fetch_below(
            Some(wanted.fetch_offset),
            wanted,
            bytes_max,
            /* min_one_batch */ false,
            reader,
        );
        if checked.is_urgent() {
            return None;
        }

        let fetch = FollowerFetch {
            replica_id,
            broker_epoch,
            fetch_offset: wanted.fetch_offset,
            log_start_offset: wanted.log_start_offset,
            offered_end_offset: None,
            sent_end_offset,
        };
        self.partition
            .leader()
            .follower_fetched(wanted.current_leader_epoch, fetch)
            .ok()
            .flatten()
    }

    /// Registers `notify` for the moment when a reader at `offset` has something to read.
    pub(crate) fn wake_beyond(
        &self,
        offset: i64,
        reader: Reader,
        notify: &Arc<Notify>,
    ) -> WaiterGuard {
        let waiters = self.partition.waiters.of_reader(reader);
        waiters.register(offset + 1, notify)
    }

    /// Returns a number that rises with each change that may wake such a reader.
    pub(crate) fn change_count(&self, reader: Reader) -> u64 {
        self.partition.waiters.of_reader(reader).change_count()
    }

    /// Registers `waker` for the next change, if the reader is caught up.
    pub(crate) fn watch_if_idle(
        &self,
        reader: Reader,
        wanted: &FetchParams,
        waker: Waker,
    ) -> Option<WaiterGuard> {
        let partition = self.partition;
        if let Reader::Follower { replica_id, .. } = reader {
            return partition
                .leader()
                .watch_for_follower(replica_id, wanted, waker);
        }

        // A change is visible before it wakes the waiters, so it is either seen below or wakes this
        // one.
        let waiters = partition.waiters.high_watermark();
        let waiting = waiters.register_waker(wanted.fetch_offset + 1, waker);
        let is_served = self
            .check_reader(wanted.current_leader_epoch, reader)
            .is_ok();
        (is_served && partition.high_watermark() == wanted.fetch_offset).then_some(waiting)
    }

    fn check_reader(&self, leader_epoch: i32, reader: Reader) -> Result<(), ErrorCode> {
        let leadership = self.partition.leadership();
        match reader {
            Reader::Consumer {
                from_follower: true,
                ..
            } => leadership.check_replica(leader_epoch),
            Reader::Consumer { .. } => leadership.check_leader(leader_epoch),
            Reader::Follower { replica_id, .. } => {
                leadership.check_leader(leader_epoch)?;
                self.partition
                    .leader()
                    .check_follower(replica_id, leader_epoch)
            }
        }
    }

    /// Returns an error response that reports the current leader.
    fn rejection(&self, error_code: ErrorCode) -> FetchedPartition {
        let leadership = self.partition.leadership();
        let current_leader = Some(LeaderIdAndEpoch {
            leader_id: leadership.leader_id,
            leader_epoch: leadership.leader_epoch,
        });
        FetchedPartition {
            current_leader,
            ..FetchedPartition::failed(error_code)
        }
    }

    /// Returns a response with the log's offsets and no records.
    fn offsets(&self, log: &Log, reader: Reader) -> FetchedPartition {
        let mut fetched = FetchedPartition {
            high_watermark: log.high_watermark(),
            last_stable_offset: log.last_stable_offset(),
            log_start_offset: log.log_start_offset(),
            ..FetchedPartition::failed(ErrorCode::NONE)
        };
        // From these a follower learns which tombstones its own compaction may remove, and whether
        // it has missed any.
        if reader.is_follower() {
            fetched.replicated_offset = self.partition.tombstones().offset_to_report();
            fetched.purged_offset = log.purged_offset().min(fetched.high_watermark);
        }
        fetched
    }

    /// Completes a response with the slice that was read from `offset`.
    fn add_slice(&self, slice: Slice, offset: i64, reader: Reader, fetched: &mut FetchedPartition) {
        let partition = self.partition;
        if reader.is_read_committed() {
            let log = partition.log();
            match log.reader().aborted_transactions_in(offset, &slice) {
                Ok(aborted) => {
                    fetched.aborted_transactions =
                        Some(aborted.iter().map(aborted_transaction).collect())
                }
                Err(error) => return self.add_error(&error.into(), offset, fetched),
            }
        }

        // A read skips lost offsets, so they are reported to a follower. They are looked up after
        // the read, since a repair may have given them up while it waited for the disk.
        if reader.is_follower() && slice.data.is_some() {
            fetched.losses = partition.repairs().losses_to_report();
        }

        partition.read_hints.put(&slice);
        fetched.has_more = slice.has_more;
        fetched.next_offset = self.next_offset(&slice, reader);
        fetched.slice = slice.data.map(file_slice);
        let is_counted = fetched.slice.is_some() && !reader.is_follower();
        fetched.traffic = is_counted.then(|| partition.traffic.clone());
    }

    fn add_error(&self, error: &ReadError, offset: i64, fetched: &mut FetchedPartition) {
        let errors = self.partition.storage_errors();
        match error {
            ReadError::Storage(error) if error.would_wait() => fetched.is_cold = true,
            error => fetched.error_code = errors.note_failed_read(offset, error),
        }
    }

    /// Returns the offset after a slice. For a follower it is where its log will end, since
    /// pipelined responses apply only if they continue exactly there.
    fn next_offset(&self, slice: &Slice, reader: Reader) -> i64 {
        if !slice.has_more || !reader.is_follower() {
            return slice.end_offset;
        }

        // An offset that is too high only costs the follower a new run.
        let exact = self.partition.log().reader().offset_behind(slice);
        exact.ok().flatten().unwrap_or(slice.end_offset)
    }
}

/// Returns the point at which the reader's log diverges from `log` (KIP-595). `None` if it is a
/// prefix of `log`.
///
/// # Errors
/// `OFFSET_OUT_OF_RANGE` if the log knows no such epoch.
fn diverging_epoch(log: &Log, wanted: &FetchParams) -> Result<Option<EpochEndOffset>, ErrorCode> {
    let epoch = wanted.last_fetched_epoch;
    if epoch < 0 {
        return Ok(None);
    }

    let end = log
        .end_offset_for_epoch(epoch)
        .ok_or(ErrorCode::OFFSET_OUT_OF_RANGE)?;
    // Either this log has nothing of the reader's last epoch, or the reader has more of it.
    let is_diverging = end.epoch < epoch || end.end_offset < wanted.fetch_offset;
    Ok(is_diverging.then_some(EpochEndOffset {
        epoch: end.epoch,
        end_offset: end.end_offset,
    }))
}

/// Returns the response for an offset that only tiered storage has. The caller reads it there for a
/// consumer, and a follower gets the error of KIP-405.
fn moved_to_tier(fetched: FetchedPartition, reader: Reader) -> FetchedPartition {
    let is_remote = !reader.is_follower();
    let error_code = if is_remote {
        ErrorCode::NONE
    } else {
        ErrorCode::OFFSET_MOVED_TO_TIERED_STORAGE
    };
    FetchedPartition {
        error_code,
        is_remote,
        is_cold: false,
        slice: None,
        has_more: false,
        traffic: None,
        ..fetched
    }
}

fn file_slice(data: klamm_log::FileSlice) -> FileSlice {
    data.file.expect_reads();
    FileSlice {
        source: Arc::new(LogFile(data.file)),
        position: data.position,
        length: data.length,
    }
}

fn aborted_transaction(entry: &klamm_log::AbortedTransaction) -> AbortedTransaction {
    AbortedTransaction {
        producer_id: entry.producer_id,
        first_offset: entry.first_offset,
    }
}
