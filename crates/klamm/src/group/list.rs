//! `klamm group list`.

use clap::Args;
use klamm_client::GroupListing;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::Output;
use crate::table::Table;

/// List groups
#[derive(Args, Debug)]
pub(crate) struct List {
    /// Only groups in these states, as Stable or Empty; several are separated by commas
    #[arg(long, value_name = "STATE", value_delimiter = ',')]
    state: Vec<String>,

    /// Only groups of these types; several are separated by commas
    #[arg(
        long = "type",
        alias = "group-type",
        value_name = "TYPE",
        value_delimiter = ',',
        ignore_case = true
    )]
    #[arg(value_parser = ["classic", "consumer", "share", "streams"])]
    types: Vec<String>,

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
        let groups = self.connection.admin()?.list_groups(&states, &types).await?;
        let mut output = Output::stdout();
        if self.json {
            output.json(&groups.iter().map(as_json).collect())?;
        } else if groups.is_empty() && !states.is_empty() && types.is_empty() {
            output.line(format!("no group is {}", states.join(" or ")))?;
        } else {
            output.bytes(table_of(groups).render().as_bytes())?;
        }
        output.flush()
    }
}

fn table_of(groups: Vec<GroupListing>) -> Table {
    let mut table = Table::new(&["GROUP", "STATE", "KIND", "PROTOCOL", ">COORDINATOR"]);
    for group in groups {
        table.row([group.id, group.state, group.kind, group.protocol_type, group.coordinator.to_string()]);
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
