//! `klamm cluster health`.
//!
//! The findings' `copies` are about the data of replicas: damage, lost offsets, elections that wait, and the scrubs,
//! which search the logs for damage.

use std::io::{self, IsTerminal};
use std::time::Duration;

use clap::Args;
use klamm_client::{Admin, TopicPartition};
use klamm_operations::copies::{self, Survey, WaitingElection};
use klamm_operations::health::{self, Findings, Picture, Scope, Violation};
use klamm_operations::nodes::{Answer, Disk};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::commands::connect::Api;
use crate::commands::registry::RegistryAddress;
use crate::connection::Connection;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;

/// The status topic may be among the offline partitions.
const CONNECTORS_TIMEOUT: Duration = Duration::from_secs(5);

const EXAMPLES: &str = "\
The exit code is 0 if the cluster is healthy, and 1 if it is unhealthy or does
not respond. Problems with individual nodes and services, such as a failed
connector, are printed to standard error, and affect the exit code only with
--strict. Terminal and --json output also show the age of the last scrub.

Examples:
  klamm cluster health
  until klamm cluster health --brokers 3; do sleep 1; done
  klamm cluster health --json | jq .offline";

/// Check whether a cluster is healthy, and report any problems
#[derive(Args, Debug)]
#[command(after_help = EXAMPLES)]
pub(crate) struct Health {
    /// Require at least this many serving brokers; a new cluster does not know about brokers that have not started
    /// yet
    #[arg(long, value_name = "N")]
    brokers: Option<usize>,

    /// Also exit with 1 for problems of nodes and services, and if a check cannot be run
    #[arg(long)]
    strict: bool,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

impl Health {
    pub(crate) async fn run(&self) -> Result<(), Failure> {
        let admin = self.connection.admin()?;
        let mut findings = health::check(&admin, self.brokers.unwrap_or(0)).await?;
        // The election of an offline partition may wait for a broker that could have the best log. Only the active
        // controller knows that, and the check has asked only brokers.
        let may_wait = findings.has_quorum_leader && !findings.offline.is_empty();
        if may_wait && findings.copies.waiting_elections.is_empty() {
            // The verdict stands without this detail, and a controller's port may be closed to clients.
            let elections = self.elections_of_controller(&admin).await;
            findings.copies.waiting_elections = elections.unwrap_or_default();
        }

        let connectors = self.check_services(&admin, &mut findings).await;

        let (problems, others): (Vec<_>, Vec<_>) = findings
            .violations()
            .into_iter()
            .partition(|violation| self.strict || violation.rule.scope == Scope::Cluster);
        let mut problems = Vec::from_iter(problems.iter().map(Violation::to_string));
        note_unchecked_disks(&findings);
        if let Err(reason) = &connectors {
            note(&format!("the connectors were not checked: {reason}"));
        }
        // For example, a broker at its connection limit cannot be asked about that limit.
        if self.strict && (connectors.is_err() || !findings.unchecked_brokers.is_empty()) {
            problems.push("some checks could not be run".to_owned());
        }
        for violation in others {
            note(&format!("{violation}; klamm doctor has the details"));
        }

        let mut output = Output::stdout();
        if self.json {
            output.json(&as_json(&findings, problems.is_empty()))?;
        } else if problems.is_empty() {
            output.line("healthy")?;
        } else {
            print(&mut output, &findings)?;
        }
        if !self.json {
            show_scrub(&mut output, &findings.copies)?;
        }
        output.flush()?;

        if problems.is_empty() {
            Ok(())
        } else {
            Err(Failure::new(problems.join(", ")))
        }
    }

    /// Fails if the connectors cannot be checked.
    async fn check_services(&self, admin: &Admin, findings: &mut Findings) -> Result<(), String> {
        let (connectors, registry_error, connect_error) = tokio::join!(
            timeout(CONNECTORS_TIMEOUT, health::failed_connectors(admin)),
            RegistryAddress::outage(&self.connection),
            Api::outage(&self.connection)
        );
        findings.registry_error = registry_error;
        findings.connect_error = connect_error;

        let connectors = connectors.map_err(|_| "reading the connectors' statuses timed out")?;
        findings.failed_connectors = connectors.map_err(|error| error.to_string())?;
        Ok(())
    }

    /// Asks the active controller at its own listener. `None` if it is a broker, and so was asked already, or if it
    /// does not answer.
    async fn elections_of_controller(&self, admin: &Admin) -> Option<Vec<WaitingElection>> {
        let picture = Picture::take(admin).await.ok()?;
        let mut nodes = picture.nodes().into_iter();
        let controller = nodes.find(|node| node.id == picture.quorum.leader && !node.is_broker)?;

        let admin = self
            .connection
            .controllers_admin(controller.address.as_ref()?)
            .ok()?;
        match copies::elections_of_controller(&admin, controller.id).await {
            Ok(Answer::Known(elections)) => Some(elections),
            _ => None,
        }
    }
}

/// Scripts compare the output with `healthy`, so only a terminal gets a further line.
fn show_scrub(output: &mut Output, survey: &Survey) -> Result<(), Failure> {
    for (broker, scrub) in survey.scrubs.iter().filter(|(_, scrub)| scrub.is_overdue()) {
        note(&format!(
            "the scrub of broker {broker} is overdue (a scrub checks its disks for damaged records); \
             the last one: {}",
            scrub.shown_age()
        ));
    }

    match survey.oldest_scrub() {
        Some((broker, scrub)) if io::stdout().is_terminal() => output.line(format!(
            "last scrub: {} (broker {broker})",
            scrub.shown_age()
        )),
        _ => Ok(()),
    }
}

pub(super) fn print_flaws(output: &mut Output, survey: &Survey) -> Result<(), Failure> {
    for flaw in &survey.suspects {
        output.line(format!("suspect: {flaw}"))?;
    }
    for flaw in &survey.losses {
        output.line(format!("loss: {flaw}"))?;
    }
    if survey.unlisted_flaws > 0 {
        output.line(format!("further flaws: {}", survey.unlisted_flaws))?;
    }
    Ok(())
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
        ("replaced voters", brokers(&findings.replaced_voters)),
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

    for election in &findings.copies.waiting_elections {
        output.line(format!("election: {election}"))?;
    }
    for failure in &findings.copies.load_failures {
        output.line(format!("unloadable coordinator: {failure}"))?;
    }
    print_flaws(output, &findings.copies)
}

pub(super) fn note_unchecked_disks(findings: &Findings) {
    for (broker, reason) in &findings.unchecked_brokers {
        note(&format!(
            "the disks of broker {broker} were not checked for free space, damage or lost records, \
             because it {reason}"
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

    let violation = |violation: &Violation| {
        json!({
            "check": violation.rule.check,
            "scope": violation.rule.scope.name(),
            "count": violation.count,
            "text": violation.to_string(),
        })
    };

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
        "copies": findings.copies,
        "replaced_voters": findings.replaced_voters,
        "failed_connectors": findings.failed_connectors,
        "violations": Value::from_iter(findings.violations().iter().map(violation)),
        "unchecked_brokers": Value::from_iter(findings.unchecked_brokers.iter().map(|(broker, _)| *broker)),
    })
}
