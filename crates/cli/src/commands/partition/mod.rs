//! `klamm partition`: where partitions are, and who leads them.

mod accept_loss;
mod elect_leader;
mod list_offline;
mod move_dir;
pub(crate) mod moving;
pub(crate) mod reassign;

use clap::Subcommand;

use crate::terminal::failure::Failure;

/// Reassign partitions, elect leaders, and accept data loss
#[derive(Debug, Subcommand)]
#[command(after_help = "\
Examples:
  klamm partition reassign --topic orders --to 1,2,4
  klamm partition list-offline")]
pub(crate) enum PartitionCommand {
    Reassign(reassign::Reassign),
    MoveDir(move_dir::MoveDir),
    ElectLeader(elect_leader::ElectLeader),
    ListOffline(list_offline::ListOffline),
    AcceptLoss(accept_loss::AcceptLoss),
}

impl PartitionCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Reassign(command) => command.run().await,
            Self::MoveDir(command) => command.run().await,
            Self::ElectLeader(command) => command.run().await,
            Self::ListOffline(command) => command.run().await,
            Self::AcceptLoss(command) => command.run().await,
        }
    }
}
