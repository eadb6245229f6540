//! Bugs planted at the seams, to show that the checks find bugs.
//!
//! None of them is in the production code: each is a disk, a wire or a setting that makes the broker behave
//! as if it had the bug. A sync that does nothing, a batch that loses its producer on the way, a setting that
//! the checks expect and the broker does not have.

mod clients;
mod disk;
mod groups;
mod identity;
mod journal;
mod mirrors;
mod pipelines;
mod queues;
mod relay;
mod remedies;
mod rewrite;
mod store;
mod table;
mod transactions;
mod wire;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klamm_protocol::Uuid;
use parking_lot::Mutex;

use crate::random::Dice;
use crate::shape::WITHOUT_DURABLE_WRITES;
pub(crate) use journal::Forgery;
pub use table::{ALL, Description, Plant};

/// Assignments by group and generation.
type Assignments = BTreeMap<(String, i32), Vec<u8>>;

/// What a follower was told of a partition.
#[derive(Clone, Copy, Debug)]
struct Followed {
    leader_epoch: i32,
    high_watermark: i64,
}

impl Default for Followed {
    /// Nothing yet: whatever it has stays.
    fn default() -> Self {
        Self {
            leader_epoch: i32::MAX,
            high_watermark: i64::MAX,
        }
    }
}

/// By follower, topic and partition.
type Following = BTreeMap<(String, Uuid, i32), Followed>;

/// The bug of a run, if it has one, and what decides when it shows. Clones share it.
#[derive(Clone)]
pub(crate) struct Plants {
    plant: Option<Plant>,
    dice: Dice,
    /// By broker: the epoch that it was given last.
    broker_epochs: Arc<Mutex<BTreeMap<i32, i64>>>,
    /// By group and generation: the assignment that was given first.
    assignments: Arc<Mutex<Assignments>>,
    following: Arc<Mutex<Following>>,
    /// By producer id: the epoch that was given out last.
    producer_epochs: Arc<Mutex<BTreeMap<i64, i16>>>,
    /// By request: the first answer that named a broker for everything.
    first_answers: Arc<Mutex<BTreeMap<Vec<u8>, Vec<u8>>>>,
    /// The brokers that have prepared a hand-over.
    once_sick: Arc<Mutex<BTreeSet<i32>>>,
    relayed: Arc<Mutex<relay::Relayed>>,
    pipelined: Arc<Mutex<pipelines::Pipelined>>,
}

impl Plants {
    /// With this bug, or none.
    pub(crate) fn new(plant: Option<Plant>, dice: Dice) -> Self {
        Self {
            plant,
            dice,
            broker_epochs: Arc::default(),
            assignments: Arc::default(),
            following: Arc::default(),
            producer_epochs: Arc::default(),
            first_answers: Arc::default(),
            once_sick: Arc::default(),
            relayed: Arc::default(),
            pipelined: Arc::default(),
        }
    }

    /// Settings that contradict what the checks expect, `name=value`.
    pub(crate) fn settings(&self) -> Vec<String> {
        let settings: &[&str] = match self.plant {
            Some(Plant::UncleanElection) => &["unclean.leader.election.enable=true"],
            Some(Plant::MinIsrIgnored) => &["min.insync.replicas=1"],
            Some(Plant::ConnectionsUnbounded) => &["max.connections=100000"],
            Some(Plant::AclIgnored) => &["super.users=User:ANONYMOUS"],
            Some(Plant::TombstoneMissed) => &["klamm.log.cleaner.wait.for.replicas=false"],
            // The default rules would also make up for a missing `flush.messages`.
            Some(
                Plant::FlushIgnored | Plant::SoleReplicaUnflushed | Plant::BackgroundFlushMissing,
            ) => &[WITHOUT_DURABLE_WRITES],
            // The checkpoint would show the broker its own loss.
            Some(Plant::CrashUnnoticed) => {
                &["replica.high.watermark.checkpoint.interval.ms=3600000"]
            }
            _ => &[],
        };
        settings
            .iter()
            .map(|setting| (*setting).to_owned())
            .collect()
    }

    /// Whether the setting that asks for flushing is left out.
    pub(crate) fn ignores_flushing(&self) -> bool {
        self.is(Plant::FlushIgnored) || self.is(Plant::AckBeforeFlush)
    }

    pub(crate) fn is(&self, plant: Plant) -> bool {
        self.plant == Some(plant)
    }

    fn strikes(&self, plant: Plant, percent: u64) -> bool {
        self.is(plant) && self.dice.percent(percent)
    }
}
