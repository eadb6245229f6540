//! The parts of initial and incremental snapshots that are the same for every database.

pub(super) mod backlog;
pub(super) mod first_position;
pub(super) mod requests;
pub(super) mod signal;
pub(super) mod signal_topic;
#[cfg(any(feature = "postgres", feature = "mysql"))]
pub(super) mod spool;
pub(crate) mod stall;
pub(super) mod window;
