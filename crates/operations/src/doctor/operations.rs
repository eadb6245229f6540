//! What a drain, a move, a restore or a switch to another cluster leaves behind when it is interrupted, or cannot end.
//!
//! A drain takes all replicas off a broker that is being decommissioned. A move is a partition reassignment.

use std::collections::BTreeMap;

use klamm_backlog::time::shown_duration;
use klamm_client::{LogDir, TopicPartition};
use klamm_metadata::broker_modes::{DRAINING, MAINTENANCE};
use klamm_metadata::mirror_state::{MIRROR_STATE, MirrorRole, MirrorState};

use super::Severity::{Notice, Warning};
use super::{Finding, have, names, serving, topic_option};
use crate::balance::modes;
use crate::definitions::Settings;
use crate::health::Picture;

/// A large move at a usual throttle takes days, and is not reported.
const MOVE_SECONDS_MAX: u64 = 7 * 24 * 60 * 60;

/// Returns the topics whose mirror state passes the test.
fn in_state(
    topics: &BTreeMap<String, Settings>,
    test: impl Fn(&MirrorState) -> bool,
) -> Vec<&String> {
    let state = |settings: &Settings| settings.get(MIRROR_STATE)?.parse::<MirrorState>().ok();
    topics
        .iter()
        .filter(|(_, settings)| state(settings).is_some_and(|state| test(&state)))
        .map(|(name, _)| name)
        .collect()
}

pub(super) fn judge_restores(topics: &BTreeMap<String, Settings>) -> Option<Finding> {
    let topics = in_state(topics, MirrorState::is_being_restored);
    let what = format!(
        "{} not been fully restored: {}",
        have(topics.len(), "topic"),
        names(&topics)
    );
    (!topics.is_empty()).then(|| {
        Finding::new(Warning, "restore-unfinished", what)
            .because("A partly restored topic is missing records, and rejects writes until the restore completes.")
            .step(
                "unless the restore is still running, repeat the klamm restore command, which resumes where it \
                 stopped",
            )
    })
}

/// Each cluster sees only its own half of a switch, so a fence is a notice: it also stays after one that has ended.
pub(super) fn judge_switches(topics: &BTreeMap<String, Settings>) -> Vec<Finding> {
    let promoting = in_state(topics, |state| {
        state.role == MirrorRole::Promoting && !state.is_being_restored()
    });
    let unfinished = (!promoting.is_empty()).then(|| {
        let what = format!(
            "{} not been made writable: {}",
            have(promoting.len(), "topic"),
            names(&promoting)
        );
        Finding::new(Warning, "switch-unfinished", what)
            .because("A switchover to this cluster has started, and neither cluster accepts writes to these topics.")
            .step("unless it is still running, repeat the klamm migrate finish or klamm mirror promote command")
    });

    let fenced = in_state(topics, |state| state.role == MirrorRole::Fenced);
    let left = (!fenced.is_empty()).then(|| {
        let what = format!("{} been fenced for a switchover: {}", have(fenced.len(), "topic"), names(&fenced));
        Finding::new(Notice, "topic-fenced", what)
            .because("These topics reject writes in this cluster, which is expected if the other cluster has taken \
                over.")
            .step("if the switchover failed, repeat it, or undo it with klamm migrate cancel or klamm mirror promote \
                --cancel")
    });
    unfinished.into_iter().chain(left).collect()
}

pub(super) fn judge_maintenance(brokers: &BTreeMap<String, Settings>) -> Vec<Finding> {
    let resting = brokers
        .values()
        .next()
        .map(|settings| modes::among(settings, MAINTENANCE))
        .unwrap_or_default();
    let finding = |id: i32| {
        Finding::new(
            Notice,
            "broker-maintenance",
            format!("Broker {id} is in maintenance"),
        )
        .because("Other brokers lead its partitions, and load balancing is paused.")
        .step("when the maintenance is finished:")
        .run(format!("klamm broker maintenance {id} --end"))
    };
    resting.into_keys().map(finding).collect()
}

pub(super) fn judge_drains(
    picture: &Picture,
    brokers: &BTreeMap<String, Settings>,
) -> Vec<Finding> {
    // The list of draining brokers is a setting of the whole cluster, so any broker shows it.
    let drains = brokers
        .values()
        .next()
        .map(|settings| modes::among(settings, DRAINING))
        .unwrap_or_default();

    let finding = |id: i32| {
        let held = picture
            .partitions()
            .filter(|(_, partition)| partition.replicas.contains(&id))
            .count();
        let is_moving = picture
            .expectations
            .moves
            .values()
            .any(|moving| moving.removing.contains(&id));
        let go_on = format!("klamm broker decommission {id} --execute");
        let cancel = format!("klamm broker decommission {id} --cancel");

        if !picture
            .cluster
            .brokers
            .iter()
            .any(|node| node.broker.id == id)
        {
            return Finding::new(
                Warning,
                "broker-draining",
                format!("Broker {id} is no longer registered, but is still marked as draining"),
            )
            .because("A new broker with the same id would get no replicas.")
            .run(cancel);
        }

        // A drain that moves nothing may have been interrupted, so it is a warning.
        let what = format!("Broker {id} is being decommissioned, and still holds replicas: {held}");
        Finding::new(
            if is_moving { Notice } else { Warning },
            "broker-draining",
            what,
        )
        .because("The balancer assigns it no replicas while it is being decommissioned.")
        .step("if the command is no longer running, repeat it; it reports when you can stop the broker:")
        .run(go_on)
        .step("or, to keep the broker:")
        .run(cancel)
    };
    drains.into_keys().map(finding).collect()
}

/// Reports the moves to each broker that does not serve, or whose throttle needs more than `MOVE_SECONDS_MAX` for them.
pub(super) fn judge_moves(
    picture: &Picture,
    directories: &BTreeMap<i32, Vec<LogDir>>,
    topics: &BTreeMap<String, Settings>,
    brokers: &BTreeMap<String, Settings>,
) -> Vec<Finding> {
    let size = |broker: i32, name: &TopicPartition| {
        let mut replicas = directories
            .get(&broker)
            .into_iter()
            .flatten()
            .flat_map(|directory| &directory.replicas);
        replicas
            .find(|replica| replica.partition == *name)
            .map_or(0, |replica| replica.size_bytes.max(0) as u64)
    };

    let mut by_target = BTreeMap::<i32, Vec<&TopicPartition>>::new();
    for (name, moving) in &picture.expectations.moves {
        for target in &moving.adding {
            by_target.entry(*target).or_default().push(name);
        }
    }

    let stalled = |(target, mut partitions): (i32, Vec<&TopicPartition>)| {
        let why = if serving(picture).contains(&target) {
            // A serving broker without a throttle gives no finding.
            let rate: u64 = brokers
                .get(&target.to_string())?
                .get("follower.replication.throttled.rate")?
                .parse()
                .ok()?;
            partitions.retain(|name| is_throttled(topics, name, target));
            // The bytes that the target has yet to copy, measured against the largest replica.
            let lacking = |name: &&TopicPartition| {
                let whole = picture.expectations.moves[*name]
                    .replicas
                    .iter()
                    .map(|id| size(*id, name))
                    .max();
                whole.unwrap_or(0) - size(target, name).min(whole.unwrap_or(0))
            };
            let seconds = partitions.iter().map(lacking).sum::<u64>() / rate.max(1);
            if seconds <= MOVE_SECONDS_MAX {
                return None;
            }

            let needed =
                shown_duration(i64::try_from(seconds.saturating_mul(1000)).unwrap_or(i64::MAX));
            format!("At the throttled rate of {rate} bytes per second, copying will take {needed}.")
        } else {
            format!("Broker {target} is unavailable, so it cannot copy any data.")
        };

        let what = format!(
            "The reassignment of {} to broker {target} is stalled",
            names(&partitions)
        );
        let chosen: String = partitions
            .iter()
            .map(|name| format!(" {}:{}", topic_option(&name.topic), name.partition))
            .collect();
        let finding = Finding::new(Warning, "move-stalled", what).because(why);
        Some(
            finding
                .run("klamm partition reassign --status")
                .step("cancel the reassignments, and restart them with a higher throttle or another broker:")
                .run(format!("klamm partition reassign --cancel{chosen}")),
        )
    };
    by_target.into_iter().filter_map(stalled).collect()
}

fn is_throttled(topics: &BTreeMap<String, Settings>, name: &TopicPartition, follower: i32) -> bool {
    let list = topics
        .get(&*name.topic)
        .and_then(|settings| settings.get("follower.replication.throttled.replicas"));
    let entry = format!("{}:{follower}", name.partition);
    list.is_some_and(|list| {
        list.split(',')
            .map(str::trim)
            .any(|listed| listed == "*" || listed == entry)
    })
}
