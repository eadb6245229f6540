//! The loads, written with `klamm-client`.

use std::collections::VecDeque;

use klamm_client::{
    Consumer, ConsumerConfig, Event, Producer, ProducerConfig, ProducerRecord, StartAt,
    TopicPartition,
};

use crate::load::{self, PARTITIONS, RECORDS, Result, Stopwatch, Tally, Target, VALUE, WINDOW};

pub async fn produce_awaiting(target: Target) -> Result {
    let producer = producer(&target, "5")?;
    let mut deliveries = VecDeque::new();
    for number in 0..RECORDS {
        deliveries.push_back(
            producer
                .send(record(&target, &number.to_be_bytes()))
                .await?,
        );
        if deliveries.len() == WINDOW {
            deliveries.pop_front().expect("the window is full").await?;
        }
    }
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(())
}

pub async fn produce_flushing(target: Target) -> Result {
    let producer = producer(&target, "5")?;
    for number in 0..RECORDS {
        drop(
            producer
                .send(record(&target, &number.to_be_bytes()))
                .await?,
        );
    }
    Ok(producer.try_flush().await?)
}

pub async fn consume_singly(target: Target) -> Result {
    let (consumer, mut tally) = (consumer(&target)?, Tally::default());
    while !tally.is_complete() {
        let record = consumer.recv().await?;
        tally.add(record.key(), record.value())?;
    }
    Ok(consumer.close().await?)
}

pub async fn consume_batches(target: Target) -> Result {
    let (mut consumer, mut tally) = (consumer(&target)?, Tally::default());
    while !tally.is_complete() {
        let Event::Records(records) = consumer.next().await? else {
            continue;
        };
        for record in &records {
            let record = record?;
            tally.add(record.key, record.value)?;
        }
    }
    Ok(consumer.close().await?)
}

pub async fn p99_ms(target: Target, linger_ms: &str) -> Result<f64> {
    let (producer, consumer, watch) = (
        producer(&target, linger_ms)?,
        consumer(&target)?,
        Stopwatch::start(),
    );
    let sending = tokio::spawn(async move {
        let mut ticks = watch.ticks();
        for _ in 0..load::TICKS {
            ticks.tick().await;
            for _ in 0..load::RECORDS_PER_TICK {
                drop(producer.send(record(&target, &watch.key())).await?);
            }
        }
        Result::Ok(producer)
    });
    let mut latencies = Vec::new();
    for _ in 0..load::TICKS * load::RECORDS_PER_TICK {
        latencies.extend(watch.latency(consumer.recv().await?.key())?);
    }
    sending.await??.try_flush().await?;
    Ok(load::p99_ms(latencies))
}

fn producer(target: &Target, linger_ms: &str) -> Result<Producer> {
    Ok(Producer::new(ProducerConfig::from_properties(
        target.producer_settings(linger_ms),
    )?)?)
}

fn consumer(target: &Target) -> Result<Consumer> {
    let consumer = Consumer::new(ConsumerConfig::from_properties(target.consumer_settings())?)?;
    let from_start = |index| {
        (
            TopicPartition::new(target.topic.as_str(), index),
            StartAt::Offset(0),
        )
    };
    consumer.assign((0..PARTITIONS).map(from_start))?;
    Ok(consumer)
}

fn record<'a>(target: &'a Target, key: &'a [u8; 8]) -> ProducerRecord<'a> {
    ProducerRecord::new(&target.topic).key(key).value(&VALUE)
}
