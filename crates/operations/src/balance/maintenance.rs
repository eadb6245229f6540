//! Maintenance mode: a broker keeps its replicas, and the controller moves its leaders to other brokers.

use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, ElectionType, TopicPartition};
use klamm_metadata::broker_modes::MAINTENANCE;

use super::{modes, settings};

/// The partitions that a broker in maintenance still leads.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Leaderships {
    /// The partitions whose leader the controller will move.
    pub moving: Vec<TopicPartition>,
    /// The partitions without another replica that is in sync and not in maintenance.
    pub staying: Vec<TopicPartition>,
}

/// Puts a broker into maintenance. It stays there through restarts, until [`end`].
#[inline(never)]
pub fn begin(admin: &Admin, broker: i32) -> Operation<'_, ()> {
    Box::pin(async move {
        if admin
            .describe_cluster(true)
            .await?
            .brokers
            .iter()
            .all(|node| node.broker.id != broker)
        {
            return Err(Error::NoSuchBroker(broker));
        }

        if modes::add(admin, MAINTENANCE, broker, None).await? {
            Ok(())
        } else {
            Err(Error::Obstacles(vec![
                "maintenance mode requires Klamm 0.2.0 or later on all nodes".to_owned(),
            ]))
        }
    })
}

/// Returns what a broker leads now, as if it were in maintenance.
#[inline(never)]
pub fn leaderships(admin: &Admin, broker: i32) -> Operation<'_, Leaderships> {
    Box::pin(async move {
        let resting = modes::among(&settings::of_cluster(admin).await?, MAINTENANCE);
        let mut led = Leaderships::default();

        for topic in admin.list_topics(true).await? {
            for partition in topic
                .partitions
                .iter()
                .filter(|partition| partition.leader == Some(broker))
            {
                let has_successor = partition
                    .isr
                    .iter()
                    .any(|id| *id != broker && !resting.contains_key(id));
                let list = if has_successor {
                    &mut led.moving
                } else {
                    &mut led.staying
                };
                list.push(TopicPartition::new(&topic.name, partition.index));
            }
        }
        Ok(led)
    })
}

/// Ends a broker's maintenance, and elects it for the partitions that prefer it and for which it is
/// in sync. Returns their number; `None` if it was not in maintenance.
#[inline(never)]
pub fn end(admin: &Admin, broker: i32) -> Operation<'_, Option<usize>> {
    Box::pin(async move {
        if !modes::remove(admin, MAINTENANCE, broker).await? {
            return Ok(None);
        }

        let mut preferring = Vec::new();
        for topic in admin.list_topics(true).await? {
            let own = topic
                .partitions
                .iter()
                .filter(|partition| partition.replicas.first() == Some(&broker));
            preferring
                .extend(own.map(|partition| TopicPartition::new(&topic.name, partition.index)));
        }
        if preferring.is_empty() {
            return Ok(Some(0));
        }

        let outcomes = admin
            .elect_leaders(ElectionType::Preferred, Some(&preferring))
            .await?;
        Ok(Some(
            outcomes
                .iter()
                .filter(|(_, outcome)| outcome.is_ok())
                .count(),
        ))
    })
}
