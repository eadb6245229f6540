//! `klamm broker may-stop`.

use std::time::Duration;

use clap::Args;
use klamm_client::Admin;
use klamm_operations::stopping::Harm;
use serde_json::json;

use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::quantities::duration;

const EXAMPLES: &str = "\
The exit code is 1 if the metadata quorum would lose its majority, if a
partition would go offline or fall below min.insync.replicas, or if nodes
cannot authenticate new connections to each other. The result is valid only at
the time of the check.

Examples:
  klamm broker may-stop 3
  klamm broker may-stop 3 --wait 10m";

/// Check whether a node can be stopped now without affecting availability
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MayStop {
    /// The id of a broker or a controller
    #[arg(value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,

    /// Wait at most this long for other replicas and voters to catch up
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    wait: Option<Duration>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl MayStop {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let harm = match self.wait.filter(|wait| !wait.is_zero()) {
            Some(wait) => self.wait_for_others(&admin, wait).await?,
            None => Harm::of_stopping(&admin, self.id).await?,
        };

        let mut output = Output::stdout();
        let verdict = sentence(&harm, self.id);
        match &verdict {
            _ if self.json => output.json(
                &json!({ "node": self.id, "may_stop": verdict.is_ok(), "reasons": harm.reasons() }),
            )?,
            Ok(sentence) => output.line(sentence)?,
            Err(_) => {}
        }
        output.flush().and(verdict.map(drop))
    }

    async fn wait_for_others(&self, admin: &Admin, wait: Duration) -> Result<Harm, Failure> {
        let mut said = Vec::new();
        let mut waiting = |harm: &Harm| {
            let reasons = harm.reasons();
            if reasons != said {
                note(&format!("waiting: {}", reasons.join("; ")));
                said = reasons;
            }
        };
        Ok(Harm::after_waiting(admin, self.id, wait, &mut waiting).await?)
    }
}

/// Returns the sentence that the node may stop, or fails with the reasons why it must not.
pub(super) async fn verdict(admin: &Admin, id: i32) -> Result<String, Failure> {
    sentence(&Harm::of_stopping(admin, id).await?, id)
}

fn sentence(harm: &Harm, id: i32) -> Result<String, Failure> {
    let reasons = harm.reasons();
    if reasons.is_empty() {
        Ok(format!("node {id} may be stopped now"))
    } else {
        let reasons = reasons.join("; ");
        Err(Failure::new(format!(
            "node {id} must not be stopped now: {reasons}"
        )))
    }
}
