//! The open connections of the brokers' listeners: their traffic by user and client id, and a way to cut all
//! of them from a thread that serves none.
//!
//! A request costs a few relaxed additions on its own connection's counters. They are summed on
//! demand.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use klamm_net::Cutter;
use parking_lot::Mutex;

use crate::limits::{BUSIEST_CLIENTS_MAX, WRITTEN_TOPICS_MAX};

/// A user's name and a client id.
pub(crate) type ClientName = (String, String);

/// One connection's counters.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    name: OnceLock<ClientName>,
    is_follower: AtomicBool,
    requests: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    topics_written: Mutex<Vec<Arc<str>>>,
}

impl Meter {
    /// Counts a request. `name` is called for the first one.
    pub(crate) fn received(&self, bytes: usize, name: impl FnOnce() -> ClientName) {
        self.name.get_or_init(name);
        self.requests.fetch_add(1, Relaxed);
        self.bytes_in.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn answered(&self, bytes: usize) {
        self.bytes_out.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn wrote(&self, topic: &Arc<str>) {
        remember(&mut self.topics_written.lock(), topic);
    }

    /// Leaves the connection out from now on: replication would hide every client.
    pub(crate) fn note_follower(&self) {
        self.is_follower.store(true, Relaxed);
    }

    pub(crate) fn is_follower(&self) -> bool {
        self.is_follower.load(Relaxed)
    }

    fn add_to(&self, clients: &mut BTreeMap<ClientName, ClientTraffic>) {
        let Some(name) = self.name.get() else {
            return;
        };
        if self.is_follower() {
            return;
        }

        let sum = clients.entry(name.clone()).or_default();
        sum.requests += self.requests.load(Relaxed);
        sum.bytes_in += self.bytes_in.load(Relaxed);
        sum.bytes_out += self.bytes_out.load(Relaxed);
        for topic in self.topics_written.lock().iter() {
            remember(&mut sum.topics_written, topic);
        }
    }
}

fn remember(topics: &mut Vec<Arc<str>>, topic: &Arc<str>) {
    if !topics.contains(topic) {
        topics.truncate(WRITTEN_TOPICS_MAX - 1);
        topics.insert(0, topic.clone());
    }
}

/// The sum of a client's connections.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ClientTraffic {
    pub(crate) requests: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) topics_written: Vec<Arc<str>>,
}

/// The open connections of the brokers' listeners.
#[derive(Default)]
pub(crate) struct OpenConnections(Mutex<Connections>);

#[derive(Default)]
struct Connections {
    open: BTreeMap<u64, (Arc<Meter>, Option<Cutter>)>,
    /// The traffic of connections that have ended.
    ended: BTreeMap<ClientName, ClientTraffic>,
}

impl OpenConnections {
    /// Adds a connection, or replaces its cutter.
    pub(crate) fn insert(&self, connection_id: u64, meter: Arc<Meter>, cutter: Option<Cutter>) {
        self.0.lock().open.insert(connection_id, (meter, cutter));
    }

    pub(crate) fn remove(&self, connection_id: u64) {
        let mut state = self.0.lock();
        if let Some((meter, _)) = state.open.remove(&connection_id) {
            meter.add_to(&mut state.ended);
        }
        if state.ended.len() >= 2 * BUSIEST_CLIENTS_MAX {
            state.ended = busiest(std::mem::take(&mut state.ended))
                .into_iter()
                .collect();
        }
    }

    /// Cuts every connection, so that each peer sees it end.
    pub(crate) fn cut_all(&self) {
        let state = self.0.lock();
        for (_, cutter) in state.open.values() {
            if let Some(cutter) = cutter {
                cutter.cut();
            }
        }
    }

    /// The same for the connections of followers alone.
    pub(crate) fn cut_followers(&self) {
        let state = self.0.lock();
        for (meter, cutter) in state.open.values() {
            if meter.is_follower()
                && let Some(cutter) = cutter
            {
                cutter.cut();
            }
        }
    }

    /// Cuts the connections whose client id is chosen, and returns their number.
    pub(crate) fn cut_clients(&self, is_chosen: impl Fn(&str) -> bool) -> usize {
        let state = self.0.lock();
        let mut count = 0;
        for (meter, cutter) in state.open.values() {
            if let Some((_, client_id)) = meter.name.get()
                && let Some(cutter) = cutter
                && is_chosen(client_id)
            {
                cutter.cut();
                count += 1;
            }
        }
        count
    }

    /// Returns the clients with the most bytes, the busiest first.
    pub(crate) fn busiest(&self) -> Vec<(ClientName, ClientTraffic)> {
        let (mut clients, open) = {
            let state = self.0.lock();
            (
                state.ended.clone(),
                state
                    .open
                    .values()
                    .map(|(meter, _)| meter.clone())
                    .collect::<Vec<_>>(),
            )
        };

        for meter in &open {
            meter.add_to(&mut clients);
        }
        busiest(clients)
    }
}

fn busiest(clients: BTreeMap<ClientName, ClientTraffic>) -> Vec<(ClientName, ClientTraffic)> {
    let mut clients = Vec::from_iter(clients);
    clients.sort_by_key(|(_, traffic)| std::cmp::Reverse(traffic.bytes_in + traffic.bytes_out));
    clients.truncate(BUSIEST_CLIENTS_MAX);
    clients
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_client_outlasts_many_that_come_and_go() {
        let connections = OpenConnections::default();
        let connect = |id: u64, client_id: String, bytes| {
            let meter = Arc::<Meter>::default();
            meter.received(bytes, || ("alice".to_owned(), client_id));
            connections.insert(id, meter.clone(), None);
            meter
        };
        connect(0, "busy".to_owned(), 900).wrote(&"orders".into());
        connections.remove(0);
        connect(1, "busy".to_owned(), 100).answered(7);
        connect(2, "fetcher".to_owned(), 5000).note_follower();
        for id in 3..5 * BUSIEST_CLIENTS_MAX as u64 {
            connect(id, format!("brief-{id}"), 10);
            connections.remove(id);
        }
        let busiest = connections.busiest();
        let sum = ClientTraffic {
            requests: 2,
            bytes_in: 1000,
            bytes_out: 7,
            topics_written: vec!["orders".into()],
        };
        assert_eq!((busiest.len(), &busiest[0].1), (BUSIEST_CLIENTS_MAX, &sum));
        assert!(connections.0.lock().ended.len() < 2 * BUSIEST_CLIENTS_MAX);
    }
}
