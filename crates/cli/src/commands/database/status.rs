//! `klamm database status`.
//!
//! A copy is a source connector that captures a database, with the sink connectors that write its tables.

use clap::Args;
use klamm_backlog::time::{now_ms, shown_duration};
use klamm_operations::databases::{DatabaseCopy, Status, TableState};
use serde_json::{Value, json};

use super::worker;
use crate::commands::connect::Api;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::printable::printable;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm database status
  klamm database status shop

The exit code is 1 if a database copy has failed, or if a table cannot be
replicated at the moment (its state is waiting).";

/// List the database copies, or show the state of each table in one copy
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ShowStatus {
    /// The name of the database copy [default: list all copies]
    name: Option<String>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    api: Api,
}

impl ShowStatus {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let copies = match &self.name {
            Some(name) => vec![worker::find(&self.api, name).await?],
            None => worker::all(&self.api).await?,
        };
        let described = Vec::from_iter(copies.iter().map(|copy| (copy, copy.status(now_ms()))));

        // A named copy is shown as one JSON object, or with its tables. Without a name, the copies are listed.
        match (&described[..], self.name.is_some(), self.json) {
            ([(copy, status)], true, true) => output.json(&as_json(copy, status))?,
            (all, _, true) => {
                output.json(
                    &all.iter()
                        .map(|(copy, status)| as_json(copy, status))
                        .collect(),
                )?;
            }
            ([(_, status)], true, false) => {
                output.line(summary(&described).render())?;
                print_tables(output, status)?;
            }
            (all, _, false) => output.bytes(summary(all).render().as_bytes())?,
        }

        match described
            .iter()
            .find(|(_, status)| status.needs_attention())
        {
            Some((copy, _)) => Err(Failure::new(format!("copy {} needs attention", copy.name))),
            None => Ok(()),
        }
    }
}

fn summary(described: &[(&DatabaseCopy, Status)]) -> Table {
    let mut table = Table::new(&["COPY", "STATE", "CURRENT", "DELAY", "FROM", "TO"]);
    for (copy, status) in described {
        let present = status.tables.len() - status.count(TableState::Dropped);
        table.row([
            copy.name.clone(),
            status.state.to_owned(),
            format!("{} of {present}", status.count(TableState::Current)),
            status
                .lag_ms
                .map(|ms| shown_duration(ms / 1000 * 1000))
                .unwrap_or_default(),
            copy.source_url().unwrap_or_default(),
            copy.target_urls().join(" "),
        ]);
    }
    table
}

fn print_tables(output: &mut Output, status: &Status) -> Result<(), Failure> {
    let mut lines = Table::new(&["TABLE", "STATE", "ROWS READ", "LAG", "VERIFIED", "NOTE"]);
    for table in &status.tables {
        lines.row([
            table.name(),
            table.state.word().to_owned(),
            match (table.rows_read, table.rows_estimated) {
                (Some(rows), Some(all)) => format!("{rows} of about {all}"),
                (rows, _) => rows.map(|rows| rows.to_string()).unwrap_or_default(),
            },
            table
                .lag
                .map(|records| records.to_string())
                .unwrap_or_default(),
            table
                .verified_ms
                .map(|at_ms| {
                    format!(
                        "{} ago",
                        shown_duration((now_ms() - at_ms).max(0) / 1000 * 1000)
                    )
                })
                .unwrap_or_default(),
            table.reason.clone().unwrap_or_default(),
        ]);
    }
    output.bytes(lines.render().as_bytes())?;

    if status.tables.iter().any(|table| table.waits_at_target) {
        output.line("If a target has rejected a row, correct or delete it in the source, and the table recovers by itself. \
            If you drop or exclude the rejected column instead, also resync the table.")?;
    }
    if let Some(bytes) = status.retained_bytes
        && status.state != TableState::Current.word()
    {
        output.line(format!(
            "The source retains {} MiB of WAL for this copy.",
            bytes.div_ceil(1 << 20)
        ))?;
    }
    for (kind, messages) in [
        ("error", &status.problems),
        ("warning", &status.warnings),
        ("note", &status.notes),
    ] {
        for message in messages {
            output.line(format!("{kind}: {}", printable(message)))?;
        }
    }
    Ok(())
}

fn as_json(copy: &DatabaseCopy, status: &Status) -> Value {
    let mut described = json!(status);
    described["name"] = copy.name.as_str().into();
    described["from"] = copy.source_url().into();
    described["to"] = copy.target_urls().into();
    described
}
