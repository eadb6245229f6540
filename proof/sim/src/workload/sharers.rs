//! Members of a share group: they accept, release and reject records, outstay their locks, and die.

use std::error::Error;
use std::time::Duration;

use klamm_broker::environment::Random;
use klamm_client::{Acknowledgement, ShareConsumer, ShareRecords, Uuid};

use super::admin::Admin;
use super::{TOPICS, Workload, eventually};

const GROUP: &str = "sharers";
/// One record in so many is released by every member, so that it reaches the delivery limit.
const POISON_EVERY: i64 = 50;

/// Sets the group's start and its delivery limit.
pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    // Lost answers cannot use up the highest limit, so under it no lost record is excused.
    let limit = *workload.dice.pick(&[2, 5, 25, 25]);
    workload.checks.shares().delivery_limit = limit;
    let limit = limit.to_string();
    admin
        .configure_group(
            GROUP,
            &[
                ("share.auto.offset.reset", "earliest"),
                ("share.delivery.count.limit", &limit),
            ],
        )
        .await
}

/// Runs one member after the other, until the workload stops.
pub(super) async fn run(workload: Workload) {
    while !workload.is_stopping() {
        let name = workload.name("sharer");
        workload.live(&name, consume(&workload, &name)).await;
        workload.pause(1000).await;
    }
}

/// Consumes until every record is acknowledged or has reached its limit.
///
/// # Errors
/// The record that is lost.
pub(super) async fn audit(workload: &Workload) -> Result<(), String> {
    let name = workload.name("sharer");
    let mut consumer = open(workload, &name).map_err(|error| error.to_string())?;
    eventually(workload, async || {
        for _ in 0..5 {
            next(workload, &name, &mut consumer).await;
        }
        workload.checks.check_all_shared()
    })
    .await
}

fn open(workload: &Workload, name: &str) -> Result<ShareConsumer, Box<dyn Error>> {
    let settings = [("group.id", GROUP), ("fetch.max.wait.ms", "200")];
    let config = workload.consumer_config(name, &settings)?;
    let member_id = Uuid::from_u128(workload.dice.next_u128());
    let consumer = ShareConsumer::with_member_id(config, workload.network(name), member_id)?;
    consumer.subscribe(TOPICS);
    Ok(consumer)
}

async fn consume(workload: &Workload, name: &str) -> Result<(), Box<dyn Error>> {
    let mut consumer = open(workload, name)?;
    for _ in 0..workload.dice.within(10..100) {
        next(workload, name, &mut consumer).await;
    }
    Ok(consumer.close().await?)
}

/// Processes the next records. Their acknowledgements are committed, or go with the next fetch.
async fn next(workload: &Workload, name: &str, consumer: &mut ShareConsumer) {
    let Workload {
        checks,
        trace,
        dice,
        ..
    } = workload;
    let records = match tokio::time::timeout(Duration::from_millis(400), consumer.next()).await {
        Ok(Ok(records)) => records,
        Ok(Err(error)) => return trace.note(format_args!("{name}: {error}")),
        Err(_) => return,
    };
    workload.maybe_stall(name, 2).await;
    let (partition, finished) = (
        records.partition(),
        acknowledge(workload, name, consumer, &records),
    );
    checks.shares().finished(partition, &finished, None);
    trace.note(format_args!(
        "{name} finishes {partition} {finished:?} of {} records",
        records.len()
    ));
    if dice.percent(50) {
        let committed = consumer.commit().await;
        trace.note(format_args!("{name} commits: {committed:?}"));
        let committed_at = committed.ok().map(|()| checks.moment());
        checks.shares().finished(partition, &finished, committed_at);
    }
}

/// Returns the offsets of the records that it has accepted or rejected.
fn acknowledge(
    workload: &Workload,
    name: &str,
    consumer: &mut ShareConsumer,
    records: &ShareRecords,
) -> Vec<i64> {
    let (checks, partition) = (&workload.checks, records.partition());
    let mut finished = Vec::new();
    for record in records.iter().flatten() {
        let value = record.value.unwrap_or_default();
        checks.seen(
            &mut checks.reading(partition, None),
            name,
            partition,
            record.offset,
            value,
        );
        let acknowledgement = match workload.dice.below(10) {
            _ if workload.is_stopping() => Acknowledgement::Accept,
            _ if record.offset % POISON_EVERY == 1 => Acknowledgement::Release,
            0 => Acknowledgement::Release,
            1 => Acknowledgement::Reject,
            _ => Acknowledgement::Accept,
        };
        consumer.acknowledge(record.offset, acknowledgement);
        finished.extend((acknowledgement != Acknowledgement::Release).then_some(record.offset));
    }
    finished
}
