//! `klamm queue`: a topic with its share group, its dead letters and its inbox, as one thing.

mod create;
mod delete;
mod describe;
mod list;
mod peek;
mod retry;

use clap::Subcommand;

use crate::runtime::noting_delay;
use crate::terminal::failure::Failure;

const EXAMPLES: &str = "\
Examples:
  klamm queue create mails
  echo hello | klamm produce mails
  klamm consume mails --share mails
  klamm queue describe mails";

/// Create work queues, inspect their jobs, and retry failed ones
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum QueueCommand {
    Create(create::Create),
    List(list::List),
    Describe(describe::Describe),
    Peek(peek::Peek),
    Retry(retry::Retry),
    Grow(create::Grow),
    Delete(delete::Delete),
}

impl QueueCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Create(command) => noting_delay(command.run()).await,
            Self::Describe(command) => noting_delay(command.run()).await,
            Self::List(command) => noting_delay(command.run()).await,
            Self::Peek(command) => noting_delay(command.run()).await,
            Self::Retry(command) => command.run().await,
            Self::Grow(command) => noting_delay(command.run()).await,
            Self::Delete(command) => noting_delay(command.run()).await,
        }
    }
}
