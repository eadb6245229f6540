//! `klamm acl`: who may do what. The options are those of `kafka-acls`.

mod add;
mod check;
pub(crate) mod list;
mod remove;
pub(crate) mod rules;

use clap::Subcommand;

use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  klamm acl add --allow alice --producer --topic orders
  klamm acl add --allow bob --consumer --topic orders --group billing
  klamm acl add --allow ops --operation describe --prefixed --topic shop.
  klamm acl list --topic orders
  klamm acl check bob --operation read --topic orders
  klamm acl remove --allow bob --execute";

/// Add, list, remove and check ACLs
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum AclCommand {
    Add(add::Add),
    List(list::List),
    Remove(remove::Remove),
    Check(check::Check),
}

impl AclCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let result = match self {
            Self::Add(command) => command.run(&mut output).await,
            Self::List(command) => command.run(&mut output).await,
            Self::Remove(command) => command.run(&mut output).await,
            Self::Check(command) => command.run(&mut output).await,
        };
        result.and(output.flush())
    }
}
