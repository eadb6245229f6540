//! `klamm broker log-dirs`.

use clap::Args;
use klamm_client::LogDir;
use klamm_operations::units::shown_bytes;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Examples:
  klamm broker log-dirs
  klamm broker log-dirs 1 --json

To see the disk usage of each topic, run klamm topic size.";

/// Show the brokers' log directories and their disk usage
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct LogDirs {
    /// Broker ids [default: all]
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    ids: Vec<i32>,

    /// Print JSON, with all replicas and sizes in bytes
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl LogDirs {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let ids = if self.ids.is_empty() {
            let include_fenced = false;
            admin
                .describe_cluster(include_fenced)
                .await?
                .brokers
                .iter()
                .map(|node| node.broker.id)
                .collect()
        } else {
            self.ids.clone()
        };

        let mut directories = Vec::new();
        for id in ids {
            directories.extend(
                admin
                    .describe_log_dirs(id)
                    .await?
                    .into_iter()
                    .map(|directory| (id, directory)),
            );
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&directories.iter().map(as_json).collect::<Value>())?
        } else {
            output.bytes(table_of(&directories).render().as_bytes())?
        }
        output.flush()
    }
}

fn table_of(directories: &[(i32, LogDir)]) -> Table {
    let header = [
        ">BROKER",
        "DIRECTORY",
        "STATE",
        ">REPLICAS",
        ">THEIR SIZE",
        ">FREE",
        ">DISK",
    ];
    let mut table = Table::new(&header);
    for (id, directory) in directories {
        let disk = |bytes: i64| u64::try_from(bytes).map_or_else(|_| "-".to_owned(), shown_bytes);
        table.row([
            id.to_string(),
            directory.path.clone(),
            state(directory),
            directory.replicas.len().to_string(),
            shown_bytes(held_bytes(directory)),
            disk(directory.usable_bytes),
            disk(directory.total_bytes),
        ]);
    }
    table
}

fn state(directory: &LogDir) -> String {
    match &directory.state {
        Err(refusal) => refusal.code.to_string(),
        Ok(()) if directory.is_cordoned => "cordoned".to_owned(),
        Ok(()) => "online".to_owned(),
    }
}

fn held_bytes(directory: &LogDir) -> u64 {
    directory
        .replicas
        .iter()
        .map(|replica| replica.size_bytes.max(0).unsigned_abs())
        .sum()
}

fn as_json((id, directory): &(i32, LogDir)) -> Value {
    let replicas = directory.replicas.iter().map(|replica| {
        json!({
            "topic": *replica.partition.topic,
            "partition": replica.partition.partition,
            "size_bytes": replica.size_bytes,
            "offset_lag": replica.offset_lag,
            "is_arriving": replica.is_future,
        })
    });
    json!({
        "broker": id,
        "directory": directory.path,
        "state": state(directory),
        "total_bytes": directory.total_bytes,
        "usable_bytes": directory.usable_bytes,
        "replicas": replicas.collect::<Value>(),
    })
}
