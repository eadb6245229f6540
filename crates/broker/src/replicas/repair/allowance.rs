//! Limits repairs by the free disk space and by the replication throttles.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_log::{Hole, Log};
use parking_lot::Mutex;

use crate::condition::room::healthy_bytes_min;
use crate::limits::REPAIR_FETCH_BYTES;
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;
use crate::replicas::throttles::Bound;

/// The estimated size of the oldest segments that are missing, by log directory.
///
/// Operators remove such segments to free a full disk. Copying them back must not undo that, so it
/// waits until all of them together fit into half of the spare space.
#[derive(Default)]
pub(super) struct RemovedSegments(Mutex<BTreeMap<PathBuf, u64>>);

impl RemovedSegments {
    pub(super) fn update(&self, suspects: &[Arc<Partition>]) {
        let mut bytes = BTreeMap::new();
        for partition in suspects {
            let log = partition.log();
            let sum: &mut u64 = bytes.entry(directory_of(&log)).or_default();
            *sum = sum.saturating_add(removed_bytes(&log));
        }
        *self.0.lock() = bytes;
    }

    /// Returns the spare space that the repair of a hole requires.
    fn spare_bytes_min(&self, log: &Log, hole: &Hole) -> u64 {
        let own_bytes = removed_bytes(log);
        if own_bytes == 0 || log.repair().leading_hole().as_ref() != Some(hole) {
            return 0;
        }
        let directory = directory_of(log);
        let all_bytes = self.0.lock().get(&directory).copied().unwrap_or(0);
        all_bytes.max(own_bytes).saturating_mul(2)
    }
}

/// The latest transfer of repaired batches in one direction.
#[derive(Default)]
pub(super) struct LastTransfer(Mutex<Transfer>);

#[derive(Clone, Copy, Default)]
struct Transfer {
    at_ms: i64,
    bytes: u64,
}

/// A replication throttle as it applies to one partition's repair.
///
/// A repair waits only for its own bytes, because the fetchers of a reassignment keep the throttle
/// exceeded and would starve it. They yield to it, since its bytes count against the throttle.
pub(crate) struct RepairThrottle<'a> {
    replicas: &'a Replicas,
    /// `None` if the replica is not throttled.
    bound: Option<&'a Bound>,
    last: &'a LastTransfer,
}

impl<'a> RepairThrottle<'a> {
    /// Returns the follower's throttle, for batches that this broker fetches.
    pub(super) fn incoming(replicas: &'a Replicas, partition: &Partition) -> Self {
        let is_throttled = partition.is_throttled_follower(replicas.node().node_id());
        Self {
            replicas,
            bound: is_throttled.then_some(&replicas.throttles().follower),
            last: &replicas.repairs.last_received,
        }
    }

    /// Returns the leader's throttle, for batches that this broker sends.
    pub(crate) fn outgoing(replicas: &'a Replicas, partition: &Partition) -> Self {
        let is_throttled = partition.is_throttled_leader(replicas.node().node_id());
        Self {
            replicas,
            bound: is_throttled.then_some(&replicas.throttles().leader),
            last: &replicas.repairs.last_sent,
        }
    }

    /// Returns the size of the next transfer, at most one second of the rate. `None` if it must wait.
    pub(crate) fn allowed_bytes(&self) -> Option<u64> {
        let bytes_max = REPAIR_FETCH_BYTES as u64;
        let Some(rate) = self.bound.and_then(Bound::bytes_per_second) else {
            return Some(bytes_max);
        };

        let rate = rate.max(1);
        let last = *self.last.0.lock();
        let elapsed_ms = (self.now_ms() - last.at_ms).max(0) as u64;
        (elapsed_ms.saturating_mul(rate) / 1000 >= last.bytes).then_some(rate.min(bytes_max))
    }

    /// Counts transferred bytes.
    pub(crate) fn record(&self, bytes: usize) {
        if let Some(bound) = self.bound
            && bytes > 0
        {
            let at_ms = self.now_ms();
            bound.record(bytes, at_ms);
            *self.last.0.lock() = Transfer {
                at_ms,
                bytes: bytes as u64,
            };
        }
    }

    fn now_ms(&self) -> i64 {
        self.replicas.node().environment().clock.monotonic_ms()
    }
}

/// Returns how many bytes a repair may write without making the disk nearly full.
pub(super) async fn spare_bytes(replicas: &Replicas, partition: &Partition) -> u64 {
    let node = replicas.node();
    let disk = Arc::clone(replicas.log_dirs().disk());
    let path = directory_of(&partition.log());
    let Ok(Ok(space)) = node.environment().blocking(move || disk.space(&path)).await else {
        // The repair's own write then finds out what is wrong with the disk.
        return u64::MAX;
    };

    let free_bytes_min = node.config().klamm_disk_free_bytes_min.max(0) as u64;
    space
        .usable_bytes
        .saturating_sub(healthy_bytes_min(space, free_bytes_min))
}

/// Returns how many bytes may be written into this hole.
pub(crate) async fn spare_bytes_for(
    replicas: &Replicas,
    partition: &Partition,
    hole: &Hole,
) -> u64 {
    let spare_bytes = spare_bytes(replicas, partition).await;
    let removed = &replicas.repairs.removed_segments;
    if spare_bytes < removed.spare_bytes_min(&partition.log(), hole) {
        return 0;
    }
    spare_bytes
}

/// Estimates the size of a log's leading hole from the size of its other records.
fn removed_bytes(log: &Log) -> u64 {
    let Some(hole) = log.repair().leading_hole() else {
        return 0;
    };
    // Most old offsets of a compacted log have no records.
    if log.config().compact {
        return 0;
    }

    let kept_offsets = (log.log_end_offset() - hole.offsets.end).max(1) as u64;
    let removed_offsets = (hole.offsets.end - hole.offsets.start).max(0) as u64;
    removed_offsets.saturating_mul(log.size().div_ceil(kept_offsets))
}

fn directory_of(log: &Log) -> PathBuf {
    let mut path = log.dir();
    path.pop();
    path
}
