//! Why an operation failed. The texts name no command or page; the front ends add their own advice.

use klamm_client::{AdminError, Outcomes, Refusal, RequestError, TopicPartition};
use thiserror::Error;

/// The failure of an operation.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum Error {
    /// A request failed as a whole.
    #[error(transparent)]
    Admin(#[from] AdminError),
    /// The cluster refused these items of a request, and has done the others.
    #[error("{}", joined(.0.iter().map(|(item, refusal)| format!("{item}: {refusal}")), "; "))]
    Refused(Vec<(String, Refusal)>),
    /// A request to a schema registry failed.
    #[error(transparent)]
    Registry(#[from] klamm_serdes::Error),
    /// A plan cannot be carried out, or not to its end, for these reasons.
    #[error("{}", .0.join("; "))]
    Obstacles(Vec<String>),
    /// The cluster has no broker with this id.
    #[error("there is no broker {0}")]
    NoSuchBroker(i32),
    /// A broker has no log directory of this name.
    #[error("broker {broker} has no log directory {path}; it has {}", .known.join(", "))]
    NoSuchDirectory {
        /// The broker's id.
        broker: i32,
        /// The directory that was asked for.
        path: String,
        /// The broker's directories.
        known: Vec<String>,
    },
    /// A partition cannot be placed.
    #[error(transparent)]
    TooFewBrokers(#[from] TooFewBrokers),
    /// A reset shifts the offset of a partition that has none.
    #[error("{0} has no committed offset to shift")]
    NothingToShift(TopicPartition),
    /// Deleting a share group's offsets would also delete those of this partition.
    #[error(
        "a share group's offsets can only be deleted for whole topics, which would also delete those of {0}"
    )]
    PartOfTopic(TopicPartition),
    /// The caller stopped waiting for a move. Its throttle is off.
    #[error("stopped before the reassignment finished: moves that have started will \
        continue{}", if *.was_throttled { ", without the throttle" } else { "" })]
    Stopped {
        /// Whether the move had a throttle.
        was_throttled: bool,
    },
    /// These partitions no longer move, and do not have the planned replicas.
    #[error("the reassignment was cancelled or changed by someone else: {}",
        joined(.0.iter().map(ToString::to_string), ", "))]
    MovedElsewhere(Vec<TopicPartition>),
    /// A broker has stopped copying replicas to another log directory.
    #[error("{count} replica{} of broker {broker} did not move to the new log directory; see the broker's log",
        if *.count == 1 { "" } else { "s" })]
    NotMoved {
        /// The broker's id.
        broker: i32,
        /// The number of replicas.
        count: usize,
    },
    /// A plan is not carried out beside the continuous mode.
    #[error("the cluster is balanced automatically, because klamm.balance.enable is true")]
    BalancesItself,
    /// The caller has stopped the balancing. The moves under way were taken back, and the throttles
    /// were removed.
    #[error(
        "balancing was stopped: the moves in progress were cancelled, and the throttles were removed"
    )]
    BalanceStopped,
    /// The rest of a plan was not carried out, for this reason.
    #[error("the balancing plan is out of date: {0}")]
    BalanceOutdated(&'static str),
    /// This many steps made no progress, and were taken back.
    #[error("{0} replica moves made no progress for ten minutes, and were cancelled")]
    BalanceStalled(usize),
    /// A transactional id has no open transaction.
    #[error("{transactional_id} has no transaction to abort: its state is {state}")]
    NoTransaction {
        /// The transactional id.
        transactional_id: String,
        /// The state that its coordinator names.
        state: String,
    },
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        Self::Admin(error.into())
    }
}

fn joined(items: impl Iterator<Item = String>, separator: &str) -> String {
    items.collect::<Vec<_>>().join(separator)
}

/// Returns the results of a request's items, or an error that names all that were refused.
pub fn all<K, T>(outcomes: Outcomes<K, T>, name: fn(&K) -> String) -> Result<Vec<(K, T)>, Error> {
    let mut done = Vec::new();
    let mut refused = Vec::new();
    for (item, outcome) in outcomes {
        match outcome {
            Ok(result) => done.push((item, result)),
            Err(refusal) => refused.push((name(&item), refusal)),
        }
    }
    if refused.is_empty() {
        Ok(done)
    } else {
        Err(Error::Refused(refused))
    }
}

/// A partition that needs more brokers than there are.
#[derive(Debug, PartialEq, Error)]
#[error("{partition} has {replicas} replicas, but only {brokers} brokers are available for them")]
pub struct TooFewBrokers {
    partition: TopicPartition,
    replicas: usize,
    brokers: usize,
}

impl TooFewBrokers {
    /// Creates the error for a partition with `replicas` replicas and only `brokers` brokers for them.
    pub fn new(partition: TopicPartition, replicas: usize, brokers: usize) -> Self {
        Self {
            partition,
            replicas,
            brokers,
        }
    }
}
