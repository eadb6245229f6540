//! `klamm table`: topics as Iceberg tables. Each is a connector of the class `iceberg-sink`.

mod advice;
mod create;
mod detect;
mod drop;
mod options;
mod queries;
mod rebuild;
mod show;
mod worker;

use clap::{Args, Subcommand};
use klamm_iceberg::unstable::{Sinks, delete_connector};

pub(crate) use self::queries::locate_catalog;
use crate::commands::connect::Api;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::Caution;

/// Keep topics as Apache Iceberg tables
#[derive(Subcommand, Debug)]
#[command(after_help = "Examples:\n  klamm table create orders\n  klamm table list")]
pub(crate) enum TableCommand {
    Create(Box<create::Create>),
    List(show::List),
    Describe(show::Describe),
    Rebuild(Box<rebuild::Rebuild>),
    Delete(Delete),
    Drop(drop::DropTable),
}

impl TableCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        match self {
            Self::Create(command) => command.run(&mut output).await,
            Self::List(command) => command.run(&mut output).await,
            Self::Describe(command) => command.run(&mut output).await,
            Self::Rebuild(command) => command.run(&mut output).await,
            Self::Delete(command) => command.run(&mut output).await,
            Self::Drop(command) => command.run(&mut output).await,
        }?;
        output.flush()
    }
}

/// Stop updating a topic's table; the table and its files are kept
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm table delete orders")]
pub(crate) struct Delete {
    /// The topic, or NAMESPACE.TABLE
    topic: String,

    #[command(flatten)]
    api: Api,

    #[command(flatten)]
    caution: Caution,
}

impl Delete {
    async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let all = Sinks::read(&self.api).await?;
        let name = &all.only(&self.topic)?.status.connector;
        self.caution.confirm(|| {
            format!(
                "The Iceberg table of {} will receive no further records.",
                self.topic
            )
        })?;
        delete_connector(&self.api, name).await?;
        output.line(format!(
            "deleted connector {name}; the table stays, and klamm table create resumes updating it"
        ))
    }
}
