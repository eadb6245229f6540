//! `klamm broker`: a single broker of a cluster.

mod decommission;
mod log_dirs;
mod maintenance;

use clap::Subcommand;

use crate::failure::Failure;

/// Show where brokers keep their data, put one into maintenance, take one out of a cluster
#[derive(Debug, Subcommand)]
pub(crate) enum BrokerCommand {
    LogDirs(log_dirs::LogDirs),
    Maintenance(maintenance::Maintenance),
    Decommission(decommission::Decommission),
}

impl BrokerCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::LogDirs(command) => command.run().await,
            Self::Maintenance(command) => command.run().await,
            Self::Decommission(command) => command.run().await,
        }
    }
}
