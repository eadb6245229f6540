//! The waits of share partitions that were dropped because their group's last member left.
//!
//! Loading a partition begins its waits again. Without this memory, workers that connect for a few seconds at a
//! time would never get a record whose wait is longer than that.

use std::collections::BTreeMap;

use klamm_coordinator::ShareStateKey;
use klamm_replica::share::{SharePartition, Wait};

use crate::limits::SHARE_KEPT_WAITS_MAX;

#[derive(Default)]
pub(super) struct KeptWaits {
    by_partition: BTreeMap<ShareStateKey, KeptPartition>,
}

struct KeptPartition {
    /// Under another leader epoch or state epoch, the records may have been delivered since.
    leader_epoch: i32,
    state_epoch: i32,
    kept_at_ms: i64,
    waits: Vec<Wait>,
}

impl KeptWaits {
    /// Remembers a partition's waits, and forgets the oldest partitions if there are too many.
    pub(super) fn keep(&mut self, key: &ShareStateKey, machine: &SharePartition, now_ms: i64) {
        if machine.in_flight_count() == 0 {
            return;
        }

        let kept = KeptPartition {
            leader_epoch: machine.leader_epoch(),
            state_epoch: machine.state_epoch(),
            kept_at_ms: now_ms,
            waits: machine.waits().collect(),
        };
        self.by_partition.insert(key.clone(), kept);

        let mut count: usize = self.by_partition.values().map(KeptPartition::weight).sum();
        while count > SHARE_KEPT_WAITS_MAX {
            let oldest = self
                .by_partition
                .iter()
                .min_by_key(|(_, kept)| kept.kept_at_ms);
            let Some(oldest) = oldest.map(|(key, _)| key.clone()) else {
                return;
            };
            count -= self
                .by_partition
                .remove(&oldest)
                .map_or(0, |kept| kept.weight());
        }
    }

    /// Returns the waits of a partition that is loaded again; `None` if they are not known.
    pub(super) fn take(
        &mut self,
        key: &ShareStateKey,
        machine: &SharePartition,
    ) -> Option<Vec<Wait>> {
        let kept = self.by_partition.remove(key)?;
        kept.fits(machine).then_some(kept.waits)
    }

    /// Returns the same, and keeps them.
    pub(super) fn get(&self, key: &ShareStateKey, machine: &SharePartition) -> Option<&[Wait]> {
        let kept = self.by_partition.get(key)?;
        kept.fits(machine).then_some(&kept.waits)
    }
}

impl KeptPartition {
    fn fits(&self, machine: &SharePartition) -> bool {
        self.leader_epoch == machine.leader_epoch() && self.state_epoch == machine.state_epoch()
    }

    /// An entry with its key takes about as much memory as eight waits.
    fn weight(&self) -> usize {
        self.waits.len() + 8
    }
}
