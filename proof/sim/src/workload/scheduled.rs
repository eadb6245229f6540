//! Jobs that are scheduled, cancelled and delivered.
//!
//! - A job is delivered once, unless it was cancelled. One that the target refuses is a dead letter once.
//! - No job is delivered before it is due, not even in a transaction that is aborted.
//! - A cancellation that was acknowledged before the due time wins.
//! - Due jobs pass one that waits for months.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use klamm_backlog::schedules::{self, Inbox, NewInbox};
use klamm_client::schedule::Schedule;
use klamm_client::{
    AlterConfig, ConfigChange, ConfigResource, Consumer, Event, Producer, ProducerRecord, StartAt,
    TopicPartition,
};
use tokio::time::timeout;

use super::admin::{Admin, all_done};
use super::{Workload, eventually, producers};

pub(super) const TARGET: &str = "jobs";
const PARTITIONS: i32 = 2;
const DELAY_MS_MAX: u64 = 4000;
const DISTANT_DELAY_MS: i64 = 100 * 24 * 60 * 60 * 1000;
/// The brokers' clocks drift by up to 200 parts in a million.
const DRIFT_MS: i64 = 50;
/// The target's `max.message.bytes`. A value of just this size fits only without its batch, so only a try shows
/// that it is refused.
const MESSAGE_BYTES_MAX: usize = 20_000;
const REFUSED_JOBS: [u64; 2] = [17, 60];

/// The truth about the jobs, by their numbers.
pub(super) type Jobs = BTreeMap<u64, Job>;

pub(super) struct Job {
    due_ms: i64,
    fate: Fate,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    /// Its send has failed, or its cancellation may have come too late.
    Open,
    Delivered,
    /// It was cancelled in time, or is due after the run.
    Withheld,
}

pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    let mut new = NewInbox::of(TARGET);
    (new.partitions, new.replication_factor) =
        (Some(PARTITIONS), Some(workload.shape.replicas() as i16));
    schedules::create(admin.client(), &new)
        .await
        .map_err(|error| error.to_string())?;
    let set = |topic: &str, name: &str, value: String| {
        (
            ConfigResource::topic(topic),
            vec![AlterConfig {
                name: name.to_owned(),
                change: ConfigChange::Set(value),
            }],
        )
    };
    let mut changes = vec![set(
        TARGET,
        "max.message.bytes",
        MESSAGE_BYTES_MAX.to_string(),
    )];
    if workload.is_compacting() {
        changes.extend(
            new.inbox
                .changelogs()
                .map(|changelog| set(&changelog, "segment.ms", "700".to_owned())),
        );
    }
    eventually(workload, async || {
        all_done(admin.client().alter_configs(&changes, false).await)
    })
    .await
}

/// Schedules and cancels jobs until the workload stops.
pub(super) async fn send(workload: Workload) {
    let name = workload.name("job-sender");
    let settings = [
        ("acks", "all"),
        ("enable.idempotence", "true"),
        ("max.in.flight.requests.per.connection", "1"),
    ];
    let Some(producer) = producers::open(&workload, &name, settings) else {
        return;
    };
    for number in 0.. {
        if workload.is_stopping() {
            break;
        }
        schedule(&workload, &producer, number).await;
        if workload.dice.percent(30) {
            cancel(
                &workload,
                &producer,
                number - workload.dice.below(number.min(8) + 1),
            )
            .await;
        }
        workload.pause(400).await;
    }
    producer.close().await;
}

async fn schedule(workload: &Workload, producer: &Producer, number: u64) {
    let is_distant = number < PARTITIONS as u64;
    let delay_ms = if is_distant {
        DISTANT_DELAY_MS
    } else {
        workload.dice.below(DELAY_MS_MAX) as i64
    };
    let due_ms = workload.now_ms() + delay_ms;
    // A delay counts from the broker's clock, so it means a true time only if that clock is right.
    let schedule = match workload.has_clock_jumps || workload.dice.percent(50) {
        true => Schedule::at(SystemTime::UNIX_EPOCH + Duration::from_millis(due_ms as u64)),
        false => Schedule::after(Duration::from_millis(delay_ms as u64)),
    };
    workload.jobs.lock().insert(
        number,
        Job {
            due_ms,
            fate: Fate::Open,
        },
    );
    let value = value_of(workload, number);
    let is_written = write(
        producer,
        number,
        &schedule.with_id(id(number)),
        Some(&value),
    )
    .await;
    workload.trace.note(format_args!(
        "job {number} is due at {due_ms}: {is_written}"
    ));
    if is_written {
        set_fate(
            workload,
            number,
            if is_distant {
                Fate::Withheld
            } else {
                Fate::Delivered
            },
        );
    }
}

/// Returns the job's number as text. A job that is to be refused is filled up with noise: the scheduler keeps the
/// producer's compression, so a regular filling would fit into the target.
fn value_of(workload: &Workload, number: u64) -> Vec<u8> {
    let mut value = format!("{number} ").into_bytes();
    if REFUSED_JOBS.contains(&number) {
        let noise = workload.dice_of_run("refused job");
        value.resize_with(MESSAGE_BYTES_MAX, || noise.below(256) as u8);
    }
    value
}

async fn cancel(workload: &Workload, producer: &Producer, number: u64) {
    let (due_ms, fate) = workload
        .jobs
        .lock()
        .get(&number)
        .map_or((0, Fate::Open), |job| (job.due_ms, job.fate));
    if fate != Fate::Delivered {
        return;
    }
    set_fate(workload, number, Fate::Open);
    let is_in_time = write(producer, number, &Schedule::cancel(id(number)), None).await
        && workload.now_ms() + DRIFT_MS < due_ms;
    workload.trace.note(format_args!(
        "job {number} is cancelled in time: {is_in_time}"
    ));
    if is_in_time {
        set_fate(workload, number, Fate::Withheld);
    }
}

fn set_fate(workload: &Workload, number: u64, fate: Fate) {
    workload
        .jobs
        .lock()
        .entry(number)
        .and_modify(|job| job.fate = fate);
}

fn id(number: u64) -> String {
    format!("id-{number}")
}

async fn write(
    producer: &Producer,
    number: u64,
    schedule: &Schedule,
    value: Option<&[u8]>,
) -> bool {
    let (inbox, headers) = (Inbox::of_target(TARGET), schedule.headers());
    let record = ProducerRecord::new(inbox.name())
        .partition(number as i32 % PARTITIONS)
        .headers(&headers);
    let record = ProducerRecord {
        value,
        ..record.timestamp_ms(crate::clock::START_MS)
    };
    match producer.send(record).await {
        Ok(delivery) => delivery.await.is_ok(),
        Err(_) => false,
    }
}

/// Reads the target as it is written, aborted records too, and checks that nothing is early.
pub(super) async fn watch(workload: Workload) {
    let Some(mut consumer) = reader(&workload, TARGET, PARTITIONS, "read_uncommitted") else {
        return;
    };
    while !workload.is_stopping() {
        let Ok(Ok(Event::Records(records))) =
            timeout(Duration::from_millis(500), consumer.next()).await
        else {
            workload.pause(20).await;
            continue;
        };
        for number in records
            .iter()
            .flatten()
            .map(|record| number_of(record.value))
        {
            let early_ms = workload
                .jobs
                .lock()
                .get(&number)
                .map_or(i64::MAX, |job| job.due_ms - workload.now_ms());
            if early_ms > DRIFT_MS {
                workload.trace.violation(format_args!(
                    "job {number} is delivered {early_ms} ms early"
                ));
            }
        }
    }
}

/// Waits until each job has met its fate.
pub(super) async fn audit(workload: &Workload) -> Result<(), String> {
    eventually(workload, async || {
        let delivered = read_all(workload, TARGET, PARTITIONS).await?;
        let dead = read_all(workload, &Inbox::of_target(TARGET).dead_letters(), 1).await?;
        let mut owed = Ok(());
        for (number, job) in workload.jobs.lock().iter() {
            let count = |numbers: &[u64]| numbers.iter().filter(|found| *found == number).count();
            let (right, wrong) = if REFUSED_JOBS.contains(number) {
                (&dead, &delivered)
            } else {
                (&delivered, &dead)
            };
            match (job.fate, count(right), count(wrong)) {
                (_, _, 1..) => workload
                    .trace
                    .violation(format_args!("job {number} is in the wrong topic")),
                (_, count @ 2.., _) => workload
                    .trace
                    .violation(format_args!("job {number} is delivered {count} times")),
                (Fate::Withheld, 1, _) => workload.trace.violation(format_args!(
                    "job {number} is delivered, though it was cancelled in time"
                )),
                (Fate::Delivered, 0, _) => owed = Err(format!("job {number} is not delivered")),
                _ => {}
            }
        }
        owed
    })
    .await
}

async fn read_all(workload: &Workload, topic: &str, partitions: i32) -> Result<Vec<u64>, String> {
    let mut consumer = reader(workload, topic, partitions, "read_committed").ok_or("no client")?;
    let (mut numbers, mut ended) = (Vec::new(), std::collections::BTreeSet::new());
    while ended.len() < partitions as usize {
        let event = timeout(Duration::from_secs(5), consumer.next())
            .await
            .map_err(|_| format!("{topic} cannot be read"))?;
        match event.map_err(|error| error.to_string())? {
            Event::Records(records) => numbers.extend(
                records
                    .iter()
                    .flatten()
                    .map(|record| number_of(record.value)),
            ),
            Event::EndOfPartition { partition, .. } => drop(ended.insert(partition)),
            _ => {}
        }
    }
    Ok(numbers)
}

fn reader(workload: &Workload, topic: &str, partitions: i32, isolation: &str) -> Option<Consumer> {
    let settings = [
        ("isolation.level", isolation),
        ("enable.partition.eof", "true"),
        ("auto.offset.reset", "earliest"),
    ];
    let consumer = workload.consumer(&workload.name("job-reader"), &settings)?;
    (0..partitions).for_each(|partition| {
        consumer.assign_also(TopicPartition::new(topic, partition), StartAt::Earliest)
    });
    Some(consumer)
}

/// Returns a number that no job has for a value that is none.
fn number_of(value: Option<&[u8]>) -> u64 {
    String::from_utf8_lossy(value.unwrap_or_default())
        .split_once(' ')
        .and_then(|(number, _filling)| number.parse().ok())
        .unwrap_or(u64::MAX)
}
