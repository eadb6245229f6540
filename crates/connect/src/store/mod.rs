//! The stores of a cluster of workers: configs, statuses and source offsets.
//!
//! Each store replays a compacted topic in Kafka Connect's record formats, so either kind of worker can
//! continue where the other stopped. A standalone worker applies the same records directly, and keeps only
//! the offsets, in a file.

pub(crate) mod config_state;
pub(crate) mod configs;
pub(crate) mod offsets;
mod offsets_file;
pub(crate) mod statuses;
mod topic_log;

/// A record of an internal topic: its key and its value. A null value is a tombstone.
pub(crate) type StoreRecord = (String, serde_json::Value);
