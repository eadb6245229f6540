//! The cap on a port's connections.
//!
//! A cap alone would let silent connections lock everybody out, health probes included. So a full port
//! evicts the connection that has waited longest for a request. A new connection waits only while all others
//! are busy or young.
//!
//! A connection does not count here while its request counts in a user's [budget](crate::budget). It comes back
//! even to a full port, since closing it would lose the client's next request. The port then accepts nothing
//! until it is below its cap again.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::budget::Share;
use crate::limits::{ACCEPT_PAUSE, CONNECTIONS_MAX, EVICTION_AGE};

/// The [`CONNECTIONS_MAX`] places of one port.
#[derive(Default)]
pub struct Places {
    table: Arc<Table>,
    next_id: u64,
}

/// One connection's place, which is free again when this is dropped.
pub struct ConnectionPlace {
    id: u64,
    table: Arc<Table>,
    eviction: Arc<Notify>,
}

#[derive(Default)]
struct Table {
    occupants: Mutex<Occupants>,
    /// Wakes the port when a place has become free.
    room: Notify,
}

#[derive(Default)]
struct Occupants {
    by_id: BTreeMap<u64, Occupant>,
    /// The occupants that have a share.
    on_budget: usize,
}

struct Occupant {
    /// `None` while a request is being answered.
    idle_since: Option<Instant>,
    /// The share of a user's budget, until the end of the request.
    share: Option<Share>,
    /// `None` once it has been evicted.
    eviction: Option<Arc<Notify>>,
}

impl Places {
    /// Waits for a place for a connection that has just been accepted. It begins as idle.
    pub async fn take(&mut self) -> ConnectionPlace {
        while self.table.is_full_and_evicts() {
            let _ = timeout(ACCEPT_PAUSE, self.table.room.notified()).await;
        }

        self.next_id += 1;
        let eviction = Arc::new(Notify::new());
        let occupant = Occupant {
            idle_since: Some(Instant::now()),
            share: None,
            eviction: Some(eviction.clone()),
        };
        self.table.lock().by_id.insert(self.next_id, occupant);
        ConnectionPlace {
            id: self.next_id,
            table: self.table.clone(),
            eviction,
        }
    }
}

impl ConnectionPlace {
    /// Says whether a request is being answered. A busy connection is never evicted.
    pub fn set_busy(&self, is_busy: bool) {
        let mut occupants = self.table.lock();
        occupants.set_share(self.id, None);
        if let Some(occupant) = occupants.by_id.get_mut(&self.id) {
            occupant.idle_since = (!is_busy).then(Instant::now);
        }
    }

    /// Counts this busy connection in a user's budget instead of the port's cap, until its request ends.
    pub fn move_to_budget(&self, share: Share) {
        self.table.lock().set_share(self.id, Some(share));
        self.table.room.notify_one();
    }

    /// Waits until a new connection needs this place. The caller then closes its connection.
    pub async fn evicted(&self) {
        self.eviction.notified().await;
    }
}

impl Drop for ConnectionPlace {
    fn drop(&mut self) {
        let mut occupants = self.table.lock();
        occupants.set_share(self.id, None);
        occupants.by_id.remove(&self.id);
        self.table.room.notify_one();
    }
}

impl Table {
    /// Returns whether the port is full, and then evicts a connection if one is due.
    fn is_full_and_evicts(&self) -> bool {
        let mut occupants = self.lock();
        let is_full = occupants.by_id.len() - occupants.on_budget >= CONNECTIONS_MAX;
        if is_full {
            occupants.evict();
        }
        is_full
    }

    fn lock(&self) -> MutexGuard<'_, Occupants> {
        self.occupants
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Occupants {
    fn set_share(&mut self, id: u64, share: Option<Share>) {
        let Some(occupant) = self.by_id.get_mut(&id) else {
            return;
        };
        self.on_budget += usize::from(share.is_some());
        self.on_budget -= usize::from(occupant.share.is_some());
        occupant.share = share;
    }

    /// Evicts the connection that has been idle longest, unless it is young.
    fn evict(&mut self) {
        let evictable = self
            .by_id
            .values_mut()
            .filter(|occupant| occupant.eviction.is_some());
        let idle = evictable.filter_map(|occupant| Some((occupant.idle_since?, occupant)));
        if let Some((since, oldest)) = idle.min_by_key(|(since, _)| *since)
            && since.elapsed() >= EVICTION_AGE
            && let Some(eviction) = oldest.eviction.take()
        {
            eviction.notify_one();
        }
    }
}
