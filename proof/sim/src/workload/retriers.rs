//! Members of a share group with back-off. One record always fails.
//!
//! - It is not delivered again before its wait has ended.
//! - All other records are delivered, although they reach far beyond the group's limit of locks.

use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;

use klamm_broker::environment::Random;
use klamm_client::{Acknowledgement, ProducerRecord, ShareConsumer, Uuid};
use tokio::time::timeout;

use super::admin::Admin;
use super::{Workload, eventually, producers};

const TOPIC: &str = "retried";
const GROUP: &str = "retriers";
const RECORDS: i64 = 300;
const FAILING_OFFSET: i64 = 1;
const WAIT_MS: i64 = 8000;
const DELIVERY_LIMIT: i16 = 25;
/// The brokers' clocks drift by up to 200 parts in a million.
const DRIFT_MS: i64 = 10;

#[derive(Default)]
pub(super) struct Retries {
    seen: BTreeSet<i64>,
    /// The last release of the failing record that was stored.
    release: Option<Release>,
}

#[derive(Clone, Copy)]
struct Release {
    delivery_count: i16,
    sent_ms: i64,
}

pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    workload.checks.shares().delivery_limit = DELIVERY_LIMIT;
    let (wait, limit) = (WAIT_MS.to_string(), DELIVERY_LIMIT.to_string());
    let settings = [
        ("share.auto.offset.reset", "earliest"),
        ("share.delivery.count.limit", &limit),
        ("share.partition.max.record.locks", "100"),
        ("klamm.share.retry.backoff.ms", &wait),
        ("klamm.share.retry.backoff.max.ms", &wait),
    ];
    admin.configure_group(GROUP, &settings).await?;
    admin.create(TOPIC, workload.shape.replicas(), &[]).await?;
    let settings = [
        ("acks", "all"),
        ("enable.idempotence", "true"),
        ("batch.size", "100"),
    ];
    let producer =
        producers::open(workload, &workload.name("filler"), settings).ok_or("no client")?;
    for _ in 0..RECORDS {
        let record = ProducerRecord::new(TOPIC)
            .value("job")
            .timestamp_ms(workload.now_ms());
        drop(
            producer
                .send(record)
                .await
                .map_err(|error| error.to_string())?,
        );
    }
    producer
        .try_flush()
        .await
        .map_err(|error| error.to_string())
}

/// Runs one member after the other, until the workload stops.
pub(super) async fn run(workload: Workload) {
    while !workload.is_stopping() {
        let name = workload.name("retrier");
        workload.live(&name, work(&workload, &name)).await;
        workload.pause(1000).await;
    }
}

/// Consumes until every record has been delivered.
pub(super) async fn audit(workload: &Workload) -> Result<(), String> {
    let name = workload.name("retrier");
    let mut consumer = open(workload, &name).map_err(|error| error.to_string())?;
    eventually(workload, async || {
        for _ in 0..10 {
            next(workload, &mut consumer).await;
        }
        let retries = workload.retries.lock();
        let missing = (0..RECORDS).find(|offset| !retries.seen.contains(offset));
        missing.map_or(Ok(()), |offset| {
            Err(format!(
                "{TOPIC} {offset} does not pass the record that waits"
            ))
        })
    })
    .await
}

fn open(workload: &Workload, name: &str) -> Result<ShareConsumer, Box<dyn Error>> {
    let settings = [
        ("group.id", GROUP),
        ("fetch.max.wait.ms", "200"),
        ("max.poll.records", "10"),
    ];
    let member_id = Uuid::from_u128(workload.dice.next_u128());
    let consumer = ShareConsumer::with_member_id(
        workload.consumer_config(name, &settings)?,
        workload.network(name),
        member_id,
    )?;
    consumer.subscribe([TOPIC]);
    Ok(consumer)
}

async fn work(workload: &Workload, name: &str) -> Result<(), Box<dyn Error>> {
    let mut consumer = open(workload, name)?;
    for _ in 0..workload.dice.within(5..60) {
        next(workload, &mut consumer).await;
        workload.pause(600).await;
    }
    Ok(consumer.close().await?)
}

async fn next(workload: &Workload, consumer: &mut ShareConsumer) {
    let Ok(Ok(records)) = timeout(Duration::from_millis(400), consumer.next()).await else {
        return;
    };
    let mut release = None;
    for offset in records.iter().flatten().map(|record| record.offset) {
        workload.retries.lock().seen.insert(offset);
        if offset == FAILING_OFFSET {
            let again = Release {
                delivery_count: records.delivery_count(offset),
                sent_ms: workload.now_ms(),
            };
            check_wait(workload, again);
            release = Some(again);
        }
        consumer.acknowledge(
            offset,
            if offset == FAILING_OFFSET {
                Acknowledgement::Release
            } else {
                Acknowledgement::Accept
            },
        );
    }
    if consumer.commit().await.is_ok() && release.is_some() {
        workload.retries.lock().release = release;
    }
}

/// A deposed leader may still deliver the record with a count that the group has passed.
fn check_wait(workload: &Workload, again: Release) {
    let before = workload
        .retries
        .lock()
        .release
        .filter(|before| before.delivery_count < again.delivery_count);
    if let Some(waited_ms) = before
        .map(|before| again.sent_ms - before.sent_ms)
        .filter(|ms| ms + DRIFT_MS < WAIT_MS)
    {
        workload.trace.violation(format_args!(
            "a released record returns after {waited_ms} ms, and not {WAIT_MS}"
        ));
    }
}
