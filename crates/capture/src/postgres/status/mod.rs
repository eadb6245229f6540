//! The checks that add notes and warnings to a task's status.

pub(super) mod generated_columns;
pub(super) mod inspection;
pub(super) mod unlogged_tables;
