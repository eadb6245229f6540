//! `klamm queue retry`.

use clap::Args;
use klamm_client::Producer;
use klamm_operations::queues::{self, Queue, Redrive};

use crate::connection::Connection;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;

/// A job may have fitted its topic only compressed, and every client reads gzip. The topic's own limit decides.
const PRODUCER_DEFAULTS: [(&str, &str); 3] = [
    ("compression.type", "gzip"),
    ("max.request.size", "67108864"),
    ("buffer.memory", "134217728"),
];

const EXAMPLES: &str = "\
Examples:
  # the database is back, so retry the waiting jobs now
  klamm queue retry mails
  # the workers are fixed, so redrive the dead-letter records
  klamm queue retry mails --dead --dry-run
  klamm queue retry mails --dead

A waiting job keeps its delivery count. A dead-letter record is redriven as a
new job with the same key, value and headers, and is then deleted. One that was
already redriven from the console is only deleted.";

/// Retry jobs now instead of after their retry delay, or redrive dead-letter records to the queue
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Retry {
    /// The queue
    name: String,

    /// Redrive the dead-letter records instead
    #[arg(long)]
    dead: bool,

    /// Delete dead-letter records that do not contain a copy of the original job, instead of failing
    #[arg(long, requires = "dead")]
    discard_incomplete: bool,

    /// Only check and count the dead-letter records
    #[arg(long, requires = "dead")]
    dry_run: bool,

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
            format!(
                "released {} for immediate retry",
                counted(count as u64, "job")
            )
        };

        let mut output = Output::stdout();
        output.line(line)?;
        output.flush()
    }

    async fn return_dead_letters(&self, queue: &Queue) -> Result<String, Failure> {
        let settings = PRODUCER_DEFAULTS.map(|(name, value)| (name, value.to_owned()));
        let producer = Producer::new(self.connection.producer_config(&settings)?)
            .map_err(|error| Failure::new(error.to_string()))?;
        let mut redrive = Redrive::default();
        redrive.discards_incomplete = self.discard_incomplete;
        redrive.is_dry_run = self.dry_run;
        let returned = redrive.run(&producer, queue).await?;
        if returned.is_unchecked {
            note(&format!(
                "warning: without READ permission on {}, dead-letter records that were already redriven cannot be \
                 recognised, and will run again",
                queue.name()
            ));
        }

        let [send, delete] = if self.dry_run {
            ["would send", "would delete"]
        } else {
            ["sent", "deleted"]
        };
        let mut line = format!("{send} {} back", counted(returned.jobs, "job"));
        for (count, kind) in [
            (returned.sent_before, "sent back before"),
            (returned.empty_letters, "without a job"),
        ] {
            if count > 0 {
                line += &format!(", and {delete} {} {kind}", counted(count, "letter"));
            }
        }
        Ok(line)
    }
}
