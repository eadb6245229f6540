//! The producer and the foreign consumers of a fail-over, and what they saw.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use klamm_client::{
    Consumer, ConsumerConfig, Event, Producer, ProducerConfig, ProducerRecord, StartAt,
    TopicPartition,
};
use klamm_harness::process::Process;
use klamm_peers::{jars, python};

use crate::failure::{Failure, Result};

pub(super) const PARTITIONS: usize = 3;
const TICKS_PER_SECOND: u32 = 20;

/// An offset for each partition.
pub(super) type Offsets = [i64; PARTITIONS];

/// A record. Its value is a number that no other record of the run has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Record {
    pub(super) partition: usize,
    pub(super) offset: i64,
    pub(super) value: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    JavaGroup,
    LibrdkafkaGroup,
    /// librdkafka in an application that stores its offsets with its results.
    OwnOffsets,
}

impl Kind {
    pub(super) fn group(self, topic: &str) -> String {
        format!("{self:?}-{topic}")
    }
}

/// A foreign consumer.
pub(super) struct Reader {
    process: Process,
    records: Receiver<Record>,
}

impl Reader {
    pub(super) fn start(
        kind: Kind,
        bootstrap: &str,
        topic: &str,
        own_offsets: Offsets,
    ) -> Result<Self> {
        let mut command = command(kind).map_err(Failure::new)?;
        command.args([bootstrap, topic, &kind.group(topic)]);
        command.args(
            own_offsets
                .iter()
                .filter(|_| kind == Kind::OwnOffsets)
                .map(i64::to_string),
        );
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut process = Process::spawn(&mut command)?;
        let mut output = BufReader::new(
            process
                .stdout
                .take()
                .ok_or_else(|| Failure::new("a consumer has no output"))?,
        );
        let (sender, records) = channel();
        std::thread::spawn(move || {
            let mut line = String::new();
            while output.read_line(&mut line).is_ok()
                && parse(&line).is_some_and(|record| sender.send(record).is_ok())
            {
                line.clear();
            }
        });
        Ok(Self { process, records })
    }

    /// Returns the records since the last call.
    pub(super) fn take(&self) -> impl Iterator<Item = Record> {
        self.records.try_iter()
    }

    pub(super) fn kill(self) -> Vec<Record> {
        drop(self.process);
        self.records.iter().collect()
    }
}

fn command(kind: Kind) -> std::result::Result<Command, String> {
    if kind == Kind::JavaGroup {
        let options = ["-Xmx200m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
        return jars::program("GroupReader", include_str!("GroupReader.java"), &options);
    }
    let mut command = Command::new(python::fetch(&klamm_peers::folder())?);
    command.arg("-c").arg(include_str!("reader.py"));
    Ok(command)
}

/// `None` for a line that a kill cut short.
fn parse(line: &str) -> Option<Record> {
    let mut fields = line.strip_suffix('\n')?.split(' ');
    Some(Record {
        partition: fields.next()?.parse().ok()?,
        offset: fields.next()?.parse().ok()?,
        value: fields.next()?.parse().ok()?,
    })
}

/// Writes numbered records with idempotent producers.
#[derive(Default)]
pub(super) struct Writer {
    next_value: u64,
    pub(super) acknowledged: Vec<Record>,
}

impl Writer {
    /// Writes `rate` records a second with a new producer, for so many ticks.
    pub(super) async fn write(
        &mut self,
        bootstrap: &str,
        topic: &str,
        rate: u32,
        ticks: usize,
    ) -> Result<()> {
        let producer = Producer::new(ProducerConfig::new(bootstrap)?)?;
        let mut clock = tokio::time::interval(Duration::from_secs(1) / TICKS_PER_SECOND);
        for _ in 0..ticks {
            clock.tick().await;
            let mut deliveries = Vec::new();
            for _ in 0..(rate / TICKS_PER_SECOND).max(PARTITIONS as u32) {
                self.next_value += 1;
                let (value, partition) = (self.next_value, self.next_value as usize % PARTITIONS);
                let sent = producer
                    .send(
                        ProducerRecord::new(topic)
                            .partition(partition as i32)
                            .value(&value.to_string()),
                    )
                    .await;
                deliveries.push((partition, value, sent.map_err(failure)?));
            }
            for (partition, value, delivery) in deliveries {
                let offset = delivery.await.map_err(failure)?.offset;
                self.acknowledged.extend(offset.map(|offset| Record {
                    partition,
                    offset,
                    value,
                }));
            }
        }
        Ok(())
    }
}

/// Reads a topic from these offsets to its end.
pub(super) async fn read_log(bootstrap: &str, topic: &str, starts: Offsets) -> Result<Vec<Record>> {
    let settings = [
        ("bootstrap.servers", bootstrap),
        ("enable.partition.eof", "true"),
        ("fetch.max.wait.ms", "20"),
    ];
    let mut log = Vec::new();
    for (partition, start) in starts.into_iter().enumerate() {
        let mut consumer = Consumer::new(ConsumerConfig::from_properties(settings)?)?;
        consumer
            .assign([(
                TopicPartition::new(topic, partition as i32),
                StartAt::Offset(start),
            )])
            .map_err(failure)?;
        while let Event::Records(records) = consumer.next().await.map_err(failure)? {
            for record in &records {
                let record = record.map_err(failure)?;
                let value = String::from_utf8_lossy(record.value.unwrap_or_default())
                    .parse()
                    .map_err(failure)?;
                log.push(Record {
                    partition,
                    offset: record.offset,
                    value,
                });
            }
        }
    }
    Ok(log)
}

/// Returns the offsets behind these records, at least `starts`.
pub(super) fn ends(records: &[Record], mut starts: Offsets) -> Offsets {
    records
        .iter()
        .for_each(|it| starts[it.partition] = starts[it.partition].max(it.offset + 1));
    starts
}

pub(super) fn failure(error: impl ToString) -> Failure {
    Failure::new(error.to_string())
}
