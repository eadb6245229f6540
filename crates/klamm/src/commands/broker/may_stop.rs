//! `klamm broker may-stop`.

use clap::Args;
use klamm_client::Admin;
use klamm_operations::stopping::Harm;

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
The exit code is 1 if the metadata quorum would lose its majority, or a partition
its leader or its min.insync.replicas. The answer holds for this moment.

Examples:
  klamm broker may-stop 3";

/// Say whether the cluster goes on working if a node stops now
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MayStop {
    /// The id of a broker or a controller
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,

    #[command(flatten)]
    connection: Connection,
}

impl MayStop {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let verdict = verdict(&self.connection.admin()?, self.id).await?;
        let mut output = Output::stdout();
        output.line(verdict)?;
        output.flush()
    }
}

/// Returns the sentence that the node may stop, or fails with the reasons why it must not.
pub(super) async fn verdict(admin: &Admin, id: i32) -> Result<String, Failure> {
    let reasons = Harm::of_stopping(admin, id).await?.reasons();
    if reasons.is_empty() {
        Ok(format!("node {id} may be stopped now"))
    } else {
        let reasons = reasons.join("; ");
        Err(Failure::new(format!(
            "node {id} must not be stopped now: {reasons}"
        )))
    }
}
