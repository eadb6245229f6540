//! `klamm trash list`.
//!
//! A broker's trash has the partition folders that it has set aside instead of erasing them.

use clap::Args;
use klamm_backlog::time::{format_time, now_ms, shown_duration};
use klamm_operations::trash::{self, DeletedTopic, Folder};
use klamm_operations::units::shown_bytes;
use serde_json::{Value, json};

use super::known_trash;
use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::table::Table;

const EXAMPLES: &str = "\
Deleted topics and moved replicas expire automatically. Stray replicas and
truncated segments may be the last copy of some records, so they are kept until
you run klamm trash remove.

Examples:
  klamm trash list
  klamm trash list --json";

/// List deleted topics, stray replicas and truncated segments that brokers keep in their trash
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct List {
    /// Print JSON, including the directories of deleted topics
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let answers = known_trash(&self.connection.admin()?, true).await?;
        let topics = trash::deleted_topics(&answers);
        let mut folders = Vec::new();
        for (id, answer) in &answers {
            let Some(trash) = answer.known() else {
                continue;
            };
            folders.extend(trash.folders.iter().map(|folder| (*id, folder)));
            if trash.omitted_folders > 0 {
                let count = trash.omitted_folders;
                note(&format!("broker {id} has {count} more directories"));
            }
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&json!({
                "topics": topics.iter().map(topic_json).collect::<Value>(),
                "folders": folders.iter().map(folder_json).collect::<Value>(),
            }))?;
        } else {
            output.bytes(text_of(&topics, &folders).as_bytes())?;
        }
        output.flush()
    }
}

/// Returns a table of the deleted topics, each with the sum of its folders, and one of all other folders. Each folder
/// comes with its broker's id.
fn text_of(topics: &[DeletedTopic], folders: &[(i32, &Folder)]) -> String {
    let is_of = |folder: &Folder, topic: &DeletedTopic| {
        folder.kind == "deleted" && folder.topic_id == Some(topic.id)
    };
    let mut tables = Vec::new();

    if !topics.is_empty() {
        let mut table = Table::new(&["TOPIC", "ID", "DELETED", "EXPIRES", ">REPLICAS", ">SIZE"]);
        for topic in topics {
            let replicas = folders.iter().filter(|(_, folder)| is_of(folder, topic));
            let sizes = Vec::from_iter(replicas.map(|(_, folder)| folder.size_bytes));
            table.row([
                topic.name.clone(),
                topic.id.to_string(),
                format_time(topic.deleted_ms),
                expiry(Some(topic.expires_ms)),
                sizes.len().to_string(),
                shown_bytes(sizes.iter().sum()),
            ]);
        }
        tables.push(table.render());
    }

    let others = folders
        .iter()
        .filter(|(_, folder)| !topics.iter().any(|topic| is_of(folder, topic)));
    let others = Vec::from_iter(others);
    if !others.is_empty() {
        let mut table = Table::new(&[">BROKER", "KIND", "EXPIRES", ">SIZE", "FOLDER", "REASON"]);
        for (broker, folder) in others {
            table.row([
                broker.to_string(),
                folder.kind.clone(),
                expiry(folder.expires_ms),
                shown_bytes(folder.size_bytes),
                folder.path.clone(),
                folder.reason.clone(),
            ]);
        }
        tables.push(table.render());
    }

    if tables.is_empty() {
        return "the trash is empty\n".to_owned();
    }
    tables.join("\n")
}

fn expiry(expires_ms: Option<i64>) -> String {
    match expires_ms.map(|ms| ms.saturating_sub(now_ms())) {
        None => "never".to_owned(),
        Some(..=0) => "now".to_owned(),
        Some(left_ms) => format!("in {}", shown_duration(left_ms)),
    }
}

fn topic_json(topic: &DeletedTopic) -> Value {
    json!({
        "name": topic.name,
        "id": topic.id.to_string(),
        "deleted_ms": topic.deleted_ms,
        "expires_ms": topic.expires_ms,
    })
}

fn folder_json((broker, folder): &(i32, &Folder)) -> Value {
    json!({
        "broker": broker,
        "path": folder.path,
        "kind": folder.kind,
        "topic": folder.topic,
        "topic_id": folder.topic_id.map(|id| id.to_string()),
        "partition": folder.partition,
        "reason": folder.reason,
        "size_bytes": folder.size_bytes,
        "since_ms": folder.since_ms,
        "expires_ms": folder.expires_ms,
    })
}
