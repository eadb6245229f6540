//! `--list` and `--verify`: how the moves stand.

use klamm_client::{Admin, TopicPartition};
use klamm_operations::moves::UnderWay;
use klamm_operations::placement::Assignment;
use klamm_operations::shown::{self, Replicas};

use super::change::clear_throttles;
use super::directories::{self, Replica};
use super::{PLAN, replicas};
use crate::commands::partition::reassign::plan;
use crate::kafka_tools::flags::Flags;
use crate::kafka_tools::{joined, print};
use crate::terminal::failure::Failure;
use crate::terminal::plan_file;

pub(super) async fn list(admin: &Admin) -> Result<(), Failure> {
    let under_way = admin.list_partition_reassignments(None).await?;
    if under_way.is_empty() {
        return print(["No partition reassignments found."]);
    }

    let part = |name: &str, ids: &[i32]| match ids {
        [] => String::new(),
        _ => format!(" {name}: {}.", joined(ids)),
    };
    print(["Current partition reassignments:"])?;
    print(under_way.iter().map(|(partition, reassignment)| {
        let replicas = part("replicas", &reassignment.replicas);
        let adding = part("adding", &reassignment.adding);
        let removing = part("removing", &reassignment.removing);
        format!("{partition}:{replicas}{adding}{removing}")
    }))
}

pub(super) async fn verify(flags: &Flags, admin: &Admin) -> Result<(), Failure> {
    // `planned` has each partition's new replicas, and `targets` the log directories that the plan names, by broker.
    let (planned, targets) = plan_file::read(flags.required(PLAN)?, plan::parse_even_if_empty)?;
    let under_way = admin
        .list_partition_reassignments(/* partitions */ None)
        .await?;
    let current = current_once_shown(admin, &planned, &under_way).await?;

    print(["Status of partition reassignment:"])?;
    print(planned.iter().map(|(partition, target)| {
        let replicas = current.get(partition).map_or(&[][..], Vec::as_slice);
        if under_way.contains_key(partition) {
            format!("Reassignment of partition {partition} is still in progress.")
        } else if replicas == target.as_slice() {
            format!("Reassignment of partition {partition} is completed.")
        } else {
            format!(
                "There is no active reassignment of partition {partition}, but replica set is {} rather than {}.",
                joined(replicas),
                joined(target)
            )
        }
    }))?;

    // A plan without directories gets an empty line here.
    let placed = directories::find(admin, &targets).await?;
    let lines: Vec<_> = placed.iter().map(Replica::status).collect();
    print([lines.join("\n")])?;

    // The brokers' rates also hold for the moves of other plans, so they stay until no reassignment at all is under
    // way.
    if under_way.is_empty() && placed.iter().all(Replica::is_at_rest) {
        let cancelled = UnderWay::new();
        clear_throttles(flags, admin, &planned, &cancelled).await?;
    }
    Ok(())
}

/// Returns the present replicas. Brokers learn of a move's end after the controller, and a move
/// would look cancelled in between.
async fn current_once_shown(
    admin: &Admin,
    planned: &Assignment,
    under_way: &UnderWay,
) -> Result<Assignment, Failure> {
    let topics = replicas::topics_of(planned);
    let is_expected = |partition: &TopicPartition, replicas: &Vec<i32>| {
        under_way.contains_key(partition)
            || planned
                .get(partition)
                .is_none_or(|target| target == replicas)
    };
    let current = replicas::current(admin, topics.clone()).await?;
    if current
        .iter()
        .all(|(partition, replicas)| is_expected(partition, replicas))
    {
        return Ok(current);
    }

    let names: Vec<String> = topics.iter().copied().map(str::to_owned).collect();
    let has_change = |topic: &str, shown: &Replicas| {
        shown
            .iter()
            .all(|(index, replicas)| is_expected(&TopicPartition::new(topic, *index), replicas))
    };
    shown::by_every_broker(admin, &names, &has_change).await;
    replicas::current(admin, topics).await
}
