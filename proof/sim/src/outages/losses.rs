//! Decides which records may be lost, from the batches that the disks have really lost.
//!
//! A committed batch is on at least `min.insync.replicas` replicas. It must survive unless so many
//! nodes have lost it, and none of them has fetched it again in between (KIP-966). Otherwise it is
//! *forfeited*. Kills and shutdowns forfeit nothing.
//!
//! A node never loses to a power loss what it has reported as durable. If such a batch is missing in
//! its segment, the journal must restore it.
//!
//! Two removed segments of a compacted log are also forfeited if one node has compacted what the
//! other has lost. Joining those two logs could resurrect a deleted key.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::disks::{BatchId, StoredLog, StoredLogs};
use crate::workload::steady::SINGLE;

/// Why batches have left a disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// Recovery may also truncate all batches after the first lost one.
    PowerLoss,
    Removal,
}

/// A batch that the cluster may lose.
pub(super) struct Forfeit {
    offsets: Range<i64>,
    at_ms: u64,
    /// Whether each node that has lost it can tell, so that its loss must be reported.
    pub(super) is_evident: bool,
}

#[derive(Default)]
struct PartitionLosses {
    /// The nodes that have lost a batch, and whether each can tell.
    lacking: BTreeMap<BatchId, BTreeMap<usize, bool>>,
    /// By node: the batches that it had reported as durable when it last ran.
    durable: BTreeMap<usize, BTreeSet<BatchId>>,
    /// By node: the durable batches that only its journal may still have.
    journaled: BTreeMap<usize, Vec<BatchId>>,
    removed: Vec<Removal>,
    forfeits: Vec<Forfeit>,
}

/// A removed segment that its node has not fetched again.
struct Removal {
    node: usize,
    /// These include batches that the node's cleaner had removed, since it can no longer report that.
    offsets: Range<i64>,
    lost: Vec<BatchId>,
    remaining: BTreeSet<BatchId>,
}

impl Removal {
    /// Whether this node's cleaner has removed a batch that another node has lost.
    fn has_compacted_batch_of(&self, other: &Self) -> bool {
        let is_compacted = |batch: &BatchId| {
            let next = self.remaining.range(batch..).next();
            next.is_some_and(|next| next != batch) && !batch.is_in(&self.offsets)
        };
        self.node != other.node && !other.offsets.is_empty() && other.lost.iter().any(is_compacted)
    }
}

impl PartitionLosses {
    /// Returns those of a node's missing batches that its journal need not restore.
    fn beyond_journal(&mut self, node: usize, missing: Vec<BatchId>) -> Vec<BatchId> {
        let durable = self.durable.entry(node).or_default();
        let (journaled, lost): (Vec<_>, Vec<_>) = missing
            .into_iter()
            .partition(|batch| durable.contains(batch));
        self.journaled.entry(node).or_default().extend(journaled);
        lost
    }

    /// Notes that a node has lost a batch. Returns whether that forfeits it.
    fn note_loss(
        &mut self,
        batch: BatchId,
        change: &DiskChange,
        can_tell: bool,
        min_isr: usize,
    ) -> bool {
        let nodes = self.lacking.entry(batch).or_default();
        nodes.insert(change.node, can_tell);
        for Removal { node, offsets, .. } in &self.removed {
            if batch.is_in(offsets) {
                nodes.entry(*node).or_insert(true);
            }
        }

        let is_forfeited = nodes.len() >= min_isr;
        if is_forfeited {
            self.forfeits.push(Forfeit {
                offsets: batch.base_offset..batch.end_offset,
                at_ms: change.at_ms,
                is_evident: nodes.values().all(|can_tell| *can_tell),
            });
        }
        is_forfeited
    }

    /// Returns whether the removal and an earlier one keep each other from being repaired.
    fn note_removal(&mut self, removal: Removal, at_ms: u64) -> bool {
        let conflicting = self.removed.iter().find(|earlier| {
            earlier.has_compacted_batch_of(&removal) || removal.has_compacted_batch_of(earlier)
        });
        let has_conflict = conflicting.is_some();
        if let Some(earlier) = conflicting {
            self.forfeits
                .extend([earlier, &removal].map(|hole| Forfeit {
                    offsets: hole.offsets.clone(),
                    at_ms,
                    is_evident: true,
                }));
        }
        self.removed.push(removal);
        has_conflict
    }
}

/// The lost batches of all partitions.
pub(super) struct LossModel {
    min_isr: usize,
    partitions: BTreeMap<String, PartitionLosses>,
}

/// A node's disk before and after an event.
pub(super) struct DiskChange {
    pub(super) node: usize,
    pub(super) cause: Cause,
    pub(super) before: StoredLogs,
    pub(super) after: StoredLogs,
    pub(super) at_ms: u64,
}

impl LossModel {
    pub(super) fn new(min_isr: usize) -> Self {
        Self {
            min_isr,
            partitions: BTreeMap::new(),
        }
    }

    /// Notes the batches of a node that has finished its recovery.
    pub(super) fn note_present(
        &mut self,
        node: usize,
        logs: &StoredLogs,
        durable_offsets: &BTreeMap<String, i64>,
    ) {
        for losses in self.partitions.values_mut() {
            losses.durable.remove(&node);
            losses.journaled.remove(&node);
        }

        for (partition, log) in logs {
            let losses = self.partitions.entry(partition.clone()).or_default();
            let durable_offset = durable_offsets.get(partition).copied().unwrap_or(0);
            let batches = log.batches.iter().copied();
            let durable = batches.filter(|batch| batch.end_offset <= durable_offset);
            losses.durable.insert(node, durable.collect());

            for (batch, nodes) in &mut losses.lacking {
                if log.batches.contains(batch) {
                    nodes.remove(&node);
                }
            }
            losses.removed.retain(|removal| {
                let is_back = |batch: &BatchId| batch.is_in(&removal.offsets);
                removal.node != node || !log.batches.iter().any(is_back)
            });
        }
    }

    /// Returns the partitions in which the change forfeits a batch.
    pub(super) fn note_change(&mut self, change: &DiskChange) -> BTreeSet<String> {
        let mut affected = BTreeSet::new();
        let empty = StoredLog::default();

        for (partition, before) in &change.before {
            let after = change.after.get(partition).unwrap_or(&empty);
            let min_isr = min_isr_of(partition, self.min_isr);
            let losses = self.partitions.entry(partition.clone()).or_default();

            let mut lost = change.cause.lost_batches(before, after);
            if change.cause == Cause::PowerLoss {
                lost = losses.beyond_journal(change.node, lost);
            }
            if change.cause == Cause::Removal
                && let Some(first) = lost.first()
            {
                let offsets = after.gap_around(first);
                let known = losses.lacking.keys();
                lost.extend(
                    known.filter(|batch| batch.is_in(&offsets) && !before.batches.contains(batch)),
                );
                let removal = Removal {
                    node: change.node,
                    offsets,
                    lost: lost.clone(),
                    remaining: after.batches.clone(),
                };
                if losses.note_removal(removal, change.at_ms) {
                    affected.insert(partition.clone());
                }
            }

            for batch in lost {
                let is_checkpointed = batch.end_offset <= after.checkpointed_high_watermark;
                let can_tell = is_checkpointed || change.cause == Cause::Removal;
                if losses.note_loss(batch, change, can_tell, min_isr) {
                    affected.insert(partition.clone());
                }
            }
        }

        if change.cause == Cause::Removal {
            affected.extend(self.void_journals(change));
        }
        affected
    }

    /// Returns the partitions in which batches are forfeited, because a removal may have taken the
    /// journal, or the segment into which it is replayed.
    fn void_journals(&mut self, change: &DiskChange) -> Vec<String> {
        let mut affected = Vec::new();
        for (partition, losses) in &mut self.partitions {
            let min_isr = min_isr_of(partition, self.min_isr);
            losses.durable.remove(&change.node);
            for batch in losses.journaled.remove(&change.node).unwrap_or_default() {
                if losses.note_loss(batch, change, /* can_tell */ false, min_isr) {
                    affected.push(partition.clone());
                }
            }
        }
        affected
    }

    /// Returns the batches with one of these offsets that were forfeited at or after a time.
    pub(super) fn forfeits(
        &self,
        partition: &str,
        offsets: Range<i64>,
        since_ms: u64,
    ) -> Vec<&Forfeit> {
        let losses = self.partitions.get(partition).into_iter();
        losses
            .flat_map(|losses| &losses.forfeits)
            .filter(|forfeit| forfeit.at_ms >= since_ms)
            .filter(|forfeit| {
                forfeit.offsets.start < offsets.end && offsets.start < forfeit.offsets.end
            })
            .collect()
    }
}

fn min_isr_of(partition: &str, configured: usize) -> usize {
    if partition.starts_with(SINGLE) {
        1
    } else {
        configured
    }
}

impl Cause {
    fn lost_batches(self, before: &StoredLog, after: &StoredLog) -> Vec<BatchId> {
        let batches = before.batches.iter().copied();
        let is_kept = |batch: &BatchId| after.batches.contains(batch);
        match self {
            Self::PowerLoss => batches.skip_while(is_kept).collect(),
            Self::Removal => batches.filter(|batch| !is_kept(batch)).collect(),
        }
    }
}
