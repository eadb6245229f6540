//! `klamm queue retry`.

use clap::Args;
use klamm_client::Producer;
use klamm_operations::queues::{self, Queue, Returned};

use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

/// A job may have fitted its topic only compressed, and every client reads gzip. The topic's own limit decides.
const PRODUCER_DEFAULTS: [(&str, &str); 3] = [
    ("compression.type", "gzip"),
    ("max.request.size", "67108864"),
    ("buffer.memory", "134217728"),
];

const EXAMPLES: &str = "\
Examples:
  # the database is back, so no job needs to wait any longer
  klamm queue retry mails
  # the workers are fixed
  klamm queue retry mails --dead

A job that waited keeps its count of deliveries. A dead letter becomes a new job
with its key, value and headers, and is then deleted.";

/// Deliver the jobs that wait for a retry now, or send the dead letters back
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Retry {
    /// The queue
    name: String,

    /// Send the dead letters back instead
    #[arg(long)]
    dead: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Retry {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let queue = Queue::named(&self.name);
        let line = if self.dead {
            self.return_dead_letters(&queue).await?
        } else {
            let count = queues::end_waits(&self.connection.admin()?, &queue).await?;
            format!("ended the wait of {}", counted(count as u64, "job"))
        };

        let mut output = Output::stdout();
        output.line(line)?;
        output.flush()
    }

    async fn return_dead_letters(&self, queue: &Queue) -> Result<String, Failure> {
        let settings = PRODUCER_DEFAULTS.map(|(name, value)| (name, value.to_owned()));
        let producer = Producer::new(self.connection.producer_config(&settings)?)
            .map_err(|error| Failure::new(error.to_string()))?;
        let Returned {
            jobs,
            empty_letters,
            ..
        } = queues::return_dead_letters(&producer, queue).await?;

        let mut line = format!("sent {} back", counted(jobs, "job"));
        if empty_letters > 0 {
            line += &format!(
                ", and deleted {} without a job",
                counted(empty_letters, "letter")
            );
        }
        Ok(line)
    }
}
