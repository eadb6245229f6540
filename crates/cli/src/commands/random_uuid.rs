//! `klamm random-uuid`: an id for a cluster or a directory.

use clap::Args;
use klamm_node::random_uuid;

use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

/// Print a random id for a cluster or a controller's directory
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm random-uuid")]
pub(crate) struct RandomUuid {}

impl RandomUuid {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let mut output = Output::stdout();
        output.line(random_uuid().to_string())?;
        output.flush()
    }
}
