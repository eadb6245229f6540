//! `klamm config`: settings of a running cluster.

pub(crate) mod alter;
mod delete;
pub(crate) mod deletion;
mod describe;
mod list;
pub(crate) mod resource;
mod set;

use clap::Subcommand;

use crate::terminal::failure::Failure;

/// Show and change topic, broker, group and cluster settings
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  klamm config describe --topic orders
  klamm config set --topic orders retention.ms=7d")]
pub(crate) enum ConfigCommand {
    List(list::List),
    Describe(describe::Describe),
    Set(set::Set),
    Delete(delete::Delete),
}

impl ConfigCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::List(command) => command.run().await,
            Self::Describe(command) => command.run().await,
            Self::Set(command) => command.run().await,
            Self::Delete(command) => command.run().await,
        }
    }
}
