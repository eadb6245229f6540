//! Behaviour of tasks that the recorded cases do not reach.

use std::sync::Arc;
use std::time::Duration;

use klamm_streams::{
    BoxError, Buffer, Consumed, EmitStrategy, FixedKeyContext, FixedKeyProcessor, HasSerde,
    JoinWindows, KStream, Materialized, MockProcessorContext, ProcessResult, Processor,
    ProcessorContext, Produced, PunctuationId, PunctuationType, Record, SessionWindows,
    SharedSerde, SlidingWindows, StoreBuilder, StreamsBuilder, StreamsConfig, TestRecord,
    TimeWindows, TopologyError, TopologyTestDriver, Windowed, unnamed, with_stores,
};

#[test]
fn a_task_that_ends_lets_go_of_its_cached_stores() -> Result<(), BoxError> {
    let keys: SharedSerde<String> = String::serde();
    let builder = StreamsBuilder::new();
    let consumed = Consumed::with(keys.clone(), String::serde());
    builder
        .stream_with("words", consumed)
        .group_by_key()
        .count("counts");
    let topology = builder.build()?;
    let users = Arc::strong_count(&keys);

    let mut driver = TopologyTestDriver::new(&topology, StreamsConfig::new("app", ""))?;
    driver.pipe("words", TestRecord::new("a".to_owned(), String::new(), 0))?;
    assert!(Arc::strong_count(&keys) > users, "the store uses the serde");
    drop(driver);

    assert_eq!(Arc::strong_count(&keys), users);
    Ok(())
}

/// Forwards each record now and an hour later, so that no commit lies between the two.
struct Echo;

impl FixedKeyProcessor<String, String> for Echo {
    type Value = String;

    fn process(
        &mut self,
        record: Record<'_, String, String>,
        context: &FixedKeyContext<'_, String, String>,
    ) -> ProcessResult {
        context.forward(record.value)?;
        context
            .processor()
            .forward(record.with_timestamp(3_600_000))
    }
}

#[test]
fn a_cached_result_is_sent_although_its_window_expires_before_the_commit() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    let grouped = builder
        .stream::<String, String>("in")
        .process_values(|| Echo)
        .group_by_key();
    grouped
        .windowed_by(TimeWindows::of_size(Duration::from_secs(1)))
        .count("counts")
        .to_stream()
        .to("out");
    let mut driver = TopologyTestDriver::new(&builder.build()?, StreamsConfig::new("app", ""))?;
    driver.pipe("in", TestRecord::new("a".to_owned(), String::new(), 0))?;
    let counts = driver.read::<Windowed<String>, i64>("out")?;
    assert_eq!(
        counts
            .iter()
            .map(|it| (it.timestamp, it.value))
            .collect::<Vec<_>>(),
        [(0, Some(1)), (3_600_000, Some(1))]
    );
    Ok(())
}

#[test]
fn a_session_of_one_instant_is_counted_once_without_a_cache() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in")
        .group_by_key()
        .windowed_by_sessions(SessionWindows::of_inactivity_gap(SECOND))
        .count("clicks")
        .group_by(|session, clicks| (session.key.clone(), *clicks))
        .count("sessions")
        .to_stream()
        .to("out");
    let mut config = StreamsConfig::new("app", "");
    config.set("statestore.cache.max.bytes", "0")?;
    let mut driver = TopologyTestDriver::new(&builder.build()?, config)?;

    for time in [10, 10, 11, 11] {
        driver.pipe("in", TestRecord::new("a".to_owned(), String::new(), time))?;
        let counts = driver.read::<String, i64>("out")?;
        assert_eq!(counts.last().and_then(|count| count.value), Some(1));
    }
    Ok(())
}

#[test]
fn map_has_kafkas_name() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in")
        .map(|_, value| (value.clone(), 1_i64))
        .to("out");
    assert!(
        builder
            .build()?
            .describe()
            .to_string()
            .contains("KSTREAM-MAP-0000000001")
    );
    Ok(())
}

/// Returns the partitions of the records that one record in the topic `in` causes.
fn partitions_of_outputs(
    builder: &StreamsBuilder,
    config: StreamsConfig,
) -> Result<Vec<Option<i32>>, BoxError> {
    let mut driver = TopologyTestDriver::new(&builder.build()?, config)?;
    driver.pipe("in", TestRecord::new("a".to_owned(), String::new(), 0))?;
    Ok(driver
        .take_produced()
        .iter()
        .map(|record| record.partition)
        .collect())
}

#[test]
fn partitioners_get_the_partition_count_and_may_choose_several() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    let input = builder.stream::<String, String>("in");
    input.to_with(
        "one",
        Produced::new().partitioner(Arc::new(|_, count| Some(count + 4))),
    );
    input.to_with(
        "several",
        Produced::new().multicast(Arc::new(|_, count| vec![0, count])),
    );
    assert_eq!(
        partitions_of_outputs(&builder, StreamsConfig::new("app", ""))?,
        [Some(5), Some(0), Some(1)]
    );
    Ok(())
}

#[test]
fn a_self_merge_gives_one_record_and_an_interceptor_runs_around_it() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    let input = builder.stream::<String, String>("in");
    input.named("merge").merge(&input).to("out");
    let mut config = StreamsConfig::new("app", "");
    config.set_processor_interceptor(|name, process| {
        assert_eq!(name, "merge");
        (0..3).try_for_each(|_| process())
    });
    assert_eq!(partitions_of_outputs(&builder, config)?.len(), 3);
    Ok(())
}

#[test]
fn a_topic_cannot_be_both_stream_and_table() {
    let builder = StreamsBuilder::new();
    builder.stream::<String, String>("in").to("out");
    builder.table::<String, String>("in");
    assert_eq!(
        builder.build().err(),
        Some(TopologyError::TopicTaken("in".to_owned()))
    );
}

#[test]
fn a_subscription_goes_to_the_partition_that_the_other_table_names() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    let other = builder
        .table::<String, String>("other")
        .partitioned_by(|_, _| 7);
    builder.table::<String, String>("in").join_by(
        &other,
        |key, _| Some(key.clone()),
        |_, row| row.clone(),
    );
    assert!(partitions_of_outputs(&builder, StreamsConfig::new("app", ""))?.contains(&Some(7)));
    Ok(())
}

/// Forwards its last record from a punctuation.
#[derive(Default)]
struct Postpone(Option<TestRecord<String, String>>);

impl FixedKeyProcessor<String, String> for Postpone {
    type Value = String;

    fn process(
        &mut self,
        record: Record<'_, String, String>,
        context: &FixedKeyContext<'_, String, String>,
    ) -> ProcessResult {
        let row = record.key.zip(record.value);
        self.0 = row.map(|(key, value)| TestRecord::new(key.clone(), value.clone(), 0));
        context
            .processor()
            .schedule(Duration::from_secs(1), PunctuationType::WallClockTime);
        Ok(())
    }

    fn punctuate(
        &mut self,
        _: PunctuationId,
        _: i64,
        context: &ProcessorContext<'_, String, String>,
    ) -> ProcessResult {
        let record = self.0.take();
        record.map_or(Ok(()), |record| context.forward(record.as_record()))
    }
}

/// Joins orders, whose values are foreign keys, with the customer `ada`. Topics have two partitions.
fn driver_of_orders(
    reshape: fn(KStream<String, String>) -> KStream<String, String>,
) -> Result<TopologyTestDriver, BoxError> {
    let builder = StreamsBuilder::new();
    let customers = builder.table::<String, String>("customers");
    reshape(builder.stream("orders"))
        .to_table(unnamed())
        .join_by(
            &customers,
            |_, customer| Some(customer.clone()),
            |_, city| city.clone(),
        )
        .to_stream()
        .to("out");

    let config = StreamsConfig::new("app", "");
    let mut driver = TopologyTestDriver::with_partitions(&builder.build()?, config, 2, 0)?;
    let customer = TestRecord::new("ada".to_owned(), "London".to_owned(), 0);
    driver.pipe("customers", customer)?;
    Ok(driver)
}

fn cities(driver: &mut TopologyTestDriver) -> Result<Vec<Option<String>>, BoxError> {
    let results = driver.read::<String, String>("out")?;
    Ok(results.into_iter().map(|record| record.value).collect())
}

#[test]
fn a_row_from_a_punctuation_is_joined_by_its_foreign_key() -> Result<(), BoxError> {
    // One of the two partitions is not the one that the key's hash selects.
    for partition in 0..2 {
        let mut driver = driver_of_orders(|orders| orders.process_values(Postpone::default))?;
        let order = TestRecord::new("tea".to_owned(), "ada".to_owned(), 0);
        driver.pipe_to("orders", partition, order)?;
        driver.advance_wall_clock(1000)?;
        assert_eq!(cities(&mut driver)?, [Some("London".to_owned())]);
    }
    Ok(())
}

#[test]
fn a_subscription_with_an_invalid_partition_is_answered_by_its_key() -> Result<(), BoxError> {
    for partition in [-1_i32, 2] {
        let mut driver = driver_of_orders(|orders| orders)?;
        let order = TestRecord::new("tea".to_owned(), "ada".to_owned(), 0);
        driver.pipe("orders", order)?;
        let subscription = driver
            .take_produced()
            .into_iter()
            .find(|record| record.topic.contains("SUBSCRIPTION-REGISTRATION"))
            .unwrap();

        // A subscription ends with the partition of its subscriber.
        let mut value = subscription.value.unwrap();
        *value.last_chunk_mut().unwrap() = partition.to_be_bytes();
        let invalid = TestRecord::new("ada".to_owned(), value, 0);
        driver.pipe(&subscription.topic, invalid)?;
        assert_eq!(cities(&mut driver)?, [Some("London".to_owned())]);

        // The stored subscription has that partition too.
        let moved = TestRecord::new("ada".to_owned(), "Paris".to_owned(), 0);
        driver.pipe("customers", moved)?;
        assert_eq!(cities(&mut driver)?, [Some("Paris".to_owned())]);
    }
    Ok(())
}

/// Forwards each count, and then deletes it from the store `counts`.
struct ResetCount;

impl FixedKeyProcessor<String, i64> for ResetCount {
    type Value = i64;

    fn process(
        &mut self,
        record: Record<'_, String, i64>,
        context: &FixedKeyContext<'_, String, i64>,
    ) -> ProcessResult {
        context.forward(record.value)?;
        if let (Some(key), Some(_)) = (record.key, record.value) {
            let store = context.processor().key_value_store::<_, i64>("counts")?;
            store.delete(key)?;
        }
        Ok(())
    }
}

#[test]
fn a_processor_may_write_to_the_full_cache_of_an_upstream_table() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    builder
        .stream::<String, String>("in")
        .group_by_key()
        .count("counts")
        .to_stream()
        .process_values(with_stores(|| ResetCount, [], &["counts"]))
        .to("out");
    let mut config = StreamsConfig::new("app", "");
    config.cache_size_max = 1;
    let mut driver = TopologyTestDriver::new(&builder.build()?, config)?;

    for _ in 0..2 {
        driver.pipe("in", TestRecord::new("a".to_owned(), String::new(), 0))?;
        let results = driver.read::<String, i64>("out")?;
        let counts = Vec::from_iter(results.iter().map(|record| record.value));
        assert_eq!(counts, [Some(1), None]);
    }
    Ok(())
}

#[test]
fn a_long_chain_of_operators_is_built_on_a_small_stack() {
    const FILTERS: usize = 2000;
    let describe = || {
        let builder = StreamsBuilder::new();
        let mut stream = builder.stream::<String, String>("in");
        for _ in 0..FILTERS {
            stream = stream.filter(|_, _| true);
        }
        // A table join asks whether anything upstream is versioned.
        let other = builder.table::<String, String>("other");
        stream.to_table(unnamed()).join_by(
            &other,
            |key, _| Some(key.clone()),
            |_, row| row.clone(),
        );
        builder.build().unwrap().describe().to_string()
    };

    let thread = std::thread::Builder::new().stack_size(96 << 10);
    let description = thread.spawn(describe).unwrap().join().unwrap();
    assert_eq!(
        description.matches("Processor: KSTREAM-FILTER-").count(),
        FILTERS
    );
}

#[test]
fn a_transformer_of_a_table_uses_a_store() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    builder.add_state_store(StoreBuilder::key_value::<String, i64>("first"));
    let table = builder.table::<String, i64>("in");
    table
        .transform_values_with(
            &["first"],
            |context, key, value| context.key_value_store("first")?.put_if_absent(key, value),
            None,
        )
        .to_stream()
        .to("out");
    let mut driver = TopologyTestDriver::new(&builder.build()?, StreamsConfig::new("app", ""))?;
    driver.pipe_all(
        "in",
        [5_i64, 6].map(|value| TestRecord::new("a".to_owned(), value, 0)),
    )?;
    assert_eq!(driver.read::<String, i64>("out")?[1].value, Some(5));
    Ok(())
}

/// Sends a record's origin to `seen`, and the time of each punctuation to `ticks`.
struct Reporter;

impl Processor<String, String> for Reporter {
    type Key = String;
    type Value = i64;

    fn init(&mut self, context: &ProcessorContext<'_, String, i64>) -> ProcessResult {
        context.schedule(Duration::from_secs(5), PunctuationType::WallClockTime);
        Ok(())
    }

    fn process(
        &mut self,
        record: Record<'_, String, String>,
        context: &ProcessorContext<'_, String, i64>,
    ) -> ProcessResult {
        let Record {
            key,
            timestamp,
            headers,
            ..
        } = record;
        context.commit();
        context.forward_to(
            "seen",
            Record {
                key,
                value: Some(&context.record_metadata().offset),
                timestamp,
                headers,
            },
        )
    }

    fn punctuate(
        &mut self,
        id: PunctuationId,
        _: i64,
        context: &ProcessorContext<'_, String, i64>,
    ) -> ProcessResult {
        context.cancel(id);
        context.forward_to(
            "ticks",
            TestRecord::new(String::new(), context.wall_clock_time(), 0).as_record(),
        )
    }
}

#[test]
fn a_mock_context_keeps_what_a_processor_does() {
    let mock = MockProcessorContext::new().with_children(&["seen", "ticks"]);
    Reporter.init(&mock.context()).unwrap();
    let [(id, interval, PunctuationType::WallClockTime)] = mock.scheduled()[..] else {
        panic!()
    };
    assert_eq!(interval, Duration::from_secs(5));
    mock.set_record_metadata("in", 0, 41);
    mock.set_wall_clock_time(5000);
    Reporter
        .process(
            TestRecord::new("a".to_owned(), String::new(), 7).as_record(),
            &mock.context(),
        )
        .unwrap();
    Reporter.punctuate(id, 5000, &mock.context()).unwrap();
    assert_eq!(
        mock.forwarded_to("ticks"),
        [TestRecord::new(String::new(), 5000, 0)]
    );
    assert_eq!(mock.forwarded(), [TestRecord::new("a".to_owned(), 41, 7)]);
    assert!(
        mock.take_commit_request() && !mock.take_commit_request() && mock.scheduled().is_empty()
    );
    assert!(
        mock.context()
            .key_value_store::<String, i64>("absent")
            .is_err()
    );
}

/// An operator over time, on the stream `in`.
type OverTime = fn(KStream<String, String>, &StreamsBuilder);

const SECOND: Duration = Duration::from_secs(1);

fn operators_over_time() -> [(&'static str, OverTime); 8] {
    [
        ("hopping", |lines, _| {
            let windows = TimeWindows::of_size(2 * SECOND)
                .advance_by(SECOND)
                .grace(SECOND);
            let counts = lines.group_by_key().windowed_by(windows).count("counts");
            counts.suppress_until_window_closes(Buffer::unbounded());
        }),
        ("closing", |lines, _| {
            let windowed = lines
                .group_by_key()
                .windowed_by(TimeWindows::of_size(SECOND));
            windowed
                .emit_strategy(EmitStrategy::OnWindowClose)
                .count("counts");
        }),
        ("sliding", |lines, _| {
            lines
                .group_by_key()
                .windowed_by(SlidingWindows::of_difference(SECOND).grace(SECOND))
                .count("counts");
        }),
        ("sessions", |lines, _| {
            let sessions = SessionWindows::of_inactivity_gap(SECOND).grace(SECOND);
            lines
                .group_by_key()
                .windowed_by_sessions(sessions)
                .count("counts");
        }),
        ("final sessions", |lines, _| {
            let windowed = lines
                .group_by_key()
                .windowed_by_sessions(SessionWindows::of_inactivity_gap(SECOND));
            windowed
                .emit_strategy(EmitStrategy::OnWindowClose)
                .count("counts");
        }),
        ("outer join", |lines, builder| {
            let windows = JoinWindows::of_difference(SECOND).grace(SECOND);
            lines.outer_join(
                &builder.stream::<String, String>("other"),
                |_, _| String::new(),
                windows,
            );
        }),
        ("suppress", |lines, _| {
            lines
                .to_table("rows")
                .suppress_for(SECOND, Buffer::unbounded());
        }),
        ("versions", |lines, _| {
            lines.to_table(Materialized::named("rows").versioned(SECOND));
        }),
    ]
}

/// A record that panics its task would do so again after every restart.
#[test]
fn timestamps_that_jump_to_the_end_of_time_and_back_fail_no_operator() {
    let survives = |operator: OverTime| -> Result<(), BoxError> {
        let builder = StreamsBuilder::new();
        operator(builder.stream("in"), &builder);
        let mut driver = TopologyTestDriver::new(&builder.build()?, StreamsConfig::new("app", ""))?;
        for timestamp in [
            5000,
            0,
            1 << 50,
            i64::MAX - 1500,
            i64::MAX - 1,
            i64::MAX,
            i64::MAX,
            5000,
            0,
        ] {
            driver.pipe(
                "in",
                TestRecord::new("key".to_owned(), "value".to_owned(), timestamp),
            )?;
            driver.advance_wall_clock(1000)?;
        }
        Ok(())
    };
    let outcomes = operators_over_time()
        .map(|(name, operator)| (name, std::panic::catch_unwind(|| survives(operator))));
    let failed = Vec::from_iter(
        outcomes
            .iter()
            .filter(|(_, outcome)| !matches!(outcome, Ok(Ok(())))),
    );
    assert!(failed.is_empty(), "{failed:?}");
}
