//! Kafka's own ProducerPerformance and ConsumerPerformance, with their defaults and records of 1,000 bytes.
//!
//! The seconds are the tools' own, so they leave out the start of the JVM and the joining of the group.

use std::path::PathBuf;

use klamm_harness::process::output_of;
use klamm_peers::jars::{self, Jars};

use crate::failure::{Failure, Result};
use crate::target::Cluster;
use crate::wire::Topic;

/// The heap that Kafka's scripts give both tools.
const JVM_OPTIONS: [&str; 1] = ["-Xmx512M"];
const PRODUCER_OPTIONS: [&str; 4] = ["--record-size", "1000", "--throughput", "-1"];
const CONSUMER_OPTIONS: [&str; 2] = ["--timeout", "60000"];

/// The jars of the tools.
pub(super) struct Tools(PathBuf);

impl Tools {
    pub(super) fn fetch() -> Result<Self> {
        let folder = jars::fetch(&klamm_peers::folder(), &Jars::TOOLS);
        folder.map(Self).map_err(Failure::Other)
    }

    /// Returns the seconds that writing the records takes.
    pub(super) fn produce(&self, cluster: &Cluster, topic: &Topic, records: u32) -> Result<f64> {
        let said = self.run(
            "ProducerPerformance",
            &PRODUCER_OPTIONS,
            cluster,
            topic,
            records,
        )?;
        producer_seconds(&said, records).ok_or_else(|| incomplete(&said))
    }

    /// Returns the seconds that reading them takes.
    pub(super) fn consume(&self, cluster: &Cluster, topic: &Topic, records: u32) -> Result<f64> {
        let said = self.run(
            "ConsumerPerformance",
            &CONSUMER_OPTIONS,
            cluster,
            topic,
            records,
        )?;
        consumer_seconds(&said, records).ok_or_else(|| incomplete(&said))
    }

    fn run(
        &self,
        tool: &str,
        options: &[&str],
        cluster: &Cluster,
        topic: &Topic,
        records: u32,
    ) -> Result<String> {
        let mut command = jars::jvm(&self.0, &JVM_OPTIONS);
        command
            .arg(format!("org.apache.kafka.tools.{tool}"))
            .args(options);
        command.arg("--bootstrap-server").arg(cluster.servers());
        command.arg("--topic").arg(&topic.name);
        command.arg("--num-records").arg(records.to_string());
        if let Some(authority) = cluster.authority() {
            let settings = authority.with_file_name("client.properties");
            command.arg("--command-config").arg(settings);
        }
        Ok(output_of(&mut command)?)
    }
}

/// Both tools exit with 0 after records have failed.
fn incomplete(said: &str) -> Failure {
    Failure::Other(format!("Kafka's tool has not moved all records: {said}"))
}

/// Reads the last line, which is about the whole run.
fn producer_seconds(said: &str, records: u32) -> Option<f64> {
    let mut words = said.lines().last()?.split(' ');
    let sent: u32 = words.next()?.parse().ok()?;
    let per_second: f64 = words.nth(2)?.parse().ok()?;
    (sent == records).then(|| f64::from(records) / per_second)
}

/// Reads the table, which has a line of headings and one of values.
fn consumer_seconds(said: &str, records: u32) -> Option<f64> {
    let value = |heading: &str| -> Option<f64> {
        let column = said
            .lines()
            .next()?
            .split(", ")
            .position(|name| name == heading)?;
        said.lines().last()?.split(", ").nth(column)?.parse().ok()
    };
    let is_whole = value("data.consumed.in.nMsg")? >= f64::from(records);
    is_whole.then_some(value("fetch.time.ms")? / 1000.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seconds_are_read_only_from_a_run_that_moved_all_records() {
        let produced = "100 records sent, 20.0 records/sec (0.02 MB/sec), 3.0 ms avg latency\n\
                        300 records sent, 150.0 records/sec (0.14 MB/sec), 2.00 ms avg latency";
        assert_eq!(producer_seconds(produced, 300), Some(2.0));
        assert_eq!(producer_seconds(produced, 301), None);

        let consumed = "start.time, data.consumed.in.nMsg, rebalance.time.ms, fetch.time.ms\n\
                        2026-01-01 10:00:00:000, 300, 1200, 500";
        assert_eq!(consumer_seconds(consumed, 300), Some(0.5));
        assert_eq!(consumer_seconds(consumed, 301), None);
    }
}
