//! Takes a broker out of its cluster: plans the moves that empty it, and unregisters it once it has stopped.

use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, ClusterDescription, TopicPartition};

use super::{LOOK, Moves, UnderWay, between, settled};
use crate::placement::{Assignment, Place, Places, load_of, place};

/// Returns the moves after which the broker holds nothing, those under way included.
///
/// Topics that are created during the moves may land on the broker, so ask again until there are none.
#[inline(never)]
pub fn remaining(admin: &Admin, broker: i32) -> Operation<'_, Moves> {
    Box::pin(async move {
        let cluster = admin.describe_cluster(true).await?;
        let topics = admin.list_topics(true).await?;
        let under_way = admin.list_partition_reassignments(None).await?;

        let mut current = Assignment::new();
        for topic in &topics {
            let partitions = topic.partitions.iter();
            current.extend(partitions.map(|partition| {
                (
                    TopicPartition::new(&topic.name, partition.index),
                    partition.replicas.clone(),
                )
            }));
        }
        plan(broker, &cluster, current, &under_way)
    })
}

/// Plans the moves away from a broker. Another broker that is down keeps its replicas, and gets no more.
pub fn plan(
    broker: i32,
    cluster: &ClusterDescription,
    mut current: Assignment,
    under_way: &UnderWay,
) -> Result<Moves, Error> {
    let mut places = Places::new();
    for node in &cluster.brokers {
        places.insert(
            node.broker.id,
            Place::new(node.broker.rack.clone(), !node.is_fenced),
        );
    }
    places.remove(&broker).ok_or(Error::NoSuchBroker(broker))?;

    let mut targets = settled(current.clone(), under_way);
    let load = load_of(&targets);
    current.retain(|_, replicas| replicas.contains(&broker));
    targets.retain(|name, _| current.contains_key(name));
    Ok(between(&current, &place(&targets, &places, load, None)?))
}

/// Whether the broker is registered and not fenced.
#[inline(never)]
pub fn is_serving(admin: &Admin, broker: i32) -> Operation<'_, bool> {
    Box::pin(async move {
        let cluster = admin.describe_cluster(true).await?;
        Ok(cluster
            .brokers
            .iter()
            .any(|node| node.broker.id == broker && !node.is_fenced))
    })
}

/// Waits until the broker has stopped, and unregisters it. One that runs would not learn that it is gone.
#[inline(never)]
pub fn unregister(admin: &Admin, broker: i32) -> Operation<'_, ()> {
    Box::pin(async move {
        while is_serving(admin, broker).await? {
            tokio::time::sleep(LOOK).await;
        }
        Ok(admin.unregister_broker(broker).await?)
    })
}

#[cfg(test)]
mod tests {
    use klamm_client::{Broker, ClusterNode, Reassignment};

    use super::*;
    use crate::moves::tests::assignment;

    #[test]
    fn moves_under_way_keep_their_targets_and_fenced_brokers_get_nothing() {
        let node = |id| ClusterNode {
            broker: Broker {
                id,
                host: "h".to_owned(),
                port: 9092,
                rack: None,
            },
            is_fenced: id == 2,
        };
        let brokers = [1, 2, 3, 4].map(node).into();
        let cluster = ClusterDescription {
            cluster_id: "c".to_owned(),
            controller: None,
            brokers,
        };
        let current = assignment(&[("t", 0, &[3, 1]), ("t", 1, &[1]), ("t", 2, &[4])]);
        let moving = Reassignment {
            replicas: vec![3, 1],
            adding: vec![3],
            removing: vec![1],
        };
        let under_way = [(TopicPartition::new("t", 0), moving)].into();
        let moves = plan(1, &cluster, current.clone(), &under_way).unwrap();
        assert_eq!(
            moves.into_values().map(|it| it.after).collect::<Vec<_>>(),
            [[3], [3]]
        );
        assert!(matches!(
            plan(9, &cluster, current, &under_way),
            Err(Error::NoSuchBroker(9))
        ));
    }
}
