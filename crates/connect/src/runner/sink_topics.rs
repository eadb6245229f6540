//! The ids of a sink's topics.
//!
//! A topic that is deleted and created again has other records at the same offsets. The consumer moves to the new
//! topic as soon as its metadata has the new id. So the ids that a task has opened are compared with that metadata
//! before each `put`, and a task gets a new topic's records only after it has opened that topic.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_client::{Consumer, StartAt, TopicPartition};

use crate::{Context, Error, SinkTaskContext};

/// Renews the consumer's metadata of the partitions' topics.
pub(super) async fn refresh(
    consumer: &Consumer,
    partitions: &[TopicPartition],
) -> Result<(), Error> {
    let names = names(partitions);
    if !names.is_empty() {
        consumer
            .admin()
            .describe_topics(names)
            .await
            .context("Failed to describe topics")?;
    }
    Ok(())
}

/// Tells the task the ids of the topics that it is about to open. A topic with open partitions keeps its id, so
/// that [`replaced`] still finds those.
pub(super) fn note_ids(
    consumer: &Consumer,
    context: &SinkTaskContext,
    partitions: &[TopicPartition],
) {
    for name in names(partitions).difference(&names(&context.assignment())) {
        if let Some(id) = id(consumer, name) {
            context.set_topic_id(name, id);
        }
    }
}

/// Returns the assigned partitions whose topic has another id than when they were opened, each with its new start.
/// It warns of those topics.
pub(super) fn replaced(
    consumer: &Consumer,
    context: &SinkTaskContext,
) -> Vec<(TopicPartition, StartAt)> {
    let mut replaced = Vec::new();
    let assignment = context.assignment();
    for partitions in assignment.chunk_by(|a, b| a.topic == b.topic) {
        let name = &partitions[0].topic;
        let start = match (context.topic_id(name), id(consumer, name)) {
            (Some(opened), Some(now)) if opened != now => {
                let message = format!(
                    "the topic {name} was deleted and recreated, so it is read from the beginning; the destination \
                     keeps what the old topic wrote"
                );
                context.warnings().set(&format!("topic {name}"), &message);
                StartAt::Earliest
            }
            // The topic was missing when it was opened, so the task could not compare its id with a stored one.
            (None, Some(_)) => StartAt::Committed,
            _ => continue,
        };
        replaced.extend(
            partitions
                .iter()
                .map(|partition| (partition.clone(), start)),
        );
    }
    replaced
}

/// `None` if the topic is deleted, or the brokers are too old for ids.
fn id(consumer: &Consumer, topic: &str) -> Option<String> {
    consumer
        .known_topic_id(topic)
        .filter(|id| !id.is_zero())
        .map(|id| id.to_string())
}

fn names(partitions: &[TopicPartition]) -> BTreeSet<Arc<str>> {
    partitions
        .iter()
        .map(|partition| Arc::clone(&partition.topic))
        .collect()
}
