//! Consumers in groups of either protocol: they join, read, commit, stall, leave, and sometimes vanish.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{Consumer, Event, Records, TopicPartition};

use super::{MIGRATING_GROUP, TOPICS, Workload, eventually, partitions};
use crate::check::Reading;
use crate::suite::Suite;

/// One member after the other, until the workload stops.
pub(super) async fn run(workload: Workload, group: &'static str) {
    while !workload.is_stopping() {
        let Some(mut member) = Member::join(&workload, group) else {
            return;
        };
        for _ in 0..workload.dice.within(10..200) {
            if workload.is_stopping() || member.era != workload.checks.era() {
                break;
            }
            member.next().await;
        }
        if workload.dice.percent(70) {
            let closed =
                tokio::time::timeout(Duration::from_secs(10), member.consumer.close()).await;
            workload
                .trace
                .note(format_args!("{} leaves: {}", member.name, closed.is_ok()));
        }
        workload.net.kill_client(&member.name);
        workload.pause(1000).await;
    }
}

/// Waits until two new members of each group have half of the partitions each.
///
/// # Errors
/// The assignments of a group that does not get there.
pub(super) async fn converge(workload: &Workload) -> Result<(), String> {
    for group in ["group-a", MIGRATING_GROUP] {
        let join = || Member::join(workload, group).ok_or("no client");
        let mut members = [join()?, join()?];
        eventually(workload, async || {
            for member in &mut members {
                member.next().await;
            }
            let halves = members
                .each_ref()
                .map(|member| member.consumer.assignment());
            let mut all = halves.concat();
            all.sort();
            let is_even = all == partitions() && halves[0].len() == halves[1].len();
            if is_even {
                Ok(())
            } else {
                Err(format!("the members of {group} have {halves:?}"))
            }
        })
        .await?;
    }
    Ok(())
}

/// Returns the settings of a group's member.
pub(super) fn settings(
    workload: &Workload,
    group: &'static str,
    is_classic: bool,
) -> Vec<(&'static str, &'static str)> {
    let mut settings = vec![
        ("group.id", group),
        ("auto.offset.reset", "earliest"),
        ("max.poll.interval.ms", "8000"),
    ];
    if is_classic {
        let strategy = *workload
            .dice_of_run(group)
            .pick(&["range", "cooperative-sticky"]);
        settings.extend([
            ("session.timeout.ms", "2000"),
            ("heartbeat.interval.ms", "300"),
            ("partition.assignment.strategy", strategy),
        ]);
    } else {
        let assignor = *workload.dice.pick(&["uniform", "range"]);
        settings.extend([
            ("group.protocol", "consumer"),
            ("group.remote.assignor", assignor),
        ]);
    }
    settings
}

struct Member<'w> {
    workload: &'w Workload,
    name: String,
    group: &'static str,
    consumer: Consumer,
    era: u32,
    readings: BTreeMap<TopicPartition, Reading>,
    /// The last moment at which no assignment waited to be taken.
    current_at: u64,
    /// By partition: a moment before it was assigned.
    assigned_after: BTreeMap<TopicPartition, u64>,
}

impl<'w> Member<'w> {
    fn join(workload: &'w Workload, group: &'static str) -> Option<Self> {
        let Workload {
            checks,
            trace,
            dice,
            ..
        } = workload;
        let name = workload.name(group);
        let is_classic = matches!(workload.suite, Suite::Records | Suite::Tiered)
            || group == MIGRATING_GROUP && dice.percent(50);
        let mut settings = settings(workload, group, is_classic);
        settings.extend([
            ("enable.auto.commit", *dice.pick(&["true", "false"])),
            ("auto.commit.interval.ms", "700"),
        ]);
        let consumer = workload.consumer(&name, &settings)?;
        trace.judge(
            &name,
            consumer
                .subscribe(TOPICS)
                .map_err(|error| error.to_string()),
        );
        let (era, current_at) = (checks.era(), checks.moment());
        let (readings, assigned_after) = Default::default();
        Some(Self {
            workload,
            name,
            group,
            consumer,
            era,
            readings,
            current_at,
            assigned_after,
        })
    }

    async fn next(&mut self) {
        let Workload {
            checks,
            trace,
            dice,
            ..
        } = self.workload;
        match tokio::time::timeout(Duration::from_millis(400), self.consumer.next()).await {
            Ok(Ok(Event::Records(records))) => {
                self.current_at = checks.moment();
                self.read(&records);
            }
            Ok(Ok(Event::Assigned(partitions))) => {
                trace.note(format_args!("{} gets {}", self.name, list(&partitions)));
                self.readings
                    .retain(|partition, _| !partitions.contains(partition));
                self.assigned_after
                    .extend(partitions.into_iter().map(|it| (it, self.current_at)));
            }
            Ok(Ok(Event::Revoked(partitions) | Event::Lost(partitions))) => {
                trace.note(format_args!("{} loses {}", self.name, list(&partitions)));
                self.readings
                    .retain(|partition, _| !partitions.contains(partition));
                self.workload.pause(*dice.pick(&[0, 1500])).await;
            }
            Ok(Ok(Event::EndOfPartition { .. })) | Err(_) => self.current_at = checks.moment(),
            Ok(Err(error)) => trace.note(format_args!("{}: {error}", self.name)),
        }
        if dice.percent(10) {
            self.workload.maybe_stall(&self.name, 8).await;
            let committed = self
                .consumer
                .commit()
                .await
                .map_or_else(|error| error.to_string(), |()| "done".into());
            trace.note(format_args!("{} commits: {committed}", self.name));
        }
    }

    fn read(&mut self, records: &Records) {
        let partition = records.partition();
        let Workload { checks, trace, .. } = self.workload;
        for record in records {
            let Ok(record) = record else {
                return trace.violation(format_args!("{} at {partition}: unreadable", self.name));
            };
            if !self.readings.contains_key(partition) {
                checks.starts_at(
                    self.group,
                    partition,
                    record.offset,
                    self.era,
                    self.assigned_after[partition],
                );
                let reading = Reading {
                    era: self.era,
                    from: 0,
                    ..checks.reading(partition, None)
                };
                self.readings.insert(partition.clone(), reading);
            }
            if let Some(reading) = self.readings.get_mut(partition) {
                checks.seen(
                    reading,
                    &self.name,
                    partition,
                    record.offset,
                    record.value.unwrap_or_default(),
                );
            }
        }
        trace.note(format_args!(
            "{} is at {partition} {}",
            self.name,
            records.next_offset()
        ));
    }
}

fn list(partitions: &[TopicPartition]) -> String {
    partitions
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}
