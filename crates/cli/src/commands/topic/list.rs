//! `klamm topic list`.

use std::io::{self, IsTerminal};

use clap::Args;
use klamm_client::Topic;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::topic_patterns::{is_left_out, topics_matching};

/// List the names of topics
#[derive(Args, Debug)]
#[command(after_help = "Examples:\n  klamm topic list\n  klamm topic list '^payments-'")]
pub(crate) struct List {
    /// Names of topics, or ^PATTERN [default: all]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// List internal topics too, such as __consumer_offsets, and on a terminal also the registry's and Connect's
    /// topics
    #[arg(short, long)]
    internal: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl List {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let wanted = topics_matching(&admin, &self.topics).await?;
        let mut topics = admin.list_topics(self.internal).await?;
        topics.retain(|topic| wanted.is_empty() || wanted.iter().any(|name| *name == *topic.name));
        // Scripts have always got the services' topics, so only a person is spared them.
        if !self.internal && !self.json && io::stdout().is_terminal() {
            topics.retain(|topic| !is_left_out(&topic.name, &self.topics));
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&topics.iter().map(|topic| as_json(topic)).collect())?;
        } else {
            for topic in &topics {
                output.line(&topic.name)?;
            }
        }
        output.flush()
    }
}

fn as_json(topic: &Topic) -> Value {
    json!({
        "name": *topic.name,
        "id": topic.id.to_string(),
        "internal": topic.is_internal,
        "partitions": topic.partitions.len(),
        "replication_factor": topic.partitions.first().map_or(0, |partition| partition.replicas.len()),
    })
}
