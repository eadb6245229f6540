//! Answers a sink task's questions during `put`. They ask whether the task still has its
//! partitions, where a partition or a leader epoch ends, what the group has committed, and how long
//! a topic keeps its tombstones.
//!
//! All answers come from a broker. The consumer's own view is as old as the pause that the worker may just have
//! woken from.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use klamm_client::{ConfigResource, Consumer, OffsetSpec, TopicPartition};
use klamm_protocol::messages::OffsetForLeaderEpochRequest;
use klamm_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::unstable::Question;
use crate::{Context, Error, Offsets};

/// The replica id of a client that is no broker.
const CONSUMER_REPLICA_ID: i32 = -1;

/// Answers each question within `patience`, or with a retriable error. A reply that the task no longer waits for is
/// dropped. Never returns: the caller drops this future when `put` ends.
pub(super) async fn answer(
    mut questions: mpsc::UnboundedReceiver<Question>,
    consumer: &Consumer,
    patience: Duration,
) -> Infallible {
    while let Some(question) = questions.recv().await {
        match question {
            Question::Assignment(reply) => {
                let answer = timeout(patience, confirm(consumer)).await;
                drop(reply.send(answer.retriable(UNCONFIRMED).flatten()));
            }
            Question::Committed(partitions, reply) => {
                let failed = "could not look up the group's offsets";
                let answer = timeout(patience, consumer.committed(&partitions))
                    .await
                    .retriable(failed);
                let offsets = answer.and_then(|committed| committed.retriable(failed));
                drop(reply.send(offsets.map(|all| {
                    all.into_iter()
                        .map(|(partition, at)| (partition, at.offset))
                        .collect()
                })));
            }
            Question::EpochEnds(epochs, reply) => {
                let answer = timeout(patience, epoch_ends(consumer, &epochs)).await;
                drop(reply.send(answer.retriable(NO_EPOCH_ENDS).flatten()));
            }
            Question::TombstoneRetention(topic, reply) => {
                let answer = timeout(patience, tombstone_retention(consumer, &topic)).await;
                drop(reply.send(answer.retriable(NO_SETTINGS).flatten()));
            }
            Question::End(partition, reply) => {
                let end = end_offset(consumer, &partition, patience);
                drop(reply.send(end.await));
            }
        }
    }
    std::future::pending().await
}

const NO_EPOCH_ENDS: &str = "could not look up the end offsets of leader epochs";
const NO_SETTINGS: &str = "could not look up the topic's settings";
const UNCONFIRMED: &str =
    "the group's coordinator did not confirm that the task still has its partitions";

/// A member keeps its partitions until it is removed or gives them up, and it gives none up during a `put`.
async fn confirm(consumer: &Consumer) -> Result<(), Error> {
    let lost = || {
        Error::retriable(
            "the task has lost its partitions, so it leaves their records to the next owner",
        )
    };
    let before = consumer.group_metadata().ok_or_else(lost)?;
    let group = consumer
        .admin()
        .describe_group(&before.group_id)
        .await
        .retriable(UNCONFIRMED)?;

    // The consumer may have joined again meanwhile, even under the same id. It then has no id until the loss is
    // reported.
    let own = consumer.group_metadata().ok_or_else(lost)?.member_id;
    let is_member = own == before.member_id && group.members.iter().any(|member| member.id == own);
    if is_member { Ok(()) } else { Err(lost()) }
}

async fn end_offset(
    consumer: &Consumer,
    partition: &TopicPartition,
    patience: Duration,
) -> Result<i64, Error> {
    let failed = format!("could not look up the offsets of {partition}");
    let specs = BTreeMap::from([(partition.clone(), OffsetSpec::Latest)]);
    let listed = timeout(patience, consumer.list_offsets(&specs))
        .await
        .retriable(format!("the leader of {partition} is not responding"))?
        .retriable(&failed)?;
    listed
        .into_iter()
        .find_map(|(_, listed)| listed.ok()?.offset)
        .ok_or_else(|| Error::retriable(failed))
}

async fn tombstone_retention(consumer: &Consumer, topic: &str) -> Result<Option<Duration>, Error> {
    let described = consumer
        .admin()
        .describe_configs(&[ConfigResource::topic(topic)], false)
        .await;
    let (_, entries) = described
        .retriable(NO_SETTINGS)?
        .pop()
        .ok_or_else(|| Error::retriable(NO_SETTINGS))?;
    let entries = entries.retriable(NO_SETTINGS)?;

    let value = |name: &str| {
        entries
            .iter()
            .find(|entry| entry.name == name)?
            .value
            .as_deref()
    };
    let is_compacted = value("cleanup.policy").is_some_and(|policy| policy.contains("compact"));
    if !is_compacted {
        return Ok(None);
    }
    let retention_ms = value("delete.retention.ms").and_then(|ms| ms.parse().ok());
    Ok(retention_ms.map(Duration::from_millis))
}

/// Asks the leaders where these epochs end, by which a task detects a truncated log. A partition is left out if its
/// leader does not know the epoch.
async fn epoch_ends(
    consumer: &Consumer,
    epochs: &BTreeMap<TopicPartition, i32>,
) -> Result<Offsets, Error> {
    let mut ends = Offsets::new();
    let epochs = Vec::from_iter(epochs);
    for of_topic in epochs.chunk_by(|(a, _), (b, _)| a.topic == b.topic) {
        let (first_partition, _) = of_topic[0];
        let topic = consumer
            .topic(&first_partition.topic)
            .await
            .retriable(NO_EPOCH_ENDS)?;

        let mut by_leader: BTreeMap<i32, Vec<OffsetForLeaderPartition>> = BTreeMap::new();
        for (partition, epoch) in of_topic {
            let no_leader = || Error::retriable(format!("{partition} has no leader"));
            let known = topic
                .partitions
                .iter()
                .find(|known| known.index == partition.partition);
            let known = known.ok_or_else(no_leader)?;
            // A leader whose epoch is below the one asked for was deposed, or restored from a backup. It cannot
            // know where that epoch ends.
            if known.leader_epoch >= **epoch {
                by_leader
                    .entry(known.leader.ok_or_else(no_leader)?)
                    .or_default()
                    .push(OffsetForLeaderPartition {
                        partition: known.index,
                        current_leader_epoch: known.leader_epoch,
                        leader_epoch: **epoch,
                    });
            }
        }

        for (leader, partitions) in by_leader {
            let topics = vec![OffsetForLeaderTopic {
                topic: (&*topic.name).into(),
                partitions,
            }];
            let request = OffsetForLeaderEpochRequest {
                replica_id: CONSUMER_REPLICA_ID,
                topics,
            };
            let connection = consumer
                .admin()
                .connection(Some(leader))
                .await
                .retriable(NO_EPOCH_ENDS)?;
            let response = connection.call(&request).await.retriable(NO_EPOCH_ENDS)?;

            for end in response.topics.iter().flat_map(|topic| &topic.partitions) {
                end.error_code
                    .check()
                    .map_err(|code| Error::retriable(format!("{NO_EPOCH_ENDS}: {code}")))?;
                // The offset is −1 for an epoch that the leader does not know.
                if end.end_offset >= 0 {
                    ends.insert(
                        TopicPartition::new(&topic.name, end.partition),
                        end.end_offset,
                    );
                }
            }
        }
    }
    Ok(ends)
}
