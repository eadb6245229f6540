//! `klamm cluster health`.

use clap::Args;
use klamm_client::TopicPartition;
use klamm_operations::health::{self, Findings};
use klamm_operations::nodes::Disk;
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;

const EXAMPLES: &str = "\
The exit code is 0 for a healthy cluster and 1 for one that is not, or that
does not answer.

Examples:
  klamm cluster health
  until klamm cluster health --brokers 3; do sleep 1; done
  klamm cluster health --json | jq .offline";

/// Say whether a cluster is healthy, and what is wrong if it is not
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Health {
    /// At least this many brokers have to serve; a new cluster does not know those that have yet to start
    #[arg(long, value_name = "N")]
    brokers: Option<usize>,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Health {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let findings = health::check(&admin, self.brokers.unwrap_or(0)).await?;
        let problems = findings.problems();
        note_unchecked_disks(&findings);

        let mut output = Output::stdout();
        if self.json {
            output.json(&as_json(&findings, problems.is_empty()))?;
        } else if problems.is_empty() {
            output.line("healthy")?;
        } else {
            print(&mut output, &findings)?;
        }
        output.flush()?;

        if problems.is_empty() {
            Ok(())
        } else {
            Err(Failure::new(problems.join(", ")))
        }
    }
}

fn print(output: &mut Output, findings: &Findings) -> Result<(), Failure> {
    for (broker, Disk { path, state, .. }) in &findings.stopped_disks {
        output.line(format!("{state} disk: {path} of broker {broker}"))?;
    }

    let brokers = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>();
    let partitions =
        |list: &[TopicPartition]| list.iter().map(ToString::to_string).collect::<Vec<_>>();
    let missing = (findings.missing_brokers > 0).then(|| findings.missing_brokers.to_string());
    let lists = [
        ("expected brokers missing", missing.into_iter().collect()),
        ("fenced brokers", brokers(&findings.fenced)),
        ("voters behind", brokers(&findings.voters_behind)),
        ("offline", partitions(&findings.offline)),
        (
            "below min.insync.replicas",
            partitions(&findings.under_min_isr),
        ),
        ("under-replicated", partitions(&findings.under_replicated)),
    ];

    for (name, items) in lists {
        if !items.is_empty() {
            output.line(format!("{name}: {}", items.join(" ")))?;
        }
    }
    Ok(())
}

pub(super) fn note_unchecked_disks(findings: &Findings) {
    for (broker, reason) in &findings.unchecked_brokers {
        note(&format!(
            "the disks of broker {broker} are not checked, because it {reason}"
        ));
    }
}

fn as_json(findings: &Findings, is_healthy: bool) -> Value {
    let list = |partitions: &[TopicPartition]| -> Value {
        let item = |partition: &TopicPartition| json!({ "topic": *partition.topic, "partition": partition.partition });
        partitions.iter().map(item).collect()
    };
    let disks = findings
        .stopped_disks
        .iter()
        .map(|(broker, disk)| json!({ "broker": broker, "path": disk.path, "state": disk.state }));

    json!({
        "healthy": is_healthy,
        "fenced": findings.fenced,
        "missing_brokers": findings.missing_brokers,
        "has_controller": findings.has_quorum_leader,
        "voters_behind": findings.voters_behind,
        "offline": list(&findings.offline),
        "under_min_isr": list(&findings.under_min_isr),
        "under_replicated": list(&findings.under_replicated),
        "disks": Value::from_iter(disks),
        "unchecked_brokers": Value::from_iter(findings.unchecked_brokers.iter().map(|(broker, _)| *broker)),
    })
}
