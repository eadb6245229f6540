//! Reads ranges of a topic's partitions.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use klamm_client::{
    AdminError, ConfigResource, Consumer, ErrorCode, Event, IsolationLevel, OffsetSpec, Records,
    StartAt, TopicPartition,
};
use tokio::time::{Instant, timeout};

use crate::limits::REQUEST_TIMEOUT;
use crate::{Context, Error};

/// A position passes transaction markers without an event, so it is checked this often.
const POSITION_INTERVAL: Duration = Duration::from_millis(100);

/// An offset for each partition of a topic.
pub(super) type Offsets = BTreeMap<i32, i64>;

pub(super) struct Reading {
    consumer: Consumer,
    /// Only for the partitions that have not reached their end.
    ends: BTreeMap<TopicPartition, i64>,
}

/// Returns a topic's id and offsets; none of either if it does not exist. The ends include open transactions.
pub(super) async fn list(
    consumer: &Consumer,
    name: &str,
    spec: OffsetSpec,
) -> Result<(Option<String>, Offsets), Error> {
    let failed = format!("the offsets of {name} cannot be looked up");
    let topic = match consumer.topic(name).await {
        Err(AdminError::Refused { refusal, .. })
            if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION =>
        {
            return Ok((None, Offsets::new()));
        }
        described => described.context(&failed)?,
    };

    let specs = topic
        .partitions
        .iter()
        .map(|known| (TopicPartition::new(name, known.index), spec))
        .collect();
    let listed = consumer
        .admin()
        .list_offsets(&specs, IsolationLevel::ReadUncommitted)
        .await
        .context(&failed)?;

    let found = listed
        .into_iter()
        .filter_map(|(partition, listed)| Some((partition.partition, listed.ok()?.offset?)));
    let offsets: Offsets = found.collect();
    // Partitions with an error were left out above, and a partial list must not pass for the whole topic.
    if offsets.len() < specs.len() {
        return Err(Error::new(failed));
    }
    Ok((Some(topic.id.to_string()), offsets))
}

/// Whether a topic is compacted, and no retention deletes its records.
pub(super) async fn is_only_compacted(consumer: &Consumer, topic: &str) -> Result<bool, Error> {
    let failed = format!("the settings of {topic} cannot be read");
    let resources = [ConfigResource::topic(topic)];
    let described = consumer.admin().describe_configs(&resources, false).await;

    let mut entries = Vec::new();
    for (_, outcome) in described.context(&failed)? {
        entries.extend(outcome.map_err(|refusal| Error::new(format!("{failed}: {refusal}")))?);
    }
    let policy = entries
        .into_iter()
        .find(|entry| entry.name == "cleanup.policy");
    Ok(policy.and_then(|entry| entry.value).as_deref() == Some("compact"))
}

impl Reading {
    pub(super) fn start(
        consumer: Consumer,
        topic: &str,
        ranges: BTreeMap<i32, Range<i64>>,
    ) -> Result<Self, Error> {
        let ranges = || {
            let wanted = ranges.iter().filter(|(_, range)| !range.is_empty());
            wanted.map(|(index, range)| (TopicPartition::new(topic, *index), range))
        };
        let starts = ranges().map(|(partition, range)| (partition, StartAt::Offset(range.start)));
        consumer
            .assign(starts)
            .context("the partitions cannot be assigned")?;

        Ok(Self {
            consumer,
            ends: ranges()
                .map(|(partition, range)| (partition, range.end))
                .collect(),
        })
    }

    /// Returns a batch with the end of its range, beyond which it may reach. `None` once all ranges are read.
    pub(super) async fn next(&mut self) -> Result<Option<(Records, i64)>, Error> {
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        loop {
            let consumer = &mut self.consumer;
            // A finished partition is paused, so it is fetched no further. An unknown position, `None`, is below
            // any end.
            let is_read = |partition: &TopicPartition, end: &mut i64| {
                consumer.position(partition) >= Some(*end)
            };
            let read = Vec::from_iter(
                self.ends
                    .extract_if(.., is_read)
                    .map(|(partition, _)| partition),
            );
            if !read.is_empty() {
                consumer
                    .pause(&read)
                    .context("the partitions cannot be paused")?;
            }

            let Some(waiting) = self.ends.keys().next() else {
                return Ok(None);
            };
            // The consumer reads only committed records, so an open transaction keeps it from reaching the end.
            if Instant::now() > deadline {
                return Err(Error::new(format!(
                    "cannot read {waiting} to its end: it has no leader, or has an open transaction"
                )));
            }

            // A timeout, another event, or a batch of a finished partition only leads to the next check.
            if let Ok(event) = timeout(POSITION_INTERVAL, consumer.next()).await
                && let Event::Records(records) = event.context("the topic cannot be read")?
                && let Some(end) = self.ends.get(records.partition())
            {
                return Ok(Some((records, *end)));
            }
        }
    }
}
