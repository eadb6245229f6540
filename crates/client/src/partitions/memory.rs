//! Divides one limit of memory among the fetches and the windows of all partitions: sans-IO.
//!
//! Each of four uses gets a quarter:
//! - the responses that are in flight or not yet read;
//! - the partitions' *shares*, up to which their windows are filled;
//! - the open records, which may take a share once more, since they are larger than queued ones;
//! - the *overflow*, for batches that arrive for a window which has its share.
//!
//! Records that fit nowhere are dropped and fetched again. So no partition waits for another's
//! memory. Fetches are sized to make that rare.

use crate::consumer::FetchSizes;

/// Each batch has this part in the estimates of sizes.
const ESTIMATE_BATCHES: usize = 32;
/// How much larger a batch is taken to be in a window than on the wire, before one is known.
const EXPANSION_ASSUMED: usize = 4;

#[derive(Debug)]
pub(super) struct Memory {
    quarter_bytes: usize,
    share_bytes_max: usize,
    partitions: usize,
    /// The sizes of the recent batches on the wire and in a window, and the largest on the wire.
    recent_wire_bytes: usize,
    recent_window_bytes: usize,
    recent_largest_bytes: usize,
}

impl Memory {
    pub(super) fn new(bytes: usize, share_bytes_max: usize) -> Self {
        Self {
            quarter_bytes: (bytes / 4).max(1),
            share_bytes_max,
            partitions: 1,
            recent_wire_bytes: 1,
            recent_window_bytes: EXPANSION_ASSUMED,
            recent_largest_bytes: 0,
        }
    }

    pub(super) fn set_limit(&mut self, bytes: usize) {
        self.quarter_bytes = (bytes / 4).max(1);
    }

    pub(super) fn divide_among(&mut self, partitions: usize) {
        self.partitions = partitions.max(1);
    }

    pub(super) fn share_bytes(&self) -> usize {
        (self.quarter_bytes / self.partitions).clamp(1, self.share_bytes_max)
    }

    /// Returns whether windows of these sizes need more than the overflow beside their shares.
    pub(super) fn overflows(&self, held_bytes: impl Iterator<Item = usize>) -> bool {
        let share_bytes = self.share_bytes();
        let excess = held_bytes.map(|bytes| bytes.saturating_sub(share_bytes));
        excess.sum::<usize>() > self.quarter_bytes
    }

    pub(super) fn note_batch(&mut self, wire_bytes: usize, window_bytes: usize) {
        let aged = |bytes: usize| bytes - bytes / ESTIMATE_BATCHES;
        self.recent_wire_bytes = aged(self.recent_wire_bytes) + wire_bytes;
        self.recent_window_bytes = aged(self.recent_window_bytes) + window_bytes;
        self.recent_largest_bytes = aged(self.recent_largest_bytes).max(wire_bytes);
    }

    /// Returns the sizes with which a fetch fills half a share.
    pub(super) fn fetch_sizes(&self) -> FetchSizes {
        let expansion = self.recent_window_bytes.div_ceil(self.recent_wire_bytes);
        let half_share_bytes = self.share_bytes() / 2 / expansion.max(1);
        FetchSizes {
            responses_bytes: self.quarter_bytes,
            // A broker returns a batch above this size only for one partition of a response.
            partition_bytes: half_share_bytes.max(self.recent_largest_bytes),
        }
    }
}
