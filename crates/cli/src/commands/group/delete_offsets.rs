//! `klamm group delete-offsets`.

use clap::Args;
use klamm_backlog::offsets::GroupOffsets;
use klamm_client::TopicPartition;

use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::arguments::TopicPartitions;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::question::{Caution, listed};

const EXAMPLES: &str = "\
Examples:
  klamm group delete-offsets billing --topic orders
  klamm group delete-offsets billing --topic orders:0,2-4

Stop the group's consumers of the topic first.";

/// Delete a group's committed offsets for specific topics
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DeleteOffsets {
    /// Name of the group
    group: String,

    /// A topic, or some partitions of one, such as orders:0,2-4; may be repeated
    #[arg(short, long, value_name = "TOPIC[:PARTITIONS]", value_parser = TopicPartitions::parse, required = true)]
    topic: Vec<TopicPartitions>,

    #[command(flatten)]
    caution: Caution,

    #[command(flatten)]
    connection: Connection,
}

impl DeleteOffsets {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        // The topic itself may be gone already.
        let offsets = GroupOffsets::of(&admin, &self.group).await?;
        let mut chosen: Vec<_> = offsets.progress().await?.into_keys().collect();
        chosen.retain(|name| self.is_chosen(name));
        if chosen.is_empty() {
            return Err(Failure::new(format!(
                "group {} has no committed offsets for these partitions",
                self.group
            )));
        }

        self.caution.confirm(|| {
            format!(
                "The committed offsets of group {} will be deleted for:{}",
                self.group,
                listed(&chosen)
            )
        })?;

        let (deleted, refused) = sort_out(offsets.delete(&chosen).await?, ToString::to_string);
        let mut output = Output::stdout();
        for (partition, ()) in &deleted {
            output.line(format!("deleted the offset of {partition}"))?;
        }
        output.flush()?;
        refused
    }

    fn is_chosen(&self, partition: &TopicPartition) -> bool {
        self.topic.iter().any(|wanted| {
            let is_all = wanted.partitions.is_empty();
            wanted.topic == *partition.topic
                && (is_all || wanted.partitions.contains(&partition.partition))
        })
    }
}
