//! The bounds of connectors.

use std::time::Duration;

/// Batches that a reader may send ahead of the worker.
pub(crate) const BATCHES_AHEAD: usize = 2;
/// The memory of the values in one write. It also keeps a sink's requests below the limits of servers.
pub(crate) const WRITE_BYTES: usize = 4 << 20;
/// The longest pause between two retries of a writer.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Length of a connector's name, which the group protocol writes with 16 bits.
pub(crate) const NAME_BYTES_MAX: usize = 10_000;
/// The longest wait that another system can ask for.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(3600);
/// Warnings in the status of one connector or task.
pub(crate) const WARNINGS_MAX: usize = 50;
/// The length of one warning. All of them have to fit into one record of the status topic.
pub(crate) const WARNING_BYTES_MAX: usize = 1000;
