//! Translates the offsets of a partition with a bounded selection of its offset syncs.
//!
//! There are 64 slots, the newest sync first. Neighbours either hold the same sync, or syncs that are between
//! a quarter of 2^slot and 2^slot offsets apart. So the error of a translation grows with a group's lag, not
//! with the partition's age. The selection equals MirrorMaker's, so both write the same checkpoints.

use crate::OffsetPair;

const SLOTS: usize = 64;

/// The kept offset syncs of one partition.
#[derive(Debug, Clone)]
pub struct SyncHistory(Box<[HistoryEntry; SLOTS]>);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct HistoryEntry {
    offsets: OffsetPair,
    /// Tells apart two syncs with equal offsets.
    serial: u64,
}

impl SyncHistory {
    /// Returns a history of one sync.
    pub fn new(offsets: OffsetPair) -> Self {
        Self(Box::new([HistoryEntry { offsets, serial: 0 }; SLOTS]))
    }

    /// Adds the next sync. If the mirror went back on the source, all earlier syncs are dropped.
    pub fn add(&mut self, offsets: OffsetPair) {
        let before = *self.0;
        let slots = &mut *self.0;
        let mut filler = HistoryEntry {
            offsets,
            serial: before[0].serial + 1,
        };
        if offsets.upstream < before[0].offsets.upstream {
            return slots.fill(filler);
        }

        slots[0] = filler;
        // A slot that has become too old takes a displaced sync that fits there, or repeats its neighbour. `displaced`
        // is the index in `before` of the newest overwritten sync that is neither placed nor dropped yet.
        let mut displaced = 0;
        for slot in 1..SLOTS {
            let newer = slots[slot - 1];
            // This slot can stay, and so can all older ones.
            if is_near(newer, slots[slot], slot - 1) {
                break;
            }

            while displaced < slot {
                let candidate = before[displaced];
                let has_room = is_apart(newer, candidate, slot - 1);
                let fits = has_room
                    && is_near(newer, candidate, slot - 1)
                    && slots
                        .get(slot + 1)
                        .is_none_or(|older| is_apart(candidate, *older, slot));
                // A candidate that is too close to its newer neighbour is dropped, and one that the next index repeats
                // is met there again. Any other one ends the search, and waits for an older slot unless it fits.
                let is_spent = !has_room || before[displaced + 1] == candidate;
                if fits {
                    filler = candidate;
                }
                displaced += usize::from(fits || is_spent);
                if !is_spent {
                    break;
                }
            }

            slots[slot] = filler;
        }
    }

    /// Returns an offset on the target that skips no record from `upstream` on; `None` if all syncs are later.
    ///
    /// Past a sync, only the next offset is safe: a transform may have dropped the records in between.
    pub fn translate(&self, upstream: i64) -> Option<i64> {
        let sync = self.syncs().find(|sync| sync.upstream <= upstream)?;
        Some(
            sync.downstream
                .saturating_add((upstream > sync.upstream).into()),
        )
    }

    /// Returns the kept syncs, the newest first.
    pub fn syncs(&self) -> impl Iterator<Item = OffsetPair> {
        self.0
            .chunk_by(HistoryEntry::eq)
            .map(|same| same[0].offsets)
    }
}

/// Whether the syncs of `slot` and the next slot are close enough to be neighbours.
fn is_near(newer: HistoryEntry, older: HistoryEntry, slot: usize) -> bool {
    distance(newer, older) <= 1 << slot
}

/// Whether the syncs of `slot` and the next slot are the same, or far enough apart to be worth two slots.
fn is_apart(newer: HistoryEntry, older: HistoryEntry, slot: usize) -> bool {
    newer == older || distance(newer, older) >= 1 << slot.saturating_sub(2)
}

fn distance(newer: HistoryEntry, older: HistoryEntry) -> i64 {
    newer
        .offsets
        .upstream
        .saturating_sub(older.offsets.upstream)
}
