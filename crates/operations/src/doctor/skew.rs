//! Load that is uneven: over brokers, which balancing fixes, and over partitions, which only
//! producers can fix.

use std::collections::BTreeMap;

use klamm_backlog::Error;
use klamm_client::LogDir;

use super::Severity::{Notice, Warning};
use super::{Finding, Patient, Report, end_of_options};
use crate::balance::{Measure, Options, Plan, Reason};
use crate::units::shown_bytes;

/// Small partitions differ by chance, and by their segments.
const LARGEST_BYTES_MIN: i64 = 2 << 30;
const FACTOR_MIN: i64 = 3;

/// Reports uneven brokers and shared racks, from a balancing plan that is not carried out.
pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let mut report = Report::default();
    if !patient.picture.findings().problems().is_empty() {
        report.unchecked.push(
            "the load balance: it cannot be assessed while brokers or replicas are missing"
                .to_owned(),
        );
        return Ok(report);
    }

    let plan = Plan::make(patient.admin, &Options::default()).await?;
    let uneven = Measure::ALL
        .into_iter()
        .map(|measure| (measure, plan.skew(measure)));
    // A skew is the largest distance of a broker from the mean, in percent, before and after the plan. It is reported
    // only if it is beyond the tolerance and the plan would lower it.
    let uneven = uneven.filter(|(_, skew)| skew.is_uneven && skew.after < skew.before);
    let uneven: Vec<_> = uneven
        .map(|(measure, skew)| format!("{measure} by {:.0} %", skew.before))
        .collect();

    let moves = format!(
        "Rebalancing would copy {}.",
        shown_bytes(plan.copied_bytes())
    );
    let with_fix = |finding: Finding| {
        finding
            .run("klamm cluster balance")
            .run("klamm cluster balance --execute")
    };

    if !uneven.is_empty() {
        let finding = Finding::new(
            Warning,
            "brokers-uneven",
            format!(
                "A broker's load deviates from the average: {}",
                uneven.join(", ")
            ),
        );
        report.findings.push(with_fix(finding.because(format!(
            "The busiest broker limits the cluster's capacity. {moves}"
        ))));
    }

    // These steps move a replica to spread its partition over more racks.
    let crowded = plan
        .steps
        .iter()
        .filter(|step| step.reason == Reason::Racks)
        .count();
    if crowded > 0 {
        let what = format!(
            "{} replicas that unnecessarily share a rack",
            super::have(crowded, "partition")
        );
        let why = format!("If that rack fails, several replicas are lost at once. {moves}");
        report.findings.push(with_fix(
            Finding::new(Warning, "brokers-uneven", what).because(why),
        ));
    }
    Ok(report)
}

pub(super) fn of_partitions(directories: &BTreeMap<i32, Vec<LogDir>>) -> Vec<Finding> {
    let mut topics = BTreeMap::<&str, BTreeMap<i32, i64>>::new();
    for replica in directories
        .values()
        .flatten()
        .flat_map(|directory| &directory.replicas)
    {
        let size = topics
            .entry(&replica.partition.topic)
            .or_default()
            .entry(replica.partition.partition)
            .or_default();
        *size = replica.size_bytes.max(*size);
    }

    let findings = topics.into_iter().filter(|(topic, _)| !topic.starts_with("__")).filter_map(|(topic, sizes)| {
        let (index, largest) = sizes.iter().max_by_key(|(_, bytes)| **bytes)?;
        let others = (sizes.values().sum::<i64>() - largest).checked_div(sizes.len() as i64 - 1)?;
        (*largest >= LARGEST_BYTES_MIN && largest / FACTOR_MIN >= others).then(|| {
            let largest = shown_bytes(largest.unsigned_abs());
            let others = shown_bytes(others.unsigned_abs());
            Finding::new(Notice, "partitions-uneven", format!("{topic}-{index} has {largest}, and the other partitions {others} on average"))
                .because("A few keys have most of the records, or the other partitions are new. One consumer does most of the work.")
                .run(format!("klamm topic offsets {}{topic}", end_of_options(topic)))
                .step("have the producers use a key with more distinct values")
        })
    });
    findings.collect()
}
