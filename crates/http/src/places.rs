//! The cap on a port's connections.
//!
//! A cap alone would let silent connections lock everybody out, health probes included. So a full port
//! evicts the connection that has waited longest for a request. A new connection waits only while all others
//! are busy or young.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout};

use crate::limits::{ACCEPT_PAUSE, CONNECTIONS_MAX, EVICTION_AGE};

/// The [`CONNECTIONS_MAX`] places of one port.
pub struct Places {
    free: Arc<Semaphore>,
    table: Arc<Table>,
    next_id: u64,
}

/// One connection's place, which is free again when this is dropped.
pub struct Place {
    id: u64,
    table: Arc<Table>,
    eviction: Arc<Notify>,
    _permit: OwnedSemaphorePermit,
}

/// The connections that have not been evicted, by id.
#[derive(Default)]
struct Table(Mutex<BTreeMap<u64, Occupant>>);

struct Occupant {
    /// `None` while a request is being answered.
    idle_since: Option<Instant>,
    eviction: Arc<Notify>,
}

impl Default for Places {
    fn default() -> Self {
        Self { free: Arc::new(Semaphore::new(CONNECTIONS_MAX)), table: Arc::default(), next_id: 0 }
    }
}

impl Places {
    /// Waits for a place for a connection that has just been accepted. It begins as idle.
    pub async fn take(&mut self) -> Place {
        let permit = loop {
            if self.free.available_permits() == 0 {
                self.table.evict();
            }
            if let Ok(Ok(permit)) = timeout(ACCEPT_PAUSE, self.free.clone().acquire_owned()).await {
                break permit;
            }
        };
        self.next_id += 1;
        let eviction = Arc::new(Notify::new());
        let occupant = Occupant { idle_since: Some(Instant::now()), eviction: eviction.clone() };
        self.table.lock().insert(self.next_id, occupant);
        Place { id: self.next_id, table: self.table.clone(), eviction, _permit: permit }
    }
}

impl Place {
    /// Says whether a request is being answered. A busy connection is never evicted.
    pub fn set_busy(&self, is_busy: bool) {
        if let Some(occupant) = self.table.lock().get_mut(&self.id) {
            occupant.idle_since = (!is_busy).then(Instant::now);
        }
    }

    /// Waits until a new connection needs this place. The caller then closes its connection.
    pub async fn evicted(&self) {
        self.eviction.notified().await;
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        self.table.lock().remove(&self.id);
    }
}

impl Table {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Occupant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn evict(&self) {
        let mut occupants = self.lock();
        let oldest = occupants.iter().filter_map(|(id, occupant)| Some((occupant.idle_since?, *id))).min();
        let due = oldest.filter(|(since, _)| since.elapsed() >= EVICTION_AGE);
        if let Some(occupant) = due.and_then(|(_, id)| occupants.remove(&id)) {
            occupant.eviction.notify_one();
        }
    }
}
