//! Share partitions of the partitions that this broker leads (KIP-932).
//!
//! Drives the machines of `klamm_replica::share`: one [`SharedPartition`] for each partition and group that
//! consumes it, and the sessions of all members. The share coordinators store the delivery state. A share
//! partition is loaded from there at the first fetch, and dropped when its group has no session here any
//! more.

mod dead_letters;
mod fetch;
mod kept_waits;
mod log_batches;
mod originals;
mod settings;
mod shared_partition;
mod timers;

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_coordinator::ShareStateKey;
use klamm_protocol::ErrorCode;
use klamm_replica::share::{SessionPartition, ShareSessionKey, ShareSessions};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

pub(crate) use fetch::{Available, Taken, Wish};
pub(crate) use settings::ShareSettings;
pub(crate) use shared_partition::{SharedPartition, Stored};

use self::kept_waits::KeptWaits;
use self::shared_partition::Phase;
use crate::coordinators::Coordinators;
use crate::environment::Place;
use crate::node::Node;
use crate::replicas::Replicas;
use crate::tier::Tier;

/// The share sessions of this broker, and the partitions that they fetch.
pub(crate) struct SharedPartitions {
    coordinators: Arc<Coordinators>,
    tier: Option<Tier>,
    sessions: Mutex<ShareSessions>,
    partitions: Mutex<BTreeMap<ShareStateKey, Arc<SharedPartition>>>,
    kept_waits: Mutex<KeptWaits>,
    /// Notified when a lock expires earlier than any before.
    rescheduled: Arc<Notify>,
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
            sessions: Mutex::new(ShareSessions::new(sessions_max)),
            partitions: Mutex::default(),
            kept_waits: Mutex::default(),
            rescheduled: Arc::default(),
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

    pub(crate) fn sessions(&self) -> MutexGuard<'_, ShareSessions> {
        self.sessions.lock()
    }

    /// Returns a group's share partition, if a member has fetched it.
    pub(crate) fn known(
        &self,
        group_id: &str,
        at: SessionPartition,
    ) -> Option<Arc<SharedPartition>> {
        self.partitions.lock().get(&key(group_id, at)).cloned()
    }

    /// The same, but starts loading it if it is not known.
    ///
    /// # Errors
    /// If this broker does not lead the partition.
    pub(crate) fn find(
        self: &Arc<Self>,
        group_id: &str,
        at: SessionPartition,
    ) -> Result<Arc<SharedPartition>, ErrorCode> {
        let partition = self.replicas().partition_by_id(at.topic_id, at.partition)?;
        let leadership = partition.leadership();
        if !leadership.is_here {
            return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }

        let mut partitions = self.partitions.lock();
        let key = key(group_id, at);
        if let Some(known) = partitions.get(&key)
            && known.leader_epoch() == leadership.leader_epoch
        {
            return Ok(known.clone());
        }

        let shared = SharedPartition::new(
            key.clone(),
            partition,
            leadership.leader_epoch,
            self.rescheduled.clone(),
        );
        let shared = Arc::new(shared);
        if let Some(earlier) = partitions.insert(key, shared.clone()) {
            earlier.end(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
        drop(partitions);

        let shares = self.clone();
        let loading = shared.clone();
        self.node()
            .environment()
            .spawn(Place::Control, move || loading.load(shares));
        Ok(shared)
    }

    /// Forgets a shared partition. The next fetch loads it again.
    pub(crate) fn forget(&self, shared: &Arc<SharedPartition>, reason: ErrorCode) {
        let mut partitions = self.partitions.lock();
        if partitions
            .get(shared.key())
            .is_some_and(|known| Arc::ptr_eq(known, shared))
        {
            partitions.remove(shared.key());
        }
        drop(partitions);
        shared.end(reason);
    }

    /// Gives back what a member holds of these partitions, whose session is over.
    pub(crate) fn release(
        self: &Arc<Self>,
        session: &ShareSessionKey,
        partitions: &[SessionPartition],
    ) {
        let held = partitions
            .iter()
            .filter_map(|at| self.known(&session.group_id, *at));
        let stored: Vec<_> = held
            .filter_map(|shared| shared.release(self, &session.member_id))
            .collect();

        let all = self.clone();
        let group_id = session.group_id.clone();
        self.node()
            .environment()
            .spawn(Place::Control, move || async move {
                for outcome in stored {
                    let _ = outcome.await;
                }
                all.forget_group_without_sessions(&group_id);
            });
    }

    /// Forgets the partitions of a group without sessions, since its offsets may be altered while
    /// it has no members.
    fn forget_group_without_sessions(&self, group_id: &str) {
        let sessions = self.sessions.lock();
        if sessions.has_group(group_id) {
            return;
        }

        let partitions = self.partitions.lock();
        let of_group: Vec<_> = partitions
            .values()
            .filter(|shared| shared.key().group_id == group_id)
            .cloned()
            .collect();
        drop(partitions);

        let now_ms = self.node().environment().clock.monotonic_ms();
        for shared in &of_group {
            if let Phase::Active(machine) = &*shared.phase.lock() {
                self.kept_waits.lock().keep(shared.key(), machine, now_ms);
            }
            self.forget(shared, ErrorCode::NOT_LEADER_OR_FOLLOWER);
        }
    }

    /// Returns, for each group with members here, its records that wait.
    pub(crate) fn backlogs(&self) -> BTreeMap<String, Backlog> {
        let partitions: Vec<_> = self.partitions.lock().values().cloned().collect();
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
        let mut sessions = self.sessions.lock();
        if sessions.is_empty() {
            return;
        }
        let ended = sessions.disconnected(connection_id);
        drop(sessions);
        for (session, partitions) in &ended {
            self.release(session, partitions);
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
