//! Committed offsets.
//!
//! An offset belongs to a group, a topic and a partition. Each is one record in the log, and the
//! last record wins. An offset that is committed in a transaction is pending until the
//! transaction's marker. A commit marker applies it, unless a later record has replaced it.
//!
//! Invariants: no map is kept empty; the pending offsets and the index of open transactions have
//! the same entries.

mod commit;
mod delete;
mod expiry;
mod fetch;
mod store;
mod transactions;

pub(crate) use commit::{CommitCheck, CommitPermission, refuse_commit};
pub(crate) use expiry::{DeletedTopic, ExpiryClock, Scan, Tombstones};
pub(crate) use store::CommittedOffset;
pub(crate) use transactions::Offsets;
