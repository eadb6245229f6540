//! A replica's repair state beyond the log's own list of damage, and how it follows its leader
//! meanwhile.
//!
//! A *hole*, or *gap*, is a range of offsets that damage has removed from the middle of the log.

use std::ops::Range;
use std::sync::atomic::AtomicI32;
use std::sync::atomic::Ordering::Relaxed;

use klamm_log::sync::{Mutex, rank};
use klamm_log::{DamageKind, Log};
use klamm_protocol::messages::fetch_response::KlammLoss;

use super::Partition;

/// Determines how a follower handles a hole in its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum GapPolicy {
    /// It has just started, and is in no ISR. It fetches from the hole, and so stays out until the
    /// hole is repaired. Under a leader that serves no repairs, it truncates there and fetches again.
    Wait,
    /// It follows at its log end while the hole is repaired. It may be in the ISR, and the records
    /// after the hole were acknowledged on that basis.
    Keep,
    /// It leaves the ISR, truncates and fetches again, because no repair can join the two logs.
    Refetch,
}

/// Below every leader epoch, including the unknown one.
const NO_EPOCH: i32 = i32::MIN;

pub(super) struct RepairState {
    gap_policy: Mutex<GapPolicy, rank::GapPolicy>,
    /// The epoch of the leader whose own repair this follower's repair waits for.
    awaited_epoch: AtomicI32,
    /// The offsets at the start of each hole of which tiered storage has no usable copy.
    missing_in_tier: Mutex<Vec<Range<i64>>>,
    load_failure: Mutex<Option<LoadFailure>>,
}

/// Why the partition's coordinator could not be loaded.
#[derive(Clone)]
struct LoadFailure {
    leader_epoch: i32,
    cause: String,
}

impl RepairState {
    pub(super) fn new(log: &Log) -> Self {
        // A replica that is opened with a hole waits outside the ISR for the repair. A later hole
        // may be found while it is in the ISR, so it then keeps following at its log end.
        let gap_policy = match log.damage().first_missing_offset() {
            Some(_) => GapPolicy::Wait,
            None => GapPolicy::Keep,
        };
        Self {
            gap_policy: Mutex::new(gap_policy),
            awaited_epoch: AtomicI32::new(NO_EPOCH),
            missing_in_tier: Mutex::default(),
            load_failure: Mutex::default(),
        }
    }
}

/// Tracks a replica's holes and losses for its fetcher and its repair.
#[derive(Clone, Copy)]
pub(crate) struct RepairTracker<'a> {
    pub(super) partition: &'a Partition,
}

impl RepairTracker<'_> {
    pub(crate) fn gap_policy(&self) -> GapPolicy {
        *self.partition.repairs.gap_policy.lock()
    }

    pub(crate) fn set_gap_policy(&self, policy: GapPolicy) {
        *self.partition.repairs.gap_policy.lock() = policy;
    }

    /// Notes that this follower can neither splice nor fetch again until its leader is repaired.
    pub(crate) fn await_leader(&self, leader_epoch: i32) {
        self.partition
            .repairs
            .awaited_epoch
            .store(leader_epoch, Relaxed);
    }

    pub(crate) fn awaits_leader(&self) -> bool {
        let partition = self.partition;
        partition.repairs.awaited_epoch.load(Relaxed) == partition.leadership().leader_epoch
            && partition.log().damage().first_missing_offset().is_some()
    }

    /// Whether this follower fetches from a hole.
    pub(crate) fn has_gap(&self) -> bool {
        self.gap_to_fetch_from(&self.partition.log()).is_some()
    }

    /// Notes that segments were replaced, and wakes the requests that have waited for them.
    pub(crate) fn note_repair(&self) {
        let partition = self.partition;
        self.reset_gap_policy_if_intact(&partition.log());
        partition.repairs.awaited_epoch.store(NO_EPOCH, Relaxed);
        partition.read_hints.clear();
        // Tiered storage is asked again about the remaining holes.
        self.note_missing_in_tier(Vec::new());
        partition.waiters.wake_all();
    }

    /// Notes that tiered storage has no usable copy of these ranges. A hole begins with each.
    pub(crate) fn note_missing_in_tier(&self, ranges: Vec<Range<i64>>) {
        *self.partition.repairs.missing_in_tier.lock() = ranges;
    }

    /// Returns the offset up to which tiered storage lacks the records from `offset` on. `None`
    /// while it may have them.
    pub(crate) fn missing_in_tier_until(&self, offset: i64) -> Option<i64> {
        if !self.partition.log().config().is_tiered {
            return Some(i64::MAX);
        }
        let missing = self.partition.repairs.missing_in_tier.lock();
        let found = missing.iter().find(|range| range.contains(&offset));
        found.map(|range| range.end)
    }

    /// Notes that the partition's coordinator, which began to lead in `leader_epoch`, cannot replay
    /// a record.
    pub(crate) fn note_load_failure(&self, leader_epoch: i32, cause: String) {
        *self.partition.repairs.load_failure.lock() = Some(LoadFailure {
            leader_epoch,
            cause,
        });
    }

    /// Returns why the partition's coordinator is unavailable, for as long as this broker leads it.
    pub(crate) fn load_failure(&self) -> Option<String> {
        let failure = self.partition.repairs.load_failure.lock().clone()?;
        let leadership = self.partition.leadership();
        leadership
            .lasts_since(failure.leader_epoch)
            .then_some(failure.cause)
    }

    /// Whether one of these offsets is lost on all replicas.
    pub(crate) fn has_lost(&self, offsets: Range<i64>) -> bool {
        self.partition.log().damage().iter().any(|range| {
            range.kind == DamageKind::Lost
                && range.offsets.start < offsets.end
                && offsets.start < range.offsets.end
        })
    }

    /// Notes the leader's losses that a fetch from `fetch_offset` has just passed. Returns whether
    /// there are any.
    pub(crate) fn inherit_losses(&self, fetch_offset: i64, losses: &[KlammLoss]) -> bool {
        if losses.is_empty() {
            return false;
        }

        let log = self.partition.log();
        let fetched = fetch_offset..log.log_end_offset();
        let mut has_any = false;
        for loss in losses {
            let offsets = fetched.start.max(loss.start_offset)..loss.end_offset;
            if offsets.start < fetched.end.min(offsets.end) {
                let cause = "the replica that this one was copied from had lost these records";
                log.damage_tracker().inherit_loss(offsets, cause);
                has_any = true;
            }
        }
        has_any
    }

    /// Returns the losses that no operator has accepted. A new replica must report them too, or a
    /// reassignment would hide them.
    pub(super) fn losses_to_report(&self) -> Vec<KlammLoss> {
        let damage = self.partition.log().damage();
        damage
            .iter()
            .filter(|range| range.is_reported_loss())
            .map(|range| KlammLoss {
                start_offset: range.offsets.start,
                end_offset: range.offsets.end,
            })
            .collect()
    }

    /// Returns the start of the hole from which this follower fetches instead of its log end.
    pub(super) fn gap_to_fetch_from(&self, log: &Log) -> Option<i64> {
        let offset = log.damage().first_missing_offset()?;
        if self.gap_policy() == GapPolicy::Keep {
            return None;
        }
        Some(offset)
    }

    /// Resets the policy once all holes are closed. The replica may join the ISR now, so the next
    /// hole must not move its fetches back from its log end.
    pub(super) fn reset_gap_policy_if_intact(&self, log: &Log) {
        let mut policy = self.partition.repairs.gap_policy.lock();
        if log.damage().first_missing_offset().is_none() {
            *policy = GapPolicy::Keep;
        }
    }
}
