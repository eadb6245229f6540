//! The throttles of moves: a rate on each broker, and on each topic the replicas that the rate is for.

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::error::all;
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, AlterConfig, ConfigChange, ConfigEntry, ConfigResource, ResourceType};

use super::{Moves, brokers, topics};

const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const DIRECTORY_RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const THROTTLED: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

type Changes = Vec<(ConfigResource, Vec<AlterConfig>)>;

/// Limits what the moves may take of the network, in bytes per second. The throttle stays until
/// [`remove_throttles`] takes it off.
#[inline(never)]
pub fn set_throttle<'a>(admin: &'a Admin, moves: &Moves, rate: u64) -> Operation<'a, ()> {
    let mut changes: Changes = lists(moves).collect();
    for broker in brokers(moves) {
        let rates = RATES.map(|name| setting(name, rate.to_string()));
        changes.push((ConfigResource::broker(Some(broker)), rates.into()));
    }
    Box::pin(alter(admin, changes))
}

/// Limits how fast these brokers copy between their log directories, in bytes per second.
#[inline(never)]
pub fn set_directory_throttle<'a>(
    admin: &'a Admin,
    brokers: &[i32],
    rate: u64,
) -> Operation<'a, ()> {
    let change = |broker: &i32| {
        let rate = setting(DIRECTORY_RATE, rate.to_string());
        (ConfigResource::broker(Some(*broker)), vec![rate])
    };
    Box::pin(alter(admin, brokers.iter().map(change).collect()))
}

/// Takes both kinds of throttle off these topics and brokers, even if a move is still under them.
/// The brokers must be serving, unless `admin` asks controllers.
#[inline(never)]
pub fn remove_throttles<'a>(
    admin: &'a Admin,
    topics: &BTreeSet<&str>,
    brokers: &BTreeSet<i32>,
) -> Operation<'a, ()> {
    let rates = [RATES[0], RATES[1], DIRECTORY_RATE];
    Box::pin(alter_all(admin, removals(topics, brokers, &rates)))
}

/// Sets the lists of throttled replicas again on the topics that have lost them. Strimzi's topic operator and other
/// programs that own a topic's settings remove them. The rates are left alone, so a user can still change those.
pub(super) async fn restore(admin: &Admin, mut moves: Moves) -> Result<(), Error> {
    let kept = throttled(admin, moves.clone()).await?;
    moves.retain(|partition, _| !kept.contains_key(partition));
    alter(admin, lists(&moves).collect()).await
}

/// Returns the changes that name the throttled replicas of each topic.
fn lists(moves: &Moves) -> impl Iterator<Item = (ConfigResource, Vec<AlterConfig>)> {
    throttled_replicas(moves)
        .into_iter()
        .map(|(topic, (leaders, followers))| {
            (
                ConfigResource::topic(topic),
                vec![
                    setting(THROTTLED[0], leaders),
                    setting(THROTTLED[1], followers),
                ],
            )
        })
}

fn setting(name: &str, value: String) -> AlterConfig {
    AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Set(value),
    }
}

/// Takes away the throttles of `moves`, except on the topics and brokers that `others` have a part in.
pub(super) async fn clear(admin: &Admin, moves: &Moves, others: &Moves) -> Result<(), Error> {
    let (topics, brokers) = without(moves, others);
    alter(admin, removals(&topics, &brokers, &RATES)).await
}

/// Returns the changes that delete the topics' lists of throttled replicas, and these rates of the brokers.
fn removals(topics: &BTreeSet<&str>, brokers: &BTreeSet<i32>, rates: &[&str]) -> Changes {
    let delete = |name: &str| AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Delete,
    };

    let mut changes = Changes::new();
    for &topic in topics {
        changes.push((ConfigResource::topic(topic), THROTTLED.map(delete).into()));
    }
    for &broker in brokers {
        let deletions = rates.iter().copied().map(delete).collect();
        changes.push((ConfigResource::broker(Some(broker)), deletions));
    }
    changes
}

async fn alter(admin: &Admin, mut changes: Changes) -> Result<(), Error> {
    if changes.is_empty() {
        return Ok(());
    }

    // Only a broker itself takes a change of its settings. One that is down is left out, or no
    // throttled move could replace it.
    let serving = admin.describe_cluster(false).await?.brokers;
    changes.retain(|(resource, _)| {
        let mut ids = serving.iter().map(|node| node.broker.id.to_string());
        resource.kind == ResourceType::Topic || ids.any(|id| id == resource.name)
    });
    alter_all(admin, changes).await
}

async fn alter_all(admin: &Admin, changes: Changes) -> Result<(), Error> {
    let name = |resource: &ConfigResource| match resource.kind {
        ResourceType::Topic => format!("topic {}", resource.name),
        _ => format!("broker {}", resource.name),
    };
    all(admin.alter_configs(&changes, false).await?, name).map(drop)
}

/// Returns those of the moves that are under a throttle.
pub(super) async fn throttled(admin: &Admin, mut moves: Moves) -> Result<Moves, Error> {
    let resources: Vec<_> = topics(&moves)
        .into_iter()
        .map(ConfigResource::topic)
        .collect();
    if resources.is_empty() {
        return Ok(moves);
    }

    let described = admin.describe_configs(&resources, false).await?.into_iter();
    let is_set = |entry: &ConfigEntry| {
        THROTTLED.contains(&&*entry.name)
            && entry.value.as_ref().is_some_and(|value| !value.is_empty())
    };
    let found = described.filter(|(_, entries)| {
        entries
            .as_ref()
            .is_ok_and(|entries| entries.iter().any(is_set))
    });
    let mut throttled = BTreeSet::new();
    throttled.extend(found.map(|(topic, _)| topic.name));
    moves.retain(|partition, _| throttled.contains(&*partition.topic));
    Ok(moves)
}

/// Returns the topics and brokers of some moves that others have no part in.
fn without<'m>(moves: &'m Moves, others: &Moves) -> (BTreeSet<&'m str>, BTreeSet<i32>) {
    let mut own_topics = topics(moves);
    let mut own_brokers = brokers(moves);
    let other_topics = topics(others);
    let other_brokers = brokers(others);
    own_topics.retain(|topic| !other_topics.contains(*topic));
    own_brokers.retain(|id| !other_brokers.contains(id));
    (own_topics, own_brokers)
}

/// Returns two lists of partition:broker for each topic: the replicas that are copied, and their copies.
fn throttled_replicas(moves: &Moves) -> BTreeMap<&str, (String, String)> {
    let mut lists: BTreeMap<&str, (String, String)> = BTreeMap::new();
    for (name, planned) in moves {
        let add = |list: &mut String, id: i32| {
            let separator = if list.is_empty() { "" } else { "," };
            list.push_str(&format!("{separator}{}:{id}", name.partition));
        };
        let (leaders, followers) = lists.entry(&*name.topic).or_default();
        for id in &planned.before {
            add(leaders, *id);
        }
        for id in planned.adding() {
            add(followers, id);
        }
    }
    lists
}

#[cfg(test)]
mod tests {
    use klamm_client::{Reassignment, TopicPartition};

    use super::*;
    use crate::moves::tests::assignment;
    use crate::moves::{Move, as_moves, between};

    #[test]
    fn throttles_name_who_is_copied_from_and_who_copies() {
        let current = assignment(&[("a", 0, &[1, 2]), ("a", 1, &[2, 1])]);
        let planned = assignment(&[("a", 0, &[1, 3]), ("a", 1, &[3, 4])]);
        let moves = between(&current, &planned);
        let expected = ("0:1,0:2,1:2,1:1".to_owned(), "0:3,1:3,1:4".to_owned());
        assert_eq!(
            throttled_replicas(&moves),
            BTreeMap::from([("a", expected)])
        );
        assert_eq!(brokers(&moves), BTreeSet::from([1, 2, 3, 4]));
    }

    #[test]
    fn throttles_of_moves_that_go_on_stay() {
        let reassignment = |replicas: &[i32], adding: &[i32], removing: &[i32]| Reassignment {
            replicas: replicas.to_vec(),
            adding: adding.to_vec(),
            removing: removing.to_vec(),
        };
        let cancelled = as_moves(&BTreeMap::from([
            (
                TopicPartition::new("a", 0),
                reassignment(&[3, 1, 2], &[3], &[2]),
            ),
            (
                TopicPartition::new("b", 0),
                reassignment(&[4, 1], &[4], &[1]),
            ),
        ]));
        let first = Move {
            before: vec![1, 2],
            after: vec![3, 1],
        };
        assert_eq!(cancelled.get(&TopicPartition::new("a", 0)), Some(&first));
        let rest = as_moves(&BTreeMap::from([(
            TopicPartition::new("b", 1),
            reassignment(&[4, 2], &[4], &[2]),
        )]));
        assert_eq!(
            without(&cancelled, &rest),
            (BTreeSet::from(["a"]), BTreeSet::from([1, 3]))
        );
    }
}
