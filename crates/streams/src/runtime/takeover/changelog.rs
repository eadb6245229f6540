//! Reads a few rows of a changelog, against which a new version is tested.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use klamm_client::{
    Admin, AdminError, AutoOffsetReset, Consumer, ErrorCode, Event, IsolationLevel, OffsetSpec,
    Refusal, StartAt, TopicPartition,
};
use tokio::time::timeout;

use super::EarlierState;
use crate::limits::{SAMPLE_OFFSETS, SAMPLE_PATIENCE};
use crate::runtime::StreamsError;
use crate::runtime::application::Application;
use crate::task::OffsetRange;
use crate::topology::StoreEntry;

pub(super) struct Changelog {
    consumer: Consumer,
    /// The partitions that are not empty, the fullest first. There is at least one.
    partitions: Vec<Extent>,
}

#[derive(Clone)]
struct Extent {
    partition: TopicPartition,
    offsets: Range<i64>,
}

/// A record of a changelog.
pub(super) struct LoggedRow {
    pub key: Vec<u8>,
    pub timestamp: i64,
    /// `None` for a deletion.
    pub value: Option<Vec<u8>>,
}

impl Changelog {
    /// `None` if the store has no changelog yet, or an empty one.
    pub(super) async fn open(
        application: &Application,
        admin: &Admin,
        earlier: &EarlierState,
        store: &StoreEntry,
    ) -> Result<Option<Self>, StreamsError> {
        let config = &application.config;
        let topic = application
            .topology
            .changelog_topic(store.spec.name(), config);
        let Some(&partitions) = earlier.topics.get(&topic) else {
            return Ok(None);
        };

        let starts = list_offsets(admin, &topic, partitions, OffsetSpec::Earliest).await?;
        let ends = list_offsets(admin, &topic, partitions, OffsetSpec::Latest).await?;
        let extents = ends.into_iter().map(|(partition, end)| Extent {
            offsets: starts.get(&partition).copied().unwrap_or(0)..end,
            partition,
        });
        let mut partitions = Vec::from_iter(extents.filter(|extent| !extent.offsets.is_empty()));
        partitions.sort_by_key(|extent| Reverse(extent.offsets.end - extent.offsets.start));
        if partitions.is_empty() {
            return Ok(None);
        }

        // The application's `restore.consumer.` settings apply.
        let mut settings = config.consumer(&application.client_id(), "restore")?;
        // Retention may delete a sample before it is read.
        settings.auto_offset_reset = AutoOffsetReset::Earliest;
        Ok(Some(Self {
            consumer: application.environment.consumer(settings)?,
            partitions,
        }))
    }

    /// Returns the number of partitions that are not empty.
    pub(super) fn partition_count(&self) -> usize {
        self.partitions.len()
    }

    /// Returns the number of offsets in the fullest partition.
    pub(super) fn length(&self) -> i64 {
        let offsets = &self.partitions[0].offsets;
        offsets.end - offsets.start
    }

    /// Returns whether one sample covers all that was ever written to the fullest partition.
    pub(super) fn fits_one_sample(&self) -> bool {
        let offsets = &self.partitions[0].offsets;
        offsets.start == 0 && offsets.end <= SAMPLE_OFFSETS
    }

    /// Returns rows that end about `distance` offsets before the end of the fullest partition, the
    /// oldest first.
    pub(super) async fn sample(&mut self, distance: i64) -> Result<Vec<LoggedRow>, StreamsError> {
        let end = self.partitions[0].offsets.end - distance;
        self.rows_before(0, end).await
    }

    /// Returns the last rows of a partition, the oldest first. The fullest partition has rank 0.
    pub(super) async fn newest(&mut self, rank: usize) -> Result<Vec<LoggedRow>, StreamsError> {
        self.rows_before(rank, self.partitions[rank].offsets.end)
            .await
    }

    /// Returns the rows that a partition still has within a range, the oldest first.
    pub(super) async fn rows_in(
        &mut self,
        partition: i32,
        range: OffsetRange,
    ) -> Result<Vec<LoggedRow>, StreamsError> {
        let mut extents = self.partitions.iter();
        let extent = extents.find(|extent| extent.partition.partition == partition);
        // A range beyond the end belongs to a deleted changelog.
        let extent = extent.filter(|extent| extent.offsets.contains(&(range.end - 1)));
        let Some(Extent { partition, offsets }) = extent.cloned() else {
            return Ok(Vec::new());
        };

        let start = range.start.max(offsets.start);
        Ok(self.read(&partition, start..range.end).await?.into())
    }

    async fn rows_before(&mut self, rank: usize, end: i64) -> Result<Vec<LoggedRow>, StreamsError> {
        let Extent { partition, offsets } = self.partitions[rank].clone();
        // After a crash, the changelog may end with a large aborted transaction.
        let mut span = SAMPLE_OFFSETS;
        loop {
            let start = offsets.start.max(end - span);
            let rows = self.read(&partition, start..end).await?;
            if !rows.is_empty() || start == offsets.start {
                return Ok(rows.into());
            }
            span = span.saturating_mul(4);
        }
    }

    /// Returns the last rows within these offsets.
    async fn read(
        &mut self,
        partition: &TopicPartition,
        offsets: Range<i64>,
    ) -> Result<VecDeque<LoggedRow>, StreamsError> {
        self.consumer.assign([])?;
        self.consumer
            .assign([(partition.clone(), StartAt::Offset(offsets.start))])?;

        let mut rows = VecDeque::new();
        loop {
            let event = timeout(SAMPLE_PATIENCE, self.consumer.next()).await;
            let records = match event.map_err(|_| timed_out(partition))?? {
                Event::Records(records) => records,
                Event::EndOfPartition { .. } => return Ok(rows),
                _ => continue,
            };

            for record in &records {
                let record = record?;
                if record.offset >= offsets.end {
                    break;
                }
                if rows.len() == SAMPLE_OFFSETS as usize {
                    rows.pop_front();
                }
                rows.extend(record.key.map(|key| LoggedRow {
                    key: key.to_vec(),
                    timestamp: record.timestamp,
                    value: record.value.map(<[u8]>::to_vec),
                }));
            }
            if records.next_offset() >= offsets.end {
                return Ok(rows);
            }
        }
    }
}

/// Returns an error that the caller logs before it looks the topics up again.
fn timed_out(partition: &TopicPartition) -> AdminError {
    AdminError::Refused {
        what: partition.to_string(),
        refusal: Refusal {
            code: ErrorCode::REQUEST_TIMED_OUT,
            message: None,
        },
    }
}

async fn list_offsets(
    admin: &Admin,
    topic: &str,
    count: i32,
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, StreamsError> {
    let asked = (0..count).map(|partition| (TopicPartition::new(topic, partition), spec));
    let listed = admin
        .list_offsets(&asked.collect(), IsolationLevel::ReadCommitted)
        .await?;

    let mut offsets = BTreeMap::new();
    for (partition, listed) in listed {
        let listed = listed.map_err(|refusal| AdminError::Refused {
            what: partition.to_string(),
            refusal,
        })?;
        offsets.extend(listed.offset.map(|offset| (partition, offset)));
    }
    Ok(offsets)
}
