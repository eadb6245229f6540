//! One transactional id: its producer, its transaction, and their transitions.
//!
//! Each transition returns the next value and leaves the present one unchanged. The next value
//! takes effect only when its record is committed.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::messages::TransactionLogValue;
use klamm_protocol::messages::transaction_log_value::PartitionsSchema;

/// Stands for no producer id.
pub(super) const NO_PRODUCER_ID: i64 = -1;
/// Stands for no producer epoch.
pub(super) const NO_PRODUCER_EPOCH: i16 = -1;
/// The timeout of a transaction that another coordinator decides about (KIP-939): it has none.
const TWO_PHASE_COMMIT: i32 = i32::MAX;
/// From this transaction version on, the end of each transaction raises the producer's epoch.
const EPOCH_BUMP_SINCE: i16 = 2;

/// Partitions by topic.
pub(super) type Partitions = BTreeMap<Box<str>, BTreeSet<i32>>;

/// The state of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransactionState {
    /// The producer has an epoch and no transaction yet.
    Empty,
    /// Partitions were added, and the producer has not ended it.
    Ongoing,
    /// It is committed; the markers that say so are being written.
    PrepareCommit,
    /// It is aborted; the markers that say so are being written.
    PrepareAbort,
    /// It is committed everywhere.
    CompleteCommit,
    /// It is aborted everywhere.
    CompleteAbort,
}

impl TransactionState {
    /// All states.
    pub const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];

    /// Kafka's name for it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Ongoing => "Ongoing",
            Self::PrepareCommit => "PrepareCommit",
            Self::PrepareAbort => "PrepareAbort",
            Self::CompleteCommit => "CompleteCommit",
            Self::CompleteAbort => "CompleteAbort",
        }
    }

    /// Returns the state with this Kafka name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }

    /// Its number in the log.
    fn id(self) -> i8 {
        self as i8
    }

    fn from_id(id: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.id() == id)
    }

    pub(super) fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }

    /// Whether it is decided that the transaction's records count.
    pub(super) fn is_commit(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::CompleteCommit)
    }
}

/// The producer of a transactional id and its last transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Transaction {
    pub(super) producer_id: i64,
    /// The producer id before the last change. It identifies a retry whose first attempt has
    /// replaced the id.
    pub(super) previous_producer_id: i64,
    /// The producer id for the next transaction, if this one uses up the epochs. Otherwise
    /// `NO_PRODUCER_ID`.
    pub(super) next_producer_id: i64,
    /// The next producer epoch of a two-phase commit (KIP-939). It is not used yet, but is
    /// preserved.
    next_producer_epoch: i16,
    pub(super) producer_epoch: i16,
    /// The previous epoch, if its producer raised it itself and may retry with it. It is not stored
    /// in the log.
    pub(super) last_producer_epoch: i16,
    pub(super) timeout_ms: i32,
    pub(super) state: TransactionState,
    /// The partitions of an open transaction. Once it is decided, those that still lack a marker.
    pub(super) partitions: Partitions,
    pub(super) start_ms: i64,
    pub(super) last_update_ms: i64,
    /// The transaction version that its producer's requests show.
    pub(super) client_version: i16,
}

/// The expected epoch is not the producer's: another one has taken its place.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ProducerFenced;

/// How a transaction ends.
pub(super) struct EndParameters {
    pub(super) is_commit: bool,
    pub(super) client_version: i16,
    pub(super) next_producer_id: i64,
    pub(super) now_ms: i64,
}

impl Transaction {
    /// A producer that has no epoch yet.
    pub(super) fn new(producer_id: i64, now_ms: i64) -> Self {
        Self {
            producer_id,
            previous_producer_id: NO_PRODUCER_ID,
            next_producer_id: NO_PRODUCER_ID,
            next_producer_epoch: NO_PRODUCER_EPOCH,
            producer_epoch: NO_PRODUCER_EPOCH,
            last_producer_epoch: NO_PRODUCER_EPOCH,
            timeout_ms: 0,
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            start_ms: -1,
            last_update_ms: now_ms,
            client_version: 0,
        }
    }

    /// Whether the last epoch that a producer may have is given out. One more is kept for fencing it.
    pub(super) fn is_epoch_exhausted(&self) -> bool {
        is_exhausted(self.producer_epoch)
    }

    /// Whether the transaction takes longer than its producer allowed.
    pub(super) fn is_timed_out(&self, now_ms: i64) -> bool {
        self.deadline_ms()
            .is_some_and(|deadline_ms| deadline_ms < now_ms)
    }

    /// Returns the wall-clock time up to which the transaction may stay open; `None` if none can time out.
    pub(super) fn deadline_ms(&self) -> Option<i64> {
        let can_time_out =
            self.state == TransactionState::Ongoing && self.timeout_ms != TWO_PHASE_COMMIT;
        can_time_out.then(|| self.start_ms.saturating_add(i64::from(self.timeout_ms)))
    }

    /// Whether a producer with this id and epoch may own this transactional id.
    pub(super) fn may_be_of(&self, (producer_id, producer_epoch): (i64, i16)) -> bool {
        self.producer_epoch == NO_PRODUCER_EPOCH
            || producer_id == self.producer_id
            || (producer_id == self.previous_producer_id && is_exhausted(producer_epoch))
    }

    /// Starts the producer's next epoch. `expected` is the epoch of a producer that continues after
    /// an error. A retry gets the same epoch as the attempt whose response was lost.
    pub(super) fn initialized(
        &self,
        timeout_ms: i32,
        expected: Option<i16>,
        now_ms: i64,
    ) -> Result<Self, ProducerFenced> {
        // At the largest epoch only a fenced producer gets here, since any other gets a new producer id.
        let next_epoch = self.producer_epoch.saturating_add(1);
        let (producer_epoch, last_producer_epoch) = match expected {
            None => (next_epoch, NO_PRODUCER_EPOCH),
            Some(epoch)
                if self.producer_epoch == NO_PRODUCER_EPOCH || epoch == self.producer_epoch =>
            {
                (next_epoch, self.producer_epoch)
            }
            Some(epoch) if epoch == self.last_producer_epoch => {
                (self.producer_epoch, self.last_producer_epoch)
            }
            Some(_) => return Err(ProducerFenced),
        };

        Ok(Self {
            producer_epoch,
            last_producer_epoch,
            ..self.emptied(timeout_ms, now_ms)
        })
    }

    /// Gives the producer a new id, because its epochs are used up.
    pub(super) fn rotated(
        &self,
        producer_id: i64,
        timeout_ms: i32,
        goes_on: bool,
        now_ms: i64,
    ) -> Self {
        let last_producer_epoch = if goes_on {
            self.producer_epoch
        } else {
            NO_PRODUCER_EPOCH
        };
        Self {
            producer_id,
            producer_epoch: 0,
            last_producer_epoch,
            ..self.emptied(timeout_ms, now_ms)
        }
    }

    fn emptied(&self, timeout_ms: i32, now_ms: i64) -> Self {
        Self {
            previous_producer_id: self.producer_id,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            start_ms: -1,
            last_update_ms: now_ms,
            ..self.clone()
        }
    }

    /// Partitions become part of the transaction, the first ones begin it.
    pub(super) fn with_partitions(
        &self,
        added: &Partitions,
        client_version: i16,
        now_ms: i64,
    ) -> Self {
        let mut next = self.clone();
        for (topic, indexes) in added {
            next.partitions
                .entry(topic.clone())
                .or_default()
                .extend(indexes);
        }

        if self.state != TransactionState::Ongoing {
            next.start_ms = now_ms;
        }
        next.state = TransactionState::Ongoing;
        next.previous_producer_id = self.producer_id;
        next.last_update_ms = now_ms;
        next.client_version = client_version;
        next
    }

    /// Returns the transaction with its outcome decided. The markers get the epoch that the
    /// producer has from now on.
    pub(super) fn prepared(&self, ending: &EndParameters) -> Self {
        let mut next = self.clone();
        if ending.client_version >= EPOCH_BUMP_SINCE {
            // The largest epoch is reached only by fencing; it stays, and the next producer gets another id.
            next.producer_epoch = self.producer_epoch.saturating_add(1);
            next.last_producer_epoch = self.producer_epoch;
        }
        if self.state != TransactionState::Ongoing {
            next.start_ms = ending.now_ms;
        }

        let is_commit = ending.is_commit;
        next.state = if is_commit {
            TransactionState::PrepareCommit
        } else {
            TransactionState::PrepareAbort
        };
        next.previous_producer_id = self.producer_id;
        next.next_producer_id = ending.next_producer_id;
        next.last_update_ms = ending.now_ms;
        next.client_version = ending.client_version;
        next
    }

    /// Fences the producer in the way that old clients notice: its epoch is raised before the
    /// markers are written.
    pub(super) fn fenced(&self) -> Self {
        let producer_epoch = self.producer_epoch.saturating_add(1);
        Self {
            producer_epoch,
            last_producer_epoch: NO_PRODUCER_EPOCH,
            ..self.clone()
        }
    }

    /// All markers are written.
    pub(super) fn completed(&self, now_ms: i64) -> Self {
        let mut next = self.clone();
        let is_commit = self.state.is_commit();
        next.state = if is_commit {
            TransactionState::CompleteCommit
        } else {
            TransactionState::CompleteAbort
        };

        next.previous_producer_id = self.producer_id;
        if self.next_producer_id != NO_PRODUCER_ID {
            next.producer_id = self.next_producer_id;
            next.producer_epoch = 0;
        }

        next.next_producer_id = NO_PRODUCER_ID;
        next.next_producer_epoch = NO_PRODUCER_EPOCH;
        next.partitions = Partitions::new();
        next.last_update_ms = now_ms;
        next
    }

    /// Returns the value of its record in the transaction log.
    pub(super) fn to_value(&self) -> TransactionLogValue<'static> {
        let partitions = self
            .partitions
            .iter()
            .map(|(topic, indexes)| PartitionsSchema {
                topic: topic.to_string().into(),
                partition_ids: indexes.iter().copied().collect(),
            });

        let has_partitions = self.state != TransactionState::Empty;
        TransactionLogValue {
            producer_id: self.producer_id,
            previous_producer_id: self.previous_producer_id,
            next_producer_id: self.next_producer_id,
            next_producer_epoch: self.next_producer_epoch,
            producer_epoch: self.producer_epoch,
            transaction_timeout_ms: self.timeout_ms,
            transaction_status: self.state.id(),
            transaction_partitions: has_partitions.then(|| partitions.collect()),
            transaction_last_update_timestamp_ms: self.last_update_ms,
            transaction_start_timestamp_ms: self.start_ms,
            client_transaction_version: self.client_version,
        }
    }

    /// `None` if the value has a state that is never written.
    pub(super) fn from_value(value: &TransactionLogValue<'_>) -> Option<Self> {
        let mut partitions = Partitions::new();
        for topic in value.transaction_partitions.iter().flatten() {
            partitions
                .entry(topic.topic.as_ref().into())
                .or_default()
                .extend(&topic.partition_ids);
        }

        Some(Self {
            producer_id: value.producer_id,
            previous_producer_id: value.previous_producer_id,
            next_producer_id: value.next_producer_id,
            next_producer_epoch: value.next_producer_epoch,
            producer_epoch: value.producer_epoch,
            last_producer_epoch: NO_PRODUCER_EPOCH,
            timeout_ms: value.transaction_timeout_ms,
            state: TransactionState::from_id(value.transaction_status)?,
            partitions,
            start_ms: value.transaction_start_timestamp_ms,
            last_update_ms: value.transaction_last_update_timestamp_ms,
            client_version: value.client_transaction_version,
        })
    }
}

fn is_exhausted(producer_epoch: i16) -> bool {
    producer_epoch >= i16::MAX - 1
}
