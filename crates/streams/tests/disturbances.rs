//! Running applications whose topics are replaced or emptied, whose processors are slow, or whose brokers are gone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::FutureExt;
use klamm_client::{
    FeatureUpgrade, NewPartitions, NewTopic, Producer, ProducerConfig, ProducerRecord,
    TopicPartition,
};
use klamm_embedded::Cluster;
use klamm_harness::waiting::{PATIENCE, becomes, until_async};
use klamm_streams::{
    Consumed, FailureResponse, ProcessError, ProcessResult, Processor, ProcessorContext,
    PunctuationId, PunctuationType, Record, State, Streams, StreamsBuilder, StreamsConfig,
    TimeWindows, Topology,
};
use tokio::sync::SetOnce;
use tokio::time::timeout;

use crate::embedded::{GUARANTEES, Outcome, Stage, counting, topology};

const FREQUENT_LOOKUPS: (&str, &str) = ("metadata.max.age.ms", "100");

/// Deletes a topic, creates it again, and sends these values.
pub(crate) async fn replace(stage: &Stage, topic: &str, values: &[&str]) -> Outcome {
    let producer = Producer::new(ProducerConfig::new(stage.broker.bootstrap_servers())?)?;
    producer.admin().delete_topics([topic]).await?;
    producer
        .admin()
        .create_topics(&[NewTopic::new(topic)], false)
        .await?;
    for value in values {
        producer
            .send(ProducerRecord::new(topic).key("key").value(value))
            .await?
            .await?;
    }
    Ok(())
}

pub(crate) async fn failure_of(streams: &Streams) -> Outcome<String> {
    Ok(timeout(PATIENCE, streams.wait())
        .await?
        .expect_err("the instance fails")
        .to_string())
}

#[derive(Default)]
struct Hold {
    has_begun: SetOnce<()>,
    may_end: SetOnce<()>,
}

/// Blocks at the value `old` until it is released, and forwards all other values.
struct BlockingProcessor {
    hold: Arc<Hold>,
    /// Whether the task fails right after the commit that follows.
    crashes: bool,
}

impl Processor<String, String> for BlockingProcessor {
    type Key = String;
    type Value = String;

    fn process(
        &mut self,
        record: Record<'_, String, String>,
        context: &ProcessorContext<'_, String, String>,
    ) -> ProcessResult {
        if record.value.is_none_or(|value| value != "old") {
            return context.forward(record);
        }
        // A roll-back may bring the record again.
        let _ = self.hold.has_begun.set(());
        tokio::runtime::Handle::current().block_on(timeout(PATIENCE, self.hold.may_end.wait()))?;
        if self.crashes {
            context.commit();
            // The punctuation must be due in the next round.
            context.schedule(Duration::from_millis(1), PunctuationType::WallClockTime);
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    fn punctuate(
        &mut self,
        _: PunctuationId,
        _: i64,
        _: &ProcessorContext<'_, String, String>,
    ) -> ProcessResult {
        Err(ProcessError::other("the crash"))
    }
}

fn holding(hold: &Arc<Hold>, crashes: bool) -> Topology {
    let hold = hold.clone();
    topology(|lines| {
        lines
            .process(move || BlockingProcessor {
                hold: hold.clone(),
                crashes,
            })
            .to("out")
    })
}

/// Replaces the input with a longer topic while the thread is blocked. The new topic must be read from its start.
async fn replace_input_unnoticed(guarantee: &str, crashes: bool) -> Outcome {
    let (stage, hold) = (Stage::new().await?, Arc::new(Hold::default()));
    let settings = [
        ("processing.guarantee", guarantee),
        ("commit.interval.ms", "600000"),
        ("transaction.timeout.ms", "600000"),
    ];
    let streams = stage.start_with(holding(&hold, crashes), &settings).await?;
    stage.send("in", "key", "old").await?;
    timeout(PATIENCE, hold.has_begun.wait()).await?;
    replace(&stage, "in", &["new 0", "new 1"]).await?;
    hold.may_end.set(())?;
    let (first, streams) = match stage.next(&streams).await {
        Ok(first) => (first, streams),
        Err(_) => {
            let restarted = stage.start_with(holding(&hold, crashes), &settings).await?;
            (stage.next(&restarted).await?, restarted)
        }
    };
    assert_eq!(first.as_deref(), Some("new 0"), "{guarantee}");
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_crash_after_an_input_is_created_again_leaves_no_offset_of_the_former_topic() -> Outcome {
    for guarantee in GUARANTEES {
        replace_input_unnoticed(guarantee, true).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_new_input_that_is_longer_than_the_former_one_is_read_from_its_start() -> Outcome {
    replace_input_unnoticed("at_least_once", false).await
}

/// Each record is committed at once, so the commit of `old` follows right behind another one.
async fn commit_into_replaced_input(stage: &Stage, guarantee: &str) -> Outcome {
    let hold = Arc::new(Hold::default());
    let settings = [
        ("processing.guarantee", guarantee),
        ("commit.interval.ms", "0"),
        ("transaction.timeout.ms", "600000"),
        ("auto.offset.reset", "latest"),
    ];
    let streams = stage.start_with(holding(&hold, true), &settings).await?;
    let (admin, input) = (stage.producer.admin(), TopicPartition::new("in", 0));
    stage.send("in", "key", "first").await?;
    becomes(Some(1), async || {
        let offsets = admin.list_group_offsets("app", None).await.unwrap();
        offsets.get(&input).map(|at| at.offset)
    })
    .await;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("first"));
    stage.send("in", "key", "old").await?;
    timeout(PATIENCE, hold.has_begun.wait()).await?;
    replace(stage, "in", &["new 0", "new 1", "new 2"]).await?;
    hold.may_end.set(())?;
    // A commit that took the former offset would be followed by the crash.
    assert_eq!(
        stage.next(&streams).await?.as_deref(),
        Some("new 0"),
        "{guarantee}"
    );
    Ok(streams.close().await?)
}

#[tokio::test]
async fn every_commit_notices_that_its_input_was_created_again() -> Outcome {
    for guarantee in GUARANTEES {
        commit_into_replaced_input(&Stage::new().await?, guarantee).await?;
    }
    Ok(())
}

#[tokio::test]
async fn so_does_a_transaction_that_can_commit_offsets_only_by_name() -> Outcome {
    let stage = Stage::new().await?;
    let older = [(
        "transaction.version".to_owned(),
        (1, FeatureUpgrade::SafeDowngrade),
    )]
    .into();
    let outcomes = stage
        .producer
        .admin()
        .update_features(&older, false)
        .await?;
    assert!(
        outcomes.iter().all(|(_, outcome)| outcome.is_ok()),
        "{outcomes:?}"
    );
    commit_into_replaced_input(&stage, "exactly_once_v2").await
}

#[tokio::test]
async fn an_input_that_is_deleted_before_its_commit_is_named_without_waiting_for_the_task_timeout()
-> Outcome {
    let (stage, hold) = (Stage::new().await?, Arc::new(Hold::default()));
    let streams = stage.start(holding(&hold, false)).await?;
    stage.send("in", "key", "old").await?;
    timeout(PATIENCE, hold.has_begun.wait()).await?;
    stage.producer.admin().delete_topics(["in"]).await?;
    hold.may_end.set(())?;
    let error = failure_of(&streams).await?;
    assert!(
        error.ends_with("Create them before the application starts"),
        "{error}"
    );
    Ok(())
}

fn joining_with_global_table() -> Topology {
    let builder = StreamsBuilder::new();
    let names = builder.global_table_with("other", Consumed::<String, String>::new(), "names");
    let ids = builder.stream::<String, String>("in");
    ids.join_global(&names, |_, id| id.clone(), |_, name| name.clone())
        .to("out");
    builder.build().unwrap()
}

#[tokio::test]
async fn a_global_store_reads_added_partitions_and_fails_when_its_topic_is_created_again() -> Outcome
{
    let stage = Stage::new().await?;
    stage.send("other", "1", "Ada").await?;
    let streams = stage
        .start_with(joining_with_global_table(), &[FREQUENT_LOOKUPS])
        .await?;

    let producer = Producer::new(ProducerConfig::new(stage.broker.bootstrap_servers())?)?;
    let wider = BTreeMap::from([(
        "other".to_owned(),
        NewPartitions {
            total: 2,
            assignment: None,
        },
    )]);
    producer.admin().create_partitions(&wider, false).await?;
    let record = ProducerRecord {
        partition: Some(1),
        ..ProducerRecord::new("other").key("2").value("Grace")
    };
    producer.send(record).await?.await?;
    let names = streams.store::<String, String>("names");
    until_async("the new partition is read", async || {
        let name = names.get("2".to_owned()).await;
        name.is_ok_and(|name| name.value.is_some())
    })
    .await;

    replace(&stage, "other", &["Alan", "Konrad"]).await?;
    let error = failure_of(&streams).await?;
    assert!(
        error.starts_with("topic other was deleted and created again"),
        "{error}"
    );
    Ok(())
}

#[tokio::test]
async fn an_instance_fails_when_the_changelog_of_a_running_task_is_deleted() -> Outcome {
    let stage = Stage::new().await?;
    let streams = stage.start_with(counting(), &[FREQUENT_LOOKUPS]).await?;
    stage.send("in", "key", "click").await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("1"));
    // The coordinator creates it again.
    stage
        .producer
        .admin()
        .delete_topics(["app-counts-changelog"])
        .await?;
    let error = failure_of(&streams).await?;
    assert!(
        error.starts_with("topic app-counts-changelog was deleted and created again"),
        "{error}"
    );
    Ok(())
}

#[tokio::test]
async fn restores_end_although_retention_has_left_no_record_or_only_a_transaction_marker() -> Outcome
{
    let stage = Stage::new().await?;
    let counting = || {
        let builder = StreamsBuilder::new();
        builder.global_table::<String, String>("out");
        let hours = TimeWindows::of_size(Duration::from_secs(3600));
        let lines = builder.stream::<String, String>("in");
        lines.group_by_key().windowed_by(hours).count("counts");
        lines.to("out");
        builder.build().unwrap()
    };
    let settings = [("processing.guarantee", "exactly_once_v2")];
    let streams = stage.start_with(counting(), &settings).await?;
    stage.send("in", "key", "first").await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("first"));
    streams.close().await?;

    let starts = [("app-counts-changelog", None), ("out", Some(1))];
    let starts =
        BTreeMap::from(starts.map(|(topic, start)| (TopicPartition::new(topic, 0), start)));
    let deleted = stage.producer.admin().delete_records(&starts).await?;
    assert!(
        deleted.iter().all(|(_, outcome)| outcome.is_ok()),
        "{deleted:?}"
    );
    let streams = timeout(PATIENCE, stage.start_with(counting(), &settings)).await??;
    assert_eq!(
        Vec::from_iter(streams.tasks().iter().map(|task| task.lag)),
        [Some(0)]
    );
    Ok(streams.close().await?)
}

/// Creates the topic `wide`, and sends so many records to each of its partitions. A value is its partition.
async fn fill_wide(stage: &Stage, counts: &[usize]) -> Outcome {
    let topic = NewTopic {
        partitions: Some(counts.len() as i32),
        ..NewTopic::new("wide")
    };
    stage
        .producer
        .admin()
        .create_topics(&[topic], false)
        .await?;
    for (partition, count) in (0..).zip(counts) {
        for _ in 0..*count {
            send_to_wide(stage, partition).await?;
        }
    }
    Ok(stage.producer.try_flush().await?)
}

async fn send_to_wide(stage: &Stage, partition: i32) -> Outcome {
    let value = partition.to_string();
    let record = ProducerRecord {
        partition: Some(partition),
        ..ProducerRecord::new("wide").value(&value)
    };
    drop(stage.producer.send(record).await?);
    Ok(())
}

#[tokio::test]
async fn slow_tasks_do_not_add_up_to_one_long_block() -> Outcome {
    const TASKS: usize = 8;
    /// Longer than a thread works on its tasks before it commits and hears its group.
    const BLOCK: Duration = Duration::from_millis(260);
    let stage = Stage::new().await?;
    fill_wide(&stage, &[1; TASKS]).await?;
    let (began, mut begun) = tokio::sync::mpsc::unbounded_channel();
    let builder = StreamsBuilder::new();
    let block = move |_: Option<&String>, _: Option<&String>| {
        let _ = began.send(());
        std::thread::sleep(BLOCK);
    };
    builder
        .stream::<String, String>("wide")
        .peek(block)
        .to("out");
    let offsets_at_second_block = async {
        for _ in 0..2 {
            timeout(PATIENCE, begun.recv()).await?;
        }
        Outcome::Ok(
            stage
                .producer
                .admin()
                .list_group_offsets("app", None)
                .await?,
        )
    };
    let (streams, offsets) =
        tokio::try_join!(stage.start(builder.build()?), offsets_at_second_block)?;
    assert!(
        offsets.values().any(|committed| committed.offset == 1),
        "{offsets:?}"
    );
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_slow_task_with_a_backlog_does_not_keep_records_from_the_others() -> Outcome {
    // Its records take longer than the test waits, and fit into one fetch.
    const BACKLOG: usize = 5_000;
    const BLOCK: Duration = Duration::from_millis(30);
    let stage = Stage::new().await?;
    fill_wide(&stage, &[BACKLOG, 0]).await?;
    let has_seen_other = Arc::new(AtomicBool::new(false));
    let block = move |_: Option<&String>, partition: Option<&String>| {
        if !has_seen_other.fetch_or(
            partition.is_some_and(|partition| partition == "1"),
            Ordering::Relaxed,
        ) {
            std::thread::sleep(BLOCK);
        }
    };
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("wide")
        .peek(block)
        .to("out");
    let streams = stage.start(builder.build()?).await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("0"));
    send_to_wide(&stage, 1).await?;
    let mut before = 1;
    while stage.next(&streams).await?.as_deref() == Some("0") {
        before += 1;
        assert!(before < BACKLOG / 5, "the other task still waits");
    }
    Ok(streams.close().await?)
}

/// Starts a broker that can be stopped, and an instance with a short `request.timeout.ms`.
async fn start_impatient(topology: Topology, setting: (&str, &str)) -> Outcome<(Cluster, Streams)> {
    let cluster = Cluster::start_with(1, &[("group.streams.initial.rebalance.delay.ms", "0")])?;
    let producer = Producer::new(ProducerConfig::new(cluster.bootstrap_servers())?)?;
    producer
        .admin()
        .create_topics(&[NewTopic::new("in")], false)
        .await?;
    let mut config = StreamsConfig::new("app", cluster.bootstrap_servers());
    let settings = [("state.dir", ""), ("request.timeout.ms", "2000"), setting];
    settings
        .iter()
        .try_for_each(|(name, value)| config.set(name, value))?;
    Ok((cluster, Streams::start(topology, config).await?))
}

#[tokio::test]
async fn an_instance_is_not_ready_without_brokers() -> Outcome {
    let (mut cluster, streams) =
        start_impatient(topology(|lines| lines.to("out")), FREQUENT_LOOKUPS).await?;
    let mut states = streams.watch_state();

    cluster.stop_node(1)?;
    timeout(
        PATIENCE,
        states.wait_for(|state| *state == State::Rebalancing),
    )
    .await??;
    cluster.start_nodes()?;
    timeout(PATIENCE, states.wait_for(|state| *state == State::Running)).await??;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn an_idle_instance_is_not_ready_while_its_coordinator_is_gone() -> Outcome {
    let settings = [
        ("group.streams.initial.rebalance.delay.ms", "0"),
        ("offsets.topic.num.partitions", "1"),
        ("offsets.topic.replication.factor", "1"),
    ];
    let mut cluster = Cluster::start_with(3, &settings)?;
    let admin = Producer::new(ProducerConfig::new(cluster.bootstrap_servers())?)?.admin();
    admin
        .create_topics(
            &[NewTopic {
                replication_factor: Some(3),
                ..NewTopic::new("in")
            }],
            false,
        )
        .await?;
    let mut config = StreamsConfig::new("app", cluster.bootstrap_servers());
    let settings = [
        ("state.dir", ""),
        ("request.timeout.ms", "2000"),
        FREQUENT_LOOKUPS,
    ];
    settings
        .iter()
        .try_for_each(|(name, value)| config.set(name, value))?;
    let streams = Streams::start(topology(|lines| lines.to("out")), config).await?;
    let mut states = streams.watch_state();

    let offsets = admin
        .describe_topics(["__consumer_offsets"])
        .await?
        .remove(0)
        .1?;
    cluster.stop_node(offsets.partitions[0].replicas[0])?;
    timeout(
        PATIENCE,
        states.wait_for(|state| *state == State::Rebalancing),
    )
    .await??;
    cluster.start_nodes()?;
    timeout(PATIENCE, states.wait_for(|state| *state == State::Running)).await??;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn an_instance_with_only_a_global_store_is_not_ready_without_brokers_or_its_topic() -> Outcome
{
    let builder = StreamsBuilder::new();
    builder.global_table::<String, String>("in");
    let (mut cluster, streams) = start_impatient(builder.build()?, FREQUENT_LOOKUPS).await?;
    let mut states = streams.watch_state();

    cluster.stop_node(1)?;
    timeout(
        PATIENCE,
        states.wait_for(|state| *state == State::Rebalancing),
    )
    .await??;
    cluster.start_nodes()?;
    timeout(PATIENCE, states.wait_for(|state| *state == State::Running)).await??;
    Producer::new(ProducerConfig::new(cluster.bootstrap_servers())?)?
        .admin()
        .delete_topics(["in"])
        .await?;
    timeout(
        PATIENCE,
        states.wait_for(|state| *state == State::Rebalancing),
    )
    .await??;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn an_instance_is_not_ready_while_its_commit_waits_for_brokers() -> Outcome {
    let hold = Arc::new(Hold::default());
    let (mut cluster, streams) =
        start_impatient(holding(&hold, false), ("commit.interval.ms", "0")).await?;
    let producer = Producer::new(ProducerConfig::new(cluster.bootstrap_servers())?)?;
    producer
        .send(ProducerRecord::new("in").value("old"))
        .await?
        .await?;
    timeout(PATIENCE, hold.has_begun.wait()).await?;

    cluster.stop_node(1)?;
    hold.may_end.set(())?;
    let mut states = streams.watch_state();
    timeout(
        PATIENCE,
        states.wait_for(|state| *state == State::Rebalancing),
    )
    .await??;
    cluster.start_nodes()?;
    timeout(PATIENCE, states.wait_for(|state| *state == State::Running)).await??;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn an_instance_is_not_ready_without_threads() -> Outcome {
    let stage = Stage::new().await?;
    let streams = stage.start(topology(|lines| lines.to("out"))).await?;
    streams.remove_thread().await;
    assert_eq!(streams.state(), State::Rebalancing);
    streams.add_thread();
    timeout(
        PATIENCE,
        streams
            .watch_state()
            .wait_for(|state| *state == State::Running),
    )
    .await??;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_thread_that_fails_while_it_is_removed_leaves_its_instance_running() -> Outcome {
    let stage = Stage::new().await?;
    let hold = Arc::new(Hold::default());
    let mut config = stage.config(&[])?;
    let handler_hold = hold.clone();
    config.set_failure_handler(move |_| {
        let _ = handler_hold.has_begun.set(());
        while !handler_hold.may_end.initialized() {
            std::thread::sleep(Duration::from_millis(1));
        }
        FailureResponse::ReplaceThread
    });
    let processor_hold = hold.clone();
    let fails_once = topology(|lines| {
        lines
            .peek(move |_, _| assert!(processor_hold.has_begun.initialized(), "the first attempt"))
            .to("out")
    });
    let streams = Streams::start(fails_once, config).await?;
    stage.send("in", "key", "tea").await?;
    timeout(PATIENCE, hold.has_begun.wait()).await?;

    // The first poll tells the thread to stop, while its failure handler is still running.
    let mut removal = Box::pin(streams.remove_thread());
    let early = (&mut removal).now_or_never();
    hold.may_end.set(())?;
    assert_eq!(early, None);
    timeout(PATIENCE, removal).await?;
    assert_eq!(streams.state(), State::Rebalancing);

    streams.add_thread();
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("tea"));
    Ok(streams.close().await?)
}
