//! A compacted topic whose keys are written once and deleted a little later, with tombstones that expire
//! within a second. A replica that misses one keeps the key, which the comparison of the replicas shows.

use std::collections::VecDeque;

use klamm_client::{Producer, ProducerRecord};

use super::admin::Admin;
use super::{Workload, producers};
use crate::clock::START_MS;

/// The topic.
pub(crate) const DELETING_TOPIC: &str = "deleting";

/// So many keys have a value at a time.
const LIVING_KEYS: usize = 3;

pub(super) async fn prepare(workload: &Workload, admin: &Admin) -> Result<(), String> {
    let retention_ms = if workload.expires_tombstones() {
        "500"
    } else {
        "86400000"
    };
    let settings = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", retention_ms),
        ("internal.segment.bytes", "300"),
        ("min.cleanable.dirty.ratio", "0.01"),
        ("file.delete.delay.ms", "1000"),
        (
            "klamm.replication.relay",
            if workload.is_relayed { "true" } else { "false" },
        ),
    ];
    admin
        .create(DELETING_TOPIC, workload.shape.replicas(), &settings)
        .await
}

/// Writes and deletes until the workload stops.
pub(super) async fn run(workload: Workload) {
    let settings = [
        ("acks", "all"),
        ("enable.idempotence", "false"),
        ("linger.ms", "0"),
    ];
    let Some(producer) = producers::open(&workload, &workload.name(DELETING_TOPIC), settings)
    else {
        return;
    };
    let mut living = VecDeque::new();
    while !workload.is_stopping() {
        let key = workload.name("key");
        write(&workload, &producer, &key, Some(b"value")).await;
        living.push_back(key);
        if living.len() > LIVING_KEYS
            && let Some(oldest) = living.pop_front()
        {
            write(&workload, &producer, &oldest, None).await;
        }
        workload.pause(1200).await;
    }
    producer.close().await;
}

async fn write(workload: &Workload, producer: &Producer, key: &str, value: Option<&[u8]>) {
    let record = ProducerRecord::new(DELETING_TOPIC)
        .partition(0)
        .key(key.as_bytes())
        .timestamp_ms(START_MS);
    let record = match value {
        Some(value) => record.value(value),
        None => record,
    };
    let is_acknowledged = match producer.send(record).await {
        Ok(delivery) => delivery.await.is_ok(),
        Err(_) => false,
    };
    let what = if value.is_some() {
        "written"
    } else {
        "deleted"
    };
    workload
        .trace
        .note(format_args!("{key} is {what}: {is_acknowledged}"));
}
