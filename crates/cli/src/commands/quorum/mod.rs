//! `klamm quorum`: the controllers and their log.

mod add_voter;
mod describe;
mod recover;
mod remove_voter;

use clap::{Args, Subcommand};
use klamm_client::Admin;

pub(crate) use self::describe::as_json;
use crate::connection::Connection;
use crate::terminal::failure::Failure;

/// Describe the metadata quorum, add and remove voters, recover it
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  klamm quorum describe")]
pub(crate) enum QuorumCommand {
    Describe(describe::Describe),
    AddVoter(add_voter::AddVoter),
    RemoveVoter(remove_voter::RemoveVoter),
    Recover(recover::Recover),
}

impl QuorumCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::Describe(command) => command.run().await,
            Self::AddVoter(command) => command.run().await,
            Self::RemoveVoter(command) => command.run().await,
            Self::Recover(command) => command.run(),
        }
    }
}

/// Whom to ask: brokers, or the controllers themselves, who answer when no broker does.
#[derive(Args, Debug)]
struct QuorumConnection {
    /// Comma-separated controllers to connect to instead of brokers
    #[arg(long, value_name = "HOST:PORT", help_heading = "Connection")]
    bootstrap_controller: Option<String>,

    #[command(flatten)]
    connection: Connection,
}

impl QuorumConnection {
    fn admin(&self) -> Result<Admin, Failure> {
        match &self.bootstrap_controller {
            Some(controllers) => self.connection.controllers_admin(controllers),
            None => self.connection.admin(),
        }
    }
}
