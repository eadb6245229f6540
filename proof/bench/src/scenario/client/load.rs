//! The client scenarios' program on `klamm-client`. It runs as most applications do: in `main` of a
//! multi-threaded runtime, with the system's allocator.

use std::collections::VecDeque;
use std::time::Instant;

use klamm_client::{
    Consumer, ConsumerConfig, Delivery, Producer, ProducerConfig, ProducerRecord, StartAt,
    TopicPartition,
};

use crate::failure::{Failure, Result};
use crate::process::cpu_seconds;

type Fallible<T> = std::result::Result<T, Box<dyn std::error::Error>>;

#[derive(clap::Args, Debug)]
pub(crate) struct ClientLoad {
    mode: String,
    count: usize,
    size: usize,
    partitions: i32,
    producer_settings: String,
    consumer_settings: String,
    topics: Vec<String>,
}

impl ClientLoad {
    pub(crate) fn run(&self) -> Result<()> {
        let runtime = tokio::runtime::Runtime::new()?;
        for topic in &self.topics {
            let seconds = runtime
                .block_on(self.measure(topic))
                .map_err(|error| Failure::Other(error.to_string()))?;
            seconds.iter().for_each(|seconds| println!("{seconds}"));
        }
        Ok(())
    }

    async fn measure(&self, topic: &str) -> Fallible<Vec<f64>> {
        let value = vec![b'v'; self.size];
        let record = ProducerRecord::new(topic).value(&value);
        if self.mode == "latency" {
            return self.round_trips(record).await;
        }
        let began = cpu_seconds(std::process::id())?;
        self.produce(record).await?;
        let produced = cpu_seconds(std::process::id())?;
        let consumer = self.consumer(topic)?;
        for _ in 0..self.count {
            self.receive(&consumer).await?;
        }
        Ok(vec![
            produced - began,
            cpu_seconds(std::process::id())? - produced,
        ])
    }

    async fn produce(&self, record: ProducerRecord<'_>) -> Fallible<()> {
        let (producer, mut deliveries) = (self.producer()?, VecDeque::new());
        for key in 0..self.count as u64 {
            deliveries.push_back(producer.send(record.key(&key.to_be_bytes())).await?);
            while deliveries
                .front()
                .and_then(Delivery::try_get)
                .transpose()?
                .is_some()
            {
                deliveries.pop_front();
            }
        }
        producer.close().await;
        for delivery in deliveries {
            delivery.await?;
        }
        Ok(())
    }

    async fn round_trips(&self, record: ProducerRecord<'_>) -> Fallible<Vec<f64>> {
        let (producer, consumer) = (self.producer()?, self.consumer(record.topic)?);
        let mut seconds = Vec::with_capacity(self.count);
        for key in 0..self.count as u64 {
            let began = Instant::now();
            drop(producer.send(record.key(&key.to_be_bytes())).await?);
            self.receive(&consumer).await?;
            seconds.push(began.elapsed().as_secs_f64());
        }
        Ok(seconds)
    }

    async fn receive(&self, consumer: &Consumer) -> Fallible<()> {
        let size = consumer.recv().await?.value().map(<[u8]>::len);
        if size == Some(self.size) {
            Ok(())
        } else {
            Err("a record has another size".into())
        }
    }

    fn producer(&self) -> Fallible<Producer> {
        Ok(Producer::new(ProducerConfig::from_properties(pairs(
            &self.producer_settings,
        ))?)?)
    }

    fn consumer(&self, topic: &str) -> Fallible<Consumer> {
        let consumer = Consumer::new(ConsumerConfig::from_properties(pairs(
            &self.consumer_settings,
        ))?)?;
        consumer.assign(
            (0..self.partitions)
                .map(|index| (TopicPartition::new(topic, index), StartAt::Offset(0))),
        )?;
        Ok(consumer)
    }
}

fn pairs(settings: &str) -> impl Iterator<Item = (&str, &str)> {
    settings
        .split(',')
        .filter_map(|setting| setting.split_once('='))
}
