//! `klamm topic`: creates, shows, changes and deletes topics.

mod alter;
mod copy;
mod create;
mod delete;
pub(crate) mod delete_records;
mod describe;
mod list;
mod offsets;
mod partitions;
pub(crate) mod remote_catalog;
mod rules;
mod size;
mod tiers;
mod undelete;

use clap::Subcommand;

pub(crate) use self::partitions::{named_partitions, partitions_of};
use crate::terminal::failure::Failure;

/// Create, list, describe, alter, copy and delete topics
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  klamm topic create orders --partitions 3
  klamm topic list
  klamm topic describe orders")]
pub(crate) enum TopicCommand {
    Create(create::Create),
    List(list::List),
    Describe(describe::Describe),
    Alter(alter::Alter),
    Delete(delete::Delete),
    Undelete(undelete::Undelete),
    Copy(Box<copy::CopyTopic>),
    Offsets(offsets::Offsets),
    Size(size::Size),
    DeleteRecords(delete_records::DeleteRecords),
    Rules(rules::Rules),
}

impl TopicCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Create(command) => command.run().await,
            Self::List(command) => command.run().await,
            Self::Describe(command) => command.run().await,
            Self::Alter(command) => command.run().await,
            Self::Delete(command) => command.run().await,
            Self::Undelete(command) => command.run().await,
            Self::Copy(command) => command.run().await,
            Self::Offsets(command) => command.run().await,
            Self::Size(command) => command.run().await,
            Self::DeleteRecords(command) => command.run().await,
            Self::Rules(command) => command.run().await,
        }
    }
}
