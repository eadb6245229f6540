//! `--execute` and `--cancel`: start and end the moves of a plan, with their throttles.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_backlog::Error;
use klamm_client::{Admin, AdminError, Outcomes, TopicPartition};
use klamm_operations::moves;
use klamm_operations::moves::UnderWay;
use klamm_operations::placement::Assignment;

use super::stop::Stop;
use super::{PLAN, directories, plural, replicas};
use crate::commands::partition::reassign::plan::{self, Directories};
use crate::kafka_tools::cluster::serving_ids;
use crate::kafka_tools::exceptions::message;
use crate::kafka_tools::flags::Flags;
use crate::kafka_tools::{joined, print};
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::plan_file;

const DEFAULT_TIMEOUT_MS: u64 = 10_000;
const OTHERS_UNDER_WAY: &str = "Cannot execute because there is an existing partition assignment.  \
    Use --additional to override this and create a new partition assignment in addition to the existing one. \
    The --additional flag can also be used to change the throttle by resubmitting the current reassignment.";
const THROTTLE_STAYS: &str = "Warning: You must run --verify periodically, until the reassignment completes, \
    to ensure the throttle is removed.";

/// The reason for each partition that was refused.
type Reasons = BTreeMap<TopicPartition, String>;

pub(super) async fn execute(flags: &Flags, admin: &Admin) -> Result<(), Stop> {
    // `planned` has each partition's new replicas, and `targets` the log directories that the plan names, by broker.
    let (planned, targets) = plan_file::read(flags.required(PLAN)?, plan::parse)?;
    let network_rate = rate(flags, "throttle")?;
    let disk_rate = rate(flags, "replica-alter-log-dirs-throttle")?;
    let timeout = timeout(flags)?;

    let under_way = admin
        .list_partition_reassignments(/* partitions */ None)
        .await?;
    if !under_way.is_empty() && !flags.has("additional") {
        return Err(Stop::Refused(OTHERS_UNDER_WAY.to_owned()));
    }
    let current = current_of(admin, &planned).await?;
    print([
        "Current partition replica assignment\n",
        &replicas::rollback(admin, &current).await?,
        "\nSave this to use as the --reassignment-json-file option during rollback",
    ])?;

    // The throttles come first, so that no move begins at full speed.
    if network_rate.is_some() || disk_rate.is_some() {
        print([THROTTLE_STAYS])?;
    }
    if let Some(rate) = network_rate {
        // The throttle also covers the moves that are under way already.
        moves::set_throttle(
            admin,
            &moves::including(&under_way, &current, &planned),
            rate,
        )
        .await?;
        print([format!(
            "The inter-broker throttle limit was set to {rate} B/s"
        )])?;
    }
    if let Some(rate) = disk_rate {
        let brokers: Vec<i32> = targets.keys().copied().collect();
        moves::set_directory_throttle(admin, &brokers, rate).await?;
        print([format!(
            "The replica-alter-dir throttle limit was set to {rate} B/s"
        )])?;
    }

    let refused = if flags.has("disallow-replication-factor-change") {
        // A moving partition has both its old and its new replicas, so the plan is compared with the result of that
        // move.
        changed_factors(&moves::settled(current, &under_way), &planned)
    } else {
        Reasons::new()
    };
    begin(admin, planned, refused).await?;
    directories::start(admin, targets, timeout).await
}

/// Returns a throttle in bytes per second. A negative one means none.
fn rate(flags: &Flags, option: &str) -> Result<Option<u64>, Failure> {
    let given: Option<i64> = flags.number(option)?;
    Ok(given.and_then(|rate| u64::try_from(rate).ok()))
}

fn timeout(flags: &Flags) -> Result<Duration, Failure> {
    Ok(Duration::from_millis(
        flags.number("timeout")?.unwrap_or(DEFAULT_TIMEOUT_MS),
    ))
}

/// Returns the present replicas of the planned partitions. Fails if the plan names a partition
/// that does not exist, or a broker that does not serve.
async fn current_of(admin: &Admin, planned: &Assignment) -> Result<Assignment, Failure> {
    let brokers = serving_ids(admin).await?;
    if let Some(id) = planned.values().flatten().find(|id| !brokers.contains(id)) {
        return Err(Failure::new(format!("Unknown broker id {id}")));
    }

    let mut current = replicas::current(admin, replicas::topics_of(planned)).await?;
    current.retain(|partition, _| planned.contains_key(partition));
    match planned
        .keys()
        .find(|partition| !current.contains_key(partition))
    {
        Some(partition) => Err(Failure::new(format!(
            "Unable to find partition: {partition}"
        ))),
        None => Ok(current),
    }
}

fn changed_factors(settled: &Assignment, planned: &Assignment) -> Reasons {
    let mut reasons = Reasons::new();
    for (partition, replicas) in settled {
        let before = replicas.len();
        let after = planned[partition].len();
        if before != after {
            reasons.insert(
                partition.clone(),
                format!("The replication factor is changed from {before} to {after}"),
            );
        }
    }
    reasons
}

/// Begins the moves of the partitions that are not refused, and fails if any is.
async fn begin(admin: &Admin, mut planned: Assignment, mut refused: Reasons) -> Result<(), Stop> {
    planned.retain(|partition, _| !refused.contains_key(partition));
    let names: Vec<_> = planned.keys().cloned().collect();
    match moves::assign(admin, planned).await {
        Err(Error::Admin(AdminError::Refused { refusal, .. })) => {
            refused.extend(names.iter().map(|name| (name.clone(), message(&refusal))));
        }
        outcomes => refused.extend(reasons(outcomes?)),
    }
    if !refused.is_empty() {
        return Err(refusal("Error reassigning partition(s):", &refused));
    }

    Ok(print([format!(
        "Successfully started partition reassignment{} for {}",
        plural(names.len()),
        joined(&names)
    )])?)
}

pub(super) async fn cancel(flags: &Flags, admin: &Admin) -> Result<(), Stop> {
    let (planned, targets) = plan_file::read(flags.required(PLAN)?, plan::parse_even_if_empty)?;
    let timeout = timeout(flags)?;

    let mut under_way = admin.list_partition_reassignments(None).await?;
    under_way.retain(|partition, _| planned.contains_key(partition));
    cancel_reassignments(admin, &under_way).await?;

    // A move between directories ends when the replica is sent to the one that it is in.
    let mut back = Directories::new();
    for replica in directories::find(admin, &targets).await? {
        if let (Some(current), Some(_)) = (replica.current, replica.future) {
            back.entry(replica.broker)
                .or_default()
                .insert(replica.partition, current);
        }
    }
    if back.is_empty() {
        // Kafka's tool does not end this line.
        let mut output = Output::stdout();
        output.bytes(b"None of the specified partition moves are active.")?;
        output.flush()?;
    }
    directories::start(admin, back, timeout).await?;

    Ok(clear_throttles(flags, admin, &planned, &under_way).await?)
}

async fn cancel_reassignments(admin: &Admin, under_way: &UnderWay) -> Result<(), Stop> {
    if under_way.is_empty() {
        return Ok(print([
            "None of the specified partition reassignments are active.",
        ])?);
    }

    let refused = reasons(moves::cancel(admin, under_way).await?);
    if !refused.is_empty() {
        let head = format!(
            "Error cancelling partition reassignment{} for:",
            plural(refused.len())
        );
        return Err(refusal(&head, &refused));
    }

    let names: Vec<_> = under_way.keys().collect();
    Ok(print([format!(
        "Successfully cancelled partition reassignment{} for: {}",
        plural(names.len()),
        joined(&names)
    )])?)
}

/// Takes the throttles off the plan's topics, unless they are to be preserved. A plan does not say
/// where the replicas came from, so all brokers lose their rates.
pub(super) async fn clear_throttles(
    flags: &Flags,
    admin: &Admin,
    planned: &Assignment,
    cancelled: &UnderWay,
) -> Result<(), Failure> {
    if flags.has("preserve-throttles") {
        return Ok(());
    }

    // Controllers list only each other, but take a change for any broker.
    let mut unlisted = BTreeSet::<i32>::new();
    if flags.controllers().is_some() {
        unlisted.extend(planned.values().flatten());
        unlisted.extend(cancelled.values().flat_map(|moving| &moving.replicas));
    }
    clear_rates(admin, unlisted).await?;
    clear_lists(admin, planned).await
}

/// Removes the rates of these brokers, and of all nodes that the cluster lists.
async fn clear_rates(admin: &Admin, mut brokers: BTreeSet<i32>) -> Result<(), Failure> {
    for node in admin.describe_cluster(true).await?.brokers {
        let id = node.broker.id;
        if node.is_fenced {
            note(&format!(
                "broker {id} is down, so its throttle cannot be removed; repeat this command when it is back"
            ));
        } else {
            brokers.insert(id);
        }
    }

    print([format!(
        "Clearing broker-level throttles on broker{} {}",
        plural(brokers.len()),
        joined(&Vec::from_iter(&brokers))
    )])?;
    Ok(moves::remove_throttles(admin, &BTreeSet::new(), &brokers).await?)
}

/// Removes the lists of throttled replicas from the plan's topics.
async fn clear_lists(admin: &Admin, planned: &Assignment) -> Result<(), Failure> {
    let topics = replicas::topics_of(planned);
    print([format!(
        "Clearing topic-level throttles on topic{} {}",
        plural(topics.len()),
        joined(&Vec::from_iter(&topics))
    )])?;
    Ok(moves::remove_throttles(admin, &topics, &BTreeSet::new()).await?)
}

fn reasons(outcomes: Outcomes<TopicPartition, ()>) -> Reasons {
    outcomes
        .into_iter()
        .filter_map(|(partition, outcome)| Some((partition, message(&outcome.err()?))))
        .collect()
}

fn refusal(head: &str, reasons: &Reasons) -> Stop {
    let mut lines = vec![head.to_owned()];
    lines.extend(
        reasons
            .iter()
            .map(|(partition, reason)| format!("{partition}: {reason}")),
    );
    Stop::Refused(lines.join("\n"))
}
