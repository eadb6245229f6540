//! `klamm queue delete`.

use clap::Args;
use klamm_backlog::time::now_ms;
use klamm_operations::queues::{self, Deletion, Queue};

use super::describe::table;
use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
Examples:
  klamm queue delete mails
  klamm queue delete mails --execute

A queue cannot be deleted while a worker or `klamm schedule run` is serving it.";

/// Delete a queue with its jobs, its dead-letter records, its inbox topic and its groups
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Delete {
    /// The queue
    name: String,

    /// Execute the plan
    #[arg(short = 'x', long)]
    execute: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Delete {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let queue = Queue::named(&self.name);
        let deletion = Deletion::plan(&admin, &queue).await?;

        let mut output = Output::stdout();
        // The remains of an interrupted deletion cannot be described.
        if let Ok(jobs) = queues::describe(&admin, &queue, now_ms()).await {
            output.line(table([(&queue, &jobs)].into_iter()).render())?;
        }
        for topic in deletion.topics() {
            output.line(format!("delete the topic {topic}"))?;
        }
        for group in deletion.groups() {
            output.line(format!("delete the group {group} and its settings"))?;
        }
        output.flush()?;

        if self.execute {
            deletion.carry_out(&admin).await?;
            output.line("Done.")?;
        } else {
            output.line("Nothing was changed; add --execute to do it.")?;
        }
        output.flush()
    }
}
