//! `klamm partition`: where partitions are, and who leads them.

mod elect_leader;
mod list_offline;
mod move_dir;
pub(crate) mod moving;
mod reassign;

use clap::Subcommand;

use crate::failure::Failure;

/// Move partitions between brokers and disks, elect their leaders, list those that are offline
#[derive(Debug, Subcommand)]
pub(crate) enum PartitionCommand {
    Reassign(reassign::Reassign),
    MoveDir(move_dir::MoveDir),
    ElectLeader(elect_leader::ElectLeader),
    ListOffline(list_offline::ListOffline),
}

impl PartitionCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Reassign(command) => command.run().await,
            Self::MoveDir(command) => command.run().await,
            Self::ElectLeader(command) => command.run().await,
            Self::ListOffline(command) => command.run().await,
        }
    }
}
