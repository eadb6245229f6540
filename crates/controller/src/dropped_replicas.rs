//! Keeps track of the replicas without which a leader could commit records.
//!
//! The high watermark only advances while the ISR has `min.insync.replicas` members. A replica
//! outside such an ISR is *dropped* until it rejoins. Any other has had every committed record,
//! even if a crash has since removed it from the ISR and the eligible leader replicas.

use klamm_metadata::isr_history::DroppedReplica;
use klamm_metadata::partition::{Partition, effective_min_isr};

/// Returns the dropped replicas after a change of the partition `before` to these `replicas` and
/// this `isr`. `drops_others` says whether the partition continues without those outside the ISR.
pub(crate) fn after_change(
    before: &Partition,
    min_insync_replicas: i32,
    replicas: &[i32],
    isr: &[i32],
    drops_others: bool,
) -> Box<[DroppedReplica]> {
    // The history does not reflect this yet if another kind of controller made the last change, or
    // if `min.insync.replicas` has been lowered since.
    let min_isr = effective_min_isr(min_insync_replicas, before.replicas.len());
    let could_commit = before.has_leader() && before.isr.len() >= min_isr;

    let dropped = |broker_id: i32| {
        if !before.replicas.contains(&broker_id) {
            return Some(never_in_sync(broker_id));
        }
        let is_dropped = drops_others || could_commit && !before.isr.contains(&broker_id);
        let new = is_dropped.then_some(DroppedReplica {
            broker_id,
            end_offset: None,
        });
        before.history.dropped_replica(broker_id).or(new)
    };
    outside(replicas, isr).filter_map(dropped).collect()
}

/// Returns the dropped replicas of a new partition.
pub(crate) fn at_creation(replicas: &[i32], isr: &[i32]) -> Box<[DroppedReplica]> {
    outside(replicas, isr).map(never_in_sync).collect()
}

fn outside(replicas: &[i32], isr: &[i32]) -> impl Iterator<Item = i32> {
    replicas.iter().copied().filter(|id| !isr.contains(id))
}

fn never_in_sync(broker_id: i32) -> DroppedReplica {
    DroppedReplica {
        broker_id,
        end_offset: Some(0),
    }
}
