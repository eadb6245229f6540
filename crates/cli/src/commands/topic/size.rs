//! `klamm topic size`.

use std::collections::BTreeMap;

use clap::Args;
use klamm_client::{Admin, TopicPartition};
use klamm_operations::units::shown_bytes;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::advice::sort_out;
use crate::terminal::failure::Failure;
use crate::terminal::output::Output;
use crate::terminal::table::Table;
use crate::terminal::topic_patterns::topics_matching;

const EXAMPLES: &str = "\
Examples:
  # all topics, the largest first
  klamm topic size
  klamm topic size orders '^payments-'
  klamm topic size --json | jq '.[0]'";

/// Show the disk space that topics use
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Size {
    /// Names of topics, or ^PATTERN [default: all, internal ones too]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,

    /// Print JSON, with sizes in bytes
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

/// The disk space that the replicas of one topic use.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct DiskUsage {
    partitions: usize,
    replicas: usize,
    /// Of one copy: the largest replica of each partition.
    one_copy: u64,
    all_copies: u64,
}

impl Size {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let wanted = topics_matching(&admin, &self.topics).await?;
        if !wanted.is_empty() {
            let described = admin.describe_topics(&wanted).await?;
            let (_, missing) = sort_out(described, |name| format!("topic {name}"));
            missing?;
        }

        let mut topics: Vec<(String, DiskUsage)> =
            sizes(&admin, &wanted).await?.into_iter().collect();
        topics.sort_by(|(name, taken), (other_name, other)| {
            other
                .all_copies
                .cmp(&taken.all_copies)
                .then_with(|| name.cmp(other_name))
        });

        let mut output = Output::stdout();
        if self.json {
            output.json(&topics.iter().map(as_json).collect::<Value>())?
        } else {
            output.bytes(table_of(&topics).render().as_bytes())?
        }
        output.flush()
    }
}

async fn sizes(admin: &Admin, wanted: &[String]) -> Result<BTreeMap<String, DiskUsage>, Failure> {
    let mut replicas: Vec<(TopicPartition, u64)> = Vec::new();
    for node in admin.describe_cluster(false).await?.brokers {
        for directory in admin.describe_log_dirs(node.broker.id).await? {
            let held = directory
                .replicas
                .into_iter()
                .filter(|replica| !replica.is_future);
            replicas.extend(
                held.map(|replica| (replica.partition, replica.size_bytes.max(0).unsigned_abs())),
            );
        }
    }

    replicas.retain(|(partition, _)| {
        wanted.is_empty() || wanted.iter().any(|topic| *topic == *partition.topic)
    });
    Ok(by_topic(&replicas))
}

fn by_topic(replicas: &[(TopicPartition, u64)]) -> BTreeMap<String, DiskUsage> {
    let mut topics: BTreeMap<String, DiskUsage> = BTreeMap::new();
    let mut largest: BTreeMap<&TopicPartition, u64> = BTreeMap::new();
    for (partition, size) in replicas {
        let taken = topics.entry(partition.topic.to_string()).or_default();
        taken.replicas += 1;
        taken.all_copies += size;
        let copy = largest.entry(partition).or_default();
        *copy = (*copy).max(*size);
    }

    for (partition, size) in largest {
        let taken = topics.entry(partition.topic.to_string()).or_default();
        taken.partitions += 1;
        taken.one_copy += size;
    }
    topics
}

fn table_of(topics: &[(String, DiskUsage)]) -> Table {
    let mut table = Table::new(&["TOPIC", ">PARTITIONS", ">REPLICAS", ">ONE COPY", ">ON DISK"]);
    for (name, taken) in topics {
        table.row([
            name.clone(),
            taken.partitions.to_string(),
            taken.replicas.to_string(),
            shown_bytes(taken.one_copy),
            shown_bytes(taken.all_copies),
        ]);
    }
    table
}

fn as_json((name, taken): &(String, DiskUsage)) -> Value {
    json!({
        "topic": name,
        "partitions": taken.partitions,
        "replicas": taken.replicas,
        "one_copy_bytes": taken.one_copy,
        "on_disk_bytes": taken.all_copies,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_counted_once_and_together() {
        let replica = |topic: &str, partition, size| (TopicPartition::new(topic, partition), size);
        let replicas = [
            replica("a", 0, 10),
            replica("a", 0, 8),
            replica("a", 1, 5),
            replica("b", 0, 1),
        ];
        let a = DiskUsage {
            partitions: 2,
            replicas: 3,
            one_copy: 15,
            all_copies: 23,
        };
        let b = DiskUsage {
            partitions: 1,
            replicas: 1,
            one_copy: 1,
            all_copies: 1,
        };
        assert_eq!(
            by_topic(&replicas),
            BTreeMap::from([("a".to_owned(), a), ("b".to_owned(), b)])
        );
    }
}
