//! The readers of a partition, and its part of a Fetch response.

use std::io;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use klamm_log::FileHandle;
use klamm_net::{FileSlice, FileSource};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::fetch_response::{
    AbortedTransaction, EpochEndOffset, KlammLoss, KlammRun, LeaderIdAndEpoch,
};
use klamm_replica::PartitionAnswer;

use super::tombstones::UNREPORTED;
use crate::replicas::traffic::Traffic;

/// Which records a consumer sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// All below the high watermark.
    ReadUncommitted,
    /// Only records before the last stable offset.
    ReadCommitted,
}

impl Isolation {
    pub(crate) fn from_wire(level: i8) -> Self {
        if level == 1 {
            Self::ReadCommitted
        } else {
            Self::ReadUncommitted
        }
    }
}

/// The sender of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reader {
    /// A client.
    Consumer {
        /// Which records it sees.
        isolation: Isolation,
        /// Whether it knows that a follower may serve it (KIP-392).
        from_follower: bool,
    },
    /// A broker that follows.
    Follower {
        /// Its id.
        replica_id: i32,
        /// Its incarnation, −1 if it specifies none.
        broker_epoch: i64,
    },
}

impl Reader {
    pub(super) fn is_follower(self) -> bool {
        matches!(self, Self::Follower { .. })
    }

    pub(super) fn is_read_committed(self) -> bool {
        matches!(
            self,
            Self::Consumer {
                isolation: Isolation::ReadCommitted,
                ..
            }
        )
    }
}

/// A partition's part of a Fetch response.
pub(crate) struct FetchedPartition {
    pub(crate) error_code: ErrorCode,
    pub(crate) high_watermark: i64,
    pub(crate) last_stable_offset: i64,
    pub(crate) log_start_offset: i64,
    /// For a follower of a compacted topic, the offset below which every replica has all records.
    pub(crate) replicated_offset: i64,
    /// For a follower, the offset below which this log has lost tombstones or markers.
    pub(crate) purged_offset: i64,
    /// For a follower that gets records, the lost offsets that no operator has accepted yet.
    pub(crate) losses: Vec<KlammLoss>,
    pub(crate) aborted_transactions: Option<Vec<AbortedTransaction>>,
    pub(crate) current_leader: Option<LeaderIdAndEpoch>,
    pub(crate) diverging_epoch: Option<EpochEndOffset>,
    /// The replica that the consumer should read from instead (KIP-392).
    pub(crate) preferred_read_replica: Option<i32>,
    pub(crate) slice: Option<FileSlice>,
    /// The offset after a slice of the local log.
    pub(crate) next_offset: i64,
    /// For a follower with several fetches in flight, the position that was read from.
    pub(crate) run: KlammRun,
    /// Whether there are more records than a limit of the request let through.
    pub(crate) has_more: bool,
    /// Whether the records have yet to come from tiered storage.
    pub(crate) is_remote: bool,
    /// Whether the records were left out because this thread must not wait for the disk. A helper reads them.
    pub(crate) is_cold: bool,
    /// Whether its bytes count against the leader's replication throttle.
    pub(crate) is_throttled: bool,
    /// The counters that the slice is added to when it is sent. `None` for a follower.
    pub(crate) traffic: Option<Arc<Traffic>>,
}

impl FetchedPartition {
    pub(crate) fn failed(error_code: ErrorCode) -> Self {
        Self {
            error_code,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            replicated_offset: UNREPORTED,
            purged_offset: UNREPORTED,
            losses: Vec::new(),
            aborted_transactions: None,
            current_leader: None,
            diverging_epoch: None,
            preferred_read_replica: None,
            slice: None,
            next_offset: -1,
            run: KlammRun::default(),
            has_more: false,
            is_remote: false,
            is_cold: false,
            is_throttled: false,
            traffic: None,
        }
    }

    pub(crate) fn record_bytes(&self) -> usize {
        self.slice.as_ref().map_or(0, |slice| slice.length)
    }

    /// Whether the response must not wait for more bytes.
    pub(crate) fn is_urgent(&self) -> bool {
        self.error_code.is_error()
            || self.diverging_epoch.is_some()
            || self.preferred_read_replica.is_some()
    }

    /// Returns a response that redirects a consumer to another replica.
    pub(crate) fn preferring(self, replica_id: i32) -> Self {
        Self {
            preferred_read_replica: Some(replica_id),
            slice: None,
            is_remote: false,
            is_cold: false,
            traffic: None,
            ..self
        }
    }

    /// Returns what a fetch session remembers of it.
    pub(crate) fn note(&self) -> PartitionAnswer {
        PartitionAnswer {
            high_watermark: self.high_watermark,
            log_start_offset: self.log_start_offset,
            has_records: self.slice.is_some(),
            must_send: self.diverging_epoch.is_some() || self.preferred_read_replica.is_some(),
            is_error: self.error_code.is_error(),
        }
    }
}

/// A log file that responses are sent from.
pub(crate) struct LogFile(pub(crate) FileHandle);

impl FileSource for LogFile {
    fn is_cached(&self, position: u64, length: usize) -> bool {
        self.0.is_cached(position, length)
    }

    fn prefetch(&self, position: u64, length: usize) {
        self.0.prefetch(position, length);
    }

    fn as_fd(&self) -> Option<BorrowedFd<'_>> {
        self.0.descriptor()
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.0.read_at(buffer, position)
    }
}
