//! A topic that is made, written to, read and deleted, again and again under one name.
//!
//! Nodes are down meanwhile, and come back with the folder of an earlier topic of that name. Nothing of one
//! topic may show in the next, and nothing that was acknowledged may be missing.
//!
//! A request that names the topic may be meant for the earlier one, which a broker has until it sees the deletion. So
//! a write or a read counts for the new topic only if the client knows the topic by its new id, before and afterwards.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_client::{Consumer, Event, NewTopic, ProducerRecord, StartAt, TopicPartition, Uuid};

use super::admin::Admin;
use super::{Workload, producers, readers};
use crate::clock::START_MS;
use crate::shape::Shape;

/// How long reading a topic may take, while things go wrong. After that it is not checked.
const READ_TIME_MAX: Duration = Duration::from_secs(8);

/// Makes topics until the workload stops.
pub(super) async fn run(workload: Workload) {
    // One node is not down while its topics are deleted, but its journal has entries of several of them.
    if workload.shape == Shape::One && !workload.layout.survives_power_losses() {
        return;
    }
    let Some(admin) = Admin::open(&workload) else {
        return;
    };
    while !workload.is_stopping() {
        let topic = workload.name("remade");
        let mut life = 0;
        // A request of which it is not known what became of it may still be carried out: then the next topic
        // has another name.
        while !workload.is_stopping() && live(&workload, &admin, &topic, life).await {
            life += 1;
        }
    }
}

/// One topic, from its making to its deletion. Returns whether both are certain.
async fn live(workload: &Workload, admin: &Admin, topic: &str, life: u32) -> bool {
    let configs = workload
        .tiered_topic()
        .into_iter()
        .chain(workload.relayed_topic())
        .collect();
    let partitions = if has_companion(workload) { 2 } else { 1 };
    let new = NewTopic {
        partitions: Some(partitions),
        configs,
        ..NewTopic::new(topic)
    };
    let created = admin.client().create_topics(&[new], false).await;
    let id = created
        .ok()
        .and_then(|outcomes| outcomes.into_iter().next()?.1.ok())
        .map(|created| created.id);
    workload.trace.note(format_args!(
        "{topic} is made for the time {life}: {}",
        id.is_some()
    ));
    let Some(id) = id else { return false };
    let acknowledged = write(workload, topic, id, life).await;
    workload.pause(3000).await;
    if let Ok(Some((read, consumer))) =
        tokio::time::timeout(READ_TIME_MAX, read(workload, topic, id)).await
    {
        // Metadata of such a broker may have led the consumer back to the earlier topic while it read.
        if let Some(fault) = fault(workload, topic, life, &acknowledged, &read)
            && !consumer
                .topic(topic)
                .await
                .is_ok_and(|known| known.id != id)
        {
            workload.trace.violation(format_args!("{fault}"));
        }
    }
    let deleted = admin.client().delete_topics([topic]).await;
    deleted.is_ok_and(|outcomes| outcomes.into_iter().all(|(_, outcome)| outcome.is_ok()))
}

/// Whether each record is also sent to a second partition. A log that is flushed alone does not use the journal.
fn has_companion(workload: &Workload) -> bool {
    workload.shape == Shape::One
}

/// Writes some records; those that were acknowledged.
async fn write(workload: &Workload, topic: &str, id: Uuid, life: u32) -> BTreeSet<String> {
    let name = workload.name("remaker");
    let settings = [
        ("acks", "all"),
        ("enable.idempotence", "false"),
        ("linger.ms", "0"),
    ];
    let mut acknowledged = BTreeSet::new();
    let Some(producer) = producers::open(workload, &name, settings) else {
        return acknowledged;
    };
    let is_current = || async {
        producer
            .topic(topic)
            .await
            .is_ok_and(|known| known.id == id)
    };
    for number in 0..workload.dice.within(1..6) {
        // A retried deletion may arrive late and take this topic. Each record then waits for its timeout.
        if workload.is_stopping() {
            break;
        }
        let value = format!("{life}-{number}");
        let timestamp_ms = START_MS + workload.trace.now_ms() as i64;
        let record = ProducerRecord::new(topic)
            .partition(0)
            .value(&value)
            .timestamp_ms(timestamp_ms);
        let was_current = is_current().await;
        if has_companion(workload) {
            let companion = ProducerRecord::new(topic)
                .partition(1)
                .value(&value)
                .timestamp_ms(timestamp_ms);
            // Nobody reads it, so its outcome does not matter.
            drop(producer.send(companion).await);
        }
        let Ok(delivery) = producer.send(record).await else {
            break;
        };
        if delivery.await.is_ok() && was_current && is_current().await {
            acknowledged.insert(value);
        }
    }
    producer.close().await;
    acknowledged
}

/// All records, from the beginning to the end.
async fn read(workload: &Workload, topic: &str, id: Uuid) -> Option<(BTreeSet<String>, Consumer)> {
    let name = workload.name("remade-reader");
    let mut consumer = readers::open(workload, &name)?;
    consumer
        .topic(topic)
        .await
        .ok()
        .filter(|known| known.id == id)?;
    consumer
        .assign([(TopicPartition::new(topic, 0), StartAt::Earliest)])
        .ok()?;
    let mut values = BTreeSet::new();
    loop {
        match consumer.next().await.ok()? {
            Event::Records(records) => {
                for record in &records {
                    let value = record.ok()?.value.unwrap_or_default().to_vec();
                    values.insert(String::from_utf8_lossy(&value).into_owned());
                }
            }
            Event::EndOfPartition { .. } => return Some((values, consumer)),
            Event::Assigned(_) | Event::Revoked(_) | Event::Lost(_) => {}
        }
    }
}

fn fault(
    workload: &Workload,
    topic: &str,
    life: u32,
    acknowledged: &BTreeSet<String>,
    read: &BTreeSet<String>,
) -> Option<String> {
    let missing: Vec<_> = acknowledged.difference(read).collect();
    let own = format!("{life}-");
    let foreign: Vec<_> = read
        .iter()
        .filter(|value| !value.starts_with(&own))
        .collect();
    workload.trace.note(format_args!(
        "{topic} has {} records the time {life}",
        read.len()
    ));
    (!missing.is_empty() || !foreign.is_empty()).then(|| {
        format!(
            "{topic}, made for the time {life}, lacks the acknowledged records {missing:?}, and has {foreign:?} of earlier times"
        )
    })
}
