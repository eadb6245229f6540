//! `klamm database`: a database's copy, with its connectors and its topics, as one thing.

mod changes;
mod copy;
mod declared;
mod delete;
mod exposure;
mod resync;
mod status;
mod verify;
mod worker;

use clap::{Args, Subcommand};

pub(crate) use self::declared::{CopiesPlan, export_copies};
use crate::commands::connect::Api;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  klamm database copy shop --from postgresql://ann@db/shop --to iceberg
  klamm database status shop";

/// Replicate a database to SQL, Iceberg or topics with CDC
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum DatabaseCommand {
    Copy(Box<copy::CreateCopy>),
    Status(status::ShowStatus),
    /// Pause a database copy; the source database retains its log in the meantime
    #[command(after_help = "Examples:\n  klamm database pause shop")]
    Pause(CopyName),
    /// Resume a database copy after a pause or a failure
    #[command(after_help = "Examples:\n  klamm database resume shop")]
    Resume(CopyName),
    Resync(resync::Resync),
    Verify(Box<verify::Verify>),
    Delete(delete::Delete),
}

impl DatabaseCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let outcome = match self {
            Self::Copy(command) => command.run(&mut output).await,
            Self::Status(command) => command.run(&mut output).await,
            Self::Pause(command) => command.pause(&mut output).await,
            Self::Resume(command) => command.resume(&mut output).await,
            Self::Resync(command) => command.run(&mut output).await,
            Self::Verify(command) => command.run(&mut output).await,
            Self::Delete(command) => command.run(&mut output).await,
        };
        output.flush().and(outcome)
    }
}

#[derive(Args, Debug)]
pub(crate) struct CopyName {
    /// The name of the database copy
    name: String,

    #[command(flatten)]
    api: Api,
}

impl CopyName {
    async fn pause(&self, output: &mut Output) -> Result<(), Failure> {
        let copy = worker::find(&self.api, &self.name).await?;
        for (_, connector) in copy.connectors() {
            worker::order(&self.api, &connector.name, "pause").await?;
        }
        output.line(format!("paused copy {}", self.name))
    }

    async fn resume(&self, output: &mut Output) -> Result<(), Failure> {
        let copy = worker::find(&self.api, &self.name).await?;
        for (_, connector) in copy.connectors() {
            worker::resume(&self.api, connector).await?;
        }
        output.line(format!("resumed copy {}", self.name))
    }
}
