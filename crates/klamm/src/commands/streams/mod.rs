//! `klamm streams`: applications that use `group.protocol=streams`, written in Rust or in Java.

mod describe;
mod list;
mod reset;

use std::collections::BTreeMap;

use clap::Subcommand;
use klamm_client::{Admin, IsolationLevel, OffsetSpec, TopicPartition};
use klamm_operations::offsets::look_up;

use crate::terminal::failure::Failure;

/// List, describe and reset Streams applications
#[derive(Debug, Subcommand)]
#[command(after_help = "Examples:\n  klamm streams list\n  klamm streams describe word-count")]
pub(crate) enum StreamsCommand {
    List(list::List),
    Describe(describe::Describe),
    Reset(reset::Reset),
}

impl StreamsCommand {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        match self {
            Self::List(command) => command.run().await,
            Self::Describe(command) => command.run().await,
            Self::Reset(command) => command.run().await,
        }
    }
}

/// Looks up an offset in every partition of those topics that exist.
async fn offsets(
    admin: &Admin,
    topics: &[&String],
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let mut partitions = Vec::new();
    for topic in admin
        .describe_topics(topics)
        .await?
        .into_iter()
        .filter_map(|(_, topic)| topic.ok())
    {
        partitions.extend(
            topic
                .partitions
                .iter()
                .map(|it| TopicPartition::new(&topic.name, it.index)),
        );
    }
    Ok(look_up(admin, &partitions, spec, IsolationLevel::ReadUncommitted).await?)
}
