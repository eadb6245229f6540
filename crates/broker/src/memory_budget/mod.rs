//! The memory that requests, responses and the cleaner may hold: fixed shares of the node's memory limit.
//!
//! Each kind of traffic has its own pool, so that clients who exhaust one cannot stop the others. Slow readers do
//! not stop producers, and no client delays replication or the quorum. The rest of the limit is left for the copies
//! of requests, the node's state, socket buffers and the page cache.

mod pool;

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

pub(crate) use pool::{MemoryPool, Reservation, Turn};

/// A pool of the budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Share {
    /// Receive buffers that no reservation covers. While it is used up, connections read ahead as little as they can.
    Buffers,
    /// Clients' requests that fit the smallest buffer. They reserve only while `Buffers` is used up.
    SmallRequests,
    /// Clients' larger requests.
    LargeRequests,
    /// Requests of which a few would fill another pool, from any sender.
    HugeRequests,
    /// Requests of other brokers.
    BrokerRequests,
    /// Requests to a controller listener.
    ControllerRequests,
    /// Requests before authentication.
    Logins,
    /// Requests that wait for their responses, and unsent responses. While it is used up, nothing is pipelined.
    InFlight,
    /// Large responses other than those of the data path.
    Responses,
}

impl Share {
    /// In the order of their declaration.
    const ALL: [Self; 9] = [
        Self::Buffers,
        Self::SmallRequests,
        Self::LargeRequests,
        Self::HugeRequests,
        Self::BrokerRequests,
        Self::ControllerRequests,
        Self::Logins,
        Self::InFlight,
        Self::Responses,
    ];

    /// The pool gets one part in so many of the memory limit.
    fn parts(self) -> u64 {
        match self {
            Self::LargeRequests | Self::Responses => 8,
            Self::Buffers | Self::HugeRequests | Self::InFlight => 16,
            Self::SmallRequests => 32,
            Self::BrokerRequests | Self::ControllerRequests | Self::Logins => 64,
        }
    }
}

/// The cleaner's tables of keys get at most one part in so many of the memory limit.
const CLEANER_PARTS: u64 = 16;

/// A node's budget.
pub(crate) struct MemoryBudget {
    pools: [MemoryPool; Share::ALL.len()],
    limit_bytes: AtomicU64,
    /// `queued.max.request.bytes`, if that is positive.
    queued_bytes_max: Option<u64>,
}

impl MemoryBudget {
    /// `memory_limit` is `None` if it is unknown, as in a simulation.
    pub(crate) fn new(queued_max_request_bytes: i64, memory_limit: Option<u64>) -> Self {
        let budget = Self {
            pools: Share::ALL.map(|_| MemoryPool::new(0)),
            limit_bytes: AtomicU64::new(0),
            queued_bytes_max: u64::try_from(queued_max_request_bytes)
                .ok()
                .filter(|bytes| *bytes > 0),
        };
        budget.set_limit(memory_limit.unwrap_or(u64::MAX));
        budget
    }

    pub(crate) fn pool(&self, share: Share) -> &MemoryPool {
        // `queued.max.request.bytes` is one limit for all large requests.
        let is_merged = share == Share::HugeRequests && self.queued_bytes_max.is_some();
        let share = if is_merged {
            Share::LargeRequests
        } else {
            share
        };
        &self.pools[share as usize]
    }

    pub(crate) fn limit_bytes(&self) -> u64 {
        self.limit_bytes.load(Relaxed)
    }

    /// Resizes the pools for a new memory limit.
    pub(crate) fn set_limit(&self, limit_bytes: u64) {
        self.limit_bytes.store(limit_bytes, Relaxed);
        for (share, pool) in Share::ALL.into_iter().zip(&self.pools) {
            let default = limit_bytes / share.parts();
            let bytes = match (share, self.queued_bytes_max) {
                (Share::LargeRequests, Some(queued)) => queued,
                // The buffers of earlier requests would otherwise defeat a low setting.
                (Share::Buffers, Some(queued)) => queued.min(default),
                _ => default,
            };
            pool.resize(usize::try_from(bytes).unwrap_or(usize::MAX));
        }
    }

    /// Returns the most that `log.cleaner.dedupe.buffer.size` may take.
    pub(crate) fn cleaner_bytes_max(&self) -> u64 {
        self.limit_bytes() / CLEANER_PARTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(budget: &MemoryBudget) -> [usize; 3] {
        [Share::LargeRequests, Share::HugeRequests, Share::Responses]
            .map(|share| budget.pool(share).total_bytes())
    }

    #[test]
    fn the_setting_resizes_only_the_pool_of_large_requests() {
        assert_eq!(sizes(&MemoryBudget::new(-1, Some(800))), [100, 50, 100]);
        assert_eq!(sizes(&MemoryBudget::new(900, Some(800))), [900, 900, 100]);
    }

    #[test]
    fn each_share_follows_the_limit() {
        let budget = MemoryBudget::new(-1, Some(800));
        budget.set_limit(6400);
        for share in Share::ALL {
            let expected = 6400 / share.parts() as usize;
            assert_eq!(budget.pool(share).total_bytes(), expected, "{share:?}");
        }
        assert_eq!(budget.cleaner_bytes_max(), 400);
    }
}
