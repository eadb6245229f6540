//! `kafka-log-dirs`. The fields of its JSON have Kafka's order, since runbooks also read it with `grep`.

use klamm_client::{LogDir, LogDirReplica};
use serde_json::{Value, json};

use super::cluster::serving_ids;
use super::exceptions::class;
use super::flags::Flags;
use super::{joined, print};
use crate::terminal::failure::Failure;

pub(super) const OPTIONS: &str = "describe topic-list= broker-list=";

pub(super) async fn run(flags: &Flags) -> Result<(), Failure> {
    flags.note_ignored_words();
    // `--describe` is the only action, and is still required.
    flags.action(&["describe"])?;
    let topics: Vec<String> = flags.list("topic-list")?;
    let named: Vec<i32> = flags.list("broker-list")?;

    let admin = flags.admin()?;
    let mut brokers = serving_ids(&admin).await?;
    let missing: Vec<_> = named.iter().filter(|id| !brokers.contains(id)).collect();
    if !missing.is_empty() {
        return Err(Failure::new(format!(
            "ERROR: The given brokers do not exist from --broker-list: {}. Current existent brokers: {}",
            joined(&missing),
            joined(&brokers)
        )));
    }
    brokers.retain(|id| named.is_empty() || named.contains(id));

    print(["Querying brokers for log directories information"])?;
    let mut described = Vec::new();
    for &broker in &brokers {
        let directories = admin.describe_log_dirs(broker).await?.into_iter();
        let directories: Value = directories
            .map(|directory| as_json(directory, &topics))
            .collect();
        described.push(json!({ "broker": broker, "logDirs": directories }));
    }

    print([
        format!(
            "Received log directory information from brokers {}",
            joined(&brokers)
        ),
        json!({ "brokers": described, "version": 1 }).to_string(),
    ])
}

/// Returns a directory with its replicas of these topics, or of all if none is named.
fn as_json(directory: LogDir, topics: &[String]) -> Value {
    let mut replicas = directory.replicas;
    replicas.retain(|replica| {
        topics.is_empty()
            || topics
                .iter()
                .any(|topic| **topic == *replica.partition.topic)
    });
    replicas.sort_by_key(|replica| replica.partition.clone());

    let entry = |replica: &LogDirReplica| {
        json!({
            "partition": replica.partition.to_string(),
            "size": replica.size_bytes,
            "offsetLag": replica.offset_lag,
            "isFuture": replica.is_future,
        })
    };
    json!({
        "partitions": replicas.iter().map(entry).collect::<Value>(),
        "error": directory.state.err().map(|refusal| class(refusal.code)),
        "logDir": directory.path,
    })
}
