//! The word count's input and the check of its output: each word's counts are 1, 2, 3 and so on, up to
//! the number of times that it was sent.

use std::cell::Cell;
use std::fmt::Display;
use std::time::Duration;

use klamm_client::{
    Consumer, ConsumerConfig, Event, NewTopic, OffsetSpec, Producer, ProducerConfig,
    ProducerRecord, StartAt, TopicPartition,
};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::failure::{Failure, Result};

const PARTITIONS: i32 = 4;
/// The input goes through the words 0, 1, 2 and so on, again and again.
const WORDS: u64 = 2000;
const TICKS_PER_SECOND: u32 = 5;
/// How long the application may take to catch up after the last fault.
const CATCH_UP_TIME_MAX: Duration = Duration::from_secs(120);

pub(super) struct Words {
    bootstrap: String,
    producer: Producer,
    input: String,
    output: String,
}

/// The output so far.
pub(super) struct Counts<'c> {
    consumer: Consumer,
    latest: Vec<u64>,
    counted: &'c Cell<u64>,
    sent: u64,
}

fn failure(error: impl Display) -> Failure {
    Failure::new(error.to_string())
}

impl Words {
    pub(super) async fn create(bootstrap: String, application: &str) -> Result<Self> {
        let [input, output] = ["input", "output"].map(|topic| format!("{application}-{topic}"));
        let producer = Producer::new(ProducerConfig::new(&bootstrap)?)?;
        let topics = [&input, &output].map(|name| NewTopic {
            partitions: Some(PARTITIONS),
            ..NewTopic::new(name)
        });
        for (_, created) in producer.admin().create_topics(&topics, false).await? {
            created.map_err(failure)?;
        }
        Ok(Self {
            bootstrap,
            producer,
            input,
            output,
        })
    }

    /// Sends so many words a second. Returns their number once all are acknowledged.
    pub(super) async fn send(&self, rate: u32, until: Instant) -> Result<u64> {
        let (mut ticks, mut deliveries) = (
            tokio::time::interval(Duration::from_secs(1) / TICKS_PER_SECOND),
            Vec::new(),
        );
        while ticks.tick().await < until {
            for _ in 0..rate / TICKS_PER_SECOND {
                let number = deliveries.len() as u64;
                let (key, word) = (number.to_string(), (number % WORDS).to_string());
                let record = ProducerRecord::new(&self.input).key(&key).value(&word);
                deliveries.push(self.producer.send(record).await.map_err(failure)?);
            }
        }
        for delivery in &mut deliveries {
            delivery.await.map_err(failure)?;
        }
        Ok(deliveries.len() as u64)
    }

    /// Checks the output as it comes, until there are as many counts as `sent` says at last.
    pub(super) async fn follow<'c>(
        &self,
        counted: &'c Cell<u64>,
        mut sent: oneshot::Receiver<u64>,
    ) -> Result<Counts<'c>> {
        let mut config = ConsumerConfig::new(&self.bootstrap)?;
        config.set("isolation.level", "read_committed")?;
        config.enable_partition_eof = true;
        let consumer = Consumer::new(config)?;
        (0..PARTITIONS).for_each(|it| {
            consumer.assign_also(TopicPartition::new(&self.output, it), StartAt::Earliest)
        });
        let mut counts = Counts {
            consumer,
            latest: vec![0; WORDS as usize],
            counted,
            sent: 0,
        };
        counts.sent = loop {
            tokio::select! {
                sent = &mut sent => break sent.map_err(failure)?,
                read = counts.read() => read?,
            }
        };
        while counted.get() < counts.sent {
            counts.read_in_time().await?;
        }
        Ok(counts)
    }
}

impl Counts<'_> {
    /// Reads to the end of the output, and compares each word's last count with the input.
    pub(super) async fn finish(&mut self) -> Result<()> {
        let ends = self
            .consumer
            .assignment()
            .into_iter()
            .map(|partition| (partition, OffsetSpec::Latest))
            .collect();
        for (partition, end) in self.consumer.list_offsets(&ends).await? {
            let end = end.map_err(failure)?.offset;
            while self.consumer.position(&partition) < end {
                self.read_in_time().await?;
            }
        }
        for (word, count) in (0..).zip(&self.latest) {
            let sent = self.sent / WORDS + u64::from(word < self.sent % WORDS);
            if *count != sent {
                return Err(failure(format_args!(
                    "word {word} was sent {sent} times and counted {count} times"
                )));
            }
        }
        Ok(())
    }

    async fn read_in_time(&mut self) -> Result<()> {
        let read = timeout(CATCH_UP_TIME_MAX, self.read()).await;
        read.map_err(|_| {
            failure(format_args!(
                "the output ends after {} of {} counts",
                self.counted.get(),
                self.sent
            ))
        })?
    }

    async fn read(&mut self) -> Result<()> {
        let Event::Records(records) = self.consumer.next().await.map_err(failure)? else {
            return Ok(());
        };
        for record in &records {
            let record = record.map_err(failure)?;
            let word: usize = String::from_utf8_lossy(record.key.unwrap_or_default())
                .parse()
                .map_err(failure)?;
            let count = u64::from_be_bytes(
                record
                    .value
                    .unwrap_or_default()
                    .try_into()
                    .map_err(failure)?,
            );
            let before = std::mem::replace(&mut self.latest[word], count);
            if count != before + 1 {
                let place = format!("{}@{}", records.partition(), record.offset);
                return Err(failure(format_args!(
                    "word {word} has the count {count} after {before}, at {place}"
                )));
            }
            self.counted.update(|counted| counted + 1);
        }
        Ok(())
    }
}
