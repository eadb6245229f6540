//! `klamm transaction`: lists transactions and aborts hanging ones.

mod abort;
mod describe;
mod find_hanging;
mod list;

use clap::Subcommand;

use crate::terminal::failure::Failure;

/// List, describe and abort transactions, and find hanging ones
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  klamm transaction list --state Ongoing
  klamm transaction find-hanging")]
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
