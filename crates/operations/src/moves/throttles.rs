//! The throttles of moves: a rate on each broker, and on each topic the replicas that the rate is for.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Admin, AlterConfig, ConfigChange, ConfigEntry, ConfigResource, ResourceType};

use super::{Moves, brokers, topics};
use crate::Error;
use crate::error::all;

const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const THROTTLED: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// Limits what the moves may take of the network, in bytes per second.
pub(super) async fn set(admin: &Admin, moves: &Moves, rate: u64) -> Result<(), Error> {
    let rates = |broker| {
        (
            ConfigResource::broker(Some(broker)),
            RATES.map(|name| setting(name, rate.to_string())).into(),
        )
    };
    alter(
        admin,
        brokers(moves)
            .into_iter()
            .map(rates)
            .chain(lists(moves))
            .collect(),
    )
    .await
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
    let delete = |name: &str| AlterConfig {
        name: name.to_owned(),
        change: ConfigChange::Delete,
    };
    let (topics, brokers) = without(moves, others);

    let mut changes: Vec<(ConfigResource, Vec<AlterConfig>)> = Vec::new();
    changes.extend(
        topics
            .into_iter()
            .map(|topic| (ConfigResource::topic(topic), THROTTLED.map(delete).into())),
    );
    changes.extend(
        brokers
            .into_iter()
            .map(|id| (ConfigResource::broker(Some(id)), RATES.map(delete).into())),
    );
    alter(admin, changes).await
}

async fn alter(
    admin: &Admin,
    changes: Vec<(ConfigResource, Vec<AlterConfig>)>,
) -> Result<(), Error> {
    if changes.is_empty() {
        return Ok(());
    }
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
