//! `klamm cluster health`.

use clap::Args;
use klamm_client::{Admin, TopicPartition};
use klamm_operations::health::{Findings, Picture};
use klamm_operations::nodes::{self, Disk};
use serde_json::{Value, json};

use crate::connection::Connection;
use crate::failure::Failure;
use crate::output::Output;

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
        let findings = Picture::take(&admin).await?.findings_expecting(self.brokers.unwrap_or(0));
        let (mut problems, disks) = (findings.problems(), stopped_disks(&admin).await?);
        match disks.len() {
            0 => {}
            1 => problems.push("1 disk is full or silent".to_owned()),
            count => problems.push(format!("{count} disks are full or silent")),
        }
        let mut output = Output::stdout();
        if self.json {
            output.json(&as_json(&findings, &disks, problems.is_empty()))?;
        } else if problems.is_empty() {
            output.line("healthy")?;
        } else {
            print(&mut output, &findings, &disks)?;
        }
        output.flush()?;
        if problems.is_empty() { Ok(()) } else { Err(Failure::new(problems.join(", "))) }
    }
}

/// Returns the disks that are full or silent, each with its broker. The metadata does not show them if no leader can
/// move, as when all brokers share the fault.
async fn stopped_disks(admin: &Admin) -> Result<Vec<(i32, Disk)>, Failure> {
    let mut stopped = Vec::new();
    for (broker, answer) in nodes::conditions(admin).await? {
        let disks = answer.known().into_iter().flat_map(|condition| &condition.disks);
        let disks = disks.filter(|disk| matches!(disk.state.as_str(), "full" | "silent"));
        stopped.extend(disks.map(|disk| (broker, disk.clone())));
    }
    Ok(stopped)
}

fn print(output: &mut Output, findings: &Findings, disks: &[(i32, Disk)]) -> Result<(), Failure> {
    for (broker, Disk { path, state, .. }) in disks {
        output.line(format!("{state} disk: {path} of broker {broker}"))?;
    }
    let brokers = |ids: &[i32]| ids.iter().map(ToString::to_string).collect::<Vec<_>>();
    let partitions = |list: &[TopicPartition]| list.iter().map(ToString::to_string).collect::<Vec<_>>();
    let missing = (findings.missing_brokers > 0).then(|| findings.missing_brokers.to_string());
    let lists = [
        ("expected brokers missing", missing.into_iter().collect()),
        ("fenced brokers", brokers(&findings.fenced)),
        ("voters behind", brokers(&findings.voters_behind)),
        ("offline", partitions(&findings.offline)),
        ("below min.insync.replicas", partitions(&findings.under_min_isr)),
        ("under-replicated", partitions(&findings.under_replicated)),
    ];
    let found = lists.into_iter().filter(|(_, items)| !items.is_empty());
    found.map(|(name, items)| format!("{name}: {}", items.join(" "))).try_for_each(|line| output.line(line))
}

fn as_json(findings: &Findings, disks: &[(i32, Disk)], is_healthy: bool) -> Value {
    let list = |partitions: &[TopicPartition]| -> Value {
        let item = |p: &TopicPartition| json!({ "topic": *p.topic, "partition": p.partition });
        partitions.iter().map(item).collect()
    };
    let disks = disks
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
    })
}
