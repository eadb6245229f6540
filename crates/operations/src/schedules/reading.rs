//! Reads the committed records of a topic: the scheduler's, and Connect's statuses for the doctor.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::try_join_all;
use klamm_client::unstable::{Committed, FetchFrom};
use klamm_client::{
    Admin, ErrorCode, Headers, IsolationLevel, OffsetSpec, Record, Refusal, Topic, TopicPartition,
    Uuid,
};

use super::Inbox;
use super::format::{PENDING, TICK, TOTALS, Totals};
use crate::offsets::look_up;
use crate::{Error, Operation};

const FETCH_BYTES: i32 = 4 << 20;
/// The size of a fetch for a few offsets, which would otherwise bring megabytes from beyond them.
const SMALL_FETCH_BYTES: i32 = FETCH_BYTES / 64;
/// With this epoch, the leader does not compare the fetch's epoch with its own.
const ANY_LEADER_EPOCH: i32 = -1;
/// The first look at the end of the totals covers this many offsets. Aborted transactions may need
/// more.
const TAIL_OFFSETS: i64 = 16;

/// A partition with the offsets that it had when it was looked up.
pub(crate) struct Reader<'a> {
    admin: &'a Admin,
    pub(crate) partition: TopicPartition,
    topic_id: Uuid,
    leader: Option<i32>,
    pub(crate) start_offset: i64,
    /// The last stable offset.
    pub(crate) end_offset: i64,
}

impl<'a> Reader<'a> {
    /// Returns a reader for each partition. Fails if the offsets of any are refused, so none is taken for empty.
    pub(crate) async fn of_topic(admin: &'a Admin, topic: &Topic) -> Result<Vec<Self>, Error> {
        let partitions = partitions_of(topic);
        let starts = look_up(
            admin,
            &partitions,
            OffsetSpec::Earliest,
            IsolationLevel::ReadCommitted,
        )
        .await?;
        let ends = look_up(
            admin,
            &partitions,
            OffsetSpec::Latest,
            IsolationLevel::ReadCommitted,
        )
        .await?;

        let readers = topic
            .partitions
            .iter()
            .zip(partitions)
            .map(|(known, partition)| Self {
                admin,
                topic_id: topic.id,
                leader: known.leader,
                start_offset: starts.get(&partition).copied().unwrap_or(0),
                end_offset: ends.get(&partition).copied().unwrap_or(0),
                partition,
            });
        Ok(readers.collect())
    }

    /// Visits the committed records of these offsets. Returns the bytes that it has read, and stops early
    /// once they exceed `bytes_max`.
    pub(crate) async fn read(
        &self,
        offsets: Range<i64>,
        bytes_max: usize,
        visit: &mut (dyn FnMut(&Record<'_>) + Send),
    ) -> Result<usize, Error> {
        let mut offset = offsets.start;
        let mut bytes = 0;
        while offset < offsets.end && bytes <= bytes_max {
            let leader = self
                .leader
                .ok_or_else(|| self.refused(ErrorCode::LEADER_NOT_AVAILABLE))?;
            let connection = self.admin.connection(Some(leader)).await?;
            let from = FetchFrom {
                name: &self.partition,
                topic_id: self.topic_id,
                leader_epoch: ANY_LEADER_EPOCH,
                offset,
            };
            let size = if offsets.end - offset > TAIL_OFFSETS {
                FETCH_BYTES
            } else {
                SMALL_FETCH_BYTES
            };
            let fetched = Committed::fetch(&connection, from, size)
                .await?
                .map_err(|code| self.refused(code))?;
            bytes += fetched.size();

            // `Committed::read` skips markers, aborted records and those below `offset`, but knows no end.
            let mut within = |record: &Record<'_>| {
                if record.offset < offsets.end {
                    visit(record);
                }
            };
            let next_offset = fetched
                .read(&mut within)
                .map_err(|_| self.refused(ErrorCode::CORRUPT_MESSAGE))?;
            if next_offset <= offset {
                // A leader that is throttling, or has just taken over, sends no batch. That must not pass for the end.
                return Err(self.refused(ErrorCode::OFFSET_NOT_AVAILABLE));
            }
            offset = next_offset;
        }
        Ok(bytes)
    }

    /// Returns the value of the last committed record; `None` if there is none.
    async fn last_value(&self) -> Result<Option<Vec<u8>>, Error> {
        let mut last = None;
        let mut end_offset = self.end_offset;
        let mut count = TAIL_OFFSETS;
        while last.is_none() && end_offset > self.start_offset {
            let start_offset = self.start_offset.max(end_offset - count);
            self.read(start_offset..end_offset, usize::MAX, &mut |record| {
                last = record.value.map(<[u8]>::to_vec)
            })
            .await?;
            end_offset = start_offset;
            count = count.saturating_mul(8);
        }
        Ok(last)
    }

    /// Returns whether any committed record matches. The ranges grow, so that an early match costs little.
    async fn has_record(&self, matches: fn(&Record<'_>) -> bool) -> Result<bool, Error> {
        let mut is_found = false;
        let mut start_offset = self.start_offset;
        let mut count = TAIL_OFFSETS;
        while !is_found && start_offset < self.end_offset {
            let end_offset = self.end_offset.min(start_offset.saturating_add(count));
            self.read(start_offset..end_offset, usize::MAX, &mut |record| {
                is_found |= matches(record);
            })
            .await?;
            start_offset = end_offset;
            count = count.saturating_mul(8);
        }
        Ok(is_found)
    }

    pub(super) fn refused(&self, code: ErrorCode) -> Error {
        Error::Refused(vec![(
            self.partition.to_string(),
            Refusal {
                code,
                message: None,
            },
        )])
    }
}

/// Returns the committed totals of each partition that the scheduler has read.
pub fn totals<'a>(admin: &'a Admin, inbox: &'a Inbox) -> Operation<'a, BTreeMap<i32, Totals>> {
    Box::pin(async move {
        let Some(topic) = find_topic(admin, &inbox.changelog(TOTALS)).await? else {
            return Ok(BTreeMap::new());
        };
        let readers = Reader::of_topic(admin, &topic).await?;
        let values = try_join_all(readers.iter().map(Reader::last_value)).await?;
        let mut totals = BTreeMap::new();
        for (reader, value) in readers.iter().zip(values) {
            if let Some(value) = value {
                let read = serde_json::from_slice(&value)
                    .map_err(|_| reader.refused(ErrorCode::CORRUPT_MESSAGE))?;
                totals.insert(reader.partition.partition, read);
            }
        }
        Ok(totals)
    })
}

/// Returns whether a scheduler has left traces of reading this partition of the inbox, apart from its totals.
///
/// It stores each record in the changelog of the pending records, and writes a tick to the inbox before a delivery.
pub fn was_served<'a>(admin: &'a Admin, inbox: &'a Inbox, partition: i32) -> Operation<'a, bool> {
    Box::pin(async move {
        if let Some(changelog) = find_topic(admin, &inbox.changelog(PENDING)).await? {
            for reader in Reader::of_topic(admin, &changelog).await? {
                if reader.partition.partition == partition && reader.has_record(|_| true).await? {
                    return Ok(true);
                }
            }
        }

        let topic = find_inbox(admin, inbox).await?;
        for reader in Reader::of_topic(admin, &topic).await? {
            if reader.partition.partition == partition && reader.has_record(is_tick).await? {
                return Ok(true);
            }
        }
        Ok(false)
    })
}

fn is_tick(record: &Record<'_>) -> bool {
    Headers::last(&record.headers, TICK).is_some()
}

/// `None` if the topic does not exist.
pub(crate) async fn find_topic(admin: &Admin, name: &str) -> Result<Option<Arc<Topic>>, Error> {
    match admin.describe_topics([name]).await?.pop() {
        Some((_, Ok(topic))) => Ok(Some(topic)),
        Some((_, Err(refusal))) if refusal.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            Err(Error::Refused(vec![(format!("topic {name}"), refusal)]))
        }
        _ => Ok(None),
    }
}

pub(super) async fn find_inbox(admin: &Admin, inbox: &Inbox) -> Result<Arc<Topic>, Error> {
    let missing = || Error::Obstacles(vec![format!("there is no inbox {}", inbox.name())]);
    find_topic(admin, inbox.name()).await?.ok_or_else(missing)
}

pub(crate) fn partitions_of(topic: &Topic) -> Vec<TopicPartition> {
    topic
        .partitions
        .iter()
        .map(|partition| TopicPartition::new(&topic.name, partition.index))
        .collect()
}
