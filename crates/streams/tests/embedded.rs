//! Small applications as users write them, against an embedded broker.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use klamm_client::{
    Consumer, ConsumerConfig, NewTopic, Producer, ProducerConfig, ProducerRecord, StartAt,
    TopicPartition,
};
use klamm_embedded::Broker;
use klamm_harness::waiting::PATIENCE;
use klamm_streams::{
    AsyncCalls, BoxError, HasSerde, JoinWindows, JsonSerde, KStream, SharedSerde, Streams,
    StreamsBuilder, StreamsConfig, TimeWindows, Topology, unnamed,
};
use tokio::runtime::Handle;

pub(crate) type Outcome<T = ()> = Result<T, BoxError>;

pub(crate) const GUARANTEES: [&str; 2] = ["at_least_once", "exactly_once_v2"];
pub(crate) const EXACTLY_ONCE: (&str, &str) = ("processing.guarantee", "exactly_once_v2");

/// A broker with the topics `in`, `other` and `out`, and a reader of `out`.
pub(crate) struct Stage {
    pub(crate) broker: Broker,
    pub(crate) producer: Producer,
    out: Consumer,
}

impl Stage {
    pub(crate) async fn new() -> Outcome<Self> {
        Self::with(&[]).await
    }

    /// The same with further settings of the broker.
    pub(crate) async fn with(settings: &[(&str, &str)]) -> Outcome<Self> {
        let quick = [
            ("group.streams.initial.rebalance.delay.ms", "0"),
            ("group.streams.assignment.interval.ms", "0"),
            ("group.streams.min.heartbeat.interval.ms", "100"),
            ("group.streams.heartbeat.interval.ms", "100"),
        ];
        let broker = Broker::start_with(&[&quick, settings].concat())?;
        let producer = Producer::new(ProducerConfig::new(broker.bootstrap_servers())?)?;
        producer
            .admin()
            .create_topics(&["in", "other", "out"].map(NewTopic::new), false)
            .await?;
        let out = Consumer::new(ConsumerConfig::new(broker.bootstrap_servers())?)?;
        out.assign([(TopicPartition::new("out", 0), StartAt::Earliest)])?;
        Ok(Self {
            broker,
            producer,
            out,
        })
    }

    pub(crate) async fn start(&self, topology: Topology) -> Outcome<Streams> {
        self.start_with(topology, &[]).await
    }

    pub(crate) async fn start_with(
        &self,
        topology: Topology,
        settings: &[(&str, &str)],
    ) -> Outcome<Streams> {
        Ok(Streams::start(topology, self.config(settings)?).await?)
    }

    pub(crate) fn config(&self, settings: &[(&str, &str)]) -> Outcome<StreamsConfig> {
        let mut config = StreamsConfig::new("app", self.broker.bootstrap_servers());
        config.set("state.dir", "")?;
        config.set("commit.interval.ms", "50")?;
        settings
            .iter()
            .try_for_each(|(name, value)| config.set(name, value))?;
        Ok(config)
    }

    pub(crate) async fn send(&self, topic: &str, key: &str, value: &str) -> Outcome {
        self.producer
            .send(ProducerRecord::new(topic).key(key).value(value))
            .await?
            .await?;
        Ok(())
    }

    /// Waits for the next value in `out`.
    pub(crate) async fn next(&self, streams: &Streams) -> Outcome<Option<String>> {
        tokio::select! {
            ended = streams.wait() => Err(format!("the instance has ended: {ended:?}").into()),
            record = tokio::time::timeout(PATIENCE, self.out.recv()) => {
                Ok(record??.value().map(|value| String::from_utf8_lossy(value).into_owned()))
            }
        }
    }
}

pub(crate) fn topology(build: impl FnOnce(KStream<String, String>)) -> Topology {
    let builder = StreamsBuilder::new();
    build(builder.stream("in"));
    builder.build().unwrap()
}

/// Counts the records of each key in the store `counts`.
pub(crate) fn counting() -> Topology {
    topology(|lines| {
        lines
            .group_by_key()
            .count("counts")
            .to_stream()
            .map_values(i64::to_string)
            .to("out")
    })
}

/// Returns the sum of a metric over its threads and tasks.
pub(crate) fn metric(streams: &Streams, name: &str) -> f64 {
    streams
        .metrics()
        .iter()
        .filter(|metric| metric.name == name)
        .map(|metric| metric.value)
        .sum()
}

#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Order {
    customer: String,
    tags: HashMap<String, String>,
}

impl HasSerde for Order {
    fn serde() -> SharedSerde<Self> {
        JsonSerde::shared()
    }
}

#[tokio::test]
async fn a_foreign_key_join_finds_every_row_whose_value_has_a_hash_map() -> Outcome {
    let stage = Stage::new().await?;
    stage.send("other", "ada", "Ada").await?;
    let order = r#"{"customer": "ada", "tags": {"shop": "7", "coupon": "none", "channel": "web"}}"#;
    for id in 0..20 {
        stage.send("in", &id.to_string(), order).await?;
    }
    let builder = StreamsBuilder::new();
    let (orders, customers) = (
        builder.table::<String, Order>("in"),
        builder.table::<String, String>("other"),
    );
    let joined = orders.join_by(
        &customers,
        |_, order| Some(order.customer.clone()),
        |_, name| name.clone(),
    );
    joined
        .to_stream()
        .try_map_values(|id, name| Ok(name.and(id).cloned()))
        .to("out");
    let streams = stage.start(builder.build()?).await?;
    let mut missing: Vec<_> = (0..20).map(|id| Some(id.to_string())).collect();
    while !missing.is_empty() {
        let found = stage.next(&streams).await?;
        missing.retain(|id| *id != found);
    }
    Ok(streams.close().await?)
}

async fn web_service(text: String) -> String {
    tokio::time::sleep(Duration::from_millis(1)).await;
    text + "!"
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_processor_waits_for_async_calls_in_all_of_tokios_ways() -> Outcome {
    let (stage, program) = (Stage::new().await?, Handle::current());
    stage.send("in", "key", "hello").await?;
    let calling = topology(|lines| {
        lines
            .map_values(move |text| program.block_on(web_service(text.clone())))
            .map_values(|text| {
                tokio::task::block_in_place(|| {
                    Handle::current().block_on(web_service(text.clone()))
                })
            })
            .map_values(|text| {
                let ((answer, answered), call) =
                    (tokio::sync::oneshot::channel(), web_service(text.clone()));
                tokio::spawn(async move { answer.send(call.await) });
                answered.blocking_recv().unwrap()
            })
            .to("out");
    });
    let streams = stage.start(calling).await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("hello!!!"));
    Ok(streams.close().await?)
}

#[tokio::test]
async fn the_refusal_of_a_changed_topology_names_the_store_that_a_reset_would_abandon() -> Outcome {
    let stage = Stage::new().await?;
    let first = topology(|lines| drop(lines.group_by_key().count(unnamed())));
    stage.start(first).await?.close().await?;
    let second = topology(|lines| drop(lines.group_by_key().reduce(|first, _| first, unnamed())));
    let refusal = stage
        .start(second)
        .await
        .expect_err("the store is of another kind")
        .to_string();
    assert!(
        refusal.contains("no store for app-KSTREAM-AGGREGATE-STATE-STORE-0000000001-changelog"),
        "{refusal}"
    );
    Ok(())
}

#[tokio::test]
async fn async_calls_overlap_up_to_their_bound_and_their_results_keep_the_order() -> Outcome {
    const BOUND: usize = 8;
    let stage = Stage::new().await?;
    for number in 0..3 * BOUND {
        stage.send("in", "key", &number.to_string()).await?;
    }
    let (started, ended) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
    let call = move |_: Option<&String>, text: &String| {
        let (text, started, ended) = (text.clone(), started.clone(), ended.clone());
        let number = started.fetch_add(1, Ordering::SeqCst);
        assert!(number - ended.load(Ordering::SeqCst) < BOUND);
        async move {
            // The first call ends only after all that may overlap with it.
            while number == 0 && ended.load(Ordering::SeqCst) < BOUND - 1 {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            ended.fetch_add(1, Ordering::SeqCst);
            Ok::<_, BoxError>(text)
        }
    };
    let limits = AsyncCalls::at_most(BOUND).timeout(PATIENCE);
    let calling = topology(|lines| lines.map_values_async(limits, call).to("out"));
    // No commit comes, so the last results must be forwarded without one.
    let streams = stage
        .start_with(calling, &[("commit.interval.ms", "3600000")])
        .await?;
    for number in 0..3 * BOUND {
        assert_eq!(stage.next(&streams).await?, Some(number.to_string()));
    }
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_call_that_times_out_fails_with_its_own_record() -> Outcome {
    let stage = Stage::new().await?;
    for text in ["fine", "hangs", "fine"] {
        stage.send("in", "key", text).await?;
    }
    let call = |_: Option<&String>, text: &String| {
        let text = text.clone();
        async move {
            if text == "hangs" {
                std::future::pending().await
            } else {
                Ok::<_, BoxError>(text)
            }
        }
    };
    let limits = AsyncCalls::at_most(8).timeout(Duration::from_millis(50));
    let calling = topology(|lines| lines.map_values_async(limits, call).to("out"));
    let error = match stage.start(calling).await {
        Ok(streams) => streams.wait().await.unwrap_err().to_string(),
        Err(error) => error.to_string(),
    };
    assert!(
        error.ends_with("at record in-0@1: the call did not complete within 50ms"),
        "{error}"
    );
    Ok(())
}

#[tokio::test]
async fn an_input_topic_that_is_created_again_is_read_from_its_start() -> Outcome {
    let stage = Stage::new().await?;
    stage.send("in", "key", "old").await?;
    let streams = stage.start(topology(|lines| lines.to("out"))).await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("old"));
    stage.producer.admin().delete_topics(["in"]).await?;
    stage
        .producer
        .admin()
        .create_topics(&[NewTopic::new("in")], false)
        .await?;
    let producer = Producer::new(ProducerConfig::new(stage.broker.bootstrap_servers())?)?;
    for text in ["new 0", "new 1"] {
        drop(producer.send(ProducerRecord::new("in").value(text)).await?);
    }
    producer.try_flush().await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("new 0"));
    Ok(streams.close().await?)
}

#[tokio::test]
async fn an_inner_foreign_key_join_deletes_a_row_that_changes_again_before_its_answer() -> Outcome {
    let stage = Stage::new().await?;
    stage.send("other", "ada", "Ada").await?;
    stage.send("in", "1", "ada:tea").await?;
    let builder = StreamsBuilder::new();
    let (orders, customers) = (
        builder.table::<String, String>("in"),
        builder.table::<String, String>("other"),
    );
    let customer = |_: &String, order: &String| order.split(':').next().map(str::to_owned);
    orders
        .join_by(&customers, customer, |order, name| {
            format!("{order} for {name}")
        })
        .to_stream()
        .to("out");
    let streams = stage
        .start_with(builder.build()?, &[("statestore.cache.max.bytes", "0")])
        .await?;
    assert_eq!(
        stage.next(&streams).await?.as_deref(),
        Some("ada:tea for Ada")
    );
    // One batch is processed as a whole, so the second change comes before the answer to the first.
    for order in ["nobody:tea", "nobody:coffee"] {
        drop(
            stage
                .producer
                .send(ProducerRecord::new("in").key("1").value(order))
                .await?,
        );
    }
    while let Some(row) = stage.next(&streams).await? {
        assert_eq!(row, "ada:tea for Ada");
    }
    Ok(streams.close().await?)
}

/// Run it with `--ignored --nocapture`.
#[tokio::test]
#[ignore = "a measurement"]
#[allow(clippy::print_stdout, reason = "it shows the rate")]
async fn rate_of_async_calls_of_20_ms_on_four_partitions() -> Outcome {
    const RECORDS: usize = 100_000;
    let stage = Stage::new().await?;
    stage
        .producer
        .admin()
        .create_topics(
            &[NewTopic {
                partitions: Some(4),
                ..NewTopic::new("wide")
            }],
            false,
        )
        .await?;
    for number in 0..RECORDS {
        drop(
            stage
                .producer
                .send(
                    ProducerRecord::new("wide")
                        .key(&number.to_string())
                        .value("text"),
                )
                .await?,
        );
    }
    stage.producer.try_flush().await?;
    let call = |_: Option<&String>, text: &String| {
        let text = text.clone();
        async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            Ok::<_, BoxError>(text)
        }
    };
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("wide")
        .map_values_async(AsyncCalls::at_most(100), call)
        .to("out");
    let settings = [
        ("processing.guarantee", "exactly_once_v2"),
        ("commit.interval.ms", "100"),
    ];
    let began = std::time::Instant::now();
    let streams = stage.start_with(builder.build()?, &settings).await?;
    for _ in 0..RECORDS {
        assert_eq!(stage.next(&streams).await?.as_deref(), Some("text"));
    }
    println!(
        "{:.0} records a second",
        RECORDS as f64 / began.elapsed().as_secs_f64()
    );
    Ok(streams.close().await?)
}

#[tokio::test]
async fn the_last_commit_gives_a_topic_that_was_created_again_no_offset_of_the_former_one()
-> Outcome {
    for guarantee in GUARANTEES {
        let settings = [
            ("processing.guarantee", guarantee),
            ("commit.interval.ms", "60000"),
            ("transaction.timeout.ms", "60000"),
        ];
        let stage = Stage::new().await?;
        stage.send("in", "key", "old").await?;
        let streams = stage
            .start_with(topology(|lines| lines.to("out")), &settings)
            .await?;
        assert_eq!(stage.next(&streams).await?.as_deref(), Some("old"));
        stage.producer.admin().delete_topics(["in"]).await?;
        stage
            .producer
            .admin()
            .create_topics(&[NewTopic::new("in")], false)
            .await?;
        streams.close().await?;

        let producer = Producer::new(ProducerConfig::new(stage.broker.bootstrap_servers())?)?;
        for text in ["new 0", "new 1"] {
            producer
                .send(ProducerRecord::new("in").value(text))
                .await?
                .await?;
        }
        let streams = stage
            .start_with(topology(|lines| lines.to("out")), &settings)
            .await?;
        assert_eq!(
            stage.next(&streams).await?.as_deref(),
            Some("new 0"),
            "{guarantee}"
        );
        streams.close().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_task_that_waits_for_its_calls_does_not_keep_the_others_from_starting_theirs() -> Outcome
{
    const PARTITIONS: i32 = 4;
    let stage = Stage::new().await?;
    let topic = NewTopic {
        partitions: Some(PARTITIONS),
        ..NewTopic::new("wide")
    };
    stage
        .producer
        .admin()
        .create_topics(&[topic], false)
        .await?;
    for partition in 0..PARTITIONS {
        let record = ProducerRecord {
            partition: Some(partition),
            ..ProducerRecord::new("wide").value("text")
        };
        stage.producer.send(record).await?.await?;
    }
    // No call ends before each task has started one.
    let all_started = Arc::new(tokio::sync::Barrier::new(PARTITIONS as usize));
    let call = move |_: Option<&String>, text: &String| {
        let (text, all_started) = (text.clone(), all_started.clone());
        async move {
            all_started.wait().await;
            Ok::<_, BoxError>(text)
        }
    };
    let builder = StreamsBuilder::new();
    let limits = AsyncCalls::at_most(1).timeout(PATIENCE);
    builder
        .stream::<String, String>("wide")
        .map_values_async(limits, call)
        .to("out");
    let streams = stage
        .start_with(builder.build()?, &[("commit.interval.ms", "3600000")])
        .await?;
    for _ in 0..PARTITIONS {
        assert_eq!(stage.next(&streams).await?.as_deref(), Some("text"));
    }
    Ok(streams.close().await?)
}

/// Joins the results of calls for `in` with `partners`, whose next record is always far outside the window.
async fn joins_every_result_with(partners: &str) -> Outcome {
    const PAIRS: i64 = 5;
    const GAP_MS: i64 = 60_000;
    let stage = Stage::new().await?;
    let now_ms = i64::try_from(std::time::UNIX_EPOCH.elapsed()?.as_millis())?;
    for pair in 0..PAIRS {
        let (name, timestamp_ms) = (pair.to_string(), Some(now_ms - (PAIRS - pair) * GAP_MS));
        for topic in ["in", "other"] {
            let record = ProducerRecord {
                timestamp_ms,
                ..ProducerRecord::new(topic).key(&name).value(&name)
            };
            stage.producer.send(record).await?.await?;
        }
    }
    let call = |_: Option<&String>, name: &String| {
        let name = name.clone();
        async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            Ok::<_, BoxError>(name)
        }
    };
    let builder = StreamsBuilder::new();
    let names = builder.stream::<String, String>("in");
    let looked_up = names.map_values_async(AsyncCalls::at_most(100), call);
    let partners = if partners == "in" {
        names
    } else {
        builder.stream(partners)
    };
    let windows = JoinWindows::of_difference(Duration::from_secs(5));
    looked_up
        .join(&partners, |name, _| name.clone(), windows)
        .to("out");
    let streams = stage.start(builder.build()?).await?;
    for pair in 0..PAIRS {
        assert_eq!(stage.next(&streams).await?, Some(pair.to_string()));
    }
    Ok(streams.close().await?)
}

#[tokio::test]
async fn the_other_input_of_a_window_join_does_not_overtake_async_calls() -> Outcome {
    joins_every_result_with("other").await
}

#[tokio::test]
async fn a_branch_around_async_calls_does_not_overtake_them() -> Outcome {
    joins_every_result_with("in").await
}

#[tokio::test]
async fn calls_before_a_window_overlap_if_nothing_can_overtake_them() -> Outcome {
    let stage = Stage::new().await?;
    stage.send("in", "ada", "first").await?;
    stage.send("in", "bob", "second").await?;
    let both_started = Arc::new(tokio::sync::Barrier::new(2));
    let call = move |_: Option<&String>, text: &String| {
        let (text, both_started) = (text.clone(), both_started.clone());
        async move {
            both_started.wait().await;
            Ok::<_, BoxError>(text)
        }
    };
    let counting = topology(|texts| {
        let results = texts.map_values_async(AsyncCalls::at_most(2).timeout(PATIENCE), call);
        let minutes = TimeWindows::of_size(Duration::from_secs(60));
        drop(results.group_by_key().windowed_by(minutes).count("counts"));
        results.to("out");
    });
    let streams = stage
        .start_with(counting, &[("commit.interval.ms", "3600000")])
        .await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("first"));
    Ok(streams.close().await?)
}
