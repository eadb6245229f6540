//! Idle partitions in fetch sessions, so that a fetch costs what changed.
//!
//! A partition is parked when its reader has all its records and its high watermark, and a follower is also
//! in the ISR. Fetches then skip it. It returns when there is more to read, its leader changes, records are
//! deleted or a request names it. A fetch that waits meanwhile takes it into its plan.
//!
//! It also returns by itself: for a follower within a quarter of `replica.lag.time.max.ms`, which renews the
//! follower's caught-up time. That delivers rare changes that wake nobody, such as a log start that retention
//! moved, or a right that was taken away.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Wake, Waker};

use foldhash::fast::RandomState;
use klamm_protocol::ErrorCode;
use klamm_replica::{
    FetchParams, FetchPlan, FetchSession, PartitionAnswer, PartitionKey, SessionRank,
    SessionRequest,
};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::limits::{CONSUMER_PARKING_MS, NEW_LEADERSHIP_MS, NEW_LEADERSHIP_WAIT_MS_MAX};
use crate::replicas::Replicas;
use crate::replicas::partition::{Partition, Reader, WaiterGuard};
use crate::replicas::session_cache::{CachedSession, SessionCache};

/// A prime that spreads consecutive numbers over any span of time.
const SPREAD: u64 = 7919;

/// All fetch sessions, with their parked partitions.
pub(crate) struct Parking {
    sessions: SessionCache<Session>,
    short_waits_until_ms: AtomicI64,
}

/// The time at which a parked partition returns at the latest, and a number of its own.
type Spot = (i64, u64);

/// A fetch session. `partitions` is locked before `changes`, and before the session cache.
pub(crate) struct Session {
    partitions: Mutex<SessionPartitions>,
    changes: Arc<Mutex<Changes>>,
}

/// The partitions of a session, and the watches on the parked ones.
struct SessionPartitions {
    machine: FetchSession,
    by_spot: BTreeMap<Spot, (PartitionKey, WaiterGuard)>,
    spots: HashMap<PartitionKey, Spot, RandomState>,
    count: u64,
}

/// The session's latest fetch, and what has happened since it looked.
#[derive(Default)]
struct Changes {
    /// The reader of the latest fetch.
    reader: Option<Reader>,
    /// Whether the reader is a follower that does not restart its session to add a partition.
    is_large: bool,
    woken: Arc<Notify>,
    spots: Vec<Spot>,
    /// Whether the next fetch would have another plan, so that this one should not wait.
    is_outdated: bool,
    must_return_all: bool,
}

/// Tells a session that a parked partition has changed.
struct Watch(Arc<Mutex<Changes>>, Spot);

impl Wake for Watch {
    fn wake(self: Arc<Self>) {
        let mut changes = self.0.lock();
        changes.spots.push(self.1);
        changes.woken.notify_one();
    }
}

/// A fetch in a session.
pub(crate) struct SessionFetch {
    session: Arc<CachedSession<Session>>,
    reader: Reader,
    woken: Arc<Notify>,
    began_ms: i64,
    must_be_short: bool,
}

/// Ends the wait of a session's latest fetch.
pub(crate) struct WaitEnder(Arc<Mutex<Changes>>);

impl WaitEnder {
    pub(crate) fn end_wait(&self) {
        self.0.lock().end_wait();
    }
}

impl Parking {
    pub(super) fn new(sessions_max: usize) -> Self {
        Self {
            sessions: SessionCache::new(sessions_max),
            short_waits_until_ms: AtomicI64::new(0),
        }
    }

    pub(super) fn sessions(&self) -> &SessionCache<Session> {
        &self.sessions
    }

    /// Plans a fetch. A consumer's session may have at most `partitions_max` partitions.
    ///
    /// # Errors
    /// The request does not fit its session.
    pub(crate) fn begin(
        &self,
        replicas: &Replicas,
        request: SessionRequest,
        reader: Reader,
        partitions_max: usize,
    ) -> Result<(FetchPlan, Option<SessionFetch>), ErrorCode> {
        let began_ms = replicas.node().environment().clock.monotonic_ms();
        if !request.is_incremental() {
            self.sessions.close(request.session_id);
            let Some((session_id, session)) =
                self.open(replicas, &request, partitions_max, began_ms)
            else {
                return Ok((FetchPlan::full(request, None), None));
            };
            let plan = FetchPlan::full(request, Some(session_id));
            let (woken, _, _) = session.changes.lock().begin(reader);
            let fetch = self.fetch(replicas, &plan, session, reader, woken, began_ms);
            return Ok((plan, Some(fetch)));
        }

        let session = self
            .sessions
            .get(request.session_id)
            .ok_or(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)?;

        // Before the plan is made, the partitions return that have changed, are due, or are named by the request. All
        // are due on a broker that has lost its cluster, so that it can refuse them.
        let mut partitions = session.partitions.lock();
        let (woken, mut spots, must_return_all) = session.changes.lock().begin(reader);
        let due_ms = if must_return_all || replicas.node().is_cut_off() {
            i64::MAX
        } else {
            began_ms
        };
        spots.extend(
            partitions
                .by_spot
                .keys()
                .take_while(|(return_ms, _)| *return_ms <= due_ms),
        );
        let named = request
            .partitions
            .iter()
            .map(|(key, _)| key)
            .chain(&request.forgotten);
        spots.extend(named.filter_map(|key| partitions.spots.get(key)));

        for spot in spots {
            partitions.unpark(spot);
        }
        let plan =
            self.plan_incremental(&mut partitions.machine, request, partitions_max, began_ms)?;
        drop(partitions);
        session.note_use(began_ms);

        // The request has removed the session's last partition.
        if plan.session_id() == 0 {
            return Ok((plan, None));
        }
        let fetch = self.fetch(replicas, &plan, session, reader, woken, began_ms);
        Ok((plan, Some(fetch)))
    }

    /// Opens a session if a full request asks for one and there is room. Returns it with its id.
    fn open(
        &self,
        replicas: &Replicas,
        request: &SessionRequest,
        partitions_max: usize,
        now_ms: i64,
    ) -> Option<(i32, Arc<CachedSession<Session>>)> {
        let mut rank = SessionRank {
            privileged: request.privileged,
            partition_count: request.partitions.len(),
        };
        if !request.may_open_session(partitions_max) || self.sessions.is_full_for(rank, now_ms) {
            return None;
        }

        let machine = FetchSession::new(request);
        // A request may list a partition twice.
        rank.partition_count = machine.partition_count();
        let session = Session {
            partitions: Mutex::new(SessionPartitions {
                machine,
                by_spot: BTreeMap::new(),
                spots: HashMap::default(),
                count: 0,
            }),
            changes: Arc::default(),
        };
        self.sessions
            .open(session, rank, replicas.node().random_u32(), now_ms)
    }

    /// Applies a request to its session. The cache is involved only if the session's size changes.
    fn plan_incremental(
        &self,
        machine: &mut FetchSession,
        request: SessionRequest,
        partitions_max: usize,
        now_ms: i64,
    ) -> Result<FetchPlan, ErrorCode> {
        let session_id = request.session_id;
        let previous_count = machine.partition_count();
        let plan = machine.begin(request, partitions_max);

        let count = machine.partition_count();
        if count == 0 || matches!(plan, Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND)) {
            self.sessions.close(session_id);
        } else if count != previous_count && !self.sessions.resize(session_id, count, now_ms) {
            return Err(ErrorCode::FETCH_SESSION_ID_NOT_FOUND);
        }
        plan
    }

    fn fetch(
        &self,
        replicas: &Replicas,
        plan: &FetchPlan,
        session: Arc<CachedSession<Session>>,
        reader: Reader,
        woken: Arc<Notify>,
        began_ms: i64,
    ) -> SessionFetch {
        let large = replicas
            .node()
            .environment()
            .bounds()
            .large_session_partitions;
        let is_large = matches!(reader, Reader::Follower { .. }) && plan.session_len() >= large;
        session.changes.lock().is_large = is_large;
        let must_be_short = is_large && began_ms < self.short_waits_until_ms.load(Ordering::SeqCst);

        SessionFetch {
            session,
            reader,
            woken,
            began_ms,
            must_be_short,
        }
    }

    /// Returns all partitions of followers whose registration has changed. A follower that was fenced has
    /// left the ISRs, and rejoins one only by a fetch of its partition.
    pub(crate) fn brokers_changed(&self, brokers: &BTreeSet<i32>) {
        self.sessions.for_each(|session| {
            let mut changes = session.changes.lock();
            if matches!(changes.reader, Some(Reader::Follower { replica_id, .. }) if brokers.contains(&replica_id))
            {
                changes.must_return_all = true;
                changes.end_wait();
            }
        });
    }

    /// Ends the waiting fetches of large sessions and keeps the next ones short, because followers are about
    /// to ask for a partition that this broker has begun to lead.
    pub(crate) fn expect_new_partitions(&self, now_ms: i64) {
        self.short_waits_until_ms
            .store(now_ms + NEW_LEADERSHIP_MS, Ordering::SeqCst);
        self.sessions.for_each(|session| {
            let mut changes = session.changes.lock();
            if changes.is_large {
                changes.end_wait();
            }
        });
    }
}

impl Changes {
    /// Begins a fetch. Returns its signal, the changed spots, and whether all others have to return too.
    fn begin(&mut self, reader: Reader) -> (Arc<Notify>, Vec<Spot>, bool) {
        let new = Self {
            reader: Some(reader),
            is_large: self.is_large,
            ..Self::default()
        };
        let old = std::mem::replace(self, new);
        (
            self.woken.clone(),
            old.spots,
            old.must_return_all || old.reader != self.reader,
        )
    }

    fn end_wait(&mut self) {
        self.is_outdated = true;
        self.woken.notify_one();
    }
}

impl SessionPartitions {
    /// Ends the watch on a spot. Returns its partition, unless the plans include that already.
    fn unpark(&mut self, spot: Spot) -> Option<(PartitionKey, FetchParams)> {
        let (key, _) = self.by_spot.remove(&spot)?;
        self.spots.remove(&key);
        let wanted = self.machine.unpark(&key)?;
        Some((key, wanted))
    }
}

impl SessionFetch {
    /// Returns a limit for the wait, in addition to the request's own.
    pub(crate) fn wait_ms_max(&self) -> Option<u64> {
        self.must_be_short.then_some(NEW_LEADERSHIP_WAIT_MS_MAX)
    }

    /// Notified when a parked partition has changed, or the fetch is outdated.
    pub(crate) fn woken(&self) -> Arc<Notify> {
        self.woken.clone()
    }

    /// Whether the next fetch would have another plan, so that this one should not wait.
    pub(crate) fn is_outdated(&self) -> bool {
        self.session.changes.lock().is_outdated
    }

    /// Returns the means to make this fetch outdated. It must be dropped before the next one begins.
    pub(crate) fn wait_ender(&self) -> WaitEnder {
        WaitEnder(self.session.changes.clone())
    }

    /// A client that gave up on a fetch may have sent the next one, to which the session then belongs.
    fn is_latest(&self, changes: &Changes) -> bool {
        Arc::ptr_eq(&self.woken, &changes.woken)
    }

    /// Unparks the partitions that have changed, and returns them.
    pub(crate) fn take_changed(&self) -> Vec<(PartitionKey, FetchParams)> {
        let mut partitions = self.session.partitions.lock();
        let spots = match self.session.changes.lock() {
            mut changes if self.is_latest(&changes) => std::mem::take(&mut changes.spots),
            _ => Vec::new(),
        };
        spots
            .into_iter()
            .filter_map(|spot| partitions.unpark(spot))
            .collect()
    }

    /// Changes what is wanted of a partition of the session, without a new plan.
    pub(super) fn set_wanted(&self, key: &PartitionKey, wanted: FetchParams) {
        self.session
            .partitions
            .lock()
            .machine
            .set_wanted(key, wanted);
    }

    /// Records the answers. Returns whether the response must include each partition of the plan.
    pub(crate) fn finish(&self, plan: &FetchPlan, answers: &[PartitionAnswer]) -> Vec<bool> {
        self.session.partitions.lock().machine.finish(plan, answers)
    }

    /// Parks partitions whose answer had nothing to read, after the session has noted their answers.
    pub(crate) fn park<'p>(
        &self,
        replicas: &Replicas,
        idle: impl Iterator<Item = (&'p PartitionKey, &'p FetchParams, &'p Arc<Partition>)>,
    ) {
        // A partition stays parked for one to two spans. Two eighths are the quarter that the module's head promises.
        let span_ms = match self.reader {
            Reader::Follower { .. } => replicas.node().config().replica_lag_time_max_ms.max(0) / 8,
            Reader::Consumer { .. } => CONSUMER_PARKING_MS,
        };
        let mut partitions = self.session.partitions.lock();
        if !self.is_latest(&self.session.changes.lock()) {
            return;
        }

        for (key, wanted, partition) in idle {
            // A request may name a partition twice.
            if partitions.spots.contains_key(key) {
                continue;
            }

            partitions.count += 1;
            // Spread over the second span, so that no fetch has to read all partitions.
            let spread_ms = partitions.count.wrapping_mul(SPREAD) % (span_ms as u64 + 1);
            let spot = (self.began_ms + span_ms + spread_ms as i64, partitions.count);
            let waker = Waker::from(Arc::new(Watch(self.session.changes.clone(), spot)));
            // A partition that has changed since its answer was read is not idle, and stays unparked.
            if let Some(waiting) = partition.reader().watch_if_idle(self.reader, wanted, waker) {
                partitions.by_spot.insert(spot, (key.clone(), waiting));
                partitions.spots.insert(key.clone(), spot);
                partitions.machine.park(key, wanted);
            }
        }
    }
}
