//! Sources with a pattern, while topics come and go.

use std::sync::{Mutex, mpsc};

use klamm_client::NewTopic;
use klamm_harness::waiting::until_async;
use klamm_streams::{Streams, StreamsBuilder, StreamsError, Topics, Topology};

use super::{EXACTLY_ONCE, NO_CACHE, Outcome, PARTITIONS, Stage, metric};

const SOON: (&str, &str) = ("metadata.max.age.ms", "200");

fn counting_by_pattern() -> Topology {
    counting_after(|_| {})
}

/// Calls `see` with each value, and counts.
fn counting_after(see: impl Fn(&str) + Send + Sync + 'static) -> Topology {
    let builder = StreamsBuilder::new();
    let input = builder.stream::<String, String>(Topics::Pattern("in.*".to_owned()));
    input
        .peek(move |_, value| see(value.unwrap()))
        .group_by_key()
        .count("counts")
        .to_stream()
        .to("out");
    builder.build().unwrap()
}

async fn create(stage: &Stage, name: &str, partitions: i32) -> Outcome {
    let topic = NewTopic {
        partitions: Some(partitions),
        ..NewTopic::new(name)
    };
    Ok(stage
        .producer
        .admin()
        .create_topics(&[topic], false)
        .await
        .map(drop)?)
}

#[tokio::test]
async fn later_topics_are_read_once_through_restarts_and_one_with_more_partitions_stops_the_instance()
-> Outcome {
    let stage = Stage::new().await?;
    let settings = [EXACTLY_ONCE, NO_CACHE, SOON];
    let first = Streams::start(counting_by_pattern(), stage.config("one", &settings)).await?;
    stage.send("in", &[("a", "", 1)]).await?;
    assert_eq!(stage.counts(1).await.unwrap(), [1]);
    create(&stage, "in-2", PARTITIONS).await?;
    stage.send("in-2", &[("a", "", 2); 2]).await?;
    assert_eq!(stage.counts(3).await.unwrap(), [1, 2, 3]);

    let second = Streams::start(counting_by_pattern(), stage.config("two", &settings)).await?;
    first.close().await?;
    create(&stage, "in-3", PARTITIONS).await?;
    stage.send("in-3", &[("a", "", 3)]).await?;
    assert_eq!(stage.counts(4).await.unwrap(), [1, 2, 3, 4]);
    stage.producer.admin().delete_topics(["in-3"]).await?;
    stage.send("in-2", &[("a", "", 4)]).await?;
    assert_eq!(stage.counts(5).await.unwrap(), [1, 2, 3, 4, 5]);

    create(&stage, "in-wide", PARTITIONS + 1).await?;
    let error = second.wait().await.unwrap_err();
    assert!(
        matches!(&error, StreamsError::PartitionCount(text) if text.contains("in-wide")),
        "{error}"
    );
    assert_eq!(stage.counts(5).await?.len(), 5);
    Ok(())
}

#[tokio::test]
async fn a_later_topic_that_is_made_again_is_read_from_its_start() -> Outcome {
    let stage = Stage::new().await?;
    let ((stuck, is_stuck), (wake, woken)) = (mpsc::channel(), mpsc::channel::<()>());
    let woken = Mutex::new(woken);
    let topology = counting_after(move |value| {
        if value == "wait" && stuck.send(()).is_ok() {
            woken.lock().unwrap().recv().unwrap_or(());
        }
    });
    let streams = Streams::start(
        topology,
        stage.config("one", &[EXACTLY_ONCE, NO_CACHE, SOON]),
    )
    .await?;
    create(&stage, "in-2", PARTITIONS).await?;
    stage.send("in-2", &[("a", "", 1)]).await?;
    stage.counts(1).await?;

    // The new topic is longer than the old one before the consumer can notice anything.
    stage.send("in", &[("a", "wait", 2)]).await?;
    is_stuck.recv()?;
    stage.producer.admin().delete_topics(["in-2"]).await?;
    create(&stage, "in-2", PARTITIONS).await?;
    stage.send("in-2", &[("a", "", 3); 3]).await?;
    drop(wake);
    assert_eq!(stage.counts(5).await?, [1, 2, 3, 4, 5]);
    Ok(streams.close().await?)
}

#[tokio::test]
async fn results_are_not_committed_without_the_offsets_of_a_topic_that_is_no_longer_listed()
-> Outcome {
    let stage = Stage::new().await?;
    let seldom = [
        ("commit.interval.ms", "300000"),
        ("transaction.timeout.ms", "600000"),
    ];
    let config = stage.config("one", &[[EXACTLY_ONCE, SOON], seldom].concat());
    let streams = Streams::start(counting_by_pattern(), config).await?;
    create(&stage, "in-2", PARTITIONS).await?;
    stage.send("in-2", &[("a", "", 1)]).await?;
    let store = streams.store::<String, i64>("counts");
    until_async("the stored count", async || {
        store.get("a".to_owned()).await.ok()?.value
    })
    .await;

    stage.producer.admin().delete_topics(["in-2"]).await?;
    until_async("a rollback", async || {
        metric(&streams, "rollbacks-total") > 0.0
    })
    .await;
    let store = store.committed();
    assert_eq!(
        until_async("the stored count", async || store
            .get("a".to_owned())
            .await
            .ok())
        .await
        .value,
        None
    );
    Ok(streams.close().await?)
}
