//! `klamm schema`: the subjects of a schema registry, by Confluent's REST API.

mod change;
mod compare;
mod differences;
mod file;
mod registry;
mod show;

use clap::Subcommand;

pub(crate) use self::file::read_file;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  klamm schema list
  klamm schema show orders-value > order.avsc
  klamm schema check orders-value order.avsc
  klamm schema register orders-value order.avsc

The values of the topic orders usually have the subject orders-value.";

/// List, show, compare, check, register and delete schemas
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum SchemaCommand {
    List(show::List),
    Show(show::Show),
    Compare(compare::Compare),
    Check(change::Check),
    Register(change::Register),
    Delete(change::Delete),
}

impl SchemaCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let result = match self {
            Self::List(command) => command.run(&mut output).await,
            Self::Show(command) => command.run(&mut output).await,
            Self::Compare(command) => command.run(&mut output).await,
            Self::Check(command) => command.run(&mut output).await,
            Self::Register(command) => command.run(&mut output).await,
            Self::Delete(command) => command.run(&mut output).await,
        };
        result.and(output.flush())
    }
}
