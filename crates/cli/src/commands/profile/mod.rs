//! `klamm profile`: names for clusters, each with its addresses and one login.

mod change;
mod show;

use clap::Subcommand;

use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  klamm profile create staging --from client.properties
  klamm topic list --profile staging
  KLAMM_PROFILE=staging klamm schema list
  klamm profile use staging

Profiles are files in ~/.config/klamm/profiles that only you can read.
XDG_CONFIG_HOME replaces ~/.config, and KLAMM_CONFIG_DIR ~/.config/klamm.";

/// Store a cluster's addresses and credentials under a name
#[derive(Debug, Subcommand)]
#[command(after_help = EXAMPLES)]
pub(crate) enum ProfileCommand {
    Create(change::Create),
    List(show::List),
    #[command(visible_alias = "show")]
    Describe(show::Describe),
    Use(change::Use),
    Alter(change::Alter),
    Delete(change::Delete),
}

impl ProfileCommand {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let result = match self {
            Self::Create(command) => command.run(&mut output),
            Self::List(command) => command.run(&mut output),
            Self::Describe(command) => command.run(&mut output),
            Self::Use(command) => command.run(&mut output),
            Self::Alter(command) => command.run(&mut output),
            Self::Delete(command) => command.run(&mut output),
        };
        result.and(output.flush())
    }
}
