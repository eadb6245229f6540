//! Behaviour of tasks that the recorded cases do not reach.

use std::sync::Arc;
use std::time::Duration;

use klamm_streams::{
    BoxError, Buffer, Consumed, EmitStrategy, FixedKeyContext, FixedKeyProcessor, HasSerde,
    JoinWindows, KStream, Materialized, MockProcessorContext, ProcessResult, Processor,
    ProcessorContext, Produced, PunctuationId, PunctuationType, Record, SessionWindows,
    SharedSerde, SlidingWindows, StoreBuilder, StreamsBuilder, StreamsConfig, TestRecord,
    TimeWindows, TopologyError, TopologyTestDriver, Windowed,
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
