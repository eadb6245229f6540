//! A topic of one partition with one writer of its own, which knows what was acknowledged where.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{Consumer, Event, Producer, ProducerRecord, StartAt, TopicPartition};
use tokio::time::timeout;

use super::{Workload, producers, readers};
use crate::check::Stamp;

/// How long a read of the whole topic may take.
const READ_TIME_MAX: Duration = Duration::from_secs(8);
/// A record's padding, so that a few fill a segment.
const PADDING: usize = 100;

/// The numbers of records by their offsets.
pub(super) type Numbers = BTreeMap<i64, u64>;

pub(super) struct Ledger<'w> {
    workload: &'w Workload,
    topic: &'static str,
    producer: Producer,
    /// The number of the next record.
    pub(super) sent: u64,
    pub(super) acknowledged: Numbers,
}

/// A topic as a new consumer has read it.
#[derive(Default)]
pub(super) struct Contents {
    pub(super) numbers: Numbers,
    /// The size of the batches.
    pub(super) bytes: usize,
}

impl<'w> Ledger<'w> {
    pub(super) fn open(workload: &'w Workload, topic: &'static str) -> Option<Self> {
        // Without compression all batches have about the same size.
        let settings = [
            ("acks", "all"),
            ("enable.idempotence", "true"),
            ("compression.type", "none"),
        ];
        let producer = producers::open(workload, &workload.name(topic), settings)?;
        Some(Self {
            workload,
            topic,
            producer,
            sent: 0,
            acknowledged: Numbers::new(),
        })
    }

    /// Sends the next record, and waits for its offset.
    pub(super) async fn write(&mut self, timestamp_ms: i64) -> Result<i64, String> {
        let number = self.sent;
        self.sent += 1;
        let value = Stamp {
            producer: 0,
            sequence: number,
        }
        .value(PADDING);
        let record = ProducerRecord::new(self.topic)
            .partition(0)
            .value(&value)
            .timestamp_ms(timestamp_ms);
        let delivery = self
            .producer
            .send(record)
            .await
            .map_err(|error| error.to_string())?;
        let offset = delivery
            .await
            .map_err(|error| error.to_string())?
            .offset
            .ok_or("no offset")?;
        self.workload.trace.note(format_args!(
            "{} has {number} acknowledged at {offset}",
            self.topic
        ));
        self.acknowledged.insert(offset, number);
        Ok(offset)
    }

    /// Reads the topic from its start to its end.
    pub(super) async fn read(&self) -> Result<Contents, String> {
        let mut consumer = reader(self.workload, self.topic)?;
        let mut contents = Contents::default();
        let reading = async {
            while !contents.take(consumer.next().await.map_err(|error| error.to_string())?)? {}
            Ok::<(), String>(())
        };
        timeout(READ_TIME_MAX, reading)
            .await
            .map_err(|_| "it cannot be read to its end")??;
        Ok(contents)
    }
}

impl Contents {
    /// Takes records, in the place of those that it had from their offsets on. Returns whether the event is
    /// the topic's end.
    pub(super) fn take(&mut self, event: Event) -> Result<bool, String> {
        let Event::Records(records) = event else {
            return Ok(matches!(event, Event::EndOfPartition { .. }));
        };
        self.bytes += records.size();
        for record in &records {
            let record = record.map_err(|error| error.to_string())?;
            let stamp = record
                .value
                .and_then(Stamp::parse)
                .ok_or("it has no record of this run")?;
            self.numbers.split_off(&record.offset);
            self.numbers.insert(record.offset, stamp.sequence);
        }
        Ok(false)
    }
}

/// Returns a consumer at the start of such a topic.
pub(super) fn reader(workload: &Workload, topic: &str) -> Result<Consumer, String> {
    let consumer = readers::open(workload, &workload.name("reader")).ok_or("no client")?;
    consumer
        .assign([(TopicPartition::new(topic, 0), StartAt::Earliest)])
        .map_err(|error| error.to_string())?;
    Ok(consumer)
}
