//! Idle partitions in the large fetch sessions of followers, so that a fetch costs what changed.
//!
//! A partition is parked when its follower is in the ISR and has all its records and its high watermark.
//! Fetches then skip it. It returns when its log grows, its leader changes, records are deleted or the
//! follower names it. A fetch that waits meanwhile is answered at once, and the next one reads the partition.
//!
//! It also returns within a quarter of `replica.lag.time.max.ms`. That renews the follower's caught-up time
//! and delivers rare changes that wake nobody, such as a log start that retention moved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::task::{Wake, Waker};

use klamm_replica::{FetchKey, FetchPlan, PartitionAnswer, PartitionKey, TopicKey};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::fetchers::spread;
use crate::limits::{NEW_LEADERSHIP_MS, NEW_LEADERSHIP_WAIT_MS_MAX};
use crate::replicas::Replicas;
use crate::replicas::partition::Waiting;

/// The large sessions of all followers.
#[derive(Default)]
pub(crate) struct Parking {
    sessions: Mutex<BTreeMap<i32, Arc<LargeSession>>>,
    short_waits_until_ms: AtomicI64,
}

/// A parked partition, after the time at which it returns at the latest.
type Spot = (i64, FetchKey);

/// The parked partitions of one session.
#[derive(Default)]
struct LargeSession {
    replica_id: i32,
    parked: Mutex<BTreeMap<Spot, Waiting>>,
    changes: Arc<Changes>,
    /// Whether many partitions returned for the present fetch. Most are still idle, and parking them again
    /// at once is cheaper than waiting for each.
    has_many_returns: AtomicBool,
}

#[derive(Default)]
struct Changes {
    spots: Mutex<Vec<Spot>>,
    woken: Arc<Notify>,
}

/// Tells a session that a parked partition has changed.
struct Watch(Arc<Changes>, Spot);

impl Wake for Watch {
    fn wake(self: Arc<Self>) {
        self.0.spots.lock().push(self.1);
        self.0.woken.notify_one();
    }
}

/// A follower's fetch in a large session.
pub(crate) struct LargeFetch {
    session: Arc<LargeSession>,
    began_ms: i64,
    short_waits_until_ms: i64,
}

impl Parking {
    /// Returns changed and overdue partitions to their session. Call before a follower's fetch is planned.
    pub(crate) fn unpark(&self, replicas: &Replicas, session_id: i32) {
        let Some(session) = self.sessions.lock().get(&session_id).cloned() else { return };
        let now_ms = replicas.node().environment().clock.monotonic_ms();
        let mut parked = session.parked.lock();
        let mut spots = std::mem::take(&mut *session.changes.spots.lock());
        spots.extend(parked.keys().take_while(|(due_ms, _)| *due_ms <= now_ms));
        let are_many = spots.len() >= replicas.node().environment().executors.large_session_partitions();
        session.has_many_returns.store(are_many, Ordering::Relaxed);
        spots.iter().for_each(|spot| drop(parked.remove(spot)));
        let key =
            |(_, key): Spot| PartitionKey { topic: TopicKey::Id(key.topic_id), partition: key.partition };
        replicas.fetch_sessions().unpark(session_id, spots.into_iter().map(key));
    }

    /// `None` if the plan's session has never been large.
    pub(crate) fn begin(&self, replicas: &Replicas, plan: &FetchPlan, replica_id: i32) -> Option<LargeFetch> {
        let (session_id, began_ms) = (plan.session_id(), replicas.node().environment().clock.monotonic_ms());
        let mut sessions = self.sessions.lock();
        if session_id != 0
            && plan.partitions.len() >= replicas.node().environment().executors.large_session_partitions()
            && !sessions.contains_key(&session_id)
        {
            replicas.fetch_sessions().remove_abandoned_by_followers(began_ms);
            sessions.retain(|id, _| replicas.fetch_sessions().contains(*id));
            sessions.insert(session_id, Arc::new(LargeSession { replica_id, ..LargeSession::default() }));
        }
        let short_waits_until_ms = self.short_waits_until_ms.load(Ordering::SeqCst);
        Some(LargeFetch { session: sessions.get(&session_id)?.clone(), began_ms, short_waits_until_ms })
    }

    /// Returns all partitions of followers whose registration has changed. A follower that was fenced has
    /// left the ISRs, and rejoins one only by a fetch of its partition.
    pub(crate) fn brokers_changed(&self, brokers: &BTreeSet<i32>) {
        for session in self.sessions.lock().values().filter(|session| brokers.contains(&session.replica_id)) {
            let parked = session.parked.lock();
            *session.changes.spots.lock() = parked.keys().copied().collect();
            session.changes.woken.notify_one();
        }
    }

    /// Ends the waiting fetches and keeps the next ones short, because followers are about to ask for a
    /// partition that this broker has begun to lead. They do not give up a large session for that.
    pub(crate) fn expect_new_partitions(&self, now_ms: i64) {
        self.short_waits_until_ms.store(now_ms + NEW_LEADERSHIP_MS, Ordering::SeqCst);
        self.sessions.lock().values().for_each(|session| session.changes.woken.notify_one());
    }
}

impl LargeFetch {
    /// Returns a limit for the wait, in addition to the request's own.
    pub(crate) fn wait_ms_max(&self) -> Option<u64> {
        (self.began_ms < self.short_waits_until_ms).then_some(NEW_LEADERSHIP_WAIT_MS_MAX)
    }

    /// Notified when [`LargeFetch::is_outdated`] may have become true.
    pub(crate) fn woken(&self) -> Arc<Notify> {
        self.session.changes.woken.clone()
    }

    /// Whether the next fetch would have another plan, so that this one should not wait.
    pub(crate) fn is_outdated(&self, parking: &Parking) -> bool {
        !self.session.changes.spots.lock().is_empty()
            || self.session.has_many_returns.load(Ordering::Relaxed)
            || parking.short_waits_until_ms.load(Ordering::SeqCst) != self.short_waits_until_ms
    }

    /// Parks the idle partitions of the plan, after the session has noted their answers.
    pub(crate) fn park_idle(&self, replicas: &Replicas, plan: &FetchPlan, answers: &[PartitionAnswer]) {
        let eighth_ms = replicas.node().config().replica_lag_time_max_ms.max(0) / 8;
        let mut parked = self.session.parked.lock();
        let mut idle = Vec::new();
        for ((key, wanted), answer) in plan.partitions.iter().zip(answers) {
            let (TopicKey::Id(topic_id), true) = (&key.topic, answer.is_idle(wanted)) else { continue };
            let Ok(partition) = replicas.partition_by_id(*topic_id, key.partition) else { continue };
            let id = FetchKey { topic_id: *topic_id, partition: key.partition };
            // Spread over the second eighth, so that no fetch has to read all partitions.
            let spot = (self.began_ms + eighth_ms + spread(id).rem_euclid(eighth_ms as usize + 1) as i64, id);
            let waker = Waker::from(Arc::new(Watch(self.session.changes.clone(), spot)));
            if let Some(waiting) = partition.watch_if_idle(self.session.replica_id, wanted, waker) {
                parked.insert(spot, waiting);
                idle.push((key, wanted));
            }
        }
        replicas.fetch_sessions().park(plan.session_id(), idle);
    }
}
