//! Moves replicas between brokers: sets the throttles, gives the order, waits, and takes the throttles off.
//!
//! The state of a move is in the cluster alone, so a caller that was interrupted can plan again and go on.

pub mod decommission;
pub mod directories;
mod throttles;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use futures_util::future::BoxFuture;
use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, Outcomes, Reassignment, TopicPartition};

pub use self::throttles::{remove_throttles, set_directory_throttle, set_throttle};
use crate::placement::Assignment;
use crate::shown::{self, Replicas};

/// Partitions in one request; the controller refuses much larger ones.
const BATCH: usize = 1_000;
/// The time between two looks at a move's progress.
const LOOK: Duration = Duration::from_millis(500);
/// Looks between two counts of bytes, which make brokers walk all they hold.
const LOOKS_PER_COUNT: u32 = 4;

/// A partition's replicas before and after.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Move {
    /// The present replicas.
    pub before: Vec<i32>,
    /// The planned replicas, the preferred leader first.
    pub after: Vec<i32>,
}

impl Move {
    /// Returns the brokers that have to copy the partition.
    pub fn adding(&self) -> impl Iterator<Item = i32> {
        self.after
            .iter()
            .copied()
            .filter(|id| !self.before.contains(id))
    }
}

/// Moves by partition.
pub type Moves = BTreeMap<TopicPartition, Move>;

/// Reassignments under way, by partition.
pub type UnderWay = BTreeMap<TopicPartition, Reassignment>;

/// Receives a move's progress twice a second. Without a watcher, the copied bytes are not counted.
pub type Watcher<'a> = Option<Box<dyn FnMut(Progress) + Send + 'a>>;

/// The progress of a move. It displays as `3 of 5 partitions moved, 1.5 of 3.0 MB copied`.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    noun: &'static str,
    total: usize,
    open: usize,
    /// Bytes that the new replicas have, and that they will have.
    copied: Option<(u64, u64)>,
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of {} {} moved",
            self.total.saturating_sub(self.open),
            self.total,
            self.noun
        )?;
        match self.copied {
            Some((copied, all)) if all > 0 => {
                write!(
                    f,
                    ", {:.1} of {:.1} MB copied",
                    copied as f64 / 1e6,
                    all as f64 / 1e6
                )
            }
            _ => Ok(()),
        }
    }
}

/// Returns the moves of the partitions whose replicas differ.
pub fn between(current: &Assignment, planned: &Assignment) -> Moves {
    let mut moves = Moves::new();
    for (partition, after) in planned {
        if let Some(before) = current.get(partition).filter(|before| *before != after) {
            moves.insert(
                partition.clone(),
                Move {
                    before: before.clone(),
                    after: after.clone(),
                },
            );
        }
    }
    moves
}

/// Returns the replicas that the partitions will have when the reassignments under way are done.
pub fn settled(mut current: Assignment, under_way: &UnderWay) -> Assignment {
    for (partition, reassignment) in under_way {
        if let Some(replicas) = current.get_mut(partition) {
            *replicas = reassignment.target();
        }
    }
    current
}

/// Returns the moves under way, together with one for each planned partition. A partition that is
/// moving already is still copied from the replicas that it had at first.
pub fn including(under_way: &UnderWay, current: &Assignment, planned: &Assignment) -> Moves {
    let mut moves = as_moves(under_way);
    for (partition, after) in planned {
        let begun = moves.get(partition).map(|begun| &begun.before);
        if let Some(before) = begun.or(current.get(partition)).cloned() {
            let after = after.clone();
            moves.insert(partition.clone(), Move { before, after });
        }
    }
    moves
}

/// Begins the moves without a throttle, and does not wait for them.
#[inline(never)]
pub fn begin<'a>(admin: &'a Admin, moves: &'a Moves) -> Operation<'a, ()> {
    let targets = moves
        .iter()
        .map(|(partition, planned)| (partition.clone(), planned.after.clone()));
    let outcomes = assign(admin, targets.collect());
    Box::pin(async move { all(outcomes.await?, ToString::to_string).map(drop) })
}

/// Gives partitions these replicas, and returns the outcome of each. It does not wait for the moves.
#[inline(never)]
pub fn assign(admin: &Admin, planned: Assignment) -> Operation<'_, Outcomes<TopicPartition, ()>> {
    let targets = planned
        .into_iter()
        .map(|(partition, replicas)| (partition, Some(replicas)));
    Box::pin(alter_in_batches(admin, targets.collect()))
}

/// A target of `None` cancels the partition's reassignment.
async fn alter_in_batches(
    admin: &Admin,
    targets: Vec<(TopicPartition, Option<Vec<i32>>)>,
) -> Result<Outcomes<TopicPartition, ()>, Error> {
    let mut outcomes = Outcomes::new();
    for batch in targets.chunks(BATCH) {
        let batch: BTreeMap<_, _> = batch.iter().cloned().collect();
        outcomes.extend(admin.alter_partition_reassignments(&batch).await?);
    }
    Ok(outcomes)
}

/// Begins the moves and waits until they are done, or until `stop` is. `throttle` is in bytes per second.
///
/// The throttle is off afterwards, however the wait ends. Dropping the future leaves it on, so use `stop`.
#[inline(never)]
pub fn carry_out<'a>(
    admin: &'a Admin,
    moves: &'a Moves,
    throttle: Option<u64>,
    watcher: Watcher<'a>,
    stop: BoxFuture<'a, ()>,
) -> Operation<'a, ()> {
    Box::pin(async move {
        let moved = async {
            if let Some(rate) = throttle {
                set_throttle(admin, moves, rate).await?;
            }
            begin(admin, moves).await?;
            wait(admin, moves, throttle.is_some(), watcher).await?;
            check_arrived(admin, moves).await
        };
        let ended = tokio::select! {
            biased;
            moved = moved => moved,
            () = stop => Err(Error::Stopped { was_throttled: throttle.is_some() }),
        };

        if throttle.is_some() {
            throttles::clear(admin, moves, &Moves::new()).await?;
        }
        ended
    })
}

/// Takes back reassignments, and returns the outcome of each. Call [`clear_throttles`] afterwards.
#[inline(never)]
pub fn cancel<'a>(
    admin: &'a Admin,
    under_way: &UnderWay,
) -> Operation<'a, Outcomes<TopicPartition, ()>> {
    let targets = under_way.keys().map(|partition| (partition.clone(), None));
    Box::pin(alter_in_batches(admin, targets.collect()))
}

/// Takes off the throttles of reassignments that have ended, since the program that set them may be gone. A
/// throttle that another move is still under stays.
#[inline(never)]
pub fn clear_throttles<'a>(admin: &'a Admin, ended: &'a UnderWay) -> Operation<'a, ()> {
    Box::pin(async move {
        let rest = as_moves(&admin.list_partition_reassignments(None).await?);
        let rest = throttles::throttled(admin, rest).await?;
        throttles::clear(admin, &as_moves(ended), &rest).await
    })
}

/// The progress of one partition's move.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Standing {
    /// The partition.
    pub partition: TopicPartition,
    /// Its replicas before and after.
    pub replicas: Move,
    /// Bytes that the new replicas have.
    pub copied_bytes: u64,
    /// Bytes that they will have.
    pub bytes: u64,
}

/// Returns the moves under way.
#[inline(never)]
pub fn standing(admin: &Admin) -> Operation<'_, Vec<Standing>> {
    Box::pin(async move {
        Ok(measured(
            admin,
            &as_moves(&admin.list_partition_reassignments(None).await?),
        )
        .await)
    })
}

/// Returns reassignments as the moves that they were begun as.
fn as_moves(under_way: &UnderWay) -> Moves {
    let mut moves = Moves::new();
    for (partition, reassignment) in under_way {
        let before = reassignment
            .replicas
            .iter()
            .copied()
            .filter(|id| !reassignment.adding.contains(id));
        moves.insert(
            partition.clone(),
            Move {
                before: before.collect(),
                after: reassignment.target(),
            },
        );
    }
    moves
}

/// Waits until none of these partitions moves any more.
async fn wait(
    admin: &Admin,
    moves: &Moves,
    is_throttled: bool,
    mut watcher: Watcher<'_>,
) -> Result<(), Error> {
    let mut copied = None;
    for look in 0u32.. {
        let under_way = admin
            .list_partition_reassignments(/* partitions */ None)
            .await?;
        let open = under_way
            .keys()
            .filter(|partition| moves.contains_key(partition))
            .count();
        if open == 0 {
            break;
        }

        if look.is_multiple_of(LOOKS_PER_COUNT) && watcher.is_some() {
            copied = Some(copied_bytes(admin, moves).await);
        }
        if look.is_multiple_of(LOOKS_PER_COUNT) && is_throttled {
            // Programs that own a topic's settings, such as Strimzi's operator, remove its lists of throttled replicas.
            // They are set again for the partitions that still move.
            let mut moving = moves.clone();
            moving.retain(|partition, _| under_way.contains_key(partition));
            throttles::restore(admin, moving).await?;
        }

        if let Some(watcher) = &mut watcher {
            watcher(Progress {
                noun: "partitions",
                total: moves.len(),
                open,
                copied,
            });
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(())
}

/// Returns the bytes that the new replicas have, and those that they will have.
async fn copied_bytes(admin: &Admin, moves: &Moves) -> (u64, u64) {
    measured(admin, moves)
        .await
        .iter()
        .fold((0, 0), |(copied, all), standing| {
            (copied + standing.copied_bytes, all + standing.bytes)
        })
}

/// Returns the progress of each move, from the sizes of its replicas. The largest old replica counts as the whole
/// partition, and an unknown size as 0.
async fn measured(admin: &Admin, moves: &Moves) -> Vec<Standing> {
    let mut sizes: BTreeMap<(i32, TopicPartition), u64> = BTreeMap::new();
    for broker in brokers(moves) {
        // A broker that is down has copied nothing that could be counted.
        let Ok(directories) = admin.describe_log_dirs(broker).await else {
            continue;
        };
        for replica in directories
            .into_iter()
            .flat_map(|directory| directory.replicas)
        {
            sizes.insert(
                (broker, replica.partition),
                u64::try_from(replica.size_bytes).unwrap_or(0),
            );
        }
    }

    let size = |broker: i32, partition: &TopicPartition| {
        sizes
            .get(&(broker, partition.clone()))
            .copied()
            .unwrap_or(0)
    };
    let standing = |(partition, planned): (&TopicPartition, &Move)| {
        let whole = planned
            .before
            .iter()
            .map(|id| size(*id, partition))
            .max()
            .unwrap_or(0);
        Standing {
            partition: partition.clone(),
            replicas: planned.clone(),
            copied_bytes: planned
                .adding()
                .map(|id| size(id, partition).min(whole))
                .sum(),
            bytes: planned.adding().map(|_| whole).sum(),
        }
    };
    moves.iter().map(standing).collect()
}

/// Fails unless the partitions have their planned replicas. A move may also have ended because it
/// was cancelled.
async fn check_arrived(admin: &Admin, moves: &Moves) -> Result<(), Error> {
    /// A broker with stale metadata reports the same replicas as after a cancellation. Each attempt
    /// gives the brokers a few seconds to catch up.
    const ATTEMPTS: usize = 5;

    let mut astray = Vec::new();
    for _ in 0..ATTEMPTS {
        astray = misplaced_partitions(admin, moves).await?;
        if astray.is_empty() {
            return Ok(());
        }
    }
    Err(Error::MovedElsewhere(astray))
}

async fn misplaced_partitions(admin: &Admin, moves: &Moves) -> Result<Vec<TopicPartition>, Error> {
    let names: Vec<String> = topics(moves).into_iter().map(str::to_owned).collect();
    // A partition that was not to move is in place. The order of the replicas is not compared.
    let is_there = |topic: &str, index: i32, replicas: &[i32]| {
        moves
            .get(&TopicPartition::new(topic, index))
            .is_none_or(|planned| {
                planned.after.len() == replicas.len()
                    && planned.after.iter().all(|id| replicas.contains(id))
            })
    };
    let has_arrived =
        |topic: &str, all: &Replicas| all.iter().all(|(at, ids)| is_there(topic, *at, ids));
    // This waits briefly until every broker shows the new replicas, since any of them may answer the next request.
    shown::by_every_broker(admin, &names, &has_arrived).await;

    let outcomes = admin.describe_topics(names).await?;
    let mut astray = Vec::new();
    // A topic that was deleted meanwhile has no replicas in a wrong place.
    for topic in outcomes.into_iter().filter_map(|(_, topic)| topic.ok()) {
        for partition in &topic.partitions {
            if !is_there(&topic.name, partition.index, &partition.replicas) {
                astray.push(TopicPartition::new(&topic.name, partition.index));
            }
        }
    }
    Ok(astray)
}

fn topics(moves: &Moves) -> BTreeSet<&str> {
    let mut topics = BTreeSet::new();
    topics.extend(moves.keys().map(|partition| &*partition.topic));
    topics
}

fn brokers(moves: &Moves) -> BTreeSet<i32> {
    let mut brokers = BTreeSet::new();
    brokers.extend(
        moves
            .values()
            .flat_map(|planned| planned.before.iter().chain(&planned.after))
            .copied(),
    );
    brokers
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(super) fn assignment(partitions: &[(&str, i32, &[i32])]) -> Assignment {
        let entry = |(topic, index, replicas): &(&str, i32, &[i32])| {
            (TopicPartition::new(topic, *index), replicas.to_vec())
        };
        partitions.iter().map(entry).collect()
    }

    #[test]
    fn only_what_changes_is_moved() {
        let current = assignment(&[("a", 0, &[1, 2]), ("a", 1, &[2, 1]), ("b", 0, &[1])]);
        let planned = assignment(&[
            ("a", 0, &[1, 2]),
            ("a", 1, &[1, 2]),
            ("b", 0, &[3]),
            ("c", 0, &[1]),
        ]);
        let moves = between(&current, &planned);
        assert_eq!(
            moves.keys().map(ToString::to_string).collect::<Vec<_>>(),
            ["a-1", "b-0"]
        );
        let adding = |m: &Move| m.adding().collect::<Vec<_>>();
        assert_eq!(
            moves.values().map(adding).collect::<Vec<_>>(),
            [vec![], vec![3]]
        );
    }

    #[test]
    fn progress_is_said_in_partitions_and_bytes() {
        let progress = |total, open, copied| {
            Progress {
                noun: "partitions",
                total,
                open,
                copied,
            }
            .to_string()
        };
        assert_eq!(progress(5, 2, None), "3 of 5 partitions moved");
        assert_eq!(
            progress(5, 2, Some((1_500_000, 3_000_000))),
            "3 of 5 partitions moved, 1.5 of 3.0 MB copied"
        );
        assert_eq!(progress(1, 2, Some((0, 0))), "0 of 1 partitions moved");
    }
}
