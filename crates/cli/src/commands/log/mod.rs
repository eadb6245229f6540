//! `klamm log`: the files of a broker, and its segments in tiered storage.

mod checkpoint;
mod dump;
mod findings;
mod index;
mod record_text;
mod segment;
mod snapshot;
mod verify;

use clap::Subcommand;

use crate::terminal::failure::Failure;

/// Print and verify the log files of a broker
#[derive(Debug, Subcommand)]
#[command(
    after_help = "Examples:\n  klamm log dump klamm-data/orders-0\n  klamm log verify klamm-data"
)]
pub(crate) enum LogCommand {
    Dump(dump::Dump),
    Verify(Box<verify::Verify>),
}

impl LogCommand {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Dump(command) => command.run(),
            Self::Verify(command) => crate::runtime::block_on(command.run()),
        }
    }
}
