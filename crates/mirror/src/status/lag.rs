//! Works out how far each partition is copied, and how old its first missing record is.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_client::{ConsumeError, Consumer, Event, StartAt, TopicPartition};
use klamm_connect::{Context, Error, now_ms};
use tokio::time::timeout;

use crate::OffsetPair;
use crate::limits::STATUS_TIMEOUT;

/// A source partition and its copy.
pub(super) struct Progress {
    pub(super) source: Range<i64>,
    pub(super) target: Range<i64>,
    /// The next source offset to copy.
    pub(super) position: i64,
    pub(super) lag_ms: Option<i64>,
}

impl Progress {
    pub(super) fn lag(&self) -> i64 {
        (self.source.end - self.position).max(0)
    }

    /// Returns how many records a group reads again if it moves from one offset to the other.
    pub(super) fn repeated(&self, upstream: i64, downstream: Option<i64>) -> i64 {
        let unread = self.position.saturating_sub(upstream).max(0);
        (self.target.end - downstream.unwrap_or(0).max(self.target.start))
            .saturating_sub(unread)
            .max(0)
    }
}

/// Returns the next source offset to copy according to the newest sync, which is fresher than a stored offset.
///
/// A gap, or more than `offset.lag.max` records, would have caused another sync. So up to that many
/// records after the sync on the target are the copies of the records after it on the source.
pub(super) fn position_after(sync: OffsetPair, target_end: i64, lag_max: i64) -> Option<i64> {
    let copied = target_end
        .saturating_sub(sync.downstream)
        .min(lag_max.max(0).saturating_add(1));
    (copied > 0).then(|| sync.upstream.saturating_add(copied))
}

/// Sets each `lag_ms` to the age of the partition's first missing record, which it fetches. Returns the partitions'
/// errors. The age stays unknown after an error or a timeout, and for a record without a timestamp.
///
/// A partition that lacks only transaction markers and aborted records turns out to be caught up.
pub(super) async fn date(
    consumer: &mut Consumer,
    all: &mut BTreeMap<TopicPartition, Progress>,
) -> Result<Vec<String>, Error> {
    for progress in all.values_mut() {
        progress.lag_ms = (progress.lag() == 0).then_some(0);
    }

    // These partitions lag, and their first missing record has not arrived yet.
    let mut open = BTreeMap::new();
    open.extend(all.iter_mut().filter(|(_, progress)| progress.lag() > 0));
    let starts: Vec<_> = open
        .iter()
        .map(|(&name, progress)| (name.clone(), StartAt::Offset(progress.position)))
        .collect();
    consumer.assign(starts).context("cannot read the source")?;

    let mut problems = Vec::new();
    while !open.is_empty()
        && let Ok(event) = timeout(STATUS_TIMEOUT, consumer.next()).await
    {
        let (partition, first) = match event {
            Ok(Event::Records(records)) => {
                // Without a readable first record, the partition waits for its next event.
                let Some(Ok(record)) = records.iter().next() else {
                    continue;
                };
                (
                    records.partition().clone(),
                    Some((record.offset, record.timestamp)),
                )
            }
            Ok(Event::EndOfPartition { partition, offset }) => {
                // No record is missing. The latest possible timestamp gives a lag of 0.
                (partition, Some((offset, i64::MAX)))
            }
            Err(
                ref error @ (ConsumeError::Partition { ref partition, .. }
                | ConsumeError::Corrupt { ref partition, .. }),
            ) => {
                problems.push(format!("cannot read {error}"));
                (partition.clone(), None)
            }
            other => {
                other.context("cannot read the source")?;
                continue;
            }
        };

        if let (Some(progress), Some((offset, timestamp_ms))) = (open.remove(&partition), first) {
            progress.position = offset;
            progress.lag_ms = (timestamp_ms >= 0).then(|| (now_ms() - timestamp_ms).max(0));
        }

        // One record is enough. The seek only drops the rest of the fetch, so its offset does not matter. Both calls
        // fail only for a partition that is not assigned.
        let _ = consumer
            .pause(std::slice::from_ref(&partition))
            .and_then(|()| consumer.seek(&partition, StartAt::Offset(0)));
    }
    Ok(problems)
}
