//! Which fetcher fetches which partition: `num.replica.fetchers` for each broker that leads something that is
//! followed here, and one more for its relayed partitions.
//!
//! Replicas outside the ISR have as many fetchers again. So their large answers, and the leader's disk, hold up no
//! acknowledgement that a producer waits for.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use klamm_metadata::MetadataImage;
use klamm_replica::FetchKey;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::budget::Budget;
use super::fetcher;
use super::lost_leaders::LostLeaders;
use crate::environment::{Environment, TaskThread};
use crate::node::Distance;
use crate::replicas::Replicas;
use crate::replicas::partition::Partition;

/// Fetchers' ids start here, so that they differ from those of accepted connections.
const FIRST_CONNECTION_ID: u64 = 1 << 63;

/// A fetcher: the leader's broker id, and which of its partitions.
type SlotId = (i32, Lane);

/// The partitions that share a fetcher. The numbers are below `num.replica.fetchers`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lane {
    InSync(usize),
    CatchingUp(usize),
    /// Its rounds wait for the store, which others must not.
    Relayed,
}

/// All fetchers.
#[derive(Default)]
pub(crate) struct Fetchers {
    state: Mutex<Assignments>,
    lost_leaders: LostLeaders,
    budget: Budget,
}

#[derive(Default)]
struct Assignments {
    slots: BTreeMap<SlotId, Arc<Slot>>,
    assigned: BTreeMap<FetchKey, SlotId>,
}

/// The instructions for a fetcher's task.
pub(super) struct Slot {
    pub(super) leader_id: i32,
    pub(super) lane: Lane,
    /// Whether the leader has offered no pipeline, as Kafka does. A new partition then waits behind its long poll.
    pub(super) is_plain: AtomicBool,
    /// Selects its worker under a heavy load.
    number: AtomicUsize,
    /// Distinguishes it from the other fetchers and the connections of a saturated worker.
    connection_id: u64,
    changes: Mutex<Vec<Change>>,
    pub(super) woken: Notify,
}

/// A change of what a fetcher follows.
pub(super) enum Change {
    Follow(Arc<Partition>),
    Leave(FetchKey),
}

impl Slot {
    /// Returns the worker that should run the fetcher now. That of relayed partitions never moves.
    pub(super) fn thread(&self, environment: &Environment) -> TaskThread {
        let number = self.number.load(Relaxed);
        if self.lane == Lane::Relayed {
            TaskThread::Worker(number)
        } else {
            environment.worker_for(number, Instant::now())
        }
    }

    /// Returns the worker to which the fetcher on `current` should move, if any. Like a connection, it leaves a
    /// saturated worker for an idle one.
    pub(super) fn better_thread(
        &self,
        environment: &Environment,
        current: TaskThread,
    ) -> Option<TaskThread> {
        let thread = self.thread(environment);
        // A fetcher that is about to move, or that cannot, must not use up an idle worker's offer.
        if thread != current {
            return Some(thread);
        }
        if self.lane == Lane::Relayed {
            return None;
        }

        let idle_worker = environment.relieving_worker(current, self.connection_id)?;
        self.number.store(idle_worker, Relaxed);
        Some(TaskThread::Worker(idle_worker))
    }

    pub(super) fn take(&self) -> Vec<Change> {
        std::mem::take(&mut *self.changes.lock())
    }

    /// Waits until there is something to follow that was not followed, or not in its present epoch.
    pub(super) async fn something_to_follow(&self) {
        while !self
            .changes
            .lock()
            .iter()
            .any(|change| matches!(change, Change::Follow(_)))
        {
            self.woken.notified().await;
        }
    }

    /// The same, but waits for ever unless at least `left_min` partitions have been left by then.
    pub(super) async fn something_to_follow_after(&self, left_min: usize) {
        self.something_to_follow().await;
        let left = self
            .changes
            .lock()
            .iter()
            .filter(|change| matches!(change, Change::Leave(_)))
            .count();
        if left < left_min {
            std::future::pending().await
        }
    }

    /// A run of changes of one kind wakes the fetcher once: a failover brings tens of thousands.
    fn tell(&self, change: Change) {
        let mut changes = self.changes.lock();
        if changes.last().map(discriminant) != Some(discriminant(&change)) {
            self.woken.notify_one();
        }
        changes.push(change);
    }
}

impl Fetchers {
    /// The leaders that do not answer any more.
    pub(super) fn lost_leaders(&self) -> &LostLeaders {
        &self.lost_leaders
    }

    pub(super) fn budget(&self) -> &Budget {
        &self.budget
    }

    /// Follows a partition from where it stands, from a leader that is new, or in a new epoch.
    pub(crate) fn follow(
        &self,
        replicas: &Arc<Replicas>,
        image: &MetadataImage,
        partition: Arc<Partition>,
        leader_id: i32,
    ) {
        let key = key_of(&partition);
        let id = slot_id(replicas, image, &partition, leader_id);
        let mut state = self.state.lock();
        if let Some(old) = state.assigned.insert(key, id).filter(|old| *old != id) {
            state.tell(old, Change::Leave(key));
        }

        if !state.slots.contains_key(&id) {
            let slot = state.add_slot(replicas.node().environment(), id);
            fetcher::start(replicas.clone(), slot);
        }
        state.tell(id, Change::Follow(partition));
    }

    /// Moves these partitions to the fetchers that the settings and their ISRs now give them.
    pub(crate) fn spread_again<'p>(
        &self,
        replicas: &Arc<Replicas>,
        image: &MetadataImage,
        partitions: impl Iterator<Item = &'p Arc<Partition>>,
    ) {
        for partition in partitions {
            let assigned = self.state.lock().assigned.get(&key_of(partition)).copied();
            if let Some((leader_id, _)) =
                assigned.filter(|id| *id != slot_id(replicas, image, partition, id.0))
            {
                self.follow(replicas, image, partition.clone(), leader_id);
            }
        }
    }

    /// Moves a partition that has joined or left the ISR. Under a leader without pipelines it stays, because the move
    /// would delay its acknowledgements.
    pub(crate) fn follow_isr(
        &self,
        replicas: &Arc<Replicas>,
        image: &MetadataImage,
        partition: &Arc<Partition>,
    ) {
        let state = self.state.lock();
        let assigned = state.assigned.get(&key_of(partition));
        let slot = assigned.and_then(|id| state.slots.get(id));
        let may_move = slot.is_some_and(|slot| !slot.is_plain.load(Relaxed));
        drop(state);

        if may_move {
            self.spread_again(replicas, image, std::iter::once(partition));
        }
    }

    /// Follows a partition no longer.
    pub(crate) fn leave(&self, key: FetchKey) {
        let mut state = self.state.lock();
        if let Some(old) = state.assigned.remove(&key) {
            state.tell(old, Change::Leave(key));
        }
    }
}

impl Assignments {
    /// Adds the slot of a new fetcher. Under a heavy load it gets the least busy worker, and otherwise the next one in
    /// turn, which it uses once the load is heavy.
    fn add_slot(&mut self, environment: &Environment, id: SlotId) -> Arc<Slot> {
        let in_turn = self.next_number(id.1);
        let by_load = environment.executors.place_fetcher(in_turn, Instant::now());
        // Slots are never removed, so their count is unique.
        let connection_id = FIRST_CONNECTION_ID + self.slots.len() as u64;

        let slot = Slot::new(id, by_load.unwrap_or(in_turn), connection_id);
        self.slots.insert(id, slot.clone());
        slot
    }

    /// Numbers the fetchers of each kind consecutively, so that they use all workers whatever the leaders' ids.
    fn next_number(&self, lane: Lane) -> usize {
        let lanes = self.slots.values().map(|slot| discriminant(&slot.lane));
        let count = lanes.filter(|kind| *kind == discriminant(&lane)).count();
        match lane {
            Lane::InSync(_) => count,
            // The first of these does not share the worker of the first in-sync fetcher.
            Lane::CatchingUp(_) | Lane::Relayed => count + 1,
        }
    }

    fn tell(&self, id: SlotId, change: Change) {
        if let Some(slot) = self.slots.get(&id) {
            slot.tell(change);
        }
    }
}

impl Slot {
    fn new((leader_id, lane): SlotId, number: usize, connection_id: u64) -> Arc<Self> {
        Arc::new(Self {
            leader_id,
            lane,
            is_plain: AtomicBool::new(false),
            number: AtomicUsize::new(number),
            connection_id,
            changes: Mutex::default(),
            woken: Notify::new(),
        })
    }
}

fn slot_id(
    replicas: &Replicas,
    image: &MetadataImage,
    partition: &Partition,
    leader_id: i32,
) -> SlotId {
    let node = replicas.node();
    let is_relayed = partition.is_relayed()
        && replicas.relay().is_some()
        && node.distance_to_broker(image, leader_id) == Distance::OtherRack;
    let count = node.config().num_replica_fetchers.max(1) as usize;
    let key = key_of(partition);
    let state = image.topics.partition(key);
    let is_in_sync = state.is_some_and(|state| state.isr.contains(&node.node_id()));

    let lane = if is_relayed {
        Lane::Relayed
    } else if is_in_sync {
        Lane::InSync(spread(key) % count)
    } else {
        Lane::CatchingUp(spread(key) % count)
    };
    (leader_id, lane)
}

/// A partition as fetchers name it.
pub(crate) fn key_of(partition: &Partition) -> FetchKey {
    FetchKey {
        topic_id: partition.topic_id(),
        partition: partition.index(),
    }
}

/// A number that is the same for a partition on every broker and in every run.
fn spread(key: FetchKey) -> usize {
    let topic = key.topic_id.0.iter().fold(0_usize, |sum, byte| {
        sum.wrapping_mul(31).wrapping_add(usize::from(*byte))
    });
    topic.wrapping_add(key.partition.unsigned_abs() as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::environment::{Executors, TaskMaker};
    use crate::replicas::partition::tests::environment;

    const SATURATED_WORKER: usize = 1;
    const IDLE_WORKER: usize = 2;

    /// Three workers under a load that the test chooses.
    #[derive(Clone, Copy, PartialEq, Eq)]
    enum Load {
        Light,
        Unmeasured,
        Uneven,
    }

    impl Executors for Load {
        fn workers(&self) -> usize {
            3
        }

        fn is_load_light(&self, _: Instant) -> bool {
            *self == Self::Light
        }

        fn relieving_worker(&self, worker: usize, _: u64) -> Option<usize> {
            (*self == Self::Uneven && worker == SATURATED_WORKER).then_some(IDLE_WORKER)
        }

        fn place_fetcher(&self, _: usize, _: Instant) -> Option<usize> {
            (*self == Self::Uneven).then_some(IDLE_WORKER)
        }

        fn spawn(&self, _: TaskThread, _: TaskMaker) {}

        fn run_blocking(&self, _: Box<dyn FnOnce() + Send>) {}
    }

    fn under(load: Load) -> Environment {
        Environment {
            executors: Arc::new(load),
            ..environment()
        }
    }

    #[test]
    fn fetchers_share_one_worker_under_a_light_load_and_follow_a_heavy_one() {
        let mut state = Assignments::default();
        let slots = [3, 6, 9]
            .map(|leader_id| state.add_slot(&under(Load::Light), (leader_id, Lane::InSync(0))));
        let threads = |load: Load| slots.each_ref().map(|slot| slot.thread(&under(load)));
        assert_eq!(threads(Load::Light), [TaskThread::Worker(0); 3]);
        assert_eq!(threads(Load::Unmeasured), [0, 1, 2].map(TaskThread::Worker));

        let uneven = under(Load::Uneven);
        let idle = TaskThread::Worker(IDLE_WORKER);
        let moves = slots
            .each_ref()
            .map(|slot| slot.better_thread(&uneven, slot.thread(&uneven)));
        assert_eq!(moves, [None, Some(idle), None]);
        assert_eq!(threads(Load::Uneven), [0, 2, 2].map(TaskThread::Worker));

        let latest = state.add_slot(&uneven, (12, Lane::InSync(0)));
        assert_eq!(latest.thread(&uneven), idle);
    }

    #[test]
    fn the_fetcher_of_relayed_partitions_stays_on_a_saturated_worker() {
        let slot = Slot::new((1, Lane::Relayed), SATURATED_WORKER, FIRST_CONNECTION_ID);
        let current = TaskThread::Worker(SATURATED_WORKER);
        assert_eq!(slot.better_thread(&under(Load::Uneven), current), None);
    }
}
