//! `klamm group list`.

use std::cmp::Reverse;

use clap::Args;
use klamm_backlog::time::now_ms;
use klamm_client::{Admin, GroupListing};
use klamm_operations::lag::GroupLag;
use serde_json::{Value, json};

use super::{seconds, shown_age};
use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::table::Table;

/// List groups
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm group list\n  klamm group list --lag --state Stable")]
pub(crate) struct List {
    /// Only groups in these comma-separated states, such as Stable or Empty
    #[arg(long, value_name = "STATE", value_delimiter = ',')]
    state: Vec<String>,

    /// Only groups of these comma-separated types
    #[arg(
        long = "type",
        alias = "group-type",
        value_name = "TYPE",
        value_delimiter = ',',
        ignore_case = true
    )]
    #[arg(value_parser = ["classic", "consumer", "share", "streams"])]
    types: Vec<String>,

    /// Show consumer lag in records and in time, sorted with the largest lag first
    #[arg(long)]
    lag: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let states: Vec<&str> = self.state.iter().map(String::as_str).collect();
        let types: Vec<&str> = self.types.iter().map(String::as_str).collect();
        let admin = self.connection.admin()?;
        let groups = admin.list_groups(&states, &types).await?;

        let mut output = Output::stdout();
        if self.lag {
            self.print_lags(&admin, groups, &mut output).await?;
        } else if self.json {
            output.json(&groups.iter().map(as_json).collect())?;
        } else if groups.is_empty() && !states.is_empty() && types.is_empty() {
            output.line(format!("no group is {}", states.join(" or ")))?;
        } else {
            output.bytes(table_of(groups).render().as_bytes())?;
        }
        output.flush()
    }

    /// Prints each group's lag in records, and the age of its oldest unread record. A group whose lag cannot be read
    /// gets a note, and stays in the list.
    async fn print_lags(
        &self,
        admin: &Admin,
        groups: Vec<GroupListing>,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let mut lags = GroupLag::of(admin, groups).await?;
        GroupLag::measure_times(admin, &mut lags, now_ms()).await?;
        lags.sort_by_cached_key(|lag| Reverse((lag.behind_ms(), lag.records())));
        for lag in &lags {
            if let Some(error) = &lag.error {
                note(error);
            }
        }

        if self.json {
            let with_lag = |lag: &GroupLag| {
                let mut group = as_json(&lag.group);
                group["lag"] = json!(lag.records());
                group["lag_seconds"] = json!(seconds(lag.behind_ms()));
                group
            };
            return output.json(&lags.iter().map(with_lag).collect());
        }

        let mut table = Table::new(&["GROUP", "STATE", "KIND", ">LAG", ">BEHIND"]);
        for lag in lags {
            let records = lag
                .records()
                .map_or_else(|| "-".to_owned(), |records| records.to_string());
            let behind = shown_age(lag.behind_ms());
            table.row([
                lag.group.id,
                lag.group.state,
                lag.group.kind,
                records,
                behind,
            ]);
        }
        output.bytes(table.render().as_bytes())
    }
}

fn table_of(groups: Vec<GroupListing>) -> Table {
    let mut table = Table::new(&["GROUP", "STATE", "KIND", "PROTOCOL", ">COORDINATOR"]);
    for group in groups {
        table.row([
            group.id,
            group.state,
            group.kind,
            group.protocol_type,
            group.coordinator.to_string(),
        ]);
    }
    table
}

fn as_json(group: &GroupListing) -> Value {
    json!({
        "group": group.id,
        "state": group.state,
        "kind": group.kind,
        "protocol": group.protocol_type,
        "coordinator": group.coordinator,
    })
}
