//! `klamm group`: groups and their offsets.

mod delete;
mod delete_offsets;
mod describe;
mod list;
mod offsets_file;
mod reset_offsets;

use clap::Subcommand;

use crate::failure::Failure;

/// List, describe and delete groups of every type, reset or delete their offsets
#[derive(Debug, Subcommand)]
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
