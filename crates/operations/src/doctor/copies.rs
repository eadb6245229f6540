//! Suspect replicas, lost offsets, elections that wait for a log, and scrubs that are overdue.
//!
//! A `Flaw` is a range of offsets that one replica lacks, or may lack. The replica is suspect until that is repaired.

use klamm_backlog::Error;
use klamm_backlog::time::shown_duration;

use super::Severity::{Critical, Warning};
use super::{Finding, Patient, Report, end_of_options, have, names};
use crate::copies::{self, Flaw, LoadFailure, Survey};
use crate::health::Picture;

pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let answers = copies::of_brokers(patient.admin).await?;
    let mut report = Report {
        findings: judge(&copies::survey(&answers), &patient.picture),
        unchecked: Vec::new(),
    };
    report.note_untold("damaged replicas", &answers, &patient.picture);
    Ok(report)
}

pub(super) fn judge(survey: &Survey, picture: &Picture) -> Vec<Finding> {
    let findings = [
        judge_suspects(survey, picture),
        judge_losses(survey),
        judge_elections(survey),
        judge_scrubs(survey),
    ];
    let load_failures = survey.load_failures.iter().map(judge_load_failure);
    findings
        .into_iter()
        .flatten()
        .chain(load_failures)
        .collect()
}

fn judge_suspects(survey: &Survey, picture: &Picture) -> Option<Finding> {
    // A repair that waits for a broker or for tiered storage needs a person, so it is the better example.
    let waiting = survey.suspects.iter().find(|flaw| flaw.is_waiting());
    let example = waiting.or(survey.suspects.first())?;

    // A flaw's name is its partition. The suspects are sorted by it, which `dedup` and the binary search need.
    let mut partitions: Vec<_> = survey.suspects.iter().map(Flaw::name).collect();
    partitions.dedup();
    let is_leader_suspect = picture
        .partitions()
        .filter(|(name, _)| partitions.binary_search(name).is_ok())
        .any(|(name, partition)| {
            let is_leaders =
                |flaw: &Flaw| Some(flaw.broker) == partition.leader && flaw.name() == name;
            survey.suspects.iter().any(is_leaders)
        });
    let (severity, consequence) = if is_leader_suspect {
        (
            Critical,
            "A replica with missing or unverified records is the leader, so its consumers are blocked until it is \
             repaired.",
        )
    } else {
        (
            Warning,
            "The affected records have fewer intact replicas until the repair completes.",
        )
    };

    let what = format!(
        "{} a suspect replica: {}",
        have(partitions.len(), "partition"),
        names(&partitions)
    );
    let finding = Finding::new(severity, "replicas-suspect", what)
        .because(format!("{consequence} Example: {example}."))
        .run("klamm cluster events --kind repair");
    Some(if waiting.is_some() {
        finding
            .step("start the brokers that the repair is waiting for; only if they are permanently gone, accept the \
                data loss:")
            .run(accept_command(example))
    } else {
        finding
            .step("the brokers repair these replicas automatically; check the disks listed in the events")
            .run("until klamm cluster health; do sleep 5; done")
    })
}

fn judge_losses(survey: &Survey) -> Option<Finding> {
    let first = survey.losses.first()?;
    let partitions = survey.partitions_with_losses();
    let what = format!(
        "{} lost offsets: {}",
        have(partitions.len(), "partition"),
        names(&partitions)
    );
    let command = match partitions.len() {
        1 => accept_command(first),
        _ => "klamm partition accept-loss --execute --all".to_owned(),
    };

    let finding = Finding::new(Critical, "offsets-lost", what)
        .because(format!(
            "These offsets are missing from every replica, so consumers skip them. Example: {first}."
        ))
        .step("note the offsets, and restore their records from a backup if you need them:")
        .run("klamm partition accept-loss --all")
        .step("then accept the loss to clear this finding:")
        .run(command);
    Some(finding)
}

fn judge_elections(survey: &Survey) -> Option<Finding> {
    let elections = &survey.waiting_elections;
    let first = elections.first()?;
    let mut awaited: Vec<i32> = elections
        .iter()
        .flat_map(|election| election.awaited.clone())
        .collect();
    awaited.sort_unstable();
    awaited.dedup();

    let what = format!(
        "{} a leader election that is waiting for broker {}",
        have(elections.len(), "partition"),
        names(&awaited)
    );
    let finding = Finding::new(Critical, "election-waits", what)
        .because(format!(
            "No online replica is known to have all committed records, and an offline broker may have the most \
             complete log. Example: {first}."
        ))
        .step("start those brokers, on new disks if necessary; only if one cannot return, or the election still waits \
            for it, elect the most complete remaining replica, which may lose records:")
        .run(format!(
            "klamm partition elect-leader --unclean {}{}:{}",
            end_of_options(&first.topic),
            first.topic,
            first.partition
        ));
    Some(finding)
}

fn judge_load_failure(failure: &LoadFailure) -> Finding {
    let LoadFailure {
        broker,
        topic,
        partition,
        cause,
    } = failure;
    let what = format!("Broker {broker} cannot load the coordinator of {topic}-{partition}");
    Finding::new(Critical, "coordinator-unloadable", what)
        .because(format!("The groups or transactions stored in that partition are unavailable: {cause}."))
        .step("a repair cannot help, because all replicas contain the record that cannot be loaded; if a newer release \
            wrote it, run that release again")
        .step(format!("otherwise inspect the log on broker {broker}:"))
        .run(format!("klamm log dump LOG_DIRECTORY/{topic}-{partition}"))
}

fn judge_scrubs(survey: &Survey) -> Option<Finding> {
    let overdue = survey.scrubs.iter().filter(|(_, scrub)| scrub.is_overdue());
    let age_ms = overdue.clone().map(|(_, scrub)| scrub.age_ms).max()?;
    let brokers: Vec<i32> = overdue.map(|(broker, _)| *broker).collect();

    let what = format!(
        "Broker {} has not finished a scrub for {}; a scrub checks its logs for corruption",
        names(&brokers),
        shown_duration(age_ms)
    );
    let finding = Finding::new(Warning, "scrub-overdue", what)
        .because("Corruption of old records goes undetected, possibly until another replica is damaged too.")
        .run("klamm cluster scrub --status")
        .step("if the scrub is running, it is too slow for the size of the logs; raise its rate:")
        .run("klamm config set --cluster klamm.scrub.bytes.per.second=BYTES");
    Some(finding)
}

fn accept_command(flaw: &Flaw) -> String {
    let dashes = end_of_options(&flaw.topic);
    format!(
        "klamm partition accept-loss --execute {dashes}{}:{}",
        flaw.topic, flaw.partition
    )
}
