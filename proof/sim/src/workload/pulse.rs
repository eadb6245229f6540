//! Writers with a steady pulse, so that two runs of one seed can be compared.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use klamm_client::{
    ElectionType, Event, NewTopic, Producer, ProducerConfig, ProducerRecord, StartAt,
    TopicPartition,
};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::Instant;

use super::admin::{Admin, all_done};
use super::{Workload, common, eventually, readers};
use crate::network::Weather;

/// The topic that is written with `acks=all`.
pub(crate) const SAFE: &str = "safe";
/// The topic that is written with `acks=1`.
const HASTY: &str = "hasty";
/// Each broker leads a partition of each topic.
pub(crate) const PARTITIONS: i32 = 3;

const BEAT: Duration = Duration::from_millis(200);
/// The time for reading a partition at the end.
const READING: Duration = Duration::from_secs(60);

/// By partition: the value of each acknowledged record, and the time of its acknowledgement in milliseconds.
type Acknowledged = BTreeMap<TopicPartition, Vec<(u64, u64)>>;

/// The writers of a run.
pub(crate) struct Pulse {
    workload: Workload,
    admin: Admin,
    acknowledged: Rc<RefCell<Acknowledged>>,
    writers: Vec<JoinHandle<()>>,
}

/// The acknowledged records that a log lacks in the end.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lost {
    pub(crate) safe: usize,
    pub(crate) hasty: usize,
}

fn partitions(topic: &str) -> impl Iterator<Item = TopicPartition> {
    (0..PARTITIONS).map(move |index| TopicPartition::new(topic, index))
}

impl Pulse {
    /// Creates the topics, and starts a producer for each partition.
    pub(crate) async fn start(workload: &Workload) -> Result<Self, String> {
        let admin = Admin::open(workload).ok_or("no client")?;
        let topic = |name| NewTopic {
            partitions: Some(PARTITIONS),
            replication_factor: Some(3),
            ..NewTopic::new(name)
        };
        all_done(
            admin
                .client()
                .create_topics(&[SAFE, HASTY].map(topic), false)
                .await,
        )?;
        let (acknowledged, mut writers) = (Rc::<RefCell<Acknowledged>>::default(), Vec::new());
        for (topic, acks) in [(SAFE, "all"), (HASTY, "1")] {
            for partition in partitions(topic) {
                let producer = open(workload, acks)?;
                writers.push(spawn_local(write(
                    workload.clone(),
                    producer,
                    partition,
                    acknowledged.clone(),
                )));
            }
        }
        Ok(Self {
            workload: workload.clone(),
            admin,
            acknowledged,
            writers,
        })
    }

    /// Asks for the deletion of the first records of [`SAFE`], and does not wait for the answer.
    pub(crate) fn delete_below(&self, offset: i64) {
        let (admin, wanted) = (
            self.admin.client().clone(),
            partitions(SAFE).map(|it| (it, Some(offset))).collect(),
        );
        spawn_local(async move { drop(admin.delete_records(&wanted).await) });
    }

    /// Gives the partitions of [`HASTY`] other replicas and their preferred leaders, again and again. The network is slow
    /// meanwhile, so that followers are often behind.
    pub(crate) fn move_leaders_until(&self, end: Instant) {
        let (admin, workload) = (self.admin.client().clone(), self.workload.clone());
        spawn_local(async move {
            workload.net.set_weather(Weather {
                slow_percent: 50,
                slow_ms_max: 40,
                is_deaf: false,
            });
            let mut brokers = workload.shape.broker_ids();
            while Instant::now() < end {
                brokers.rotate_left(1);
                let replicas = &brokers[..workload.dice.within(2..4) as usize];
                let wanted = partitions(HASTY)
                    .map(|partition| (partition, Some(replicas.to_vec())))
                    .collect();
                let _ = admin.alter_partition_reassignments(&wanted).await;
                workload.pause(1000).await;
                let _ = admin.elect_leaders(ElectionType::Preferred, None).await;
                workload.pause(3000).await;
            }
        });
    }

    /// Counts the seconds in which a partition of [`SAFE`] has acknowledged a record, over all of them. An
    /// acknowledgement also counts for so many `earlier` seconds. As many of the last seconds are left out, since
    /// the acknowledgement that would count for them may be on its way.
    pub(crate) fn served_seconds(&self, since_ms: u64, earlier: u64) -> usize {
        let elapsed_seconds = (self.workload.trace.now_ms() - since_ms).div_ceil(1000);
        let decided_seconds = elapsed_seconds.saturating_sub(earlier);
        let acknowledged = self.acknowledged.borrow();
        let seconds = |partition| {
            let times = acknowledged.get(&partition).into_iter().flatten();
            let seconds = times.filter_map(|(_, at_ms)| Some(at_ms.checked_sub(since_ms)? / 1000));
            let served: BTreeSet<_> = seconds
                .flat_map(|second| second.saturating_sub(earlier)..=second)
                .filter(|second| *second < decided_seconds)
                .collect();
            self.workload.trace.detail(format_args!(
                "{partition} took writes in the seconds {served:?}"
            ));
            served.len()
        };
        partitions(SAFE).map(seconds).sum()
    }

    /// Ends the writers, waits until all replicas are in sync, and reads the records that were acknowledged since a
    /// time.
    pub(crate) async fn finish(&mut self, since_ms: u64) -> Result<Lost, String> {
        self.workload.stop();
        for writer in std::mem::take(&mut self.writers) {
            writer.await.map_err(|error| error.to_string())?;
        }
        eventually(&self.workload, async || {
            let described = self
                .admin
                .client()
                .describe_partitions([SAFE, HASTY])
                .await
                .map_err(|it| it.to_string())?;
            let behind = described
                .iter()
                .find(|it| it.isr.len() < it.replicas.len() || it.leader.is_none());
            behind.map_or(Ok(()), |behind| Err(format!("not in sync: {behind:?}")))
        })
        .await?;
        Ok(Lost {
            safe: self.lost(SAFE, since_ms).await?,
            hasty: self.lost(HASTY, since_ms).await?,
        })
    }

    async fn lost(&self, topic: &str, since_ms: u64) -> Result<usize, String> {
        let mut lost = 0;
        for partition in partitions(topic) {
            let read = tokio::time::timeout(READING, self.read(&partition)).await;
            let values = read.map_err(|_| format!("{partition} cannot be read"))??;
            let acknowledged = self.acknowledged.borrow();
            let promised = acknowledged.get(&partition).into_iter().flatten();
            lost += promised
                .filter(|(value, at_ms)| *at_ms >= since_ms && !values.contains(value))
                .count();
        }
        Ok(lost)
    }

    async fn read(&self, partition: &TopicPartition) -> Result<BTreeSet<u64>, String> {
        let mut consumer =
            readers::open(&self.workload, &self.workload.name("auditor")).ok_or("no client")?;
        consumer
            .assign([(partition.clone(), StartAt::Earliest)])
            .map_err(|error| error.to_string())?;
        let mut values = BTreeSet::new();
        loop {
            match consumer.next().await.map_err(|error| error.to_string())? {
                Event::Records(records) => {
                    for record in &records {
                        let record = record.map_err(|error| error.to_string())?;
                        values.extend(
                            record
                                .value
                                .and_then(|value| value.try_into().ok())
                                .map(u64::from_be_bytes),
                        );
                    }
                }
                Event::EndOfPartition { .. } => return Ok(values),
                _ => {}
            }
        }
    }
}

fn open(workload: &Workload, acks: &str) -> Result<Producer, String> {
    let name = workload.name("pulse");
    let common = common(workload, &name);
    let own = [
        ("acks", acks),
        ("enable.idempotence", "false"),
        ("linger.ms", "0"),
        ("delivery.timeout.ms", "10000"),
    ];
    let config = ProducerConfig::from_properties(
        common
            .iter()
            .map(|(name, value)| (*name, &**value))
            .chain(own),
    );
    config
        .and_then(|config| Producer::with_network(config, workload.network(&name)))
        .map_err(|it| it.to_string())
}

async fn write(
    workload: Workload,
    producer: Producer,
    at: TopicPartition,
    acknowledged: Rc<RefCell<Acknowledged>>,
) {
    for value in (0_u64..).take_while(|_| !workload.is_stopping()) {
        let bytes = value.to_be_bytes();
        let record = ProducerRecord::new(&at.topic)
            .partition(at.partition)
            .value(&bytes)
            .timestamp_ms(workload.now_ms());
        if let Ok(delivery) = producer.send(record).await {
            let (trace, at, acknowledged) =
                (workload.trace.clone(), at.clone(), acknowledged.clone());
            spawn_local(async move {
                if delivery.await.is_ok() {
                    acknowledged
                        .borrow_mut()
                        .entry(at)
                        .or_default()
                        .push((value, trace.now_ms()));
                }
            });
        }
        tokio::time::sleep(BEAT).await;
    }
    producer.close().await;
}
