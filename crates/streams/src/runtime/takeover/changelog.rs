//! Reads a few rows of a changelog. They are all that is known of a store which Java's library or a
//! release before 0.3 has written, since those commit no descriptions.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_client::{
    Admin, AdminError, Consumer, Event, IsolationLevel, OffsetSpec, StartAt, TopicPartition,
};

use super::Earlier;
use crate::runtime::StreamsError;
use crate::runtime::application::Application;
use crate::topology::StoreEntry;

/// So many offsets are read at one place, since some are transaction markers.
const SAMPLE_OFFSETS: i64 = 100;

/// The fullest partition of a changelog.
pub(super) struct Changelog {
    consumer: Consumer,
    partition: TopicPartition,
    offsets: Range<i64>,
}

/// A record of a changelog, without its value.
pub(super) struct LoggedRow {
    pub key: Vec<u8>,
    pub timestamp: i64,
    pub is_deleted: bool,
}

impl Changelog {
    /// `None` if the store has no changelog yet, or an empty one.
    pub(super) async fn open(
        application: &Application,
        admin: &Admin,
        earlier: &Earlier,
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
        // One partition serves as the sample, and the fullest has the most rows to look at.
        let fullest = ends
            .into_iter()
            .map(|(partition, end)| {
                let start = starts.get(&partition).copied().unwrap_or(0);
                (partition, start..end)
            })
            .filter(|(_, offsets)| !offsets.is_empty())
            .max_by_key(|(_, offsets)| offsets.end - offsets.start);
        let Some((partition, offsets)) = fullest else {
            return Ok(None);
        };

        // The application's `restore.consumer.` settings apply.
        let settings = config.consumer(&application.client_id(), "restore")?;
        Ok(Some(Self {
            consumer: application.environment.consumer(settings)?,
            partition,
            offsets,
        }))
    }

    /// Returns the number of its offsets.
    pub(super) fn length(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    /// Returns some rows that end about `distance` offsets before the changelog's end, the oldest first.
    pub(super) async fn sample(&mut self, distance: i64) -> Result<Vec<LoggedRow>, StreamsError> {
        let end = self.offsets.end - distance;
        let start = self.offsets.start.max(end - SAMPLE_OFFSETS);
        self.consumer.assign([])?;
        self.consumer
            .assign([(self.partition.clone(), StartAt::Offset(start))])?;

        let mut rows = Vec::new();
        loop {
            let records = match self.consumer.next().await? {
                Event::Records(records) => records,
                Event::EndOfPartition { .. } => return Ok(rows),
                _ => continue,
            };

            for record in &records {
                let record = record?;
                rows.extend(record.key.map(|key| LoggedRow {
                    key: key.to_vec(),
                    timestamp: record.timestamp,
                    is_deleted: record.value.is_none(),
                }));
            }
            if records.next_offset() >= end {
                return Ok(rows);
            }
        }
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
