//! What a user chooses for a copy.

use std::ops::Range;

use klamm_reader::Partitioner;

/// The options of a copy.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The target's partitions and settings.
    pub target: TargetOptions,
    /// Places all keys again. Without it a record keeps its partition if both topics have as many.
    pub partitioner: Option<Partitioner>,
    /// The timestamps that the user has asked for, if the ranges end at a time.
    pub times_ms: Option<Range<i64>>,
    /// Whether keys and values are copied byte for byte, and no schema is registered.
    pub skips_schemas: bool,
    /// Accepts a target that deletes records or replaces their timestamps, and ranges that miss late records.
    pub allows_data_loss: bool,
    /// Accepts that the records of a key may change their order.
    pub allows_reordering: bool,
    /// Accepts that a filter leaves keys with a value that the source has replaced.
    pub allows_stale_values: bool,
}

/// The options for the topic that is written.
#[derive(Clone, Debug, Default)]
pub struct TargetOptions {
    /// The partitions of a new topic; by default as many as the source has.
    pub partitions: Option<i32>,
    /// The replicas of a new topic.
    pub replication_factor: Option<i16>,
    /// Settings of a new topic, which override the source's.
    pub settings: Vec<(String, String)>,
    /// Whether the topic may have records already.
    pub appends: bool,
}
