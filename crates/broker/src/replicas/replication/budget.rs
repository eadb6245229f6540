//! The bytes that may be under way to all fetchers of a node together, beyond the least window of each.
//!
//! One fetcher gets a quarter at most. Those that catch up leave half to the partitions that are in sync.

use std::sync::Arc;

use parking_lot::Mutex;

/// The budget of a node.
#[derive(Default)]
pub(super) struct Budget {
    used_bytes: Arc<Mutex<usize>>,
}

/// A fetcher's part of the budget. It is given back when this is dropped.
pub(super) struct Share {
    used_bytes: Arc<Mutex<usize>>,
    bytes: usize,
    bytes_max: usize,
    /// It grows only while all shares together are smaller.
    used_bytes_max: usize,
}

impl Budget {
    /// Returns an empty share of a budget of `budget_bytes`.
    pub(super) fn share(&self, budget_bytes: usize, is_catching_up: bool) -> Share {
        Share {
            used_bytes: self.used_bytes.clone(),
            bytes: 0,
            bytes_max: budget_bytes / 4,
            used_bytes_max: if is_catching_up {
                budget_bytes / 2
            } else {
                budget_bytes
            },
        }
    }
}

impl Share {
    /// Returns as many of the wanted bytes as the budget has, and keeps them until the next call.
    pub(super) fn resize(&mut self, wanted_bytes: usize) -> usize {
        if wanted_bytes != self.bytes {
            let mut used_bytes = self.used_bytes.lock();
            let others_bytes = *used_bytes - self.bytes;
            let free_bytes = self.used_bytes_max.saturating_sub(others_bytes);
            self.bytes = wanted_bytes.min(self.bytes_max).min(free_bytes);
            *used_bytes = others_bytes + self.bytes;
        }
        self.bytes
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_that_catch_up_leave_room_and_all_stay_within_the_budget() {
        let budget = Budget::default();
        let mut catching_up = [(); 3].map(|()| budget.share(100, true));
        let mut in_sync = [(); 3].map(|()| budget.share(100, false));

        let ask = |share: &mut Share| share.resize(1000);
        assert_eq!(catching_up.each_mut().map(ask), [25, 25, 0]);
        assert_eq!(in_sync.each_mut().map(ask), [25, 25, 0]);

        drop(catching_up);
        assert_eq!(in_sync[2].resize(10), 10);
    }
}
