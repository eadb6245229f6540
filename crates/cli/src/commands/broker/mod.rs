//! `klamm broker`: a single broker of a cluster.

mod decommission;
mod log_dirs;
mod maintenance;
mod may_stop;

use clap::Subcommand;

use crate::terminal::failure::Failure;

/// Show log directories, start maintenance, decommission a broker
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  klamm broker log-dirs\n  klamm broker decommission 3")]
pub(crate) enum BrokerCommand {
    LogDirs(log_dirs::LogDirs),
    Maintenance(maintenance::Maintenance),
    MayStop(may_stop::MayStop),
    Decommission(decommission::Decommission),
}

impl BrokerCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::LogDirs(command) => command.run().await,
            Self::Maintenance(command) => command.run().await,
            Self::MayStop(command) => command.run().await,
            Self::Decommission(command) => command.run().await,
        }
    }
}
