//! An input topic gains partitions, and the state is kept.

use klamm_client::{Consumer, ConsumerConfig, Event, GroupProtocol, NewPartitions};
use klamm_harness::waiting::PATIENCE;
use klamm_streams::{KStream, Materialized, Repartitioned, Streams, Topology};
use tokio::time::timeout;

use crate::embedded::Outcome;
use crate::site::Site;
use crate::versions::build;

const WORDS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const FIXED: (&str, &str) = ("klamm.fixed.repartition.topics", "true");

type Words = KStream<String, String>;

fn counting(site: &Site, prepare: fn(Words) -> Words) -> Topology {
    build(|builder| {
        prepare(builder.stream(site.topic("in")))
            .group_by_key()
            .count("counts")
            .to_stream()
            .map_values(i64::to_string)
            .to(site.topic("out"));
    })
}

fn rekeyed(words: Words) -> Words {
    words.select_key(|_, word| word.clone())
}

fn rekeyed_twice(words: Words) -> Words {
    rekeyed(words.repartition(Repartitioned::default()))
}

/// Sends each word once, and checks that its count is then `count`.
async fn assert_counts(site: &Site, partition: Option<i32>, count: usize) -> Outcome {
    for word in WORDS {
        site.send("in", partition, (word, word), 0).await?;
    }
    let counts = site.results(WORDS.len()).await?;
    assert_eq!(counts, WORDS.map(|_| count.to_string()));
    Ok(())
}

/// Starts an application on two partitions, counts each word once, and adds two partitions.
async fn start_and_grow(
    prepare: fn(Words) -> Words,
    settings: &[(&str, &str)],
) -> Outcome<(Site, Streams)> {
    let site = Site::with(&[("in", 2)]).await?;
    let streams = site.start(counting(&site, prepare), settings).await?;
    assert_counts(&site, None, 1).await?;

    let more = NewPartitions {
        total: 4,
        assignment: None,
    };
    let more = [(site.topic("in"), more)].into();
    let admin = site.producer.admin();
    admin.create_partitions(&more, false).await?.remove(0).1?;
    Ok((site, streams))
}

async fn assert_fails(streams: &Streams, words: &str) -> Outcome {
    let error = timeout(PATIENCE, streams.wait()).await?.unwrap_err();
    assert!(error.to_string().contains(words), "{error}");
    Ok(())
}

/// Does what `klamm streams reset --topology-only` does.
async fn reset_topology(site: &Site) -> Outcome {
    let mut config = ConsumerConfig::new(&site.config("a", &[])?.bootstrap_servers)?;
    config.group_id = Some(site.id.clone());
    config.group_protocol = GroupProtocol::Classic;
    config.enable_auto_commit = false;

    let mut consumer = Consumer::new(config)?;
    consumer.subscribe([site.topic("in")])?;
    while !matches!(
        timeout(PATIENCE, consumer.next()).await??,
        Event::Assigned(_)
    ) {}
    Ok(consumer.close().await?)
}

#[tokio::test]
async fn state_behind_repartition_topics_is_kept() -> Outcome {
    let (site, streams) = start_and_grow(rekeyed_twice, &[]).await?;
    let mut count = 2;
    if site.cluster.is_some() {
        assert_counts(&site, Some(3), count).await?;
        count += 1;
        streams.close().await?;
    } else {
        // The external broker is Apache Kafka.
        assert_fails(&streams, "klamm.fixed.repartition.topics=true").await?;
    }

    // This is the remedy that the error specifies.
    reset_topology(&site).await?;
    let streams = site.start(counting(&site, rekeyed_twice), &[FIXED]).await?;
    assert_counts(&site, Some(2), count).await?;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn fixed_repartition_topics_keep_running_on_any_broker() -> Outcome {
    let (site, streams) = start_and_grow(rekeyed_twice, &[FIXED]).await?;
    assert_counts(&site, Some(3), 2).await?;
    streams.close().await?;

    let streams = site.start(counting(&site, rekeyed_twice), &[FIXED]).await?;
    assert_counts(&site, Some(2), 3).await?;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_join_that_is_added_later_follows_the_existing_repartition_topic() -> Outcome {
    let (site, old) = start_and_grow(rekeyed, &[]).await?;
    if site.cluster.is_none() {
        return assert_fails(&old, "To keep the state").await;
    }

    let joining = build(|builder| {
        let words = rekeyed(builder.stream(site.topic("in")));
        let counts = words.group_by_key().count("counts");
        counts
            .to_stream()
            .map_values(i64::to_string)
            .to(site.topic("out"));
        words
            .named("lookups")
            .join_table(&counts, |_, count| *count);
    });
    old.close().await?;
    let new = site.start(joining, &[]).await?;
    assert_counts(&site, Some(3), 2).await?;
    Ok(new.close().await?)
}

#[tokio::test]
async fn a_store_directly_on_the_input_stops_with_a_remedy_that_keeps_it() -> Outcome {
    let (site, streams) = start_and_grow(|words| words, &[]).await?;
    assert_fails(&streams, "Repartitioned::default().partitions(2)").await?;

    reset_topology(&site).await?;
    let repaired = counting(&site, |words| {
        words.repartition(Repartitioned::default().partitions(2))
    });
    let streams = site.start(repaired, &[]).await?;
    assert_counts(&site, Some(3), 2).await?;
    Ok(streams.close().await?)
}

#[tokio::test]
async fn a_store_that_the_coordinator_does_not_know_of_stops_too() -> Outcome {
    let with_table = |words: Words| {
        let latest = words.to_table(Materialized::named("latest").without_changelog());
        rekeyed(latest.to_stream())
    };
    let (_site, streams) = start_and_grow(with_table, &[]).await?;
    assert_fails(&streams, "has 4 partitions and store latest has 2").await
}
