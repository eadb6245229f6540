//! Share partitions of the partitions that this broker leads (KIP-932).
//!
//! Drives the machines of `klamm_replica::share`: one [`SharedPartition`] for each partition and group that
//! consumes it, and the sessions of all members. The share coordinators store the delivery state. A share
//! partition is loaded from there at the first fetch, and dropped when its group has no session here any
//! more and its writes and dead letters are done.

mod copy_memory;
mod counts;
mod dead_letters;
mod fetch;
mod inspection;
mod kept_waits;
mod letters;
mod log_batches;
mod lost_state;
mod originals;
mod sessions;
mod settings;
mod shared_partition;
mod timers;

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_coordinator::ShareStateKey;
use klamm_protocol::{ErrorCode, Uuid};
use klamm_replica::share::{SessionPartition, ShareSessionKey};
use parking_lot::{Mutex, RwLock};

pub(crate) use counts::Counts;
pub(crate) use fetch::{PrefetchedRecords, ShareFetchParams, ShareFetchResult};
pub(crate) use inspection::Description;
pub(crate) use settings::ShareSettings;
pub(crate) use shared_partition::{SharedPartition, StateWriteReceiver};

use self::copy_memory::CopyMemory;
use self::counts::GroupCounts;
use self::kept_waits::KeptWaits;
use self::sessions::Sessions;
use self::shared_partition::{Phase, SessionEnd};
use self::timers::Alarm;
use crate::coordinators::Coordinators;
use crate::environment::TaskThread;
use crate::node::Node;
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;
use crate::tier::Tier;

/// The share sessions of this broker, and the partitions that they fetch.
pub(crate) struct SharedPartitions {
    coordinators: Arc<Coordinators>,
    tier: Option<Tier>,
    sessions: Sessions,
    partitions: RwLock<BTreeMap<ShareStateKey, Arc<SharedPartition>>>,
    kept_waits: Mutex<KeptWaits>,
    counts: Mutex<GroupCounts>,
    copy_memory: CopyMemory,
    alarm: Arc<Alarm>,
}

/// The records of a share group that wait on this broker.
#[derive(Default)]
pub(crate) struct Backlog {
    /// For their next delivery.
    pub(crate) backing_off: i64,
    /// For the dead-letter topic to take them.
    pub(crate) dead_letters_due: i64,
}

impl SharedPartitions {
    /// None yet.
    pub(crate) fn new(coordinators: Arc<Coordinators>, tier: Option<Tier>) -> Self {
        let sessions_max = coordinators
            .node()
            .config()
            .group_share_max_share_sessions
            .max(0) as usize;
        Self {
            coordinators,
            tier,
            sessions: Sessions::new(sessions_max),
            partitions: RwLock::default(),
            kept_waits: Mutex::default(),
            counts: Mutex::default(),
            copy_memory: CopyMemory::default(),
            alarm: Arc::default(),
        }
    }

    fn node(&self) -> &Node {
        self.coordinators.node()
    }

    fn replicas(&self) -> &Replicas {
        self.coordinators.replicas()
    }

    fn coordinators(&self) -> &Arc<Coordinators> {
        &self.coordinators
    }

    fn now_ms(&self) -> i64 {
        self.node().environment().clock.monotonic_ms()
    }

    /// Returns a partition that is led here, with its leader epoch.
    fn led(&self, at: SessionPartition) -> Result<(Arc<Partition>, i32), ErrorCode> {
        let partition = self.replicas().partition_by_id(at.topic_id, at.partition)?;
        let leadership = partition.leadership();
        if !leadership.is_here {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        Ok((partition, leadership.leader_epoch))
    }

    /// Returns the counters of the groups that have fetched here.
    pub(crate) fn counts(&self) -> BTreeMap<String, Arc<Counts>> {
        self.counts.lock().all()
    }

    pub(crate) fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// Returns a group's share partition, if a member has fetched it.
    pub(crate) fn known(
        &self,
        group_id: &str,
        at: SessionPartition,
    ) -> Option<Arc<SharedPartition>> {
        self.partitions.read().get(&key(group_id, at)).cloned()
    }

    /// Returns a group's share partition. If it is not known in this leader epoch, starts loading it from the share
    /// coordinator, and does not wait for that.
    ///
    /// # Errors
    /// If this broker does not lead the partition.
    pub(crate) fn find(
        self: &Arc<Self>,
        group_id: &str,
        at: SessionPartition,
    ) -> Result<Arc<SharedPartition>, ErrorCode> {
        let (partition, leader_epoch) = self.led(at)?;
        if let Some(known) = self.current(group_id, at, leader_epoch) {
            return Ok(known);
        }

        // Another fetch may have been first to get the exclusive lock.
        let mut partitions = self.partitions.write();
        let key = key(group_id, at);
        if let Some(known) = partitions.get(&key)
            && known.leader_epoch() == leader_epoch
        {
            return Ok(known.clone());
        }

        let shared = SharedPartition::new(
            key.clone(),
            partition,
            leader_epoch,
            self.alarm.clone(),
            self.counts.lock().of(group_id),
        );
        let shared = Arc::new(shared);
        if let Some(earlier) = partitions.insert(key, shared.clone()) {
            // It is of another leader epoch. Its waiting fetches are woken with this error.
            earlier.end(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        drop(partitions);

        let shares = self.clone();
        let loading = shared.clone();
        self.node()
            .environment()
            .spawn(shared.worker(self), move || loading.load(shares));
        Ok(shared)
    }

    /// Forgets a shared partition. The next fetch loads it again.
    pub(crate) fn forget(&self, shared: &Arc<SharedPartition>, reason: ErrorCode) {
        let mut partitions = self.partitions.write();
        if partitions
            .get(shared.key())
            .is_some_and(|known| Arc::ptr_eq(known, shared))
        {
            partitions.remove(shared.key());
        }
        drop(partitions);
        shared.end(reason);
    }

    /// Gives back what a member holds of these partitions, whose session is closed.
    pub(crate) fn release(
        self: &Arc<Self>,
        session: &ShareSessionKey,
        partitions: &[SessionPartition],
    ) {
        self.end_session(session, partitions, SessionEnd::Closed);
    }

    fn end_session(
        self: &Arc<Self>,
        session: &ShareSessionKey,
        partitions: &[SessionPartition],
        leaving: SessionEnd,
    ) {
        let held = partitions
            .iter()
            .filter_map(|at| self.known(&session.group_id, *at));
        for shared in held {
            shared.release(self, &session.member_id, leaving);
        }

        let all = self.clone();
        let group_id = session.group_id.clone();
        self.node()
            .environment()
            .spawn(TaskThread::Control, move || async move {
                all.forget_group_without_sessions(&group_id);
            });
    }

    /// Forgets the partitions of a group without sessions, since its offsets may be altered while it has no members.
    /// A partition that is busy stays until its last task ends, or its next load would write its dead letters again.
    fn forget_group_without_sessions(&self, group_id: &str) {
        self.sessions
            .if_group_is_absent(group_id, || self.forget_idle_partitions(group_id));
    }

    fn forget_idle_partitions(&self, group_id: &str) {
        let first = ShareStateKey {
            group_id: group_id.to_owned(),
            topic_id: Uuid::from_u128(0),
            partition: 0,
        };
        let partitions = self.partitions.read();
        let idle: Vec<_> = partitions
            .range(first..)
            .map(|(_, shared)| shared)
            .take_while(|shared| shared.key().group_id == group_id)
            .filter(|shared| !shared.is_busy())
            .cloned()
            .collect();
        drop(partitions);

        let now_ms = self.now_ms();
        for shared in &idle {
            if let Phase::Active(machine) = &*shared.phase.lock() {
                self.kept_waits.lock().keep(shared.key(), machine, now_ms);
            }
            self.forget(shared, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
    }

    /// Returns, for each group with members here, its records that wait.
    pub(crate) fn backlogs(&self) -> BTreeMap<String, Backlog> {
        let partitions: Vec<_> = self.partitions.read().values().cloned().collect();
        let mut backlogs = BTreeMap::<String, Backlog>::new();
        for shared in partitions {
            if let Phase::Active(machine) = &*shared.phase.lock() {
                let backlog = backlogs.entry(shared.key().group_id.clone()).or_default();
                backlog.backing_off += machine
                    .waits()
                    .map(|wait| wait.last_offset - wait.first_offset + 1)
                    .sum::<i64>();
                backlog.dead_letters_due += machine.dead_letters_due();
            }
        }
        backlogs
    }

    /// A connection has ended, and with it the sessions that were opened on it.
    pub(crate) fn disconnected(self: &Arc<Self>, connection_id: u64) {
        let ended = self.sessions.disconnected(connection_id);
        for (session, partitions) in &ended {
            self.end_session(session, partitions, SessionEnd::Disconnected);
        }
    }

    /// Runs the locks' timers for ever.
    pub(crate) async fn run_timers(self: Arc<Self>) {
        timers::run(&self).await;
    }
}

fn key(group_id: &str, at: SessionPartition) -> ShareStateKey {
    ShareStateKey {
        group_id: group_id.to_owned(),
        topic_id: at.topic_id,
        partition: at.partition,
    }
}
