//! `klamm queue describe`.
//!
//! A queue is a topic whose records, the jobs, a share group works off.

use clap::Args;
use klamm_backlog::time::{now_ms, shown_duration};
use klamm_operations::queues::{self, Jobs, Queue};
use serde_json::{Value, json};

use crate::commands::group::share_records;
use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm queue describe mails
  # all queues
  klamm queue describe --json

OLDEST is the age of the oldest job that is ready. The exit status is 1 if a
queue has a problem.";

/// Show the jobs that are ready, running, waiting, delayed and dead-lettered
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Describe {
    /// The queue [default: all]
    name: Option<String>,

    /// Print JSON: an object for one queue, and a list for all
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Describe {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let named = match &self.name {
            Some(name) => vec![Queue::named(name)],
            None => queues::list(&admin).await?,
        };

        // A queue that cannot be described must not hide the others.
        let mut described = Vec::new();
        let mut undescribed = Vec::new();
        for queue in &named {
            match queues::describe(&admin, queue, now_ms()).await {
                Ok(jobs) => described.push((queue, jobs)),
                Err(error) if self.name.is_some() => return Err(error.into()),
                Err(error) => undescribed.push(format!(
                    "{}: {}",
                    queue.name(),
                    printable(&error.to_string())
                )),
            }
        }

        let mut output = Output::stdout();
        let all = || described.iter().map(|(queue, jobs)| (*queue, jobs));
        // A queue that the user has named is shown as one JSON object, or with the offsets of its unfinished jobs.
        let only = if self.name.is_some() {
            all().next()
        } else {
            None
        };
        match only {
            Some(queue) if self.json => output.json(&as_json(queue))?,
            None if self.json => output.json(&all().map(as_json).collect())?,
            None if named.is_empty() => {
                note("there is no queue; create one with klamm queue create NAME")
            }
            _ => {
                output.line(table(all()).render())?;
                if let Some((_, jobs)) = only {
                    share_records::print_ranges(&mut output, &jobs.states)?;
                }
            }
        }
        output.flush()?;

        let problems = all().flat_map(|(queue, jobs)| {
            let problems = jobs.problems.iter();
            problems.map(|problem| format!("{}: {}", queue.name(), printable(problem)))
        });
        match problems.chain(undescribed).collect::<Vec<_>>() {
            problems if problems.is_empty() => Ok(()),
            problems => Err(Failure::new(problems.join("; "))),
        }
    }
}

pub(super) fn table<'a>(queues: impl Iterator<Item = (&'a Queue, &'a Jobs)>) -> Table {
    let columns = [
        "QUEUE", ">WORKERS", ">READY", ">RUNNING", ">WAITING", ">DELAYED", ">DEAD", ">OLDEST",
    ];
    let mut table = Table::new(&columns);
    let none = || "-".to_owned();
    for (queue, jobs) in queues {
        table.row([
            queue.name().to_owned(),
            jobs.workers.to_string(),
            jobs.counts.ready.to_string(),
            jobs.counts.running.to_string(),
            jobs.counts.waiting.to_string(),
            jobs.schedule
                .as_ref()
                .map_or_else(none, |schedule| schedule.pending.to_string()),
            (jobs.dead + jobs.counts.unwritten).to_string(),
            match jobs.ready_age_ms {
                Some(age_ms) if jobs.counts.ready > 0 => shown_duration(age_ms),
                _ => none(),
            },
        ]);
    }
    table
}

fn as_json((queue, jobs): (&Queue, &Jobs)) -> Value {
    let mut value = share_records::as_json(&jobs.states);
    value["queue"] = queue.name().into();
    value["partitions"] = jobs.states.len().into();
    value["workers"] = jobs.workers.into();
    value["delayed"] = json!(jobs.schedule.as_ref().map(|schedule| schedule.pending));
    value["dead"] = jobs.dead.into();
    value["oldest_ready_ms"] = json!(jobs.ready_age_ms);
    value["problems"] = json!(jobs.problems);
    value
}
