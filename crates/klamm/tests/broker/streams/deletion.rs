//! An application deletes store entries, and the processed records of repartition topics.

use std::time::SystemTime;

use klamm_client::{
    IsolationLevel, OffsetSpec, Producer, ProducerConfig, ProducerRecord, TopicPartition,
};
use klamm_harness::waiting::until_async;
use klamm_streams::{MockProcessorContext, ProcessResult, Repartitioned, StoreBuilder, Streams};

use super::{EXACTLY_ONCE, Outcome, Stage, topology};

const REPARTITION: &str = "app-moved-repartition";

/// Waits until the repartition topic starts after `offset`, and returns its log start offset.
async fn purged_beyond(stage: &Stage, offset: i64) -> i64 {
    let admin = stage.producer.admin();
    let earliest = [(TopicPartition::new(REPARTITION, 0), OffsetSpec::Earliest)].into();
    until_async("a purge", async || {
        let listed = admin.list_offsets(&earliest, IsolationLevel::ReadUncommitted);
        let (_, start) = listed.await.unwrap().remove(0);
        start.unwrap().offset.filter(|start| *start > offset)
    })
    .await
}

#[tokio::test]
async fn a_purge_keeps_unprocessed_records_and_source_topics() -> Outcome {
    let stage = Stage::new().await?;
    let now_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as i64;
    stage.broker.out(&["topic", "create", REPARTITION]);
    stage.send(REPARTITION, &[("k", "first", now_ms)]).await?;

    // An open transaction keeps the application from processing anything after the first record.
    let mut config = ProducerConfig::new(&stage.broker.address)?;
    config.set("transactional.id", "blocker")?;
    config.set("transaction.timeout.ms", "600000")?;
    let blocker = Producer::new(config)?;
    blocker.init_transactions().await?;
    blocker.begin_transaction()?;
    let second = ProducerRecord::new(REPARTITION).key("k").value("second");
    blocker.send(second).await?.await?;
    stage.send("in", &[("k", "third", now_ms)]).await?;

    let moving = topology(|input, _| {
        let single = Repartitioned::default().partitions(1);
        input.named("moved").repartition(single).to("out");
    });
    let settings = [EXACTLY_ONCE, ("repartition.purge.interval.ms", "50")];
    let streams = Streams::start(moving, stage.config("one", &settings)).await?;
    assert_eq!(purged_beyond(&stage, 0).await, 1);

    blocker.commit_transaction().await?;
    let output = stage.read::<String>("out", 3).await?;
    let values = Vec::from_iter(output.into_iter().map(|(_, value)| value));
    assert_eq!(values, ["first", "second", "third"]);
    purged_beyond(&stage, 2).await;
    streams.close().await?;
    assert_eq!(stage.broker.consume("in"), ["0 third"]);
    Ok(())
}

#[test]
fn deleting_a_key_returns_its_value_and_keeps_other_keys() -> ProcessResult {
    let mock = MockProcessorContext::<String, i64>::new()
        .with_store(StoreBuilder::key_value::<String, i64>("counts"));
    let store = mock.context().key_value_store::<String, i64>("counts")?;
    let [deleted, kept] = ["a", "ab"].map(str::to_owned);
    store.put(&deleted, Some(&1))?;
    store.put(&kept, Some(&2))?;

    assert_eq!(store.delete(&deleted)?, Some(1));
    assert_eq!(store.delete(&deleted)?, None);
    assert_eq!(store.all()?.collect::<Result<Vec<_>, _>>()?, [(kept, 2)]);
    Ok(())
}
