//! The steps that change a table together with its connector: a rebuild, and a removal.
//!
//! They run outside of a worker, and reach it through [`ConnectApi`]. They keep no state, so one that was interrupted
//! is simply run again.

mod connectors;
mod error;
mod rebuild;
mod removal;
mod sinks;
mod topic;

pub use self::connectors::{Answer, ConnectApi, create_connector, delete_connector};
pub use self::error::Error;
pub use self::rebuild::{Progress, Rebuild, RebuildOptions};
pub use self::removal::{Removal, RemovedTable};
pub use self::sinks::{DEFAULT_TABLE, Sink, Sinks};
pub use self::topic::{cleanup_policy, has_lost_start, partition_count};
