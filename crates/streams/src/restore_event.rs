//! The events that a restore listener gets.

use crate::task_id::TaskId;

/// The progress of one store's restore.
#[derive(Clone, Copy, Debug)]
pub struct RestoreEvent<'e> {
    /// The step that was reached.
    pub stage: RestoreStage,
    /// The store's task.
    pub task: TaskId,
    /// The store's name.
    pub store: &'e str,
    /// Whether the task is a standby, whose restore never ends.
    pub is_standby: bool,
    /// The next changelog offset to restore.
    pub offset: i64,
    /// The offset at which the store has caught up.
    pub end_offset: i64,
    /// Records restored since [`RestoreStage::Started`].
    pub restored: u64,
}

/// The steps of a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStage {
    /// The restore begins, at the store's checkpoint if it has one.
    Started,
    /// A batch of records is restored.
    Batch,
    /// All stores of the task have caught up.
    Ended,
    /// The task has moved or changed its role.
    Suspended,
}
