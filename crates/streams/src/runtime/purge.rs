//! Deletes the processed records of repartition topics.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Admin, TopicPartition, Uuid};

/// The records of a partition below this offset are processed.
pub(super) struct ProcessedOffset {
    pub partition: TopicPartition,
    /// The topic that they were read from.
    pub topic_id: Uuid,
    pub offset: i64,
}

/// Kafka deletes records by the topic's name, so this first asks whether the name still has the same topic.
/// Failures are only logged, since the next purge covers the same records.
pub(super) async fn purge(admin: Admin, processed: Vec<ProcessedOffset>) {
    let names: BTreeSet<_> = processed
        .iter()
        .map(|records| &*records.partition.topic)
        .collect();
    let ids: BTreeMap<_, _> = match admin.describe_topics(names).await {
        Ok(topics) => topics
            .into_iter()
            .filter_map(|(name, topic)| Some((name, topic.ok()?.id)))
            .collect(),
        Err(error) => {
            return tracing::warn!(%error, "could not look up repartition topics; not purging processed records");
        }
    };

    let offsets: BTreeMap<_, _> = processed
        .into_iter()
        .filter(|records| ids.get(&*records.partition.topic) == Some(&records.topic_id))
        .map(|records| (records.partition, Some(records.offset)))
        .collect();
    let outcomes = admin.delete_records(&offsets).await;
    if !outcomes
        .as_ref()
        .is_ok_and(|outcomes| outcomes.iter().all(|(_, outcome)| outcome.is_ok()))
    {
        tracing::warn!(
            ?outcomes,
            "could not delete processed records of repartition topics"
        );
    }
}

#[cfg(test)]
mod tests {
    use klamm_client::{
        Consumer, ConsumerConfig, NewTopic, Producer, ProducerConfig, ProducerRecord, StartAt,
    };
    use klamm_embedded::Broker;

    use super::*;

    const TOPIC: &str = "words-repartition";

    /// Creates the topic with two records, in place of an earlier one, and returns its id.
    async fn replace(broker: &Broker) -> Uuid {
        let producer = Producer::new(
            ProducerConfig::builder(broker.bootstrap_servers())
                .build()
                .unwrap(),
        )
        .unwrap();
        let admin = producer.admin();
        admin.delete_topics([TOPIC]).await.unwrap();
        admin
            .create_topics(&[NewTopic::new(TOPIC)], false)
            .await
            .unwrap();
        for value in ["first", "second"] {
            producer
                .send(ProducerRecord::new(TOPIC).value(value))
                .await
                .unwrap()
                .await
                .unwrap();
        }
        admin
            .describe_topics([TOPIC])
            .await
            .unwrap()
            .remove(0)
            .1
            .unwrap()
            .id
    }

    #[tokio::test]
    async fn only_the_topic_that_was_read_loses_records() {
        let broker = Broker::start();
        let former = replace(&broker).await;
        let current = replace(&broker).await;
        let partition = TopicPartition::new(TOPIC, 0);
        for (topic_id, first_left) in [(former, 0), (current, 1)] {
            let config = ConsumerConfig::builder(broker.bootstrap_servers())
                .build()
                .unwrap();
            let consumer = Consumer::new(config).unwrap();
            purge(
                consumer.admin(),
                vec![ProcessedOffset {
                    partition: partition.clone(),
                    topic_id,
                    offset: 1,
                }],
            )
            .await;
            consumer
                .assign([(partition.clone(), StartAt::Earliest)])
                .unwrap();
            assert_eq!(consumer.recv().await.unwrap().offset(), first_left);
        }
    }
}
