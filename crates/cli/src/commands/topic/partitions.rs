//! The partitions that a command line names.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_client::{Admin, Partition, Topic, TopicPartition};

use crate::terminal::advice::sort_out;
use crate::terminal::arguments::TopicPartitions;
use crate::terminal::failure::Failure;
use crate::terminal::topic_patterns::topics_matching;

/// Returns the named partitions. If none is named, it returns those of all topics but the internal
/// ones.
pub(crate) async fn named_partitions(
    admin: &Admin,
    wanted: &[TopicPartitions],
) -> Result<Vec<TopicPartition>, Failure> {
    if !wanted.is_empty() {
        return Ok(partitions_of(admin, wanted).await?.into_keys().collect());
    }

    let topics = admin.list_topics(false).await?;
    let of_topic = |topic: &Arc<Topic>| {
        let names = topic
            .partitions
            .iter()
            .map(|partition| TopicPartition::new(&topic.name, partition.index));
        names.collect::<Vec<_>>()
    };
    Ok(topics.iter().flat_map(of_topic).collect())
}

/// Returns the named partitions with their descriptions. Naming one that does not exist is an
/// error.
pub(crate) async fn partitions_of(
    admin: &Admin,
    wanted: &[TopicPartitions],
) -> Result<BTreeMap<TopicPartition, Partition>, Failure> {
    let wanted = &expanded(admin, wanted).await?;
    let outcomes = admin
        .describe_topics(wanted.iter().map(|wanted| &wanted.topic))
        .await?;
    let (topics, missing) = sort_out(outcomes, |name| format!("topic {name}"));
    missing?;

    let mut partitions = BTreeMap::new();
    for (wanted, (_, topic)) in wanted.iter().zip(topics) {
        partitions.extend(chosen(wanted, &topic)?);
    }
    Ok(partitions)
}

/// Replaces patterns by the topics that match them.
async fn expanded(
    admin: &Admin,
    wanted: &[TopicPartitions],
) -> Result<Vec<TopicPartitions>, Failure> {
    let mut expanded = Vec::new();
    for TopicPartitions { topic, partitions } in wanted {
        let topics = topics_matching(admin, std::slice::from_ref(topic)).await?;
        expanded.extend(topics.into_iter().map(|topic| TopicPartitions {
            topic,
            partitions: partitions.clone(),
        }));
    }
    Ok(expanded)
}

/// Returns the partitions of a topic that were asked for, or all.
fn chosen(
    wanted: &TopicPartitions,
    topic: &Topic,
) -> Result<Vec<(TopicPartition, Partition)>, Failure> {
    let find = |index: &i32| {
        topic
            .partitions
            .iter()
            .find(|partition| partition.index == *index)
    };
    if let Some(missing) = wanted.partitions.iter().find(|index| find(index).is_none()) {
        return Err(Failure::new(format!(
            "{} has no partition {missing}",
            wanted.topic
        )));
    }

    let is_chosen = |index: i32| wanted.partitions.is_empty() || wanted.partitions.contains(&index);
    let chosen = topic
        .partitions
        .iter()
        .filter(|partition| is_chosen(partition.index));
    Ok(chosen
        .map(|partition| {
            (
                TopicPartition::new(&wanted.topic, partition.index),
                partition.clone(),
            )
        })
        .collect())
}
