//! Tables that are restored from their input topics, which other programs have written.

use klamm_client::{GroupOffset, TopicPartition};
use klamm_harness::waiting::PATIENCE;
use klamm_streams::{Consumed, HasSerde, JsonSerde, Streams, StreamsBuilder};
use tokio::time::timeout;

use crate::disturbances::{failure_of, replace};
use crate::embedded::{Outcome, Stage};

const SKIPPING: (&str, &str) = (
    "deserialization.exception.handler",
    "LogAndContinueExceptionHandler",
);

/// Starts a table of `in` with JSON keys and numbers, and no changelog.
async fn start(stage: &Stage, settings: &[(&str, &str)]) -> Outcome<Streams> {
    let config = stage.config(&[&[("topology.optimization", "all")], settings].concat())?;
    let builder = StreamsBuilder::new();
    let consumed = Consumed::<String, i64>::with(JsonSerde::shared(), JsonSerde::shared());
    // The store has another format than the topic.
    let stored = klamm_streams::Materialized::named("numbers").value_serde(i64::serde());
    builder
        .table_with("in", consumed, stored)
        .to_stream()
        .map_values(i64::to_string)
        .to("out");
    Ok(timeout(
        PATIENCE,
        Streams::start(builder.build_with(&config)?, config),
    )
    .await??)
}

#[tokio::test]
async fn a_restored_table_has_the_rows_that_processing_gave_it() -> Outcome {
    let stage = Stage::new().await?;
    // The table's own serde writes this key without the space.
    for (key, value) in [
        (r#" "ada""#, "1"),
        (r#""ada""#, "no number"),
        (r#""bob""#, "2"),
    ] {
        stage.send("in", key, value).await?;
    }
    let streams = start(&stage, &[SKIPPING]).await?;
    while stage.next(&streams).await?.as_deref() != Some("2") {}
    streams.close().await?;

    let restored = start(&stage, &[SKIPPING]).await?;
    assert_eq!(
        restored
            .store::<String, i64>("numbers")
            .get("ada".to_owned())
            .await?
            .value,
        Some(1)
    );
    restored.close().await?;

    let error = start(&stage, &[])
        .await
        .expect_err("the handler skips nothing")
        .to_string();
    assert!(error.contains("at record in-0@1"), "{error}");
    Ok(())
}

#[tokio::test]
async fn a_restore_ends_although_the_committed_offset_lies_beyond_the_topics_end() -> Outcome {
    let stage = Stage::new().await?;
    stage.send("in", r#""ada""#, "1").await?;
    let beyond = [(TopicPartition::new("in", 0), GroupOffset::new(100))].into();
    stage
        .producer
        .admin()
        .alter_group_offsets("app", &beyond)
        .await?
        .remove(0)
        .1?;
    let streams = start(&stage, &[]).await?;
    assert_eq!(
        streams
            .store::<String, i64>("numbers")
            .get("ada".to_owned())
            .await?
            .value,
        Some(1)
    );
    Ok(streams.close().await?)
}

#[tokio::test]
async fn an_instance_fails_when_the_topic_of_such_a_table_is_created_again() -> Outcome {
    let stage = Stage::new().await?;
    stage.send("in", r#""ada""#, "1").await?;
    let streams = start(&stage, &[]).await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("1"));
    replace(&stage, "in", &[]).await?;
    let error = failure_of(&streams).await?;
    assert!(
        error.starts_with("topic in was deleted and created again"),
        "{error}"
    );

    let streams = start(&stage, &[]).await?;
    assert_eq!(
        streams
            .store::<String, i64>("numbers")
            .get("ada".to_owned())
            .await?
            .value,
        None
    );
    Ok(streams.close().await?)
}
