//! A broker's fetch sessions by id.
//!
//! Looking a session up takes no lock, and finding the cache full takes a shared one. Only opening,
//! closing and resizing a session are exclusive. They take no session's lock.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use arc_swap::ArcSwap;
use imbl::OrdMap;
use klamm_replica::{SessionRank, SessionSlots, SessionUsage};
use parking_lot::{RwLock, RwLockWriteGuard};

pub(crate) struct SessionCache<S> {
    slots: RwLock<SessionSlots>,
    /// Has the same ids as `slots`, and is replaced only under its write lock.
    by_id: ArcSwap<OrdMap<i32, Arc<CachedSession<S>>>>,
}

/// A session and the time of its last use. A fetch that is in progress keeps it after its eviction.
pub(super) struct CachedSession<S> {
    used_ms: AtomicI64,
    session: S,
}

impl<S> CachedSession<S> {
    pub(super) fn note_use(&self, now_ms: i64) {
        self.used_ms.store(now_ms, Ordering::Relaxed);
    }
}

impl<S> Deref for CachedSession<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.session
    }
}

impl<S> SessionCache<S> {
    pub(super) fn new(slots_max: usize) -> Self {
        Self {
            slots: RwLock::new(SessionSlots::new(slots_max)),
            by_id: ArcSwap::from_pointee(OrdMap::new()),
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.load().len()
    }

    pub(crate) fn contains(&self, id: i32) -> bool {
        self.by_id.load().contains_key(&id)
    }

    pub(super) fn get(&self, id: i32) -> Option<Arc<CachedSession<S>>> {
        self.by_id.load().get(&id).cloned()
    }

    pub(super) fn for_each(&self, mut visit: impl FnMut(&S)) {
        for cached in self.by_id.load_full().values() {
            visit(cached);
        }
    }

    /// Whether [`Self::open`] would certainly reject such a session.
    pub(super) fn is_full_for(&self, rank: SessionRank, now_ms: i64) -> bool {
        self.slots.read().is_full_for(rank, now_ms)
    }

    /// Adds a session, and returns it with an id derived from `random`. `None` if there is no room.
    pub(super) fn open(
        &self,
        session: S,
        rank: SessionRank,
        random: u32,
        now_ms: i64,
    ) -> Option<(i32, Arc<CachedSession<S>>)> {
        let cached = Arc::new(CachedSession {
            used_ms: AtomicI64::new(now_ms),
            session,
        });
        let used_ms = &|id| self.used_ms(id);

        let mut slots = self.slots.write();
        let id = slots.open(rank, random, SessionUsage { now_ms, used_ms });
        self.publish(slots, id.map(|id| (id, cached.clone())));
        Some((id?, cached))
    }

    /// Records a session's new size. Returns false if it was evicted, or no longer fits.
    pub(super) fn resize(&self, id: i32, partition_count: usize, now_ms: i64) -> bool {
        let used_ms = &|id| self.used_ms(id);
        let mut slots = self.slots.write();
        let is_kept = slots.resize(id, partition_count, SessionUsage { now_ms, used_ms });
        self.publish(slots, None);
        is_kept
    }

    /// Takes no lock if there is no such session.
    pub(super) fn close(&self, id: i32) {
        if self.contains(id) {
            let mut slots = self.slots.write();
            slots.close(id);
            self.publish(slots, None);
        }
    }

    fn used_ms(&self, id: i32) -> i64 {
        self.get(id)
            .map_or(0, |cached| cached.used_ms.load(Ordering::Relaxed))
    }

    /// Applies the changes of `slots` to the map, and releases the lock.
    fn publish(
        &self,
        mut slots: RwLockWriteGuard<'_, SessionSlots>,
        opened: Option<(i32, Arc<CachedSession<S>>)>,
    ) {
        let closed = slots.take_closed();
        if closed.is_empty() && opened.is_none() {
            return;
        }

        let mut by_id = OrdMap::clone(&self.by_id.load());
        for id in closed {
            by_id.remove(&id);
        }
        if let Some((id, cached)) = opened {
            by_id.insert(id, cached);
        }

        // Dropping a session visits all its parked partitions, so the lock is released first.
        let previous = self.by_id.swap(Arc::new(by_id));
        drop(slots);
        drop(previous);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const RANK: SessionRank = SessionRank {
        privileged: false,
        partition_count: 1,
    };

    #[test]
    fn a_fetch_takes_no_exclusive_lock_of_the_session_cache() {
        let cache = SessionCache::new(1);
        cache.open((), RANK, 7, 0).unwrap();

        let _excludes_writers = cache.slots.read();
        cache.get(7).unwrap().note_use(1);
        cache.close(0);
        assert!(cache.is_full_for(RANK, 1));
    }

    #[test]
    fn a_new_session_replaces_the_idle_one_and_may_take_its_id() {
        let cache = SessionCache::new(2);
        let (_, busy) = cache.open("busy", RANK, 1, 0).unwrap();
        cache.open("idle", RANK, 2, 0).unwrap();
        busy.note_use(HOUR_MS);

        cache.open("new", RANK, 2, HOUR_MS).unwrap();
        assert_eq!(
            [1, 2].map(|id| cache.get(id).unwrap().session),
            ["busy", "new"]
        );

        cache.close(1);
        assert!(!cache.resize(1, 5, HOUR_MS));
        assert_eq!(cache.len(), 1);
    }
}
