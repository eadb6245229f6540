//! The nodes' own troubles, their disks and their certificates.
//!
//! A `Condition` is a node's report on itself, which only Klamm's nodes give. A sample is an optional wait between two
//! looks at the disks, which measures their growth on any broker.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::Error;
use klamm_backlog::time::{format_time, now_ms, shown_duration};
use klamm_client::LogDir;
use klamm_client::schedule::INBOX_SUFFIX;

use super::Severity::{Critical, Warning};
use super::{
    Finding, Patient, Report, connections, growth, log_directories, node_setup, relay, services,
    tier, topic_option,
};
use crate::health::rules;
use crate::nodes::{self, Answers, Certificate, Condition, Disk};
use crate::policies;
use crate::units::shown_bytes;

const HOUR_MS: i64 = 3_600_000;
const DAY_MS: i64 = 24 * HOUR_MS;
const CLOCK_DIFFERENCE_SECONDS_MAX: i64 = 60;
/// A node that has just started has seen too little of its disk for a forecast.
const GROWTH_MS_MIN: i64 = 10 * 60_000;
/// Deleting a topic's records is not advised if it has less than one part in this many of the used space.
const NOTABLE_SHARE: u64 = 100;

pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let mut report = Report::default();
    let conditions = nodes::conditions(patient.admin).await?;

    // The log directories after the sample. `patient.directories` has them from before it.
    let mut later = BTreeMap::new();
    // For brokers that gave no condition, these facts are listed as unchecked.
    if patient.options.sample.is_zero() {
        report.note_untold(
            "certificates, and disk growth (no sample was taken)",
            &conditions,
            &patient.picture,
        );
    } else {
        report.note_untold("certificates", &conditions, &patient.picture);
        tokio::time::sleep(patient.options.sample).await;
        for (id, answer) in log_directories(patient.admin, &patient.picture).await {
            match answer {
                Some(Ok(found)) => {
                    later.insert(id, found);
                }
                // The broker has refused, or has not answered in time (`None`).
                failed => report.missed(
                    &format!("the disk growth of broker {id}"),
                    failed.and_then(Result::err),
                ),
            }
        }
    }

    for (id, directories) in &patient.directories {
        let remembered = conditions
            .get(id)
            .and_then(|answer| answer.known())
            .map_or(&[][..], |condition| &condition.disks);
        for directory in directories {
            // A size that the broker does not know is -1.
            let total_bytes = directory.total_bytes.max(0) as u64;
            let usable_bytes = directory.usable_bytes.max(0) as u64;

            // The growth during the sample is preferred to the growth that the node remembers.
            let sampled = later
                .get(id)
                .into_iter()
                .flatten()
                .find(|again| again.path == directory.path && again.usable_bytes >= 0);
            let sampled = sampled.map(|again| {
                (
                    directory.usable_bytes - again.usable_bytes,
                    now_ms() - patient.now_ms,
                )
            });
            let reported = remembered.iter().find(|disk| disk.path == directory.path);
            let remembered = reported.filter(|disk| disk.growth_ms >= GROWTH_MS_MIN);
            let (growth_bytes, growth_ms) = sampled
                .or(remembered.map(|disk| (disk.growth_bytes, disk.growth_ms)))
                .unwrap_or_default();
            let disk = Disk {
                state: reported.map(|disk| disk.state.clone()).unwrap_or_default(),
                total_bytes,
                usable_bytes,
                growth_bytes,
                growth_ms,
                ..Disk::default()
            };

            if directory.state.is_ok() && total_bytes == 0 {
                report.unchecked.push(format!(
                    "the free space in {}: broker {id} does not report it",
                    directory.path
                ));
            }
            if let Some(finding) = judge_disk(*id, directory, &disk, patient.now_ms) {
                let compacted = compacted_topics(patient, directory).await;
                report
                    .findings
                    .push(advise_deletion(finding, directory, &disk, &compacted));
            }
        }
    }

    for (id, condition) in conditions
        .iter()
        .filter_map(|(id, answer)| Some((id, answer.known()?)))
    {
        report.findings.extend(condition.troubles.iter().map(|trouble| {
            Finding::new(
                Critical,
                "node-sick",
                format!("Node {id} is degraded: {}", trouble.trim_end_matches('.')),
            )
            .because("The controller moves leadership to healthier brokers, if there are any. The node recovers \
                automatically once the fault is fixed, unless a log directory is offline.")
            .run("klamm cluster events")
            .step(format!("fix the disk or the network of node {id}"))
        }));

        report
            .findings
            .extend(judge_look_ups(*id, &condition.look_up_troubles));
        report
            .findings
            .extend(judge_listeners(*id, &condition.listener_troubles));
        let checks = [
            tier::judge,
            connections::judge_limit,
            connections::judge_logins,
            node_setup::judge_log,
        ];
        report
            .findings
            .extend(checks.iter().filter_map(|check| check(*id, condition)));
        report.findings.extend(services::judge(*id, condition));
        if patient.picture.nodes().len() > 1 {
            let cluster_id = &patient.picture.cluster.cluster_id;
            report
                .findings
                .extend(node_setup::judge_formatting(*id, condition, cluster_id));
        }
        report
            .findings
            .extend(growth::judge_uncleanable(*id, &condition.uncleanable));

        report.findings.extend(condition.losses.iter().map(|loss| {
            Finding::new(Critical, "records-lost", format!("When node {id} started, {loss}"))
                .because("Unless the replica was still catching up, this means that the node's write-ahead journal was \
                    missing or that its disk lost synced writes. The records are lost if this node was their last \
                    leader.")
                .step(format!("check the disk, and restore any lost records from a backup; restarting node {id} \
                    clears this finding"))
                .run("klamm cluster events")
        }));
        report.findings.extend(
            condition
                .certificates
                .iter()
                .filter_map(|certificate| judge_certificate(*id, certificate, patient.now_ms)),
        );
    }

    // The remaining checks combine the conditions of all nodes.
    let known: Vec<_> = conditions
        .values()
        .filter_map(|answer| answer.known())
        .collect();
    report.findings.extend(growth::judge_producer_ids(&known));
    report.findings.extend(growth::judge_compactions(&known));
    report.findings.extend(relay::judge(&known));
    report.findings.extend(judge_clocks(&conditions));
    Ok(report)
}

fn judge_listeners(id: i32, troubles: &[String]) -> Option<Finding> {
    if troubles.is_empty() {
        return None;
    }

    let what = format!(
        "The listeners of node {id} do not match its configuration: {}",
        troubles.join(". ")
    );
    let finding = Finding::new(Warning, "listener-fails", what)
        .because("Clients may be unable to connect, or may reach a listener with outdated certificates and settings.")
        .step("fix the cause or revert the change; the node updates its listeners automatically")
        .step("to change advertised.listeners, edit it together with listeners in the node's configuration file, and \
            restart the node");
    Some(finding)
}

pub(super) fn judge_look_ups(id: i32, troubles: &[String]) -> Option<Finding> {
    let what = format!(
        "DNS lookups on node {id} are slow or failing: {}",
        troubles.first()?
    );
    let finding = Finding::new(Warning, "look-ups-fail", what)
        .because("The node keeps using cached addresses. It cannot reach a node whose address changes, or any node \
            after it restarts.")
        .step(format!("check the name servers in /etc/resolv.conf of node {id}"));
    Some(finding)
}

/// Compares the nodes' clocks. All nodes were asked at the same time, and have answered within a
/// few seconds.
pub(super) fn judge_clocks(conditions: &Answers<Condition>) -> Option<Finding> {
    let clocks = conditions
        .iter()
        .filter_map(|(id, answer)| Some((answer.known()?.at_ms, id)));
    let (earliest_ms, behind) = clocks.clone().min()?;
    let (latest_ms, ahead) = clocks.max()?;
    let seconds = latest_ms.saturating_sub(earliest_ms) / 1000;
    (seconds >= CLOCK_DIFFERENCE_SECONDS_MAX).then(|| {
        let what = format!("The clock of node {behind} is {seconds} s behind that of node {ahead}");
        Finding::new(Warning, "clocks-differ", what)
            .because("Retention and expiry depend on the clocks, and a node that is an hour behind rejects records.")
            .step("synchronise the clocks of all nodes; each node's events show its own time:")
            .run("klamm cluster events")
    })
}

/// Reports a directory that is offline, will be full within a week, or is nearly full.
pub(super) fn judge_disk(
    broker: i32,
    directory: &LogDir,
    disk: &Disk,
    now_ms: i64,
) -> Option<Finding> {
    let name = format!("{} of broker {broker}", directory.path);
    if let Err(refusal) = &directory.state {
        let finding = Finding::new(
            Critical,
            "disk-offline",
            format!("The log directory {name} is offline"),
        )
        .because(format!(
            "The broker returns {refusal}, and serves none of the replicas in that directory."
        ));
        return Some(
            finding
                .step(format!(
                    "repair or replace the disk, and restart broker {broker}"
                ))
                .run("klamm broker log-dirs"),
        );
    }

    let percent = rules::used_percent(disk.total_bytes, disk.usable_bytes)?;
    let full_in_ms = disk
        .full_in()
        .map(|left| i64::try_from(left.as_millis()).unwrap_or(i64::MAX))
        .filter(|ms| *ms < 7 * DAY_MS);
    let severity =
        if percent >= rules::DISK_PERCENT_MAX || full_in_ms.is_some_and(|ms| ms < 6 * HOUR_MS) {
            Critical
        } else {
            Warning
        };

    let free = shown_bytes(disk.usable_bytes);
    let consequence = match disk.state.as_str() {
        "nearly-full" | "full" => "The broker already rejects producers' writes.",
        _ => "Writes fail once the disk is full.",
    };
    let finding = match full_in_ms {
        Some(ms) => {
            let left = shown_duration(ms);
            let time = format_time(now_ms + ms);
            let to_the_minute = &time[.."YYYY-MM-DDTHH:MM".len()];
            let growth = shown_bytes(disk.growth_bytes.unsigned_abs());
            let period = shown_duration(disk.growth_ms);
            Finding::new(
                severity,
                "disk-filling",
                format!("The disk under {name} will be full in {left}, at {to_the_minute}Z"),
            )
            .because(format!(
                "It has {free} left, and usage grew by {growth} in {period}. The growth will continue unless \
                 retention starts deleting records. {consequence}"
            ))
        }
        None if percent >= 85 => Finding::new(
            severity,
            "disk-nearly-full",
            format!("The disk under {name} is {percent} % full"),
        )
        .because(format!("It has {free} left. {consequence}")),
        None => return None,
    };

    Some(
        finding
            .step("add disk space, or move replicas to emptier disks:")
            .run("klamm cluster balance --execute"),
    )
}

/// Returns the directory's compacted topics; none if the settings cannot be read, since the finding
/// matters more than its advice.
async fn compacted_topics(patient: &Patient<'_>, directory: &LogDir) -> BTreeSet<String> {
    let names = BTreeSet::from_iter(
        directory
            .replicas
            .iter()
            .map(|replica| replica.partition.topic.to_string()),
    );
    let policies = policies::of_topics(patient.admin, &Vec::from_iter(names))
        .await
        .unwrap_or_default();
    policies
        .into_iter()
        .filter(|(_, policy)| policy.is_compacted)
        .map(|(name, _)| name)
        .collect()
}

/// Adds what takes the directory's space, and the advice to keep less of a topic if that would help.
pub(super) fn advise_deletion(
    mut finding: Finding,
    directory: &LogDir,
    disk: &Disk,
    compacted: &BTreeSet<String>,
) -> Finding {
    let mut topics = BTreeMap::<&str, u64>::new();
    for replica in &directory.replicas {
        *topics.entry(&replica.partition.topic).or_default() += replica.size_bytes.unsigned_abs();
    }
    let mut topics = Vec::from_iter(topics);
    topics.sort_by_key(|(_, bytes)| Reverse(*bytes));

    let used_bytes = disk.total_bytes.saturating_sub(disk.usable_bytes);
    let replica_bytes = topics.iter().map(|(_, bytes)| bytes).sum();
    let other_bytes = used_bytes.saturating_sub(replica_bytes);
    if other_bytes > replica_bytes {
        finding = finding.step(format!(
            "or remove other files from that disk: they use {}, and this directory's replicas only {}",
            shown_bytes(other_bytes),
            shown_bytes(replica_bytes)
        ));
    }

    // Retention would delete the state of services and stream applications, or the records that a scheduler has yet to
    // read from its inbox. It does nothing in a compacted topic.
    let holds_state = |name: &str| {
        name.starts_with('_')
            || name.ends_with(INBOX_SUFFIX)
            || name.ends_with("-changelog")
            || compacted.contains(name)
    };
    topics.retain(|(_, bytes)| *bytes >= used_bytes / NOTABLE_SHARE);
    if let Some((topic, bytes)) = topics.first().filter(|(name, _)| holds_state(name)) {
        finding = finding.step(format!(
            "or check why {topic} has grown to {}; it holds state, so do not shorten its retention",
            shown_bytes(*bytes)
        ));
    }

    match topics.iter().find(|(name, _)| !holds_state(name)) {
        Some((topic, bytes)) => finding
            .step(format!(
                "or shorten the retention of {topic}, which uses {} on that disk; only whole segments are freed:",
                shown_bytes(*bytes)
            ))
            .run(format!(
                "klamm config set {} retention.ms=DURATION",
                topic_option(topic)
            )),
        None => finding,
    }
}

/// Warns of a certificate that expires within 30 days. Its last week is critical.
pub(super) fn judge_certificate(
    node: i32,
    certificate: &Certificate,
    now_ms: i64,
) -> Option<Finding> {
    let Certificate {
        listener,
        subject,
        expires_ms,
    } = certificate;
    let left_ms = Some(expires_ms.saturating_sub(now_ms)).filter(|ms| *ms < 30 * DAY_MS)?;
    let end = if left_ms > 0 {
        format!("expires in {}", shown_duration(left_ms))
    } else {
        "has expired".to_owned()
    };

    let finding = Finding::new(
        if left_ms < 7 * DAY_MS {
            Critical
        } else {
            Warning
        },
        "certificate-expires",
        format!("The certificate of listener {listener} on node {node} {end}"),
    );
    Some(
        finding
            .because(format!("From {} on, clients and other nodes will reject {subject}.", format_time(*expires_ms)))
            .step("if the cluster was created with klamm cluster init, run that command with --renew, or with \
                --rotate-ca if this is the CA")
            .step("otherwise replace the key store, or the trust store if this is a root CA; the node reloads both \
                automatically. Check them on that node:")
            .run(format!("klamm cert check --config server.properties --listener {listener} --server")),
    )
}
