//! `klamm schedule cancel`.

use clap::{ArgGroup, Args};
use klamm_backlog::schedules::{self, Cancellation, Cancelled, Position, Selection};
use klamm_backlog::time::format_time;
use klamm_client::Producer;

use super::Queue;
use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::end_dry_run;

const EXAMPLES: &str = "\
Examples:
  klamm schedule cancel orders --key customer-7 --id reminder
  # a record without an id, by its ENTRY in klamm schedule list
  klamm schedule cancel orders --entry 0-1790000000000-17

The exit status is 1 if no such record was pending.";

const NOT_PENDING: &str = "no such record is pending; it has already been delivered or cancelled, \
                           or has a different key or id";

/// Cancel a delayed record that has not been delivered yet
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES, group = ArgGroup::new("record").required(true).args(["id", "entry"]))]
pub(crate) struct Cancel {
    #[command(flatten)]
    queue: Queue,

    /// The record's key [default: no key]
    #[arg(short, long, value_name = "TEXT", conflicts_with = "entry")]
    key: Option<String>,

    /// The record's id: its klamm-schedule-id header, as set by klamm produce --schedule-id
    #[arg(long, value_name = "TEXT")]
    id: Option<String>,

    /// The record's ENTRY, as klamm schedule list shows it
    #[arg(long, value_name = "ENTRY")]
    entry: Option<Position>,

    /// Only show what would be done
    #[arg(long)]
    dry_run: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Cancel {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        if self.dry_run {
            return self.rehearse().await;
        }

        let producer = Producer::new(self.connection.producer_config(&[])?)
            .map_err(|error| Failure::new(error.to_string()))?;
        let key = self.key.as_deref().map(str::as_bytes);
        let id = self.id.as_deref().unwrap_or_default().as_bytes();
        let cancellation = self
            .entry
            .map_or(Cancellation::ById { key, id }, Cancellation::At);

        let said = match schedules::cancel(&producer, &self.queue.inbox(), cancellation).await? {
            Cancelled::Yes => "The record is cancelled.",
            Cancelled::NotPending => {
                return Err(Failure::new(NOT_PENDING));
            }
            _ => {
                "The cancellation was written to the inbox topic, but no scheduler has confirmed it yet. It \
                 takes effect if the record is not due yet."
            }
        };

        let mut output = Output::stdout();
        output.line(said)?;
        output.flush()
    }

    async fn rehearse(&self) -> Result<(), Failure> {
        let mut selection = Selection::default();
        selection.key = self.key.clone().map(String::into_bytes);
        selection.id = self.id.clone().map(String::into_bytes);
        let admin = self.connection.admin()?;
        let listing = schedules::pending(&admin, &self.queue.inbox(), &selection).await?;

        let found = listing.records.iter().find(|record| match self.entry {
            Some(entry) => record.position == entry,
            None => record.key.is_some() == self.key.is_some(),
        });
        match found {
            Some(record) => end_dry_run(&format!(
                "The record {}, which is due at {}, will be cancelled.",
                record.position,
                format_time(record.due_ms)
            )),
            None if listing.has_more => end_dry_run(
                "The record was not found among the delayed records that are due soonest, and later ones were \
                 not searched. If it is due later, it will be cancelled.",
            ),
            None => Err(Failure::new(NOT_PENDING)),
        }
    }
}
