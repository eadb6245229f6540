//! The open connections of the brokers' listeners: their traffic by user and client id, and a way to cut all
//! of them from a thread that serves none.
//!
//! A request costs a few relaxed additions on its own connection's counters. They are summed on
//! demand.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

use klamm_net::Cutter;
use parking_lot::Mutex;

use crate::limits::{BUSIEST_CLIENTS_MAX, METRICS_USERS_MAX, WRITTEN_TOPICS_MAX};

/// A user's name and a client id.
pub(crate) type ClientName = (String, String);

/// The name under which the users beyond [`METRICS_USERS_MAX`] are counted.
const OTHER_USERS: &str = "(other)";
/// The quotas that throttle a connection: produce, fetch and request.
const QUOTAS: usize = 3;

/// One connection's counters.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    name: OnceLock<ClientName>,
    /// Set once it turns out to be a follower's, to its traffic until then. A user's counters must not decrease.
    before_following: OnceLock<UserTraffic>,
    requests: AtomicU64,
    bytes_in: AtomicU64,
    bytes_out: AtomicU64,
    throttles: [AtomicU64; QUOTAS],
    throttled_ms: [AtomicU64; QUOTAS],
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
        self.before_following.get_or_init(|| self.totals());
    }

    pub(crate) fn is_follower(&self) -> bool {
        self.before_following.get().is_some()
    }

    pub(crate) fn throttled(&self, quota: usize, throttle_time_ms: u64) {
        self.throttles[quota].fetch_add(1, Relaxed);
        self.throttled_ms[quota].fetch_add(throttle_time_ms, Relaxed);
    }

    fn totals(&self) -> UserTraffic {
        let load = |counter: &AtomicU64| counter.load(Relaxed);
        UserTraffic {
            requests: load(&self.requests),
            bytes_in: load(&self.bytes_in),
            bytes_out: load(&self.bytes_out),
            throttles: self.throttles.each_ref().map(load),
            throttled_ms: self.throttled_ms.each_ref().map(load),
        }
    }

    fn add_to_user(&self, users: &mut BTreeMap<String, UserTraffic>) {
        let Some((user, _)) = self.name.get() else {
            return;
        };
        let has_series = users.contains_key(user) || users.len() < METRICS_USERS_MAX;
        let user = if has_series { user } else { OTHER_USERS };
        let own = self.before_following.get().copied();
        let own = own.unwrap_or_else(|| self.totals());

        let sum = users.entry(user.to_owned()).or_default();
        sum.requests += own.requests;
        sum.bytes_in += own.bytes_in;
        sum.bytes_out += own.bytes_out;
        for quota in 0..QUOTAS {
            sum.throttles[quota] += own.throttles[quota];
            sum.throttled_ms[quota] += own.throttled_ms[quota];
        }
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

/// The sum of a user's connections since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct UserTraffic {
    pub(crate) requests: u64,
    pub(crate) bytes_in: u64,
    pub(crate) bytes_out: u64,
    pub(crate) throttles: [u64; QUOTAS],
    pub(crate) throttled_ms: [u64; QUOTAS],
}

/// The open connections of the brokers' listeners.
#[derive(Default)]
pub(crate) struct OpenConnections(Mutex<Connections>);

#[derive(Default)]
struct Connections {
    open: BTreeMap<u64, (Arc<Meter>, Option<Cutter>)>,
    /// The traffic of connections that have ended.
    ended: BTreeMap<ClientName, ClientTraffic>,
    /// The same by user. It has an entry for every user that has a series, and never loses one.
    ended_by_user: BTreeMap<String, UserTraffic>,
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
            meter.add_to_user(&mut state.ended_by_user);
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

    /// Returns the traffic by user. It never decreases.
    pub(crate) fn users(&self) -> Vec<(String, UserTraffic)> {
        let mut state = self.0.lock();
        let open = Vec::from_iter(state.open.values().map(|(meter, _)| meter.clone()));
        // A user that is shown once keeps its series, so the entry is made before its connections end.
        for (user, _) in open.iter().filter_map(|meter| meter.name.get()) {
            let users = &mut state.ended_by_user;
            if users.len() < METRICS_USERS_MAX && !users.contains_key(user) {
                users.insert(user.clone(), UserTraffic::default());
            }
        }
        let mut users = state.ended_by_user.clone();
        drop(state);

        for meter in &open {
            meter.add_to_user(&mut users);
        }
        users.into_iter().collect()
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

    #[test]
    fn users_are_limited_and_their_counters_never_decrease() {
        let connections = OpenConnections::default();
        let meters = Vec::from_iter((0..METRICS_USERS_MAX as u64 + 2).map(|id| {
            let meter = Arc::new(Meter::default());
            meter.received(10, || (format!("user-{id}"), String::new()));
            connections.insert(id, meter.clone(), None);
            meter
        }));
        let before = connections.users();
        assert_eq!(before.len(), METRICS_USERS_MAX + 1);
        assert_eq!((&*before[0].0, before[0].1.bytes_in), (OTHER_USERS, 20));

        meters[0].note_follower();
        meters[0].answered(1000);
        (0..meters.len() as u64)
            .rev()
            .for_each(|id| connections.remove(id));
        assert_eq!(connections.users(), before);
    }
}
