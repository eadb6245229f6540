//! Behaviour of tasks that the recorded cases do not reach.

use std::sync::Arc;
use std::time::Duration;

use klamm_streams::{
    BoxError, Consumed, FixedKeyContext, FixedKeyProcessor, HasSerde, ProcessResult, Record, SharedSerde,
    StreamsBuilder, StreamsConfig, TestRecord, TimeWindows, TopologyTestDriver, Windowed,
};

#[test]
fn a_task_that_ends_lets_go_of_its_cached_stores() -> Result<(), BoxError> {
    let keys: SharedSerde<String> = String::serde();
    let builder = StreamsBuilder::new();
    let consumed = Consumed::with(keys.clone(), String::serde());
    builder.stream_with("words", consumed).group_by_key().count("counts");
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
        context.processor().forward(record.with_timestamp(3_600_000))
    }
}

#[test]
fn a_cached_result_is_sent_although_its_window_expires_before_the_commit() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    let grouped = builder.stream::<String, String>("in").process_values(|| Echo).group_by_key();
    grouped.windowed_by(TimeWindows::of_size(Duration::from_secs(1))).count("counts").to_stream().to("out");
    let mut driver = TopologyTestDriver::new(&builder.build()?, StreamsConfig::new("app", ""))?;
    driver.pipe("in", TestRecord::new("a".to_owned(), String::new(), 0))?;
    let counts = driver.read::<Windowed<String>, i64>("out")?;
    assert_eq!(
        counts.iter().map(|it| (it.timestamp, it.value)).collect::<Vec<_>>(),
        [(0, Some(1)), (3_600_000, Some(1))]
    );
    Ok(())
}

#[test]
fn map_has_kafkas_name() -> Result<(), BoxError> {
    let builder = StreamsBuilder::new();
    builder.stream::<String, String>("in").map(|_, value| (value.clone(), 1_i64)).to("out");
    assert!(builder.build()?.describe().to_string().contains("KSTREAM-MAP-0000000001"));
    Ok(())
}
