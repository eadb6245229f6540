//! `klamm transaction`: lists transactions and aborts hanging ones.

mod abort;
mod describe;
mod find_hanging;
mod list;

use clap::Subcommand;

use crate::failure::Failure;

/// Transactions: list, describe, find those left behind, abort
#[derive(Debug, Subcommand)]
pub(crate) enum TransactionCommand {
    List(list::List),
    Describe(describe::Describe),
    FindHanging(find_hanging::FindHanging),
    Abort(abort::Abort),
}

impl TransactionCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::List(command) => command.run().await,
            Self::Describe(command) => command.run().await,
            Self::FindHanging(command) => command.run().await,
            Self::Abort(command) => command.run().await,
        }
    }
}
