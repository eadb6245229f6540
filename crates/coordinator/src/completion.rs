//! Actions that wait for a write to be committed.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::answer::{Answer, RequestId};
use crate::classic_subscription::Subscription;

/// The action to take when a write is committed or fails.
#[derive(Debug, PartialEq)]
pub(crate) enum Completion {
    /// Nothing waits for it.
    Nothing,
    /// This answer is sent; if the write fails, it is sent with the error.
    Answer(Answer),
    /// The same for a batch that belongs to a transaction.
    Transactional {
        batch: TransactionalBatch,
        answer: Answer,
    },
    /// A background scan goes on; if the append fails, it comes back to these groups later.
    Scan { groups: Vec<Arc<str>> },
    /// The join that made the group goes on by itself; if the write fails, it is answered with the error.
    NewGroup {
        group_id: Arc<str>,
        request: RequestId,
    },
    /// All waiting syncs are answered, and the group becomes stable. If the write fails, the group
    /// rebalances.
    Assignment {
        group_id: Arc<str>,
        request: RequestId,
        assignments: BTreeMap<Arc<str>, Vec<u8>>,
    },
    /// The join of the restarted static member is answered; if the write fails, the old member comes back.
    StaticReplacement(Box<StaticReplacement>),
    /// A classic member of a consumer group has joined: its answer leaves, and it has a while to fetch its
    /// assignment.
    JoinedConsumerGroup {
        group_id: Arc<str>,
        member_id: Arc<str>,
        answer: Answer,
    },
    /// A streams group has its first member: the answer leaves, and the assignment waits for more.
    OpenedStreamsGroup {
        group_id: Arc<str>,
        delay_ms: i64,
        answer: Answer,
    },
}

/// A replacement that waits for its record to be committed, with what undoes it.
#[derive(Debug, PartialEq)]
pub(crate) struct StaticReplacement {
    pub(crate) group_id: Arc<str>,
    pub(crate) request: RequestId,
    pub(crate) old_id: Arc<str>,
    pub(crate) new_id: Arc<str>,
    pub(crate) old_subscription: Subscription,
    pub(crate) old_leader: Option<Arc<str>>,
}

/// A batch that belongs to a producer's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransactionalBatch {
    /// Offsets that take effect when a commit marker follows.
    Offsets(OffsetsProducer),
    /// No records of this crate, but the marker that ends the transaction.
    Marker(EndMarker),
}

/// The producer of a transaction that offsets are committed in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OffsetsProducer {
    /// Its id.
    pub producer_id: i64,
    /// Its epoch.
    pub producer_epoch: i16,
    /// `Some` if transactions are verified. It holds the log's proof that the transaction's
    /// coordinator was asked; without a proof the offsets may only join an open transaction.
    pub verification: Option<Option<u64>>,
}

/// A marker that ends a producer's transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EndMarker {
    /// The producer.
    pub producer_id: i64,
    /// The epoch that the marker has.
    pub producer_epoch: i16,
    /// The epoch of the transaction coordinator that sent the marker.
    pub coordinator_epoch: i32,
    /// Whether the transaction is committed.
    pub is_commit: bool,
    /// The version of the transaction protocol that the producer speaks.
    pub transaction_version: i16,
}
