//! Holds both clusters against the ledger.
//!
//! - A promoted cluster has all that was copied, without holes, and after a planned promotion all that was
//!   acknowledged. No transaction is open in it.
//! - The group resumes neither beyond its own commits nor beyond the copy, and after a planned promotion not
//!   before its last commit.
//! - In the end both clusters have the same records, each once. A record that a forced promotion left
//!   behind is in a saved tail, at its offset.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_client::{Admin, IsolationLevel, OffsetSpec, Partition, Topic, TopicPartition};
use klamm_protocol::messages::FetchRequest;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use klamm_records::DecompressLimits;
use tokio::time::{Instant, sleep};

use super::Failure;
use super::clients::{Acknowledged, Clients, GROUP, TOPICS, partitions};

const PATIENCE: Duration = Duration::from_secs(120);

#[derive(Default)]
pub(super) struct Log {
    start: i64,
    last_stable: i64,
    end: i64,
    values: BTreeMap<i64, String>,
    /// The checksums of the markers.
    markers: BTreeMap<i64, u32>,
    is_in_sync: bool,
}

pub(super) type Logs = BTreeMap<TopicPartition, Log>;

/// Repeats an attempt until it succeeds, for as long as a cluster may take to recover.
pub(super) async fn eventually<T>(
    attempt: impl AsyncFn() -> Result<T, Failure>,
) -> Result<T, Failure> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < PATIENCE => {
                sleep(Duration::from_secs(1) + began.elapsed() / 4).await
            }
            outcome => return outcome,
        }
    }
}

impl Clients {
    pub(super) async fn audit_promotion(
        &self,
        side: usize,
        copied: &Logs,
        is_planned: bool,
    ) -> Result<(), Failure> {
        let logs = eventually(async || self.logs(side).await).await?;
        let resumed = self.admin(side)?.list_group_offsets(GROUP, None).await?;
        let mut ledger = self.ledger.borrow_mut();
        for partition in partitions() {
            let log = &logs[&partition];
            require(log.last_stable == log.end, || {
                format!("{partition} has an open transaction after its promotion")
            })?;
            let lost = copied[&partition]
                .values
                .range(log.start..)
                .find(|(at, value)| log.values.get(at) != Some(value));
            require(lost.is_none(), || {
                format!("{partition}: the promotion lost {lost:?}")
            })?;
            let offset = resumed.get(&partition).map_or(0, |it| it.offset);
            let least = ledger
                .committed
                .remove(&partition)
                .filter(|_| is_planned)
                .unwrap_or(0);
            let most = ledger
                .attempted
                .get(&partition)
                .map_or(0, |it| log.end.min(*it));
            require((least..=most).contains(&offset), || {
                format!("the group resumes {partition} at {offset}, not within {least} to {most}")
            })?;
        }
        let is_beyond = |it: &mut Acknowledged| {
            !is_planned
                && logs[&it.partition]
                    .values
                    .range(it.offset..)
                    .next()
                    .is_none()
        };
        let left_behind: Vec<_> = ledger.records.extract_if(.., is_beyond).collect();
        ledger.left_behind.extend(left_behind);
        require_all(&logs, &ledger.records)
    }

    pub(super) async fn audit_end(&self, primary: usize) -> Result<(), Failure> {
        let (logs, copies) = eventually(async || {
            let (logs, copies) = (self.logs(primary).await?, self.logs(1 - primary).await?);
            let differing = partitions().find(|it| !logs[it].equals(&copies[it]));
            require(differing.is_none(), || {
                format!("the clusters keep differing in {differing:?}")
            })?;
            Ok((logs, copies))
        })
        .await?;
        let mut ledger = self.ledger.borrow_mut();
        let mut seen = BTreeSet::new();
        let repeated = partitions()
            .flat_map(|it| logs[&it].values.values())
            .find(|value| !seen.insert(*value));
        require(repeated.is_none(), || {
            format!("{repeated:?} is there twice")
        })?;
        ledger.counts.seen = seen.len() as u64;
        for record in &ledger.left_behind {
            let mut tails = logs
                .iter()
                .chain(&copies)
                .filter(|(name, _)| !TOPICS.contains(&&*name.topic));
            require(tails.any(|(_, log)| log.has(record)), || {
                format!("{record:?} was truncated and not saved")
            })?;
        }
        require_all(&logs, &ledger.records)
    }

    /// Reads all topics of a cluster.
    pub(super) async fn logs(&self, side: usize) -> Result<Logs, Failure> {
        let admin = self.admin(side)?;
        let mut logs = Logs::new();
        for topic in admin.list_topics(false).await? {
            for partition in &topic.partitions {
                logs.insert(
                    TopicPartition::new(&topic.name, partition.index),
                    read(&admin, &topic, partition).await?,
                );
            }
        }
        require(partitions().all(|it| logs.contains_key(&it)), || {
            format!("cluster {side} lacks a topic")
        })?;
        Ok(logs)
    }
}

impl Log {
    fn has(&self, record: &Acknowledged) -> bool {
        self.values.get(&record.offset) == Some(&record.value)
    }

    /// A crash undoes a deletion that was not acknowledged yet, which a mirror may have copied. So the starts may differ.
    fn equals(&self, other: &Self) -> bool {
        let start = self.start.max(other.start);
        self.is_in_sync
            && other.is_in_sync
            && (self.last_stable, self.end) == (other.last_stable, other.end)
            && self.values.range(start..).eq(other.values.range(start..))
            && self.markers.range(start..).eq(other.markers.range(start..))
    }
}

async fn read(admin: &Admin, topic: &Topic, partition: &Partition) -> Result<Log, Failure> {
    let list = async |spec, isolation| -> Result<i64, Failure> {
        let specs = [(TopicPartition::new(&topic.name, partition.index), spec)].into();
        Ok(admin
            .list_offsets(&specs, isolation)
            .await?
            .remove(0)
            .1?
            .offset
            .ok_or("no offset")?)
    };
    let mut log = Log {
        start: list(OffsetSpec::Earliest, IsolationLevel::ReadUncommitted).await?,
        end: list(OffsetSpec::Latest, IsolationLevel::ReadUncommitted).await?,
        last_stable: list(OffsetSpec::Latest, IsolationLevel::ReadCommitted).await?,
        is_in_sync: partition.isr.len() == partition.replicas.len(),
        ..Log::default()
    };
    let (leader, mut fetch_offset) = (admin.connection(partition.leader).await?, log.start);
    while fetch_offset < log.end {
        let wanted = FetchPartition {
            partition: partition.index,
            fetch_offset,
            partition_max_bytes: 1 << 20,
            ..Default::default()
        };
        let topics = vec![FetchTopic {
            topic_id: topic.id,
            partitions: vec![wanted],
            ..Default::default()
        }];
        let mut response = leader
            .call(&FetchRequest {
                topics,
                ..Default::default()
            })
            .await?;
        let records = response
            .responses
            .pop()
            .and_then(|mut it| it.partitions.pop()?.records)
            .filter(|it| !it.is_empty());
        for batch in klamm_records::batches(
            records
                .ok_or("a fetch brings nothing")?
                .as_bytes()
                .unwrap_or_default(),
        ) {
            let batch = batch?;
            let mut records = batch.records(DecompressLimits::default())?;
            while let Some(record) = records.next_record()? {
                if batch.header().attributes.is_control() {
                    log.markers.insert(record.offset, batch.header().crc);
                } else {
                    log.values.insert(
                        record.offset,
                        String::from_utf8_lossy(record.value.unwrap_or_default()).into_owned(),
                    );
                }
            }
            fetch_offset = batch.header().next_offset();
        }
    }
    Ok(log)
}

fn require_all(logs: &Logs, records: &[Acknowledged]) -> Result<(), Failure> {
    records.iter().try_for_each(|it| {
        require(logs[&it.partition].has(it), || {
            format!(
                "{} is not at offset {} of {}",
                it.value, it.offset, it.partition
            )
        })
    })
}

fn require(holds: bool, otherwise: impl FnOnce() -> String) -> Result<(), Failure> {
    if holds {
        Ok(())
    } else {
        Err(otherwise().into())
    }
}
