//! `--partitioner`: how keys are assigned to partitions.

use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use klamm_client::Admin;
use klamm_reader::{Partitioner, Placement};

use crate::terminal::failure::{Failure, note};

/// A warning is not worth a longer wait before the first record.
const WARNING_PATIENCE: Duration = Duration::from_secs(2);

/// A value of `--partitioner`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum PartitionerChoice {
    Given(Partitioner),
    Detected,
}

fn partitioner_values() -> Vec<PossibleValue> {
    vec![
        PossibleValue::new("murmur2")
            .alias("murmur2_random")
            .help("The default of the Java client, franz-go and Klamm"),
        PossibleValue::new("crc32")
            .aliases(["consistent", "consistent_random"])
            .help("The default of librdkafka and the clients built on it"),
    ]
}

fn partitioner_named(name: &str) -> Partitioner {
    if name.starts_with("murmur2") {
        Partitioner::Murmur2
    } else {
        Partitioner::Crc32
    }
}

/// Parses a partitioner. librdkafka's names work too.
pub(crate) fn partitioner_parser() -> impl TypedValueParser<Value = Partitioner> {
    PossibleValuesParser::new(partitioner_values()).map(|name| partitioner_named(&name))
}

/// Parses a partitioner, or `auto`.
pub(super) fn choice_parser() -> impl TypedValueParser<Value = PartitionerChoice> {
    let mut values = partitioner_values();
    values.push(
        PossibleValue::new("auto")
            .help("Detect the partitioner from the topic's newest keys; requires READ"),
    );
    PossibleValuesParser::new(values).map(|name| match name.as_str() {
        "auto" => PartitionerChoice::Detected,
        name => PartitionerChoice::Given(partitioner_named(name)),
    })
}

/// Returns the partitioner of the topic's producers, or Java's if the topic has no keys yet.
pub(super) async fn detect(admin: &Admin, topic: &str) -> Result<Partitioner, Failure> {
    let Some(placement) = sample(admin, topic).await? else {
        return Ok(Partitioner::Murmur2);
    };
    placement.partitioner().ok_or_else(|| {
        Failure::new(format!(
            "no single partitioner matches the newest keys of {topic}, as happens after partitions are \
             added; specify --partitioner murmur2 or crc32"
        ))
    })
}

/// Warns if Java's partitioner, which is the default, would miss the topic's keys.
pub(super) async fn warn_of_other_partitioner(admin: &Admin, topic: &str) {
    let sampled = tokio::time::timeout(WARNING_PATIENCE, sample(admin, topic)).await;
    if matches!(sampled, Ok(Ok(Some(placement))) if placement.proves(Partitioner::Crc32)) {
        note(&format!(
            "warning: the keys of {topic} were partitioned with librdkafka's partitioner, so these \
             records may go to other partitions than earlier records with the same keys, and tombstones \
             may delete nothing; add --partitioner crc32"
        ));
    }
}

/// `None` if the topic cannot be described, which the first write reports.
async fn sample(admin: &Admin, topic: &str) -> Result<Option<Placement>, Failure> {
    match admin.describe_topics([topic]).await?.pop() {
        Some((_, Ok(topic))) => Ok(Some(Placement::sample(admin, &topic).await?)),
        _ => Ok(None),
    }
}
