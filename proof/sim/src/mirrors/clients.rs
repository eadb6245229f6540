//! The clients of the cluster that takes writes, and the ledger of what they were promised.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{
    Admin, AdminConfig, ErrorCode, GroupOffset, IsolationLevel, NewTopic, OffsetSpec, Producer,
    ProducerConfig, ProducerRecord, TopicPartition,
};
use klamm_net::Network;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::Failure;
use crate::check::Counts;
use crate::clock::START_MS;
use crate::network::{Host, Net};
use crate::random::Dice;
use crate::shape::broker_address;

/// The first topic keeps all its records. Those of the second are deleted, often before they are copied.
pub(super) const TOPICS: [&str; 2] = ["kept", "trimmed"];
pub(super) const GROUP: &str = "readers";
const PARTITIONS: i32 = 2;

pub(super) fn partitions() -> impl Iterator<Item = TopicPartition> {
    TOPICS
        .into_iter()
        .flat_map(|topic| (0..PARTITIONS).map(move |index| TopicPartition::new(topic, index)))
}

/// An acknowledged record of the first topic.
#[derive(Debug)]
pub(super) struct Acknowledged {
    pub(super) partition: TopicPartition,
    pub(super) offset: i64,
    pub(super) value: String,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// The records that the cluster which takes writes must have.
    pub(super) records: Vec<Acknowledged>,
    /// The records that forced promotions have left behind.
    pub(super) left_behind: Vec<Acknowledged>,
    /// The group's last acknowledged offsets in this round, and the highest that it ever tried to commit.
    pub(super) committed: BTreeMap<TopicPartition, i64>,
    pub(super) attempted: BTreeMap<TopicPartition, i64>,
    pub(super) counts: Counts,
    names: u64,
}

/// Clones share the ledger. A side is 0 or 1.
#[derive(Clone)]
pub(super) struct Clients {
    pub(super) ledger: Rc<RefCell<Ledger>>,
    nodes_per_side: usize,
    net: Net,
    dice: Dice,
}

impl Clients {
    pub(super) fn new(nodes_per_side: usize, net: Net, dice: Dice) -> Self {
        Self {
            ledger: Rc::default(),
            nodes_per_side,
            net,
            dice,
        }
    }

    pub(super) fn counts(&self) -> Counts {
        self.ledger.borrow().counts
    }

    pub(super) fn nodes(&self, side: usize) -> Range<usize> {
        side * self.nodes_per_side..(side + 1) * self.nodes_per_side
    }

    pub(super) fn servers(&self, side: usize) -> String {
        self.nodes(side)
            .map(broker_address)
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Returns a name that is new in this run.
    pub(super) fn name(&self, kind: &str) -> String {
        let mut ledger = self.ledger.borrow_mut();
        ledger.names += 1;
        format!("{kind} {}", ledger.names)
    }

    pub(super) fn network(&self, name: &str) -> Arc<dyn Network> {
        Arc::new(Host::of_client(self.net.clone(), name))
    }

    pub(super) fn admin(&self, side: usize) -> Result<Admin, Failure> {
        Ok(Admin::with_network(
            AdminConfig::new(&self.servers(side))?,
            self.network("admin"),
        ))
    }

    pub(super) async fn create_topics(&self) -> Result<(), Failure> {
        let configs = BTreeMap::from([("internal.segment.bytes".to_owned(), "8000".to_owned())]);
        let topics = TOPICS.map(|name| NewTopic {
            partitions: Some(PARTITIONS),
            configs: configs.clone(),
            ..NewTopic::new(name)
        });
        let mut refusals = self
            .admin(0)?
            .create_topics(&topics, false)
            .await?
            .into_iter()
            .filter_map(|(_, it)| it.err());
        refusals
            .find(|it| it.code != ErrorCode::TOPIC_ALREADY_EXISTS)
            .map_or(Ok(()), |refusal| Err(refusal.into()))
    }

    /// Starts an idempotent and a transactional writer, which end when the set is dropped.
    pub(super) fn start_writers(&self, side: usize) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        for is_transactional in [false, true] {
            tasks.spawn_local(
                self.clone()
                    .repeat(async move |clients| clients.write(side, is_transactional).await),
            );
        }
        tasks
    }

    /// Starts a group that commits the end offsets, and the deletion of records.
    pub(super) fn start_group(&self, side: usize) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        tasks.spawn_local(
            self.clone()
                .repeat(async move |clients| clients.commit(side).await),
        );
        tasks
    }

    /// A client that fails is replaced: only acknowledgements are promises.
    async fn repeat(self, client: impl AsyncFn(&Self) -> Result<(), Failure>) {
        loop {
            let _ = client(&self).await;
            self.pause(500).await;
        }
    }

    /// Producers are short-lived, so that both clusters give out many of the same producer ids.
    async fn write(&self, side: usize, is_transactional: bool) -> Result<(), Failure> {
        let mut config = ProducerConfig::new(&self.servers(side))?;
        if is_transactional {
            config.set("transactional.id", "writer")?;
            config.set("transaction.timeout.ms", "5000")?;
        }
        let producer = Producer::with_network(config, self.network("writer"))?;
        if !is_transactional {
            return self.send(&producer, self.dice.within(5..40)).await;
        }
        producer.init_transactions().await?;
        loop {
            producer.begin_transaction()?;
            self.send(&producer, self.dice.within(1..10)).await?;
            if self.dice.percent(30) {
                producer.abort_transaction().await?;
            } else {
                producer.commit_transaction().await?;
                self.ledger.borrow_mut().counts.transactions += 1;
            }
        }
    }

    async fn send(&self, producer: &Producer, batches: u64) -> Result<(), Failure> {
        for _ in 0..batches {
            let partition = self.dice.pick(&partitions().collect::<Vec<_>>()).clone();
            let mut deliveries = Vec::new();
            for _ in 0..self.dice.within(1..4) {
                let value = self.name("record");
                let record = ProducerRecord::new(&partition.topic)
                    .partition(partition.partition)
                    .timestamp_ms(START_MS);
                deliveries.push((producer.send(record.value(&value)).await?, value));
            }
            for (delivery, value) in deliveries {
                let Some(offset) = delivery
                    .await?
                    .offset
                    .filter(|_| &*partition.topic == TOPICS[0])
                else {
                    continue;
                };
                let mut ledger = self.ledger.borrow_mut();
                ledger.records.push(Acknowledged {
                    partition: partition.clone(),
                    offset,
                    value,
                });
                ledger.counts.acknowledged += 1;
            }
            self.pause(150).await;
        }
        Ok(())
    }

    async fn commit(&self, side: usize) -> Result<(), Failure> {
        let admin = self.admin(side)?;
        let latest = partitions()
            .map(|partition| (partition, OffsetSpec::Latest))
            .collect();
        loop {
            for (partition, listed) in admin
                .list_offsets(&latest, IsolationLevel::ReadUncommitted)
                .await?
            {
                let end = listed?.offset.ok_or("no end offset")?;
                if &*partition.topic == TOPICS[0] {
                    self.ledger
                        .borrow_mut()
                        .attempted
                        .entry(partition.clone())
                        .and_modify(|it| *it = end.max(*it))
                        .or_insert(end);
                    admin
                        .alter_group_offsets(
                            GROUP,
                            &[(partition.clone(), GroupOffset::new(end))].into(),
                        )
                        .await?
                        .remove(0)
                        .1?;
                    let mut ledger = self.ledger.borrow_mut();
                    ledger.committed.insert(partition, end);
                    ledger.counts.commits += 1;
                } else if self.dice.percent(10) {
                    admin
                        .delete_records(
                            &[(partition, Some((end - self.dice.below(4) as i64).max(0)))].into(),
                        )
                        .await?;
                }
            }
            self.pause(600).await;
        }
    }

    async fn pause(&self, ms_max: u64) {
        sleep(Duration::from_millis(self.dice.within(1..ms_max))).await;
    }
}
