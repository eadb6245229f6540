//! Reads a queue's oldest unfinished jobs, or its dead letters, without joining its group.
//!
//! The records are fetched as by a plain consumer, so no job is locked and no delivery count changes.
//!
//! Futures are boxed and their functions not inlined, so that calling crates do not compile them again.

use klamm_backlog::shares::{self, PartitionState, Standing, States};
use klamm_backlog::topics::{Reader, find_topic};
use klamm_backlog::{Error, Operation};
use klamm_client::{Admin, Record, Topic};

use super::Queue;

/// The offsets of the first read of a partition. Each further one covers twice as many.
const FIRST_WINDOW_OFFSETS: i64 = 16;

/// A job or a dead letter.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PeekedJob {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Its timestamp, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// Where a job stands. A dead letter is always [`Standing::Ready`].
    pub standing: Standing,
    /// How often a job was delivered; 0 for a dead letter.
    pub delivery_count: i16,
    /// Its key.
    pub key: Option<Vec<u8>>,
    /// Its value.
    pub value: Option<Vec<u8>>,
    /// The names and values of its headers.
    pub headers: Vec<(String, Option<Vec<u8>>)>,
}

/// Returns at most `count` unfinished jobs, the oldest first. It needs Read on the topic.
#[inline(never)]
pub fn peek<'a>(admin: &'a Admin, queue: &'a Queue, count: usize) -> Operation<'a, Vec<PeekedJob>> {
    Box::pin(async move {
        let topic = queue.find(admin).await?;
        let states = shares::read(admin, queue.name()).await?;
        oldest(admin, &topic, &states, count).await
    })
}

/// Returns at most `count` dead letters, the oldest first. It needs Read on the dead-letter topic.
#[inline(never)]
pub fn peek_dead_letters<'a>(
    admin: &'a Admin,
    queue: &'a Queue,
    count: usize,
) -> Operation<'a, Vec<PeekedJob>> {
    Box::pin(async move {
        queue.check(admin).await?;
        let name = queue.dead_letters();
        let missing = || Error::Obstacles(vec![format!("the topic {name} is missing")]);
        let topic = find_topic(admin, &name).await?.ok_or_else(missing)?;
        oldest(admin, &topic, &States::new(), count).await
    })
}

async fn oldest(
    admin: &Admin,
    topic: &Topic,
    states: &States,
    count: usize,
) -> Result<Vec<PeekedJob>, Error> {
    let unbegun = PartitionState::default();
    let mut jobs = Vec::new();
    for reader in Reader::of_topic(admin, topic).await? {
        let state = states.get(&reader.partition).unwrap_or(&unbegun);
        jobs.extend(first_unfinished(&reader, state, count).await?);
        jobs.sort_by_key(|job| job.timestamp_ms);
        jobs.truncate(count);
    }
    Ok(jobs)
}

async fn first_unfinished(
    reader: &Reader<'_>,
    state: &PartitionState,
    count: usize,
) -> Result<Vec<PeekedJob>, Error> {
    let mut jobs = Vec::new();
    let mut start = reader.start_offset.max(state.start_offset);
    let mut window = FIRST_WINDOW_OFFSETS;
    while start < reader.end_offset && jobs.len() < count {
        let end = reader.end_offset.min(start.saturating_add(window));
        let mut take = |record: &Record<'_>| {
            if jobs.len() < count {
                jobs.extend(PeekedJob::unless_finished(
                    reader.partition.partition,
                    record,
                    state,
                ));
            }
        };
        reader.read(start..end, usize::MAX, &mut take).await?;

        start = end;
        window = window.saturating_mul(2);
    }
    Ok(jobs)
}

impl PeekedJob {
    fn unless_finished(
        partition: i32,
        record: &Record<'_>,
        state: &PartitionState,
    ) -> Option<Self> {
        // A record in no range has never been delivered.
        let at = state
            .ranges
            .partition_point(|range| range.last_offset < record.offset);
        let range = state
            .ranges
            .get(at)
            .filter(|range| range.first_offset <= record.offset);
        let standing = range.map_or(Standing::Ready, |range| range.standing);
        if standing == Standing::Finished {
            return None;
        }

        let headers = record.headers.map(|header| {
            (
                header.key_str().into_owned(),
                header.value.map(<[u8]>::to_vec),
            )
        });
        Some(Self {
            partition,
            offset: record.offset,
            timestamp_ms: record.timestamp,
            standing,
            delivery_count: range.map_or(0, |range| range.delivery_count),
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: headers.collect(),
        })
    }
}
