//! A number of bytes that connections reserve and wait for.
//!
//! The queue is served from both ends, with equally many bytes for each. The oldest end guarantees everyone a turn.
//! The newest end keeps a backlog of stalled clients from delaying a fresh request until all of them are disconnected.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

/// A pool of bytes. Clones share it.
#[derive(Clone)]
pub(crate) struct MemoryPool(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    /// Whether no byte is free or a reservation waits. Connections read it without the lock.
    is_used_up: AtomicBool,
}

#[derive(Default)]
struct State {
    total_bytes: usize,
    /// Claims, a lowered total and one oversized reservation can make this exceed `total_bytes`.
    used_bytes: usize,
    /// By ticket, which rises with the time of arrival. A waiter is removed when its bytes are granted.
    waiters: BTreeMap<u64, Waiter>,
    next_ticket: u64,
    /// How many bytes more the oldest end of the queue has been granted than the newest.
    oldest_lead_bytes: i64,
}

struct Waiter {
    bytes: usize,
    waker: Option<Waker>,
}

/// Bytes that are in use. Dropping this returns them.
pub(crate) struct Reservation {
    pool: MemoryPool,
    bytes: usize,
}

/// A place in a pool's queue. Its bytes are granted whether or not it is being polled.
pub(crate) struct Turn {
    pool: MemoryPool,
    ticket: u64,
    /// 0 once a [`Reservation`] owns the bytes.
    bytes: usize,
}

impl MemoryPool {
    pub(crate) fn new(total_bytes: usize) -> Self {
        let pool = Self(Arc::new(Shared {
            state: Mutex::default(),
            is_used_up: AtomicBool::new(false),
        }));
        pool.resize(total_bytes);
        pool
    }

    /// Changes the pool's size. Reservations stay, even if they exceed it.
    pub(crate) fn resize(&self, total_bytes: usize) {
        self.change(|state| state.total_bytes = total_bytes);
    }

    #[cfg(test)]
    pub(crate) fn total_bytes(&self) -> usize {
        self.0.state.lock().total_bytes
    }

    /// Waits for `bytes`. More than the pool has are granted when all of it is free.
    pub(crate) fn reserve(&self, bytes: usize) -> Turn {
        let ticket = self.change(|state| {
            let ticket = state.next_ticket;
            state.next_ticket += 1;
            state.waiters.insert(ticket, Waiter { bytes, waker: None });
            ticket
        });
        Turn {
            pool: self.clone(),
            ticket,
            bytes,
        }
    }

    /// `None` unless the pool has `bytes` free and nobody waits.
    pub(crate) fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let is_granted = self.change(|state| {
            let is_granted = state.waiters.is_empty() && state.has_free(bytes);
            if is_granted {
                state.used_bytes += bytes;
            }
            is_granted
        });
        is_granted.then(|| self.granted(bytes))
    }

    /// Counts `bytes` that are in use already, whether or not the pool has them.
    pub(crate) fn claim(&self, bytes: usize) -> Reservation {
        self.change(|state| state.used_bytes += bytes);
        self.granted(bytes)
    }

    /// Whether no byte is free, or a reservation waits.
    pub(crate) fn is_used_up(&self) -> bool {
        self.0.is_used_up.load(Relaxed)
    }

    fn granted(&self, bytes: usize) -> Reservation {
        Reservation {
            pool: self.clone(),
            bytes,
        }
    }

    /// Applies a change, and then grants what has become possible.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.0.state.lock();
        let result = change(&mut state);
        state.serve_waiters();

        let is_used_up = state.used_bytes >= state.total_bytes || !state.waiters.is_empty();
        self.0.is_used_up.store(is_used_up, Relaxed);
        result
    }
}

impl State {
    fn has_free(&self, bytes: usize) -> bool {
        bytes <= self.total_bytes.saturating_sub(self.used_bytes)
    }

    fn serve_waiters(&mut self) {
        loop {
            let is_oldest_next = self.oldest_lead_bytes <= 0;
            let next = if is_oldest_next {
                self.waiters.first_key_value()
            } else {
                self.waiters.last_key_value()
            };
            let Some((&ticket, &Waiter { bytes, .. })) = next else {
                self.oldest_lead_bytes = 0;
                return;
            };
            if !self.has_free(bytes) && self.used_bytes > 0 {
                return;
            }

            self.used_bytes += bytes;
            if is_oldest_next {
                self.oldest_lead_bytes += bytes as i64;
            } else {
                self.oldest_lead_bytes -= bytes as i64;
            }
            if let Some(waker) = self.waiters.remove(&ticket).and_then(|waiter| waiter.waker) {
                waker.wake();
            }
        }
    }
}

impl Reservation {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn pool(&self) -> &MemoryPool {
        &self.pool
    }

    /// Counts `bytes` from now on, whether or not the pool has them.
    pub(crate) fn set_bytes(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if before != bytes {
            self.pool
                .change(|state| state.used_bytes = state.used_bytes - before + bytes);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.set_bytes(0);
    }
}

impl Future for Turn {
    type Output = Reservation;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Reservation> {
        if let Some(waiter) = self.pool.0.state.lock().waiters.get_mut(&self.ticket) {
            waiter.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let bytes = std::mem::take(&mut self.bytes);
        Poll::Ready(self.pool.granted(bytes))
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.pool.change(|state| {
            if state.waiters.remove(&self.ticket).is_none() {
                state.used_bytes -= self.bytes;
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn more_than_the_pool_has_is_granted_alone_and_in_turn() {
        let pool = MemoryPool::new(100);
        let first = pool.try_reserve(10).unwrap();
        let mut large = pool.reserve(500);
        assert!((&mut large).now_or_never().is_none());
        assert!(pool.is_used_up() && pool.try_reserve(10).is_none());

        drop(first);
        assert!(large.now_or_never().is_some());
        assert!(!pool.is_used_up());
    }

    #[test]
    fn a_claim_counts_although_the_pool_lacks_its_bytes() {
        let pool = MemoryPool::new(100);
        let first = pool.try_reserve(80).unwrap();
        let claim = pool.claim(70);
        assert!(pool.is_used_up());

        drop(first);
        assert!(pool.try_reserve(31).is_none() && pool.try_reserve(30).is_some());
        drop(claim);
        assert!(pool.try_reserve(100).is_some());
    }

    #[test]
    fn the_oldest_and_the_newest_waiter_take_turns() {
        let pool = MemoryPool::new(100);
        let mut held = pool.try_reserve(100).unwrap();
        let mut turns: Vec<_> = (0..5).map(|number| (number, pool.reserve(100))).collect();

        let mut order = Vec::new();
        while !turns.is_empty() {
            drop(held);
            let mut granted = turns.iter_mut().enumerate();
            let (at, reserved) = granted
                .find_map(|(at, (_, turn))| Some((at, turn.now_or_never()?)))
                .unwrap();
            order.push(turns.remove(at).0);
            held = reserved;
        }
        assert_eq!(order, [0, 4, 1, 3, 2]);
    }

    #[test]
    fn a_waiter_that_leaves_returns_its_place_or_its_bytes() {
        let pool = MemoryPool::new(100);
        let granted = pool.reserve(60);
        let waiting = pool.reserve(60);
        assert!(pool.is_used_up());

        drop(waiting);
        assert!(!pool.is_used_up());
        drop(granted);
        assert!(pool.try_reserve(100).is_some());
    }

    #[test]
    fn a_new_size_applies_to_waiters_and_spares_reservations() {
        let pool = MemoryPool::new(100);
        let _held = pool.try_reserve(80).unwrap();
        pool.resize(50);
        let mut waiting = pool.reserve(10);
        assert!((&mut waiting).now_or_never().is_none());

        pool.resize(90);
        assert!(waiting.now_or_never().is_some());
    }
}
