//! `klamm queue list`.

use clap::Args;
use klamm_operations::queues;
use serde_json::json;

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

/// List the names of the queues; klamm queue describe shows their jobs
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm queue list")]
pub(crate) struct List {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let queues = queues::list(&self.connection.admin()?).await?;

        let mut output = Output::stdout();
        if self.json {
            output.json(
                &queues
                    .iter()
                    .map(|queue| json!({"queue": queue.name()}))
                    .collect(),
            )?;
        } else {
            for queue in &queues {
                output.line(queue.name())?;
            }
        }
        output.flush()
    }
}
