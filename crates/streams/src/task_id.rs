//! The name of a task.

use std::fmt;

/// A task: one sub-topology for one partition. Written as Kafka does: `0_1`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TaskId {
    /// The sub-topology.
    pub subtopology: i32,
    /// The partition.
    pub partition: i32,
}

impl TaskId {
    /// The task that fills global stores; it belongs to no sub-topology.
    pub(crate) const GLOBAL: Self = Self {
        subtopology: -1,
        partition: 0,
    };

    pub(crate) fn is_global(self) -> bool {
        self == Self::GLOBAL
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.subtopology, self.partition)
    }
}
