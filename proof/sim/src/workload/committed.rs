//! `read_committed` consumers: they read input and output from the start, again and again.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{Consumer, Event, IsolationLevel, OffsetSpec, Records, StartAt, TopicPartition};
use tokio::time::{Instant, timeout_at};

use super::phases::eventually_copied;
use super::producers::WITNESS;
use super::{Workload, partitions, writers};
use crate::check::{Stamp, Visible};

/// Reads until the workload stops.
pub(super) async fn run(workload: Workload) {
    while !workload.is_stopping() {
        let Ok(mut reader) = Reader::open(&workload) else {
            return;
        };
        reader.read_for(workload.dice.within(1000..8000)).await;
    }
}

/// Waits until no transaction is open, and checks that all are whole and all input was processed once.
///
/// # Errors
/// The check that still fails long after the last misfortune.
pub(super) async fn audit(workload: &Workload) -> Result<(), String> {
    let mut reader = Reader::open(workload)?;
    eventually_copied(workload, async || {
        reader.read_for(500).await;
        reader.check_at_end().await?;
        workload.checks.transactions().check_whole()?;
        workload.checks.pipeline().check_output(workload.suite)?;
        writers::audit(workload, &reader.consumer.admin()).await
    })
    .await
}

struct Reader<'w> {
    workload: &'w Workload,
    name: String,
    consumer: Consumer,
    /// How many records it got of each partition.
    counts: BTreeMap<TopicPartition, usize>,
}

impl<'w> Reader<'w> {
    fn open(workload: &'w Workload) -> Result<Self, String> {
        let name = workload.name("reader");
        let settings = [
            ("isolation.level", "read_committed"),
            ("auto.offset.reset", "none"),
            (
                "max.partition.fetch.bytes",
                *workload.dice.pick(&["500", "4000", "1048576"]),
            ),
        ];
        let consumer = workload.consumer(&name, &settings).ok_or("no client")?;
        let all = partitions()
            .into_iter()
            .map(|partition| (partition, StartAt::Earliest));
        consumer.assign(all).map_err(|error| error.to_string())?;
        Ok(Self {
            workload,
            name,
            consumer,
            counts: BTreeMap::new(),
        })
    }

    async fn read_for(&mut self, duration_ms: u64) {
        let until = Instant::now() + Duration::from_millis(duration_ms);
        while let Ok(event) = timeout_at(until, self.consumer.next()).await {
            let taken = match event {
                Ok(Event::Records(records)) => self.take(&records),
                other => other.map(drop).map_err(|error| error.to_string()),
            };
            self.workload.trace.judge(&self.name, taken);
        }
    }

    fn take(&mut self, records: &Records) -> Result<(), String> {
        let count = self.counts.entry(records.partition().clone()).or_default();
        for record in records {
            let record = record.map_err(|error| error.to_string())?;
            let stamp = record
                .value
                .and_then(Stamp::parse)
                .ok_or("it got no record of this run")?;
            if stamp.producer != WITNESS {
                let key = String::from_utf8_lossy(record.key.unwrap_or_default()).into_owned();
                let visible = Visible {
                    offset: record.offset,
                    key,
                    stamp,
                };
                self.workload
                    .checks
                    .visible(&self.name, records.partition(), *count, &visible);
                *count += 1;
            }
        }
        Ok(())
    }

    /// Checks that it has reached the high watermarks, and got all that other consumers got.
    async fn check_at_end(&self) -> Result<(), String> {
        let latest = partitions()
            .into_iter()
            .map(|partition| (partition, OffsetSpec::Latest))
            .collect();
        let ends = self
            .consumer
            .admin()
            .list_offsets(&latest, IsolationLevel::ReadUncommitted)
            .await;
        for (partition, end) in ends.map_err(|error| error.to_string())? {
            let end = end
                .map_err(|refusal| format!("{partition}: {refusal}"))?
                .offset;
            let position = self.consumer.position(&partition);
            if position < end {
                return Err(format!(
                    "a transaction hangs: {partition} is stable below {position:?} of {end:?}"
                ));
            }
            let count = self.counts.get(&partition).copied().unwrap_or(0);
            if let Some(lost) = self
                .workload
                .checks
                .pipeline()
                .visible(&partition.topic, partition.partition)
                .get(count)
            {
                return Err(format!(
                    "{} at {partition} {} is lost",
                    lost.stamp, lost.offset
                ));
            }
        }
        Ok(())
    }
}
