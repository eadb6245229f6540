//! `klamm streams`: applications that use `group.protocol=streams`, written in Rust or in Java.

mod describe;
mod list;
mod reset;

use clap::Subcommand;

use crate::terminal::failure::Failure;

/// List, describe and reset Streams applications
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  klamm streams list\n  klamm streams describe word-count")]
pub(crate) enum StreamsCommand {
    List(list::List),
    Describe(describe::Describe),
    Reset(reset::Reset),
}

impl StreamsCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::List(command) => command.run().await,
            Self::Describe(command) => command.run().await,
            Self::Reset(command) => command.run().await,
        }
    }
}
