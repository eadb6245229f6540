//! Keeps the handlers of one key apart, across the partitions and the group's members in this process.
//!
//! A window orders the records of its own partition. It cannot see the same key in another
//! partition or topic, or a handler of another member that has lost the partition and does not
//! know yet. So each attempt also takes a lock here.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{Mutex as FairMutex, MutexGuard};

use crate::partitions::Order;
use crate::{ConsumerConfig, ConsumerRecord, TopicPartition};

/// The exclusions of the groups that run in this process.
static GROUPS: Mutex<BTreeMap<Group, Weak<Exclusion>>> = Mutex::new(BTreeMap::new());

/// Groups of other clusters are other services, which must not wait for each other.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    bootstrap_servers: Vec<(String, u16)>,
    id: String,
}

/// The records of one unit are handled one at a time.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Unit {
    Partition(TopicPartition),
    Key(Arc<[u8]>),
}

/// The locks of the units that are being handled.
#[derive(Default)]
pub(super) struct Exclusion {
    units: Mutex<HashMap<Unit, ClaimedLock>>,
}

#[derive(Default)]
struct ClaimedLock {
    lock: Arc<FairMutex<()>>,
    claims: usize,
}

/// A record's interest in its unit's lock, which exists as long as any record has one.
pub(super) struct Claim<'e> {
    exclusion: &'e Exclusion,
    unit: Unit,
    lock: Arc<FairMutex<()>>,
}

impl Exclusion {
    /// Returns the exclusion of the consumer's group. A consumer without a group gets its own.
    pub(super) fn of(config: &ConsumerConfig) -> Arc<Self> {
        let Some(id) = config.group_id.clone() else {
            return Arc::default();
        };
        let mut bootstrap_servers = config.client.bootstrap_servers.clone();
        bootstrap_servers.sort();
        let group = Group {
            bootstrap_servers,
            id,
        };

        let mut groups = GROUPS.lock();
        groups.retain(|_, exclusion| exclusion.strong_count() > 0);
        if let Some(exclusion) = groups.get(&group).and_then(Weak::upgrade) {
            return exclusion;
        }

        let exclusion = Arc::default();
        groups.insert(group, Arc::downgrade(&exclusion));
        exclusion
    }

    /// `None` if the record waits for no other in this order.
    pub(super) fn claim(&self, record: &ConsumerRecord, order: Order) -> Option<Claim<'_>> {
        let unit = match order {
            Order::Partition => Unit::Partition(record.topic_partition().clone()),
            Order::Key => Unit::Key(record.key()?.into()),
            Order::Unordered => return None,
        };

        let mut units = self.units.lock();
        let claimed = units.entry(unit.clone()).or_default();
        claimed.claims += 1;
        Some(Claim {
            exclusion: self,
            unit,
            lock: Arc::clone(&claimed.lock),
        })
    }
}

impl Claim<'_> {
    /// Waits until no other record of the unit is being handled. Cancel safe.
    pub(super) async fn lock(&self) -> MutexGuard<'_, ()> {
        self.lock.lock().await
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        let mut units = self.exclusion.units.lock();
        let claimed = units.get_mut(&self.unit).expect("a claim keeps its unit");
        claimed.claims -= 1;
        if claimed.claims == 0 {
            units.remove(&self.unit);
        }
    }
}
