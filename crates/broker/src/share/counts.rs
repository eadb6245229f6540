//! Counts the outcomes of each share group's records on this broker, for the metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use klamm_replica::share::Acknowledgement;

use crate::limits::SHARE_COUNTED_GROUPS_MAX;

/// The types of acknowledgements, each with its number on the wire.
const ACKNOWLEDGEMENT_TYPES: [(&str, i8); 4] =
    [("accept", 1), ("release", 2), ("reject", 3), ("renew", 4)];

/// A number that only grows.
#[derive(Default)]
pub(crate) struct Count(AtomicU64);

/// The counters of one group, in records.
#[derive(Default)]
pub(crate) struct Counts {
    acknowledged: [Count; ACKNOWLEDGEMENT_TYPES.len()],
    pub(crate) expired_locks: Count,
    /// Records that left the log before they were finished.
    pub(crate) deleted: Count,
    /// Partitions, not records, that were initialized again because their state was lost.
    pub(crate) lost_states: Count,
    pub(crate) letters_written: Count,
    /// Letters that were written without the key and value that they should have had.
    pub(crate) letters_stripped: Count,
    /// Letters that were still unwritten when the group stopped having a dead-letter topic.
    pub(crate) letters_dropped: Count,
}

/// The counters of all groups. They outlive a group's sessions, since workers may scale to zero.
#[derive(Default)]
pub(super) struct GroupCounts(BTreeMap<String, Arc<Counts>>);

impl Count {
    pub(super) fn add(&self, count: u64) {
        self.0.fetch_add(count, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Counts {
    /// Returns the name of each type with its count.
    pub(crate) fn acknowledgements(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let names = ACKNOWLEDGEMENT_TYPES.iter().map(|(name, _)| *name);
        names.zip(self.acknowledged.iter().map(Count::get))
    }

    pub(super) fn note_acknowledged(&self, batches: &[Acknowledgement<'_>]) {
        for ((_, kind), count) in ACKNOWLEDGEMENT_TYPES.iter().zip(&self.acknowledged) {
            let counts = batches.iter().map(|batch| batch.count_of(*kind));
            count.add(counts.fold(0, u64::saturating_add));
        }
    }
}

impl GroupCounts {
    /// Returns a group's counters. At the bound, those that no share partition uses are forgotten.
    pub(super) fn of(&mut self, group_id: &str) -> Arc<Counts> {
        if self.0.len() >= SHARE_COUNTED_GROUPS_MAX && !self.0.contains_key(group_id) {
            self.0.retain(|_, counts| Arc::strong_count(counts) > 1);
        }
        self.0.entry(group_id.to_owned()).or_default().clone()
    }

    pub(super) fn all(&self) -> BTreeMap<String, Arc<Counts>> {
        self.0.clone()
    }
}
