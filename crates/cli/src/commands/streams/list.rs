//! `klamm streams list`.

use std::collections::BTreeSet;

use clap::Args;
use serde_json::json;

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

/// List Streams applications
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm streams list")]
pub(crate) struct List {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut table = Table::new(&["APPLICATION", "STATE", ">INSTANCES", ">THREADS", ">TASKS"]);
        let mut listed = Vec::new();
        for group in admin
            .list_groups(/* states */ &[], /* kinds */ &["streams"])
            .await?
        {
            let threads = admin.describe_streams_application(&group.id).await?.members;
            let instances = threads
                .iter()
                .map(|thread| &thread.process_id)
                .collect::<BTreeSet<_>>()
                .len();
            let tasks: usize = threads.iter().map(|thread| thread.tasks.active.len()).sum();

            listed.push(json!({
                "application": group.id,
                "state": group.state,
                "instances": instances,
                "threads": threads.len(),
                "tasks": tasks,
            }));
            table.row([
                group.id,
                group.state,
                instances.to_string(),
                threads.len().to_string(),
                tasks.to_string(),
            ]);
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&listed.into())?
        } else {
            output.bytes(table.render().as_bytes())?
        }
        output.flush()
    }
}
