//! `klamm schedule list`.
//!
//! Delayed records are written to a topic called the inbox. They are pending once a scheduler has read and stored them.

use clap::Args;
use klamm_backlog::schedules::{self, Pending, Selection};
use klamm_backlog::time::{format_time, now_ms};
use serde_json::{Value, json};

use super::Queue;
use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::table::Table;

/// A running scheduler may be this far behind the inbox without a note.
const UNREAD_AGE_MS_MAX: i64 = 1000;

const EXAMPLES: &str = "\
Examples:
  klamm schedule list orders
  klamm schedule list orders --key customer-7 --json

It reads all pending records once, which takes a while for millions.";

/// List pending records, in the order of their delivery
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct List {
    #[command(flatten)]
    queue: Queue,

    /// Only records with this key
    #[arg(short, long, value_name = "TEXT")]
    key: Option<String>,

    /// Only records with this id in their klamm-schedule-id header
    #[arg(long, value_name = "TEXT")]
    id: Option<String>,

    /// The maximum number of records to show
    #[arg(long, value_name = "N", default_value_t = 100)]
    max_count: usize,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let inbox = self.queue.inbox();
        let mut selection = Selection::default();
        selection.key = self.key.clone().map(String::into_bytes);
        selection.id = self.id.clone().map(String::into_bytes);
        selection.limit = self.max_count;
        let listing = schedules::pending(&admin, &inbox, &selection).await?;

        let mut output = Output::stdout();
        if self.json {
            output.json(&listing.records.iter().map(as_json).collect())?;
        } else {
            let mut table = Table::new(&["DUE", "KEY", "ID", ">BYTES", "ENTRY"]);
            for record in &listing.records {
                let [key, id] = [&record.key, &record.id]
                    .map(|bytes| text(bytes.as_deref()).unwrap_or("-".to_owned()));
                table.row([
                    format_time(record.due_ms),
                    key,
                    id,
                    record.value_bytes.to_string(),
                    record.position.to_string(),
                ]);
            }
            output.bytes(table.render().as_bytes())?;
        }
        output.flush()?;

        if listing.has_more {
            note("records that are due later are not shown; --max-count shows more");
        }

        // A failure is ignored here, so that the listing also works for a user who may not see the
        // group.
        if let Ok(schedule) = schedules::describe(&admin, &inbox, now_ms()).await
            && schedule.unread > 0
            && (schedule.schedulers == 0 || schedule.unread_age_ms > UNREAD_AGE_MS_MAX)
        {
            note(&format!(
                "no scheduler has read the last {} offsets of the inbox topic yet, so those delayed records are \
                 not listed",
                schedule.unread
            ));
        }
        Ok(())
    }
}

fn text(bytes: Option<&[u8]>) -> Option<String> {
    bytes.map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

fn as_json(record: &Pending) -> Value {
    json!({
        "entry": record.position.to_string(),
        "due_ms": record.due_ms,
        "key": text(record.key.as_deref()),
        "id": text(record.id.as_deref()),
        "value_bytes": record.value_bytes,
        "partition": record.partition,
        "offset": record.offset,
    })
}
