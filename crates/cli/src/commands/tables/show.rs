//! `klamm table list` and `describe`.
//!
//! A `Sink` is an Iceberg table's status with the settings of the connector that writes it. A topic may have several.

use clap::Args;
use klamm_backlog::tables::Table;
use klamm_backlog::time::{format_time, now_ms, shown_duration};
use klamm_http::exposition::{Kind, Page};
use klamm_iceberg::unstable::{Error, Sink, Sinks};
use klamm_operations::units::shown_bytes;
use serde_json::{Value, json};

use super::queries::Catalog;
use crate::commands::connect::Api;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;

/// List tables with their rows, files, lag, last commit and errors
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm table list\n  klamm table list --json")]
pub(crate) struct List {
    /// Print JSON
    #[arg(long)]
    json: bool,

    /// Print metrics in Prometheus' text format
    #[arg(long, conflicts_with = "json")]
    prometheus: bool,

    #[command(flatten)]
    api: Api,
}

impl List {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let all = Sinks::read(&self.api).await?.into_statuses();
        if self.prometheus {
            output.bytes(metrics(&all).as_bytes())
        } else if self.json {
            output.json(&all.iter().map(as_json).collect())
        } else {
            output.bytes(rendered(&Vec::from_iter(&all)).as_bytes())
        }
    }
}

/// Show a topic's table, its problems, and how to query it
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm table describe orders")]
pub(crate) struct Describe {
    /// The topic, or NAMESPACE.TABLE
    topic: String,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    catalog: Catalog,

    #[command(flatten)]
    api: Api,
}

impl Describe {
    pub(super) async fn run(&self, output: &mut Output) -> Result<(), Failure> {
        let all = Sinks::read(&self.api).await?;
        let found = all.named(&self.topic);
        if found.is_empty() {
            return Err(Error::NoTable(self.topic.clone()).into());
        }

        if self.json {
            let described = found.iter().map(|sink| {
                let mut document = as_json(&sink.status);
                document["queries"] = self
                    .catalog
                    .queries(&sink.status.topic, &json!(sink.settings))
                    .into();
                document
            });
            return output.json(&described.collect());
        }

        for Sink {
            status: table,
            settings,
        } in found
        {
            output.line(rendered(&[table]))?;
            for line in table.error.iter().chain(&table.warnings) {
                output.line(line)?;
            }
            output.line(format!(
                "connector {}\n\n{}",
                table.connector,
                self.catalog.queries(&table.topic, &json!(settings))
            ))?;
        }
        Ok(())
    }
}

/// Returns the tables' metrics in Prometheus' text format. A figure that no task has reported is
/// left out.
fn metrics(tables: &[Table]) -> String {
    let mut page = Page::default();
    let now_ms = now_ms();
    let mut gauge = |name: &str, help: &str, figure: &dyn Fn(&Table) -> Option<f64>| {
        page.family(&format!("klamm_table_{name}"), Kind::Gauge, help);
        for (table, value) in tables
            .iter()
            .filter_map(|table| Some((table, figure(table)?)))
        {
            page.sample(
                &[("connector", &*table.connector), ("topic", &*table.topic)],
                &value,
            );
        }
    };

    let count = |number: Option<i64>| number.map(|number| number as f64);
    let seconds = |ms: Option<i64>| ms.map(|ms| ms as f64 / 1000.0);
    let is_up = |table: &Table| table.state == "RUNNING" && table.error.is_none();

    gauge(
        "up",
        "1 if the table's connector is running without errors.",
        &|table| Some(f64::from(u8::from(is_up(table)))),
    );
    gauge("warnings", "Warnings, such as skipped records.", &|table| {
        Some(table.warnings.len() as f64)
    });
    gauge("rows", "Rows that a query sees.", &|table| {
        count(table.rows)
    });
    gauge("files", "Data and delete files.", &|table| {
        count(table.files)
    });
    gauge(
        "bytes",
        "Total size of the table's data and delete files.",
        &|table| count(table.bytes),
    );
    gauge(
        "lag",
        "Lag: the number of offsets not yet written to the table.",
        &|table| count(table.lag),
    );
    gauge(
        "delay_seconds",
        "Age of the oldest record not yet written to the table.",
        &|table| seconds(table.delay_ms(now_ms)),
    );
    gauge(
        "last_commit_seconds",
        "Time of the table's last commit.",
        &|table| seconds(table.commit_ms),
    );
    page.into_string()
}

fn as_json(table: &Table) -> Value {
    let mut json = json!(table);
    json["delay_ms"] = json!(table.delay_ms(now_ms()));
    json
}

fn rendered(tables: &[&Table]) -> String {
    let header = [
        "TOPIC",
        "TABLE",
        "MODE",
        "STATE",
        ">ROWS",
        ">FILES",
        ">SIZE",
        ">DELAY",
        "LAST COMMIT",
        "PROBLEM",
    ];
    let mut rows = crate::terminal::table::Table::new(&header);
    let shown = |number: Option<i64>, show: fn(i64) -> String| number.map_or("-".to_owned(), show);

    for table in tables {
        rows.row([
            table.topic.clone(),
            table.table.clone(),
            table.mode.clone(),
            table.state.clone(),
            shown(table.rows, |count| count.to_string()),
            shown(table.files, |count| count.to_string()),
            shown(table.bytes, |bytes| shown_bytes(bytes as u64)),
            shown(table.delay_ms(now_ms()), shown_duration),
            shown(table.commit_ms, format_time),
            table
                .error
                .iter()
                .chain(&table.warnings)
                .next()
                .cloned()
                .unwrap_or_default(),
        ]);
    }
    rows.render()
}
