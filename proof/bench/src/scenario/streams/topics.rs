//! A broker with the topics of one application.

use std::collections::BTreeMap;
use std::error::Error;
use std::time::{Duration, UNIX_EPOCH};

use klamm_client::{
    Consumer, ConsumerConfig, Event, IsolationLevel, OffsetSpec, Producer, ProducerConfig,
    ProducerRecord, StartAt, TopicPartition,
};
use tokio::runtime::Runtime;

use crate::failure::{Failure, Result};
use crate::scenario::Stage;
use crate::target::{Node, Target};
use crate::wire::Topic;

pub(super) const APPLICATION: &str = "bench";
/// The input's times begin this long ago, since brokers refuse records from the future.
const AGE: Duration = Duration::from_secs(4 * 3600);

type Fallible<T> = std::result::Result<T, Box<dyn Error>>;

pub(super) struct Topics {
    producer: Producer,
    runtime: Runtime,
    pub(super) node: Node,
    first_time_ms: u64,
}

impl Topics {
    pub(super) fn create(stage: &Stage<'_>, partitions: i32, names: &[&str]) -> Result<Self> {
        let settings = [
            ("group.initial.rebalance.delay.ms", "0"),
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.assignment.interval.ms", "0"),
            ("offsets.topic.num.partitions", "1"),
        ];
        let node = stage.launcher.launch(Target::Klamm, &settings)?;
        for name in names {
            Topic::create(
                node.address(),
                &format!("{APPLICATION}-{name}"),
                partitions,
                &[],
            )?;
        }
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let producer = wait(&runtime, async {
            let producer = Producer::new(ProducerConfig::new(&node.address().to_string())?)?;
            // Makes the broker create its offsets topic before anything is measured.
            producer
                .admin()
                .list_group_offsets(APPLICATION, None)
                .await?;
            Ok(producer)
        })?;
        let first_time_ms = UNIX_EPOCH
            .elapsed()
            .unwrap_or_default()
            .saturating_sub(AGE)
            .as_secs()
            / 60
            * 60_000;
        Ok(Self {
            producer,
            runtime,
            node,
            first_time_ms,
        })
    }

    /// Sends keys, values and times.
    pub(super) fn send(
        &self,
        topic: &str,
        records: impl Iterator<Item = (String, Vec<u8>, u64)>,
    ) -> Result<()> {
        let topic = format!("{APPLICATION}-{topic}");
        wait(&self.runtime, async {
            for (key, value, time) in records {
                let record = ProducerRecord::new(&topic).key(&key).value(&value);
                drop(
                    self.producer
                        .send(record.timestamp_ms((self.first_time_ms + time) as i64))
                        .await?,
                );
            }
            self.producer.try_flush().await?;
            Ok(())
        })
    }

    /// Returns whether the application has committed all its input and all that it has repartitioned.
    pub(super) fn is_processed(&self) -> Result<bool> {
        wait(&self.runtime, async {
            let committed = self
                .producer
                .admin()
                .list_group_offsets(APPLICATION, None)
                .await?;
            let ends = self.ends(&["-input", "-other", "-repartition"]).await?;
            Ok(ends.iter().all(|(partition, end)| {
                committed.get(partition).is_some_and(|it| it.offset == *end)
            }))
        })
    }

    pub(super) fn has_output(&self) -> Result<bool> {
        Ok(!wait(&self.runtime, self.ends(&["-output"]))?.is_empty())
    }

    pub(super) fn read_output(&self, mut see: impl FnMut(&[u8], &[u8])) -> Result<()> {
        wait(&self.runtime, async {
            let ends = self.ends(&["-output"]).await?;
            let mut consumer =
                Consumer::new(ConsumerConfig::new(&self.node.address().to_string())?)?;
            consumer.assign(
                ends.keys()
                    .map(|partition| (partition.clone(), StartAt::Earliest)),
            )?;
            while ends
                .iter()
                .any(|(partition, end)| consumer.position(partition) < Some(*end))
            {
                let Event::Records(records) = consumer.next().await? else {
                    continue;
                };
                records
                    .iter()
                    .flatten()
                    .for_each(|it| see(it.key.unwrap_or_default(), it.value.unwrap_or_default()));
            }
            Ok(())
        })
    }

    /// Returns the ends of the partitions that have records, of the topics whose names end like this.
    async fn ends(&self, suffixes: &[&str]) -> Fallible<BTreeMap<TopicPartition, i64>> {
        let (admin, mut asked, mut ends) =
            (self.producer.admin(), BTreeMap::new(), BTreeMap::new());
        for topic in admin.list_topics(false).await? {
            if suffixes.iter().any(|suffix| topic.name.ends_with(suffix)) {
                asked.extend(topic.partitions.iter().map(|it| {
                    (
                        TopicPartition::new(&topic.name, it.index),
                        OffsetSpec::Latest,
                    )
                }));
            }
        }
        for (partition, end) in admin
            .list_offsets(&asked, IsolationLevel::ReadUncommitted)
            .await?
        {
            ends.extend(
                end?.offset
                    .filter(|end| *end > 0)
                    .map(|end| (partition, end)),
            );
        }
        Ok(ends)
    }
}

fn wait<T>(runtime: &Runtime, work: impl Future<Output = Fallible<T>>) -> Result<T> {
    runtime
        .block_on(work)
        .map_err(|error| Failure::Other(error.to_string()))
}
