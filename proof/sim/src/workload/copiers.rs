//! Copiers: members of a group that copy the input to the output, offsets and copies in one transaction.
//!
//! Each has a transactional id of its own, so only the group fences a copier that stalls (KIP-447).

use std::collections::BTreeMap;
use std::error::Error;

use klamm_client::{Consumer, Event, GroupOffset, Producer, ProducerRecord, Records};
use tokio::time::Instant;

use super::producers::OLD_MS;
use super::{INPUT, OUTPUT, Workload, members, writers};

/// Runs one copier after the other, until the workload stops.
pub(super) async fn run(workload: Workload) {
    while !workload.is_stopping() {
        let name = workload.name("copier");
        workload.live(&name, copy(&workload, &name)).await;
        workload.pause(500).await;
    }
}

/// Copies until something fails.
pub(super) async fn copy(workload: &Workload, name: &str) -> Result<(), Box<dyn Error>> {
    let producer = writers::open(workload, name, name)?;
    producer.init_transactions().await?;
    let is_classic = workload.dice_of_run("copiers").percent(50);
    let mut settings = members::settings(workload, "copiers", is_classic);
    settings.extend([
        ("isolation.level", "read_committed"),
        ("enable.auto.commit", "false"),
    ]);
    let mut consumer = workload.consumer(name, &settings).ok_or("no client")?;
    consumer.subscribe([INPUT])?;
    loop {
        match consumer.next().await? {
            Event::Records(records) => {
                let began = Instant::now();
                copy_batch(workload, name, &consumer, &producer, &records).await?;
                writers::may_go_on(workload, began)?;
            }
            event => workload.trace.note(format_args!("{name}: {event:?}")),
        }
    }
}

async fn copy_batch(
    workload: &Workload,
    name: &str,
    consumer: &Consumer,
    producer: &Producer,
    records: &Records,
) -> Result<(), Box<dyn Error>> {
    let (from, next_offset) = (records.partition(), records.next_offset());
    workload.maybe_stall(name, 2).await;
    producer.begin_transaction()?;
    let copy = ProducerRecord::new(OUTPUT)
        .partition(from.partition)
        .timestamp_ms(OLD_MS);
    for record in records {
        drop(
            producer
                .send(ProducerRecord {
                    value: record?.value,
                    ..copy
                })
                .await?,
        );
    }
    let leader_epoch = Some(records.header().partition_leader_epoch);
    let offsets = BTreeMap::from([(
        from.clone(),
        GroupOffset {
            leader_epoch,
            ..GroupOffset::new(next_offset)
        },
    )]);
    // `group_metadata` would note the consumer in a list of the process, which other runs share.
    producer
        .send_consumed_offsets(&consumer.consumed(offsets).ok_or("no group")?)
        .await?;
    workload.maybe_stall(name, 6).await;
    producer.commit_transaction().await?;
    workload
        .trace
        .note(format_args!("{name} has copied {from} below {next_offset}"));
    Ok(())
}
