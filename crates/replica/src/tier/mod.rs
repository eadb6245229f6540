//! Tiered storage (KIP-405): which segments are in the remote store, and what a replica does next.
//!
//! The [`Catalog`] replays `__remote_log_metadata`. [`plan`] compares a partition's part of it with the local
//! log and returns a [`Plan`]. The driver carries the plan out, reads the records back that it wrote, and asks
//! again. Nothing else is remembered between plans, so a restart or a new leader goes on at any step.
//!
//! Invariants:
//! - A segment is announced before its first object is stored, and marked before its first is removed.
//! - A local segment is evicted only if finished remote segments of the same history hold all its records, and
//!   the replica has seen them in its own store. The records say only that some broker's store has them.
//! - Objects are removed on the evidence of a record, never because a record is absent.

mod catalog;
mod plan;
mod records;
mod remote_log;

pub use catalog::{Catalog, ReplayError};
pub use plan::{Backlog, Limit, LocalLog, LocalSegment, Plan, Policy, plan};
pub use records::{Author, METADATA_TOPIC, Transition};
pub use remote_log::{Epochs, Lineage, RemoteLog, RemoteSegment, SegmentState, Span, Stamp};
