//! Instances of one application come, go and die, against an embedded broker with Kafka's default timeouts.

#![allow(
    clippy::print_stdout,
    reason = "the times are shown with --nocapture, and not asserted"
)]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use klamm_client::{
    Consumer, ConsumerConfig, IsolationLevel, NewTopic, Producer, ProducerConfig, ProducerRecord,
    StartAt, TopicPartition, TransactionFilter,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::{PATIENCE, Wait, becomes, until_async};
use klamm_streams::{
    BoxError, KStream, RestoreStage, State, Streams, StreamsBuilder, StreamsConfig, TaskState,
    TimeWindows, Topology, unnamed,
};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::mortal::Mortal;

type Outcome<T = ()> = Result<T, BoxError>;

const PARTITIONS: i32 = 4;
const KEYS: usize = 12;
/// No test may depend on a session that ends.
const ENDLESS_SESSIONS: &[(&str, &str)] = &[
    ("group.streams.max.session.timeout.ms", "3600000"),
    ("group.streams.session.timeout.ms", "3600000"),
];

/// A broker with the topics `in`, `other` and `out`, and a reader of the committed counts in `out`.
struct Stage {
    broker: Broker,
    producer: Producer,
    out: Consumer,
    folders: TempDir,
    rounds: i64,
    counts: BTreeMap<Vec<u8>, i64>,
}

impl Stage {
    async fn new(settings: &[(&str, &str)]) -> Outcome<Self> {
        let broker = Broker::start_with(
            &[
                &[("group.streams.initial.rebalance.delay.ms", "0")],
                settings,
            ]
            .concat(),
        )?;
        let producer = Producer::new(ProducerConfig::new(broker.bootstrap_servers())?)?;
        let topic = |(name, partitions)| NewTopic {
            partitions: Some(partitions),
            ..NewTopic::new(name)
        };
        let topics = [("in", PARTITIONS), ("other", 1), ("out", 1)].map(topic);
        producer.admin().create_topics(&topics, false).await?;
        let mut config = ConsumerConfig::new(broker.bootstrap_servers())?;
        config.isolation_level = IsolationLevel::ReadCommitted;
        let out = Consumer::new(config)?;
        out.assign([(TopicPartition::new("out", 0), StartAt::Earliest)])?;
        Ok(Self {
            broker,
            producer,
            out,
            folders: TempDir::new()?,
            rounds: 0,
            counts: BTreeMap::new(),
        })
    }

    fn config(&self, instance: &str) -> Outcome<StreamsConfig> {
        let mut config = StreamsConfig::new("app", self.broker.bootstrap_servers());
        config.set("processing.guarantee", "exactly_once_v2")?;
        (config.state_dir, config.cache_size_max) = (self.folders.path().join(instance), 0);
        Ok(config)
    }

    async fn start(&self, instance: &str, topology: Topology) -> Outcome<Streams> {
        Ok(timeout(PATIENCE, Streams::start(topology, self.config(instance)?)).await??)
    }

    async fn refusal(&self, topology: Topology) -> String {
        self.start("refused", topology)
            .await
            .expect_err("the group refuses the topology")
            .to_string()
    }

    /// Sends one record for each key.
    async fn send_round(&mut self) -> Outcome {
        for key in 0..KEYS {
            drop(
                self.producer
                    .send(
                        ProducerRecord::new("in")
                            .key(&key.to_string())
                            .value("click"),
                    )
                    .await?,
            );
        }
        self.rounds += 1;
        Ok(self.producer.try_flush().await?)
    }

    /// Waits until all records are counted. Each count must be one more than its key's last.
    async fn await_counts(&mut self) -> Outcome {
        while self.counts.values().sum::<i64>() < self.rounds * KEYS as i64 {
            let record = timeout(PATIENCE, self.out.recv()).await??;
            let count = self
                .counts
                .entry(record.key().unwrap().to_vec())
                .or_default();
            *count += 1;
            assert_eq!(record.value(), Some(&count.to_be_bytes()[..]));
        }
        Ok(())
    }

    async fn count_round(&mut self) -> Outcome {
        self.send_round().await?;
        self.await_counts().await
    }

    /// Returns the id of an open transaction with this timeout, unless its commit has begun.
    async fn open_transaction(&self, timeout_ms: i32) -> Outcome<Option<String>> {
        let admin = self.producer.admin();
        for listed in admin
            .list_transactions(&TransactionFilter::default())
            .await?
        {
            let found = admin.describe_transaction(&listed.transactional_id).await?;
            // A commit first adds the group's offsets to its transaction.
            let mut topics = found.partitions.iter().map(|partition| &*partition.topic);
            let has_offsets = topics.any(|topic| topic == "__consumer_offsets");
            if found.timeout_ms == timeout_ms && found.state == "Ongoing" && !has_offsets {
                return Ok(Some(found.transactional_id));
            }
        }
        Ok(None)
    }
}

/// Counts `in` by key, lets `extend` add to that, and copies `other` in a later sub-topology.
fn version(extend: impl FnOnce(&KStream<String, String>)) -> Topology {
    let builder = StreamsBuilder::new();
    let clicks = builder.stream::<String, String>("in");
    clicks.group_by_key().count("counts").to_stream().to("out");
    extend(&clicks);
    builder.stream::<String, String>("other").to("copies");
    builder.build().unwrap()
}

fn first_version() -> Topology {
    version(|_| {})
}

/// Adds a repartition topic and a store, whose sub-topology takes the number of the one that copies.
fn second_version() -> Topology {
    version(|clicks| drop(clicks.group_by(|_, value| value.clone()).count("totals")))
}

fn tasks_in(streams: &Streams, state: TaskState) -> usize {
    streams
        .tasks()
        .iter()
        .filter(|task| task.state == state)
        .count()
}

#[tokio::test]
async fn an_added_store_rolls_out_while_every_record_counts_once() -> Outcome {
    let mut stage = Stage::new(ENDLESS_SESSIONS).await?;
    let old = stage.start("a", first_version()).await?;
    stage.count_round().await?;

    let new = stage.start("b", second_version()).await?;
    assert!(
        tasks_in(&new, TaskState::Running) > 0,
        "an instance is ready only when its tasks run"
    );
    stage.count_round().await?;
    // The old version may still start again.
    let restarted = stage.start("c", first_version()).await?;
    assert!(
        restarted.tasks().is_empty(),
        "the old version gets no tasks beside the new one"
    );
    restarted.close().await?;

    stage.send_round().await?;
    assert!(old.hand_over(PATIENCE).await);
    assert_eq!(tasks_in(&old, TaskState::Running), 0);
    old.close().await?;
    stage.await_counts().await?;
    let all_tasks = 2 * PARTITIONS as usize + 1;
    becomes(all_tasks, async || tasks_in(&new, TaskState::Running)).await;

    // The new store counts each record from now on.
    let totals = new.store::<String, i64>("totals").committed();
    stage.count_round().await?;
    until_async("the new store has counted a round", async || {
        let total = totals.get("click".to_owned()).await;
        total.is_ok_and(|total| total.value >= Some(KEYS as i64))
    })
    .await;

    let refusal = stage.refusal(first_version()).await;
    assert!(
        refusal.contains("klamm.allow.older.topology") && refusal.contains("app-totals-changelog"),
        "{refusal}"
    );
    let mut config = stage.config("a")?;
    config.set("klamm.allow.older.topology", "true")?;
    let rolled_back = Streams::start(first_version(), config).await?;
    assert!(new.hand_over(PATIENCE).await);
    new.close().await?;
    stage.count_round().await?;
    Ok(rolled_back.close().await?)
}

#[tokio::test]
async fn a_version_that_cannot_roll_out_leaves_the_running_one_alone() -> Outcome {
    let with_windows = |grace_s| {
        let windows =
            TimeWindows::of_size(Duration::from_secs(60)).grace(Duration::from_secs(grace_s));
        move |clicks: &KStream<String, String>| {
            drop(clicks.group_by_key().windowed_by(windows).count(unnamed()))
        }
    };
    let mut stage = Stage::new(ENDLESS_SESSIONS).await?;
    let running = stage.start("a", version(with_windows(1))).await?;

    let renamed = version(|clicks| drop(clicks.group_by_key().count("renamed")));
    let refusal = stage.refusal(renamed).await;
    assert!(
        refusal.contains("removes, renames or moves topics"),
        "{refusal}"
    );
    // The added store would get the number of the one that exists.
    let shifted = version(|clicks| {
        [5, 1]
            .into_iter()
            .for_each(|grace_s| with_windows(grace_s)(clicks))
    });
    let refusal = stage.refusal(shifted).await;
    assert!(refusal.contains("give the new one a name"), "{refusal}");
    let builder = StreamsBuilder::new();
    let clicks = builder.stream::<String, String>("in");
    clicks.group_by_key().count("counts").to_stream().to("out");
    with_windows(1)(&clicks);
    builder.stream::<String, String>("other").to("copies");
    stage
        .producer
        .admin()
        .create_topics(&[NewTopic::new("narrow")], false)
        .await?;
    let narrow = builder.table_with(
        "narrow",
        klamm_streams::Consumed::<String, String>::new(),
        "narrow",
    );
    clicks
        .join_table(&narrow, |click, _| click.clone())
        .to("joined");
    let refusal = stage.refusal(builder.build()?).await;
    assert!(refusal.contains("different partition counts"), "{refusal}");
    assert_eq!(running.state(), State::Running);
    stage.count_round().await?;

    let longer_grace = stage.start("b", version(with_windows(600))).await?;
    stage.count_round().await?;
    longer_grace.close().await?;
    Ok(running.close().await?)
}

#[tokio::test]
async fn the_old_version_goes_on_after_one_that_added_an_input_with_more_partitions() -> Outcome {
    let copying = |inputs: &[&str]| {
        let builder = StreamsBuilder::new();
        builder
            .stream::<String, String>("in")
            .group_by_key()
            .count("counts")
            .to_stream()
            .to("out");
        let streams = inputs
            .iter()
            .map(|input| builder.stream::<String, String>(*input));
        streams
            .reduce(|merged, next| merged.merge(&next))
            .unwrap()
            .to("copies");
        builder.build().unwrap()
    };
    let mut stage = Stage::new(ENDLESS_SESSIONS).await?;
    let wide = NewTopic {
        partitions: Some(3),
        ..NewTopic::new("wide")
    };
    stage.producer.admin().create_topics(&[wide], false).await?;
    let old = stage.start("a", copying(&["other"])).await?;
    let new = stage.start("b", copying(&["other", "wide"])).await?;
    stage.count_round().await?;

    new.close().await?;
    stage.count_round().await?;
    let runs_all = || tasks_in(&old, TaskState::Running) == PARTITIONS as usize + 1;
    until_async("the old version runs all tasks", async || {
        runs_all() && old.state() == State::Running
    })
    .await;
    Ok(old.close().await?)
}

#[tokio::test]
async fn a_new_instance_gets_tasks_only_after_it_has_their_state() -> Outcome {
    let mut stage = Stage::new(ENDLESS_SESSIONS).await?;
    let first = stage.start("a", first_version()).await?;
    stage.count_round().await?;

    let (mut config, restored) = (
        stage.config("b")?,
        Arc::new([AtomicU64::new(0), AtomicU64::new(0)]),
    );
    let noted = restored.clone();
    config.set_restore_listener(move |event| {
        if event.stage == RestoreStage::Batch {
            noted[usize::from(event.is_standby)].fetch_add(1, Ordering::Relaxed);
        }
    });
    let second = timeout(PATIENCE, Streams::start(first_version(), config)).await??;
    assert!(tasks_in(&second, TaskState::Running) >= 2);
    let [while_stopped, while_running] =
        [0, 1].map(|index| restored[index].load(Ordering::Relaxed));
    assert!(
        while_stopped == 0 && while_running > 0,
        "{while_stopped} and {while_running} batches"
    );
    stage.count_round().await?;
    second.close().await?;
    Ok(first.close().await?)
}

#[tokio::test]
async fn an_instance_that_was_killed_has_its_tasks_back_without_waiting_for_its_session() -> Outcome
{
    let mut stage = Stage::new(ENDLESS_SESSIONS).await?;
    let killed = Mortal::start(first_version(), stage.config("a")?).await?;
    stage.count_round().await?;
    stage.send_round().await?;
    killed.kill();

    let began = Instant::now();
    let restarted = stage.start("a", first_version()).await?;
    println!("the tasks run again after {:?}", began.elapsed());
    assert_eq!(
        tasks_in(&restarted, TaskState::Running),
        PARTITIONS as usize + 1
    );
    stage.count_round().await?;
    Ok(restarted.close().await?)
}

#[tokio::test]
async fn a_standby_takes_over_when_a_killed_instances_session_and_transaction_have_ended() -> Outcome
{
    /// The standby keeps the default, so this also tells the transactions of the two apart.
    const TIMEOUT_MS: i32 = 3000;
    let mut stage = Stage::new(&[
        ("group.streams.min.session.timeout.ms", "3000"),
        ("group.streams.session.timeout.ms", "3000"),
        ("group.streams.min.heartbeat.interval.ms", "750"),
        ("group.streams.heartbeat.interval.ms", "750"),
        ("group.streams.num.standby.replicas", "1"),
        // Only the transaction's own timeout can end it.
        (
            "transaction.abort.timed.out.transaction.cleanup.interval.ms",
            "3600000",
        ),
    ])
    .await?;
    let mut config = stage.config("a")?;
    config.set("transaction.timeout.ms", &TIMEOUT_MS.to_string())?;
    config.set("commit.interval.ms", "1500")?;
    let mut killed = Mortal::start(first_version(), config).await?;
    let standby = stage.start("b", first_version()).await?;
    stage.count_round().await?;

    // The instance stands still from the look until its death, so that no commit comes between.
    let transactional_id = Wait::new("the instance has an open transaction")
        .until_async(async || {
            killed.thaw();
            stage.send_round().await?;
            killed.freeze().await;
            stage.open_transaction(TIMEOUT_MS).await
        })
        .await?;
    killed.kill();

    let began = Instant::now();
    stage.count_round().await?;
    println!(
        "the standby has committed all records after {:?}",
        began.elapsed()
    );

    let admin = stage.producer.admin();
    becomes("CompleteAbort", async || {
        let transaction = admin.describe_transaction(&transactional_id).await;
        transaction.unwrap().state
    })
    .await;
    Ok(standby.close().await?)
}
