//! The loads, written with the `rdkafka` crate.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer, StreamConsumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::{
    BaseRecord, DeliveryFuture, DeliveryResult, FutureProducer, FutureRecord, Producer,
    ProducerContext, ThreadedProducer,
};
use rdkafka::types::RDKafkaErrorCode;
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};

use crate::load::{self, PARTITIONS, RECORDS, Result, Stopwatch, Tally, Target, VALUE, WINDOW};

const PATIENCE: Duration = Duration::from_secs(60);

pub fn version() -> String {
    rdkafka::util::get_rdkafka_version().1
}

pub async fn produce_awaiting(target: Target) -> Result {
    let producer: FutureProducer = producer_config(&target, "5").create()?;
    let mut deliveries = VecDeque::new();
    for number in 0..RECORDS {
        deliveries.push_back(send(&producer, &target, &number.to_be_bytes())?);
        if deliveries.len() == WINDOW {
            deliveries
                .pop_front()
                .expect("the window is full")
                .await?
                .map_err(|(error, _)| error)?;
        }
    }
    for delivery in deliveries {
        delivery.await?.map_err(|(error, _)| error)?;
    }
    Ok(())
}

/// Counts the records that were not delivered.
#[derive(Default)]
struct Failures(AtomicU64);

impl ClientContext for Failures {}

impl ProducerContext for Failures {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if result.is_err() {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }
}

pub async fn produce_flushing(target: Target) -> Result {
    let mut config = producer_config(&target, "5");
    // This spares librdkafka a report for each delivered record, which the other client does not make either.
    config.set("delivery.report.only.error", "true");
    let producer: ThreadedProducer<Failures> = config.create_with_context(Failures::default())?;
    for number in 0..RECORDS {
        let key = number.to_be_bytes();
        let record = || BaseRecord::to(&target.topic).key(&key).payload(&VALUE[..]);
        while let Err(error) = producer.send(record()).map_err(|(error, _)| error) {
            if error != KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) {
                return Err(error.into());
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    producer.flush(PATIENCE)?;
    match producer.context().0.load(Ordering::Relaxed) {
        0 => Ok(()),
        failed => Err(format!("{failed} records were not delivered").into()),
    }
}

pub async fn consume_singly(target: Target) -> Result {
    let consumer: StreamConsumer = consumer_config(&target).create()?;
    consumer.assign(&all_partitions(&target)?)?;
    let mut tally = Tally::default();
    while !tally.is_complete() {
        let record = consumer.recv().await?;
        tally.add(record.key(), record.payload())?;
    }
    Ok(())
}

pub async fn consume_polling(target: Target) -> Result {
    let consumer: BaseConsumer = consumer_config(&target).create()?;
    consumer.assign(&all_partitions(&target)?)?;
    let mut tally = Tally::default();
    while !tally.is_complete() {
        let record = consumer.poll(PATIENCE).ok_or("no record came")??;
        tally.add(record.key(), record.payload())?;
    }
    Ok(())
}

pub async fn p99_ms(target: Target, linger_ms: &str) -> Result<f64> {
    let producer: FutureProducer = producer_config(&target, linger_ms).create()?;
    let consumer: StreamConsumer = consumer_config(&target).create()?;
    consumer.assign(&all_partitions(&target)?)?;
    // librdkafka may take a second to find a topic and get its producer id, which is longer than the warm-up.
    tokio::task::block_in_place(|| {
        producer
            .client()
            .fetch_metadata(Some(&target.topic), PATIENCE)
    })?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let watch = Stopwatch::start();
    let sending = tokio::spawn(async move {
        let mut ticks = watch.ticks();
        for _ in 0..load::TICKS {
            ticks.tick().await;
            for _ in 0..load::RECORDS_PER_TICK {
                drop(send(&producer, &target, &watch.key())?);
            }
        }
        Result::Ok(producer)
    });
    let mut latencies = Vec::new();
    for _ in 0..load::TICKS * load::RECORDS_PER_TICK {
        latencies.extend(watch.latency(consumer.recv().await?.key())?);
    }
    sending.await??.flush(PATIENCE)?;
    Ok(load::p99_ms(latencies))
}

fn send(producer: &FutureProducer, target: &Target, key: &[u8; 8]) -> Result<DeliveryFuture> {
    let record = FutureRecord::to(&target.topic).key(key).payload(&VALUE[..]);
    Ok(producer.send_result(record).map_err(|(error, _)| error)?)
}

fn producer_config(target: &Target, linger_ms: &str) -> ClientConfig {
    config(&target.producer_settings(linger_ms))
}

fn consumer_config(target: &Target) -> ClientConfig {
    let mut config = config(&target.consumer_settings());
    // By default librdkafka pauses for a second whenever its queue is full.
    config.set("fetch.queue.backoff.ms", "10");
    config
}

fn config(settings: &[(&str, &str)]) -> ClientConfig {
    let mut config = ClientConfig::new();
    for &(name, value) in settings {
        config.set(name, value);
    }
    // The other client turns Nagle's algorithm off too.
    config.set("socket.nagle.disable", "true");
    config
}

fn all_partitions(target: &Target) -> Result<TopicPartitionList> {
    let mut partitions = TopicPartitionList::new();
    for index in 0..PARTITIONS {
        partitions.add_partition_offset(&target.topic, index, Offset::Offset(0))?;
    }
    Ok(partitions)
}
