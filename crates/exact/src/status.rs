//! The state of a flow, of an exact mirror or of MirrorMaker's, as `klamm mirror status` and `/metrics` show it.

use std::fmt::Display;

/// The state of one flow at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FlowStatus {
    /// The flow, as `A->B`.
    pub flow: String,
    /// Whether it is an exact mirror.
    pub is_exact: bool,
    /// The topics that it copies.
    pub topics: Vec<TopicStatus>,
    /// The groups that read them.
    pub groups: Vec<GroupStatus>,
    /// The topics and groups that it leaves out.
    pub skipped: Vec<Skipped>,
    /// Faults that need an operator.
    pub problems: Vec<String>,
}

/// The progress of one topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicStatus {
    /// Its name on the source.
    pub topic: String,
    /// Its name on the target.
    pub remote_topic: String,
    /// The number of its partitions.
    pub partitions: usize,
    /// Offsets that are not copied yet; `None` if that is unknown.
    pub lag_records: Option<i64>,
    /// The age of the oldest record that is not copied yet.
    pub lag_ms: Option<i64>,
    /// A few words, such as `caught up`.
    pub state: String,
}

/// The readiness of one group for a fail-over.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct GroupStatus {
    /// The group.
    pub group: String,
    /// The time of its newest checkpoint, in milliseconds since 1970.
    pub last_checkpoint_ms: Option<i64>,
    /// Records that it would read again after a fail-over now.
    pub repeated_records: Option<i64>,
    /// A few words, such as `checkpointed`.
    pub state: String,
}

/// A topic or group that is not copied.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Skipped {
    /// `topic` or `group`.
    pub kind: &'static str,
    /// Its name on the source.
    pub name: String,
    /// The rest of a sentence that begins with its name.
    pub reason: String,
}

impl FlowStatus {
    /// Returns the status of a flow that could not be examined.
    pub fn unknown(flow: &impl Display, error: &impl Display) -> Self {
        Self {
            flow: flow.to_string(),
            problems: vec![error.to_string()],
            ..Self::default()
        }
    }
}
