//! The speed and the memory of `Consumer::run` with a slow handler, on a backlog in one partition.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use klamm_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, Producer, ProducerConfig, ProducerRecord,
};
use tokio::sync::Notify;

use crate::broker::Broker;
use crate::load::{Result, Target, VALUE};

/// The backlog is larger than the aim for memory, so a client that read it all would miss that.
const RECORDS: u64 = 1_000_000;
const KEYS: u64 = 50_000;
const HANDLER_TIME: Duration = Duration::from_millis(20);
const RECORDS_PER_SECOND_AIM: f64 = 20_000.0;
const MEBIBYTES_AIM: f64 = 100.0;

#[derive(Default)]
struct Handled {
    count: AtomicU64,
    all: Notify,
}

/// Prints the figures, and returns whether both aims are met. It must be the first load of the
/// process, whose peak of memory it reports.
pub async fn measure(broker: &Broker) -> Result<bool> {
    let target = broker.create_topic_with(1).await?;
    fill(&target).await?;

    let config = ConsumerConfig::builder(&target.servers).group_id("handlers");
    let config = config.auto_offset_reset(AutoOffsetReset::Earliest);
    let consumer = Consumer::new(config.build()?)?;
    consumer.subscribe([&target.topic])?;

    let handled = Arc::new(Handled::default());
    let shared = Arc::clone(&handled);
    let run = consumer.run(move |_| {
        let handled = Arc::clone(&shared);
        async move {
            tokio::time::sleep(HANDLER_TIME).await;
            if handled.count.fetch_add(1, Ordering::Relaxed) + 1 == RECORDS {
                handled.all.notify_one();
            }
            Ok(())
        }
    });

    let began = Instant::now();
    run.ordered_by_key().until(handled.all.notified()).await?;
    let rate = RECORDS as f64 / began.elapsed().as_secs_f64();
    let mebibytes = peak_mebibytes()?;
    broker.delete_topics(&[target]).await?;

    println!(
        "`run`: {rate:.0} records a second (aim {RECORDS_PER_SECOND_AIM}) in {mebibytes:.0} MiB (aim {MEBIBYTES_AIM})"
    );
    Ok(rate >= RECORDS_PER_SECOND_AIM && mebibytes <= MEBIBYTES_AIM)
}

async fn fill(target: &Target) -> Result {
    // A small buffer keeps the producer out of the peak.
    let config = ProducerConfig::builder(&target.servers).set("buffer.memory", "2000000");
    let producer = Producer::new(config.build()?)?;
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    for number in 0..RECORDS {
        // The keys come in no order, so that some records wait for an earlier one.
        let key = (hasher.hash_one(number) % KEYS).to_be_bytes();
        let record = ProducerRecord::new(&target.topic).key(&key).value(&VALUE);
        drop(producer.send(record).await?);
    }
    Ok(producer.try_flush().await?)
}

/// Returns the most resident memory that this process has had.
fn peak_mebibytes() -> Result<f64> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kibibytes = line.ok_or("no peak in the status of the process")?;
    Ok(kibibytes.trim_end_matches("kB").trim().parse::<f64>()? / 1024.0)
}
