//! PostgreSQL's column types: their schemas in events, and the parsing of their values.

pub(super) mod column_ids;
pub(super) mod column_type;
pub(super) mod defaults;
pub(super) mod forms;
mod geometry;
mod literals;
pub(super) mod native;
pub(super) mod type_catalog;
