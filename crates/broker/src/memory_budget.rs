//! The memory that clients' large requests and responses may hold.
//!
//! Requests and responses have separate parts of the budget, so that slow readers cannot stop producers.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::coop::unconstrained;

/// Requests get one part in so many of the memory limit, and so do responses. The rest is left for their copies,
/// the node's state, socket buffers and the page cache.
const LIMIT_PARTS: u64 = 8;
/// The same for receive buffers that are kept between requests.
const KEPT_BUFFER_PARTS: u64 = 16;

/// The parts of a node's budget.
#[derive(Default)]
pub(crate) struct MemoryBudget {
    /// `None` if there is no limit.
    pub(crate) requests: Option<MemoryPool>,
    /// `None` if there is no limit.
    pub(crate) responses: Option<MemoryPool>,
    /// Receive buffers that are larger than their connection's reservation. Keeping one saves a busy producer from
    /// growing a new one for each request. `None` if none may be kept.
    pub(crate) kept_buffers: Option<MemoryPool>,
}

/// Bytes that are granted in the order of asking. Clones share them.
#[derive(Clone)]
pub(crate) struct MemoryPool {
    free_bytes: Arc<Semaphore>,
    total_bytes: usize,
}

/// Bytes that are in use, whether or not their pool had them. Dropping this returns them.
pub(crate) struct Claim {
    /// A place in the pool's queue, which collects bytes as they become free without being polled.
    _turn: Pin<Box<dyn Future<Output = ()>>>,
}

impl MemoryBudget {
    /// `configured` is `queued.max.request.bytes` if that is set, and then replaces the whole default.
    pub(crate) fn new(configured: Option<i64>, memory_limit: Option<u64>) -> Self {
        match (configured, memory_limit) {
            (Some(bytes), _) => Self {
                requests: u64::try_from(bytes).ok().and_then(MemoryPool::new),
                ..Self::default()
            },
            (None, Some(limit)) => Self {
                requests: MemoryPool::new(limit / LIMIT_PARTS),
                responses: MemoryPool::new(limit / LIMIT_PARTS),
                kept_buffers: MemoryPool::new(limit / KEPT_BUFFER_PARTS),
            },
            (None, None) => Self::default(),
        }
    }
}

impl MemoryPool {
    fn new(bytes: u64) -> Option<Self> {
        let total_bytes = bytes.min(Semaphore::MAX_PERMITS as u64) as usize;
        (total_bytes > 0).then(|| Self {
            free_bytes: Arc::new(Semaphore::new(total_bytes)),
            total_bytes,
        })
    }

    /// Waits for `bytes`. More than the pool has are granted when all of it is free.
    pub(crate) fn reserve(
        &self,
        bytes: usize,
    ) -> impl Future<Output = OwnedSemaphorePermit> + use<> {
        let turn = self
            .free_bytes
            .clone()
            .acquire_many_owned(self.permits(bytes));
        async move { turn.await.expect("the semaphore is never closed") }
    }

    /// `None` if [`Self::reserve`] would wait.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.free_bytes
            .clone()
            .try_acquire_many_owned(self.permits(bytes))
            .ok()
    }

    /// Counts `bytes` that are in use already. It never waits, but later reservations wait for what the pool lacks.
    pub(crate) fn claim(&self, bytes: usize) -> Claim {
        // A task that has used up its time slice would otherwise yield before it joins the queue.
        let reservation = unconstrained(self.reserve(bytes));
        let mut turn = Box::pin(async move {
            let _reserved = reservation.await;
            std::future::pending::<()>().await;
        });
        let _ = turn.as_mut().now_or_never();
        Claim { _turn: turn }
    }

    /// True while any reservation waits, since it takes all free bytes as a part of itself.
    pub(crate) fn is_used_up(&self) -> bool {
        self.free_bytes.available_permits() == 0
    }

    fn permits(&self, bytes: usize) -> u32 {
        u32::try_from(bytes.min(self.total_bytes)).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_overrides_the_share_of_the_memory_limit() {
        let sizes = |configured, limit| {
            let budget = MemoryBudget::new(configured, limit);
            [budget.requests, budget.responses].map(|pool| pool.map(|pool| pool.total_bytes))
        };
        assert_eq!(sizes(None, None), [None, None]);
        assert_eq!(sizes(None, Some(800)), [Some(100), Some(100)]);
        assert_eq!(sizes(Some(-1), Some(800)), [None, None]);
        assert_eq!(sizes(Some(900), Some(800)), [Some(900), None]);
    }

    #[test]
    fn more_than_the_pool_has_is_granted_alone_and_in_turn() {
        let pool = MemoryPool::new(100).unwrap();
        let first = pool.try_reserve(10).unwrap();
        let mut large = std::pin::pin!(pool.reserve(500));
        assert!(large.as_mut().now_or_never().is_none());
        assert!(pool.is_used_up() && pool.try_reserve(10).is_none());

        drop(first);
        assert!(large.now_or_never().is_some());
        assert!(!pool.is_used_up());
    }

    #[test]
    fn a_claim_takes_the_bytes_that_it_lacks_as_they_become_free() {
        let pool = MemoryPool::new(100).unwrap();
        let first = pool.try_reserve(80).unwrap();
        let claim = pool.claim(70);
        assert!(pool.is_used_up());

        drop(first);
        assert_eq!(pool.free_bytes.available_permits(), 30);
        drop(claim);
        assert_eq!(pool.free_bytes.available_permits(), 100);
    }
}
