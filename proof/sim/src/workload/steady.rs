//! Clients that write, commit offsets, run transactions and work off a queue at a steady pace,
//! through any loss.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::error::Error;
use std::rc::Rc;
use std::time::Duration;

use klamm_client::{
    AlterConfig, ConfigChange, ConfigResource, ElectionType, Event, GroupOffset, Producer,
    ProducerRecord, StartAt, TopicPartition,
};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep, timeout};

use super::admin::{Admin, all_done};
use super::steady_jobs::{self, Deliveries, Worker};
use super::{Workload, producers, readers};

/// Three replicas, and a producer without idempotence. Transactions write here too, and a share
/// group reads it.
pub(crate) const PLAIN: &str = crate::names::PLAIN_TOPIC;
/// Two replicas.
pub(crate) const PAIR: &str = "pair";
/// One replica.
pub(crate) const SINGLE: &str = "single";
/// Compacted at first. Each key is written once, and most are deleted a little later.
pub(crate) const KEYED: &str = "keyed";
/// Each has one partition.
pub(crate) const TOPICS: [&str; 4] = [PLAIN, PAIR, SINGLE, KEYED];

pub(crate) const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub(crate) const SHARE_STATE_TOPIC: &str = "__share_group_state";
const GROUP: &str = "steady";

/// So many keys wait for their deletion, which puts a tombstone in a later segment than its value.
const PENDING_DELETIONS: usize = 4;
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The work of one client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Service {
    Writes(&'static str),
    Commits,
    Transactions,
    Jobs,
}

impl Service {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        TOPICS
            .map(Self::Writes)
            .into_iter()
            .chain([Self::Commits, Self::Transactions, Self::Jobs])
    }

    /// Returns the topics that it writes.
    pub(crate) fn topics(self) -> Vec<&'static str> {
        match self {
            Self::Writes(topic) => vec![topic],
            Self::Commits => vec![OFFSETS_TOPIC],
            Self::Transactions => vec!["__transaction_state", PLAIN],
            Self::Jobs => vec![SHARE_STATE_TOPIC, OFFSETS_TOPIC, PLAIN],
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) offset: i64,
    pub(crate) key: String,
    pub(crate) is_tombstone: bool,
}

impl Record {
    pub(crate) fn new(offset: i64, key: Option<&[u8]>, value: Option<&[u8]>) -> Self {
        Self {
            offset,
            key: String::from_utf8_lossy(key.unwrap_or_default()).into_owned(),
            is_tombstone: value.is_none(),
        }
    }
}

/// A write that was acknowledged with `acks=all`.
pub(crate) struct Receipt {
    pub(crate) record: Record,
    pub(crate) sent_ms: u64,
    /// Whether a tombstone for its key has been sent since.
    pub(crate) may_be_compacted: bool,
}

/// The clients' successes.
#[derive(Default)]
pub(crate) struct History {
    pub(crate) receipts: BTreeMap<&'static str, Vec<Receipt>>,
    /// When the last successful attempt began.
    pub(crate) served_ms: BTreeMap<Service, u64>,
}

/// The clients of a run.
pub(crate) struct SteadyClients {
    workload: Workload,
    admin: Admin,
    history: Rc<RefCell<History>>,
    deliveries: Rc<RefCell<Deliveries>>,
    tasks: Vec<JoinHandle<()>>,
}

impl SteadyClients {
    pub(crate) fn new(workload: &Workload) -> Self {
        Self {
            workload: workload.clone(),
            admin: Admin::open(workload).expect("the default settings are valid"),
            history: Rc::default(),
            deliveries: Rc::default(),
            tasks: Vec::new(),
        }
    }

    /// Creates the topics, and starts a client for each service.
    pub(crate) async fn start(&mut self) -> Result<(), String> {
        for topic in TOPICS {
            self.create(topic).await?;
        }
        steady_jobs::prepare(&self.workload, &self.admin).await?;
        // Brokers learn of the group's settings after the response.
        sleep(Duration::from_secs(1)).await;

        for (number, service) in Service::all().enumerate() {
            let client = Client {
                workload: self.workload.of_client(number),
                service,
                history: self.history.clone(),
                deliveries: self.deliveries.clone(),
            };
            self.tasks.push(spawn_local(client.run()));
        }
        Ok(())
    }

    async fn create(&self, topic: &str) -> Result<(), String> {
        let Workload { dice, shape, .. } = &self.workload;
        let replicas = match topic {
            SINGLE => 1,
            PAIR => 2,
            _ => 3,
        };
        let (policy, segment_bytes) = match topic {
            KEYED => ("compact", ["500", "1200"]),
            _ => ("delete", ["3000", "1000000"]),
        };
        let settings = [
            ("cleanup.policy", policy),
            ("internal.segment.bytes", *dice.pick(&segment_bytes)),
            ("delete.retention.ms", *dice.pick(&["1500", "8000"])),
            ("retention.ms", "-1"),
            ("segment.ms", "3600000"),
        ];
        self.admin
            .create(topic, shape.replicas().min(replicas), &settings)
            .await
    }

    pub(crate) fn admin(&self) -> &klamm_client::Admin {
        self.admin.client()
    }

    pub(crate) fn history(&self) -> Ref<'_, History> {
        self.history.borrow()
    }

    /// Requests another `cleanup.policy` for [`KEYED`], and does not wait for the response.
    pub(crate) fn set_cleanup_policy(&self, policy: &str) {
        let admin = self.admin().clone();
        let change = AlterConfig {
            name: "cleanup.policy".to_owned(),
            change: ConfigChange::Set(policy.to_owned()),
        };
        let changes = [(ConfigResource::topic(KEYED), vec![change])];
        spawn_local(async move { drop(admin.alter_configs(&changes, false).await) });
    }

    /// Requests a reassignment, and does not wait for the response.
    pub(crate) fn reassign(&self, topic: &str, replicas: Vec<i32>) {
        let admin = self.admin().clone();
        let wanted = [(TopicPartition::new(topic, 0), Some(replicas))].into();
        spawn_local(async move { drop(admin.alter_partition_reassignments(&wanted).await) });
    }

    /// Requests the preferred leaders, and does not wait for the response.
    pub(crate) fn elect_preferred(&self) {
        let admin = self.admin().clone();
        spawn_local(async move { drop(admin.elect_leaders(ElectionType::Preferred, None).await) });
    }

    /// Waits until each client has finished its current attempt.
    pub(crate) async fn stop(&mut self) -> Result<(), String> {
        self.workload.stop();
        for task in self.tasks.drain(..) {
            task.await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Returns the lowest offset that the share group has received.
    pub(crate) fn first_job(&self) -> Option<i64> {
        self.deliveries.borrow().first().copied()
    }

    /// Lets a new member work until the share group has received all these offsets.
    pub(crate) async fn finish_jobs(&self, offsets: &[i64]) -> Result<(), Box<dyn Error>> {
        let name = self.workload.name("finisher");
        let mut worker = Worker::open(&self.workload, &name, &self.deliveries)?;
        let deadline = Instant::now() + READ_TIMEOUT;

        for offset in offsets {
            while !self.deliveries.borrow().contains(offset) {
                if Instant::now() >= deadline {
                    return Err(format!("it skips the record at {offset}").into());
                }
                if let Err(error) = worker.work().await {
                    self.workload
                        .trace
                        .note(format_args!("{name} fails: {error}"));
                    self.workload.pause(2000).await;
                }
            }
        }
        Ok(())
    }

    /// Returns all records that a consumer gets from a topic.
    pub(crate) async fn read(&self, topic: &str) -> Result<Vec<Record>, Box<dyn Error>> {
        let name = self.workload.name("auditor");
        let mut consumer = readers::open(&self.workload, &name).ok_or("no client")?;
        consumer.assign([(TopicPartition::new(topic, 0), StartAt::Earliest)])?;

        let mut log = Vec::new();
        loop {
            match timeout(READ_TIMEOUT, consumer.next()).await?? {
                Event::Records(records) => {
                    for record in &records {
                        let record = record?;
                        log.push(Record::new(record.offset, record.key, record.value));
                    }
                }
                Event::EndOfPartition { .. } => return Ok(log),
                _ => {}
            }
        }
    }
}

struct Client {
    workload: Workload,
    service: Service,
    history: Rc<RefCell<History>>,
    deliveries: Rc<RefCell<Deliveries>>,
}

impl Client {
    /// Starts again after each error, as a supervised application does.
    async fn run(self) {
        while !self.workload.is_stopping() {
            let name = self.workload.name(self.service.topics()[0]);
            let ended = match self.service {
                Service::Writes(topic) => self.write(&name, topic).await,
                Service::Commits => self.commit().await,
                Service::Transactions => self.transact(&name).await,
                Service::Jobs => self.work(&name).await,
            };
            if let Err(error) = ended {
                self.workload
                    .trace
                    .note(format_args!("{name} fails: {error}"));
                self.workload.pause(2000).await;
            }
        }
    }

    async fn write(&self, name: &str, topic: &'static str) -> Result<(), Box<dyn Error>> {
        let idempotence = if topic == PLAIN { "false" } else { "true" };
        let producer = self.producer(name, ("enable.idempotence", idempotence))?;
        let mut to_delete = VecDeque::new();

        while !self.workload.is_stopping() {
            let began_ms = self.workload.trace.now_ms();
            let key = self.workload.name("key");
            self.send(&producer, topic, &key, Some(&[b'v'; 60])).await?;
            self.note_served(began_ms);

            if topic == KEYED && self.workload.dice.percent(75) {
                to_delete.push_back(key);
            }
            if to_delete.len() > PENDING_DELETIONS
                && let Some(oldest) = to_delete.pop_front()
            {
                self.send(&producer, topic, &oldest, None).await?;
            }
            self.workload.pause(600).await;
        }
        Ok(())
    }

    async fn commit(&self) -> Result<(), Box<dyn Error>> {
        let admin = Admin::open(&self.workload).ok_or("no client")?;
        while !self.workload.is_stopping() {
            let began_ms = self.workload.trace.now_ms();
            // The wire checks compare this response with the earlier commits.
            admin.client().list_group_offsets(GROUP, None).await?;

            let offset = GroupOffset::new(began_ms as i64);
            let offsets = [(TopicPartition::new(PLAIN, 0), offset)].into();
            all_done(admin.client().alter_group_offsets(GROUP, &offsets).await)?;
            self.note_served(began_ms);
            self.workload.pause(1200).await;
        }
        Ok(())
    }

    /// Each producer has a new transactional id. A coordinator that has lost records hands out old
    /// epochs for a used one, which partitions reject, as in Kafka.
    async fn transact(&self, name: &str) -> Result<(), Box<dyn Error>> {
        let producer = self.producer(name, ("transactional.id", name))?;
        producer.init_transactions().await?;

        while !self.workload.is_stopping() {
            let began_ms = self.workload.trace.now_ms();
            producer.begin_transaction()?;
            let key = self.workload.name("transaction");
            self.send(&producer, PLAIN, &key, Some(b"v")).await?;
            producer.commit_transaction().await?;
            self.note_served(began_ms);
            self.workload.pause(2000).await;
        }
        Ok(())
    }

    async fn work(&self, name: &str) -> Result<(), Box<dyn Error>> {
        let mut worker = Worker::open(&self.workload, name, &self.deliveries)?;
        while !self.workload.is_stopping() {
            let began_ms = self.workload.trace.now_ms();
            if worker.work().await? {
                self.note_served(began_ms);
            }
        }
        Ok(())
    }

    fn producer(
        &self,
        name: &str,
        setting: (&'static str, &str),
    ) -> Result<Producer, &'static str> {
        let settings = [
            setting,
            ("delivery.timeout.ms", "5000"),
            ("compression.type", "none"),
        ];
        producers::open(&self.workload, name, settings).ok_or("no client")
    }

    async fn send(
        &self,
        producer: &Producer,
        topic: &'static str,
        key: &str,
        value: Option<&[u8]>,
    ) -> Result<(), Box<dyn Error>> {
        let sent_ms = self.workload.trace.now_ms();
        let mut record = ProducerRecord::new(topic)
            .partition(0)
            .key(key.as_bytes())
            .timestamp_ms(self.workload.now_ms());
        match value {
            Some(value) => record = record.value(value),
            None => self.note_deletion(topic, key),
        }

        let Some(offset) = producer.send(record).await?.await?.offset else {
            return Ok(());
        };
        let record = Record::new(offset, Some(key.as_bytes()), value);
        self.workload
            .trace
            .note(format_args!("{topic} acknowledges {record:?}"));
        let mut history = self.history.borrow_mut();
        history.receipts.entry(topic).or_default().push(Receipt {
            record,
            sent_ms,
            may_be_compacted: false,
        });
        Ok(())
    }

    fn note_deletion(&self, topic: &'static str, key: &str) {
        for receipt in self.history.borrow_mut().receipts.entry(topic).or_default() {
            receipt.may_be_compacted |= receipt.record.key == key;
        }
    }

    fn note_served(&self, began_ms: u64) {
        self.history
            .borrow_mut()
            .served_ms
            .insert(self.service, began_ms);
    }
}
