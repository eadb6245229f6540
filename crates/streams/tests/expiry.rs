//! Time passes: tombstones, records, offsets and transactional ids expire.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::UNIX_EPOCH;

use klamm_client::{
    Consumer, ConsumerConfig, Event, ProducerRecord, StartAt, TopicPartition, TransactionFilter,
};
use klamm_harness::waiting::{PATIENCE, Wait, becomes, until_async};
use klamm_streams::{Consumed, Environment, RestoreStage, Streams, StreamsBuilder, Topology};
use tempfile::TempDir;
use tokio::time::timeout;

use crate::embedded::{EXACTLY_ONCE, Outcome, Stage, counting, metric, topology};

fn table_of_names() -> Topology {
    let builder = StreamsBuilder::new();
    builder
        .table_with("in", Consumed::<String, String>::new(), "names")
        .to_stream()
        .to("out");
    builder.build().unwrap()
}

/// Returns the keys of all records in a topic.
async fn keys_in(stage: &Stage, topic: &str) -> Outcome<Vec<Vec<u8>>> {
    let mut config = ConsumerConfig::new(stage.broker.bootstrap_servers())?;
    config.enable_partition_eof = true;
    let (mut consumer, mut keys) = (Consumer::new(config)?, Vec::new());
    consumer.assign([(TopicPartition::new(topic, 0), StartAt::Earliest)])?;
    while let Event::Records(records) = timeout(PATIENCE, consumer.next()).await?? {
        for record in &records {
            keys.extend(record?.key.map(<[u8]>::to_vec));
        }
    }
    Ok(keys)
}

#[tokio::test]
async fn a_saved_store_does_not_bring_back_a_row_whose_tombstone_has_expired() -> Outcome {
    let (stage, folder) = (
        Stage::with(&[("log.cleaner.backoff.ms", "50")]).await?,
        TempDir::new()?,
    );
    let eager = [
        ("topic.delete.retention.ms", "1"),
        ("topic.segment.ms", "1"),
        ("topic.min.cleanable.dirty.ratio", "0"),
    ];
    let on_disk = [
        &eager[..],
        &[("state.dir", folder.path().to_str().ok_or("no path")?)],
    ]
    .concat();
    let first = stage.start_with(table_of_names(), &on_disk).await?;
    stage.send("in", "gone", "Ada").await?;
    assert_eq!(stage.next(&first).await?.as_deref(), Some("Ada"));
    first.close().await?;

    let second = stage.start_with(table_of_names(), &eager).await?;
    stage
        .producer
        .send(ProducerRecord::new("in").key("gone"))
        .await?
        .await?;
    assert_eq!(stage.next(&second).await?, None);
    Wait::new("the changelog is compacted")
        .until_async(async || {
            // Only a further record closes the segment.
            stage.send("in", "kept", "Grace").await?;
            stage.next(&second).await?;
            Outcome::Ok(
                keys_in(&stage, "app-names-changelog")
                    .await?
                    .iter()
                    .all(|key| key == b"kept"),
            )
        })
        .await?;
    second.close().await?;

    let back = stage.start_with(table_of_names(), &on_disk).await?;
    let names = back.store::<String, String>("names");
    assert_eq!(
        names.get("kept".to_owned()).await?.value.as_deref(),
        Some("Grace")
    );
    assert_eq!(names.get("gone".to_owned()).await?.value, None);
    Ok(back.close().await?)
}

/// A wall clock that is ahead by so many milliseconds.
#[derive(Default)]
struct SkewedClock(AtomicI64);

impl Environment for SkewedClock {
    fn now_ms(&self) -> i64 {
        UNIX_EPOCH.elapsed().unwrap().as_millis() as i64 + self.0.load(Ordering::Relaxed)
    }
}

#[tokio::test]
async fn a_standby_that_was_away_for_longer_than_tombstones_last_is_restored_from_the_start()
-> Outcome {
    const TWO_DAYS_MS: i64 = 2 * 24 * 60 * 60 * 1000;
    let (stage, clock, restored) = (
        Stage::new().await?,
        Arc::new(SkewedClock::default()),
        Arc::new(AtomicUsize::new(0)),
    );
    let settings = [
        ("num.standby.replicas", "1"),
        ("metadata.max.age.ms", "100"),
    ];
    let active = stage.start_with(table_of_names(), &settings).await?;
    stage.send("in", "key", "Ada").await?;
    let (mut config, batches) = (stage.config(&settings)?, restored.clone());
    config.set_restore_listener(move |event| {
        batches.fetch_add(
            usize::from(event.is_standby && event.stage == RestoreStage::Batch),
            Ordering::Relaxed,
        );
    });
    let (standby, thread) = Streams::on_this_thread(table_of_names(), config, clock.clone())?;
    let script = async {
        becomes(1, async || restored.load(Ordering::Relaxed)).await;
        clock.0.store(TWO_DAYS_MS, Ordering::Relaxed);
        becomes(2, async || restored.load(Ordering::Relaxed)).await;
        Outcome::Ok(standby.close().await?)
    };
    tokio::select! {
        biased;
        ended = script => ended?,
        () = async { thread.await; std::future::pending().await } => {}
    }
    Ok(active.close().await?)
}

#[tokio::test]
async fn state_without_committed_offsets_is_counted_as_a_reset() -> Outcome {
    let stage = Stage::new().await?;
    stage.send("in", "key", "click").await?;
    for (count, resets) in [("1", 0.0), ("2", 1.0)] {
        let streams = stage.start_with(counting(), &[EXACTLY_ONCE]).await?;
        assert_eq!(stage.next(&streams).await?.as_deref(), Some(count));
        assert_eq!(metric(&streams, "offset-resets-total"), resets);
        streams.close().await?;
        // The coordinator does the same after `offsets.retention.minutes`.
        until_async("the group is deleted", async || {
            let deleted = stage.producer.admin().delete_groups(["app"]).await;
            deleted.unwrap().remove(0).1
        })
        .await;
    }
    Ok(())
}

#[tokio::test]
async fn input_that_retention_has_deleted_unread_is_counted_as_a_reset() -> Outcome {
    let stage = Stage::new().await?;
    stage.send("in", "key", "read").await?;
    let streams = stage.start(topology(|lines| lines.to("out"))).await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("read"));
    streams.close().await?;
    for value in ["expired", "kept"] {
        stage.send("in", "key", value).await?;
    }
    stage
        .producer
        .admin()
        .delete_records(&[(TopicPartition::new("in", 0), Some(2))].into())
        .await?;
    let streams = stage.start(topology(|lines| lines.to("out"))).await?;
    assert_eq!(stage.next(&streams).await?.as_deref(), Some("kept"));
    becomes(1.0, async || metric(&streams, "offset-resets-total")).await;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn an_idle_instance_goes_on_exactly_after_its_transactional_id_has_expired() -> Outcome {
    let stage = Stage::with(&[
        // A slow machine must get from the start of a producer to its first commit within this time.
        ("transactional.id.expiration.ms", "4000"),
        (
            "transaction.remove.expired.transaction.cleanup.interval.ms",
            "100",
        ),
    ])
    .await?;
    let streams = stage.start_with(counting(), &[EXACTLY_ONCE]).await?;
    let (admin, input) = (stage.producer.admin(), TopicPartition::new("in", 0));
    for sent in 1..=2 {
        stage.send("in", "key", "click").await?;
        becomes(Some(sent), async || {
            let offsets = admin.list_group_offsets("app", None).await.unwrap();
            offsets.get(&input).map(|at| at.offset)
        })
        .await;
        until_async("the transactional id has expired", async || {
            let listed = admin.list_transactions(&TransactionFilter::default()).await;
            listed.unwrap().is_empty()
        })
        .await;
    }
    assert_eq!(
        streams
            .store::<String, i64>("counts")
            .get("key".to_owned())
            .await?
            .value,
        Some(2)
    );
    Ok(streams.close().await?)
}
