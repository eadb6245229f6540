//! The coordinator's own assignors, which divide partitions among a group's members.
//!
//! They depend on their input alone. In some places Kafka's results depend on the order of its hash
//! maps. There the consumer assignors take members and topics in sorted order, and the task
//! assignor uses the same order as Kafka.

mod balance;
mod order;
mod range;
pub mod simple;
mod tasks;
mod uniform;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::Uuid;

pub use tasks::{AssignedTasks, TaskGroup, TaskId, TaskRunner, TaskSource};

/// Partitions by topic. Topics without partitions are left out.
pub type Partitions = BTreeMap<Uuid, BTreeSet<i32>>;

/// A member as an assignor sees it.
#[derive(Debug, Clone)]
pub struct Subscriber {
    /// Its member id.
    pub id: Arc<str>,
    /// Its instance id, if it is a static member.
    pub instance_id: Option<Arc<str>>,
    /// The topics it subscribes to, as far as they exist.
    pub topics: Arc<BTreeSet<Uuid>>,
    /// Its previous assignment.
    pub assigned: Arc<Partitions>,
}

/// The input of a consumer assignor.
#[derive(Debug, Clone, Default)]
pub struct Subscribers {
    /// The members, by member id.
    pub members: Vec<Subscriber>,
    /// The number of partitions of each topic that a member subscribes to.
    pub partition_counts: BTreeMap<Uuid, i32>,
    /// Whether all members have the same subscription.
    pub is_uniform: bool,
}

/// An assignor for consumer groups.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConsumerAssignor {
    /// Spreads all partitions evenly, and moves as few as it can.
    Uniform,
    /// Gives each member one run of partitions of each topic.
    Range,
}

impl ConsumerAssignor {
    /// Returns the assignor with this name, as members and settings spell it.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range]
            .into_iter()
            .find(|assignor| assignor.name() == name)
    }

    /// Returns the name by which members and settings refer to the assignor.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    /// Returns the partitions of each member, in the order of the members. A partition goes to at
    /// most one member.
    #[must_use]
    pub fn assign(self, subscribers: &Subscribers) -> Vec<Partitions> {
        match self {
            _ if subscribers.members.is_empty() => Vec::new(),
            Self::Uniform if subscribers.is_uniform => uniform::assign(subscribers),
            Self::Uniform => balance::assign(subscribers),
            Self::Range => range::assign(subscribers),
        }
    }
}

impl Subscribers {
    /// Every partition of a topic.
    fn partitions_of(&self, topic: Uuid) -> std::ops::Range<i32> {
        0..self.partition_counts.get(&topic).copied().unwrap_or(0)
    }
}
