//! `klamm group`: groups and their offsets.

mod delete;
mod delete_offsets;
mod describe;
mod list;
mod offsets_file;
mod reset_offsets;
pub(super) mod share_records;

use clap::Subcommand;
use klamm_backlog::time::shown_duration;

use crate::terminal::failure::Failure;

/// List, describe and delete groups, and reset their offsets
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  klamm group list --lag\n  klamm group describe billing")]
pub(crate) enum GroupCommand {
    List(list::List),
    Describe(describe::Describe),
    Delete(delete::Delete),
    DeleteOffsets(delete_offsets::DeleteOffsets),
    ResetOffsets(reset_offsets::ResetOffsets),
}

impl GroupCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::List(command) => command.run().await,
            Self::Describe(command) => command.run().await,
            Self::Delete(command) => command.run().await,
            Self::DeleteOffsets(command) => command.run().await,
            Self::ResetOffsets(command) => command.run().await,
        }
    }
}

/// Returns a lag in time for a table.
pub(crate) fn shown_age(ms: Option<i64>) -> String {
    ms.map_or_else(|| "-".to_owned(), shown_duration)
}

/// Returns a lag in time for JSON.
pub(crate) fn seconds(ms: Option<i64>) -> Option<f64> {
    ms.map(|ms| ms as f64 / 1000.0)
}
