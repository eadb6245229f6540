//! The coordinators: of consumer groups with the offsets they commit, and of transactions.
//!
//! Everything about a group lives in one partition of `__consumer_offsets`, which [`partition_for`] names; a
//! [`Shard`] is the machine of one such partition. It does no I/O and has no clock and no randomness:
//! requests, time and random bits go in; answers and records come out. Its head says how it is driven and
//! what it promises.
//!
//! - `classic`: groups whose members elect a leader that assigns.
//! - `consumer`: consumer groups for which the coordinator assigns, with the help of [`assignor`] and
//!   [`re2`].
//! - `streams`: streams groups, to which the coordinator assigns tasks.
//! - `offsets`: committed offsets.
//! - `share`: share groups.
//! - `cluster`: the topics and settings that groups depend on.
//! - `shard`: the machine around them.
//! - `share_state`: the machine of one partition of `__share_group_state`, where share groups keep what they
//!   did with records.
//! - `transactions`: the machine of one partition of `__transaction_state`, where transactional ids live.

mod answer;
pub mod assignor;
mod bounds;
mod classic;
mod classic_subscription;
mod cluster;
mod completion;
mod consumer;
mod consumer_protocol;
mod expiry;
mod job_slot;
mod moment;
mod new_target;
mod offsets;
mod partition;
pub mod re2;
mod record;
mod settings;
mod shard;
mod share;
mod share_state;
mod step;
mod streams;
mod timer;
mod transactions;
mod turn;

pub use answer::{
    Answer, RequestContext, RequestId, Response, ShareStateEnd, ShareStateStart, StartingPartition,
};
pub use completion::{EndMarker, OffsetsProducer, TransactionalBatch};
pub use moment::Moment;
pub use partition::partition_for;
pub use record::CoordinatorRecord;
pub use settings::{
    BoundedSetting, ConsumerGroupSettings, GroupOverrides, GroupSettings, MigrationPolicy,
    ReadOverrides, ShareGroupSettings, StreamsGroupSettings,
};
pub use shard::{GroupJob, GroupJobResult, Rebalance, Shard};
pub use share_state::{
    ShareProgress, ShareStateAnswer, ShareStateBatch, ShareStateChange, ShareStateKey,
    ShareStateRecord, ShareStateReply, ShareStateResult, ShareStateSettings, ShareStateShard,
    ShareStateStep, ShareStateWrite,
};
pub use step::{Step, Write};
pub use transactions::{
    InitTransactionalProducer, ListedTransaction, TransactionAnswer, TransactionDescription,
    TransactionMarkers, TransactionRecord, TransactionResponse, TransactionSettings,
    TransactionShard, TransactionState, TransactionStep, TransactionWrite, TransactionalProducer,
    WrittenMarkers,
};
