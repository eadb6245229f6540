//! Groups that are behind or ahead, have lost records to retention, or keep rebalancing.
//!
//! A `Position` is a group's offset and lag in one partition. Its `behind_ms` is the age of the oldest unread record. A
//! sample is an optional time for which the groups are watched.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_backlog::Error;
use klamm_backlog::offsets::{self, Offsets};
use klamm_backlog::shares::PROTOCOL_TYPE as SHARE;
use klamm_backlog::time::shown_duration;
use klamm_client::{GroupDescription, OffsetSpec, TopicPartition};
use tokio::time::{Instant, sleep};

use super::Severity::{Notice, Warning};
use super::{Finding, Patient, Report, end_of_options, names, shares, topic_option, word};
use crate::lag::{GroupLag, Position};
use crate::nodes::{self, Event};

/// The time over which the nodes' events count.
const RECENT_MS: i64 = 10 * 60_000;
/// A deployment takes a few rebalances, and is over within a minute or two.
const REBALANCES_MIN: usize = 6;
const FLAPPING_MS_MIN: i64 = 2 * 60_000;
/// A group is flapping if its members change this often during a sample.
const CHANGES_MIN: usize = 4;
const LOOK: Duration = Duration::from_millis(500);

pub(super) async fn examine(patient: &Patient<'_>) -> Result<Report, Error> {
    let admin = patient.admin;
    let mut report = Report::default();
    let mut listed = admin.list_groups(/* states */ &[], /* kinds */ &[]).await?;
    // Such groups are internal, like the one in which a mirror records its progress.
    listed.retain(|group| !group.id.starts_with("__"));
    let mut lags = GroupLag::of(admin, listed).await?;

    // Only a group with a lag can be below a log start offset. Partitions that refuse the look-up are left out.
    let lagging = lags
        .iter()
        .flat_map(|lag| &lag.positions)
        .filter(|position| position.lag > Some(0));
    let starts = offsets::known(
        admin,
        lagging.map(|position| position.partition.clone()).collect(),
        OffsetSpec::Earliest,
    )
    .await?;

    for lag in &lags {
        report.findings.extend(judge_loss(lag, &starts));
        report.findings.extend(judge_lead(lag));
    }

    // This moves the positions of share groups in `lags` on to their first deliverable records, so it comes after the
    // search for lost records.
    shares::examine(patient, &mut lags, &mut report).await;
    GroupLag::measure_times(admin, &mut lags, patient.now_ms).await?;
    for lag in &lags {
        report
            .findings
            .extend(judge_lag(lag, patient.options.lag_ms_max));
    }

    let unknown: Vec<_> = lags
        .iter()
        // Some groups, such as those of Connect's workers, consume nothing.
        .filter(|lag| lag.error.is_some() || !lag.positions.is_empty())
        .filter(|lag| lag.behind_ms().is_none())
        .map(|lag| &lag.group.id)
        .collect();
    if !unknown.is_empty() {
        report.unchecked.push(format!(
            "the lag of {}: offsets or records cannot be read",
            names(&unknown)
        ));
    }

    // Klamm's nodes remember rebalances as events. On other brokers only a sample shows them, so without one those
    // brokers are listed as unchecked.
    let answers = nodes::events(admin).await?;
    let mut flapping = flapping(&nodes::in_order(&answers), patient.now_ms);
    if patient.options.sample.is_zero() {
        report.note_untold(
            "frequent group rebalances (no sample was taken)",
            &answers,
            &patient.picture,
        );
    } else {
        let watched = lags
            .iter()
            .map(|lag| async move { (&lag.group.id, changes(patient, &lag.group.id).await) });
        for (group, count) in join_all(watched)
            .await
            .into_iter()
            .filter(|(_, count)| *count >= CHANGES_MIN)
        {
            let period = shown_duration(patient.options.sample.as_millis() as i64);
            let what = format!("changed its membership {count} times in {period}");
            flapping
                .entry(group.clone())
                .or_insert_with(|| flaps(group, &what, /* last */ ""));
        }
    }

    report.findings.extend(flapping.into_values());
    Ok(report)
}

pub(super) fn judge_lag(lag: &GroupLag, lag_ms_max: i64) -> Option<Finding> {
    let (behind_ms, worst) = lag
        .positions
        .iter()
        .filter_map(|position| Some((position.behind_ms?, position)))
        .max_by_key(|(ms, _)| *ms)?;
    if behind_ms <= lag_ms_max {
        return None;
    }

    let id = &lag.group.id;
    let quoted_id = word(&lag.group.id);
    let records: i64 = lag
        .positions
        .iter()
        .filter_map(|position| position.lag)
        .sum();
    let what = format!(
        "Group {id} is {} and {records} records behind, with the largest lag on {}",
        shown_duration(behind_ms),
        worst.partition
    );
    let describe = format!("klamm group describe {}{quoted_id}", end_of_options(id));

    if lag.group.state == "Empty" {
        // Kafka's console consumer makes up such a group for a single run.
        let severity = if id.starts_with("console-consumer-") {
            Notice
        } else {
            Warning
        };
        let finding = Finding::new(severity, "group-behind", what)
            .because("It has no members, so nothing is consuming.");
        return Some(
            finding
                .step("start its consumers; if it is no longer used:")
                .run(format!(
                    "klamm group delete {}{quoted_id}",
                    end_of_options(id)
                )),
        );
    }

    let late = lag
        .positions
        .iter()
        .filter(|position| position.behind_ms > Some(lag_ms_max))
        .count();
    let finding = Finding::new(Warning, "group-behind", what);
    Some(if lag.group.protocol_type == SHARE {
        finding
            .because("Its members process records more slowly than they arrive.")
            .run(describe)
            .step("add members (any number can share a partition), or make them faster")
    } else if late * 2 < lag.positions.len() {
        finding
            .because(
                "Most of its partitions keep up, so either a member is stuck or one key has most of the records.",
            )
            .run(describe)
            .step(format!("check the log of the member that is assigned {}, and restart it", worst.partition))
    } else {
        finding
            .because(
                "Its members consume more slowly than records arrive, or do not commit offsets.",
            )
            .run(describe)
            .step(format!(
                "add consumers, up to one for each of its {} partitions, or make them faster",
                lag.positions.len()
            ))
    })
}

pub(super) fn judge_loss(lag: &GroupLag, starts: &Offsets) -> Option<Finding> {
    let lost = lag.positions.iter().filter_map(|position| {
        Some((
            &position.partition,
            starts.get(&position.partition)? - position.offset?,
        ))
    });
    let (partitions, counts): (Vec<&TopicPartition>, Vec<i64>) =
        lost.filter(|(_, count)| *count > 0).unzip();

    let id = &lag.group.id;
    let topic = &partitions.first()?.topic;
    let what = format!(
        "Group {id} has missed up to {} records of {}",
        counts.iter().sum::<i64>(),
        names(&partitions)
    );
    let chosen = partition_options(&partitions);

    Some(
        Finding::new(Warning, "group-overtaken", what)
            .because("They were deleted before the group consumed them. With auto.offset.reset=latest it will also \
                skip the remaining records.")
            .step("stop its consumers, and resume from the oldest record:")
            .run(format!("klamm group reset-offsets{chosen} --to-earliest --execute {}{}", end_of_options(id), word(id)))
            .step("and increase the retention:")
            .run(format!("klamm config set {} retention.ms=DURATION", topic_option(topic))),
    )
}

/// Reports offsets beyond the log end. The ends were read after the offsets, so a group that merely
/// keeps up is never beyond them.
pub(super) fn judge_lead(lag: &GroupLag) -> Option<Finding> {
    let is_ahead = |position: &&Position| {
        position
            .offset
            .zip(position.end)
            .is_some_and(|(offset, end)| offset > end)
    };
    let partitions: Vec<_> = lag
        .positions
        .iter()
        .filter(is_ahead)
        .map(|position| &position.partition)
        .collect();

    let id = &lag.group.id;
    let chosen = partition_options(&partitions);
    (!partitions.is_empty()).then(|| {
        Finding::new(Warning, "group-ahead", format!("Group {id} has a committed offset beyond the log end of \
            {}", names(&partitions)))
            .because("The log was truncated or restored, or the offset comes from another cluster. The group's lag \
                shows as 0, and it may skip the records up to that offset.")
            .step("stop its consumers, and resume from the log end (or from the oldest record with --to-earliest):")
            .run(format!("klamm group reset-offsets{chosen} --to-latest --execute {}{}", end_of_options(id), word(id)))
    })
}

fn partition_options(partitions: &[&TopicPartition]) -> String {
    partitions
        .iter()
        .map(|name| format!(" {}:{}", topic_option(&name.topic), name.partition))
        .collect()
}

/// Returns a finding for each group that has rebalanced again and again, by its id. The events are in order.
pub(super) fn flapping(events: &[Event], now_ms: i64) -> BTreeMap<String, Finding> {
    let mut groups = BTreeMap::<&str, Vec<&Event>>::new();
    for event in events
        .iter()
        .filter(|event| event.kind == "rebalance" && now_ms - event.at_ms < RECENT_MS)
    {
        groups.entry(&event.subject).or_default().push(event);
    }

    let findings = groups.into_iter().filter_map(|(group, events)| {
        let (first, last) = events.first().zip(events.last())?;
        let what = format!(
            "has rebalanced {} times in {}",
            events.len(),
            shown_duration(now_ms - first.at_ms)
        );
        let is_flapping =
            events.len() >= REBALANCES_MIN && last.at_ms - first.at_ms >= FLAPPING_MS_MIN;
        is_flapping.then(|| {
            (
                group.to_owned(),
                flaps(group, &what, &format!(" The last one: {}.", last.text)),
            )
        })
    });
    findings.collect()
}

fn flaps(group: &str, what: &str, last: &str) -> Finding {
    Finding::new(Warning, "group-flapping", format!("Group {group} {what}"))
        .because(format!("Each rebalance pauses partitions and redelivers records. Members are crashing or exceeding \
            max.poll.interval.ms.{last}"))
        .run(format!("klamm group describe --members {}{}", end_of_options(group), word(group)))
        .step("fix the member that keeps leaving: lower max.poll.records, or set group.instance.id if it restarts")
}

/// Counts how often a group's members change during the sample.
async fn changes(patient: &Patient<'_>, group: &str) -> usize {
    let members = |group: GroupDescription| {
        let mut ids: Vec<_> = group.members.into_iter().map(|member| member.id).collect();
        ids.sort();
        ids
    };

    let began = Instant::now();
    let mut seen = Vec::new();
    while began.elapsed() < patient.options.sample {
        seen.extend(patient.admin.describe_group(group).await.map(members));
        seen.dedup();
        sleep(LOOK).await;
    }
    seen.len().saturating_sub(1)
}
