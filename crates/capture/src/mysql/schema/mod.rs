//! Table definitions: how they are stored, follow schema changes, and are published.

pub(super) mod catalog;
pub(super) mod change_events;
mod column_ids;
mod compatibility;
pub(super) mod definition;
mod hidden_columns;
pub(super) mod past_definitions;
pub(super) mod work_tables;
