//! Looks up topics, validates new ones, and reads committed records with only an admin client.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use klamm_client::unstable::{Committed, FetchFrom};
use klamm_client::{
    Admin, ErrorCode, IsolationLevel, NewPartitions, NewTopic, OffsetSpec, Record, Refusal, Topic,
    TopicPartition, Uuid,
};

use crate::offsets::look_up;
use crate::{Error, Operation};

/// Kafka's limit on the length of a topic name.
pub const TOPIC_NAME_BYTES_MAX: usize = 249;

pub(crate) const FETCH_BYTES: i32 = 4 << 20;
/// The size of a fetch for a few offsets, which would otherwise bring megabytes from beyond them.
const SMALL_FETCH_BYTES: i32 = FETCH_BYTES / 64;
/// With this epoch, the leader does not compare the fetch's epoch with its own.
pub(crate) const ANY_LEADER_EPOCH: i32 = -1;
/// The first look at the end of a partition covers this many offsets. Aborted transactions may need
/// more.
const TAIL_OFFSETS: i64 = 16;

/// A partition with the offsets that it had when it was looked up.
pub struct Reader<'a> {
    admin: &'a Admin,
    /// The partition to read.
    pub partition: TopicPartition,
    topic_id: Uuid,
    leader: Option<i32>,
    /// The log start offset.
    pub start_offset: i64,
    /// The last stable offset.
    pub end_offset: i64,
}

impl<'a> Reader<'a> {
    /// Returns a reader for each partition. Fails if the offsets of any are refused, so none is taken for empty.
    #[inline(never)]
    pub fn of_topic(admin: &'a Admin, topic: &'a Topic) -> Operation<'a, Vec<Self>> {
        Box::pin(async move {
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
        })
    }

    /// Visits the committed records of these offsets. Returns the bytes that it has read, and stops early
    /// once they exceed `bytes_max`.
    #[inline(never)]
    pub fn read<'r>(
        &'r self,
        offsets: Range<i64>,
        bytes_max: usize,
        visit: &'r mut (dyn FnMut(&Record<'_>) + Send),
    ) -> Operation<'r, usize> {
        Box::pin(async move {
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
                    // A leader that is throttling, or has just taken over, sends no batch. That
                    // must not pass for the end.
                    return Err(self.refused(ErrorCode::OFFSET_NOT_AVAILABLE));
                }
                offset = next_offset;
            }
            Ok(bytes)
        })
    }

    /// Returns the value of the last committed record; `None` if there is none.
    pub(crate) async fn last_value(&self) -> Result<Option<Vec<u8>>, Error> {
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
    pub(crate) async fn has_record(&self, matches: fn(&Record<'_>) -> bool) -> Result<bool, Error> {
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

    pub(crate) fn refused(&self, code: ErrorCode) -> Error {
        Error::Refused(vec![(
            self.partition.to_string(),
            Refusal {
                code,
                message: None,
            },
        )])
    }
}

/// `None` if the topic does not exist.
#[inline(never)]
pub fn find_topic<'a>(admin: &'a Admin, name: &'a str) -> Operation<'a, Option<Arc<Topic>>> {
    Box::pin(async move {
        match admin.describe_topics([name]).await?.pop() {
            Some((_, Ok(topic))) => Ok(Some(topic)),
            Some((_, Err(refusal))) if refusal.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                Err(Error::Refused(vec![(format!("topic {name}"), refusal)]))
            }
            _ => Ok(None),
        }
    })
}

/// Returns the topic's partitions.
pub fn partitions_of(topic: &Topic) -> Vec<TopicPartition> {
    topic
        .partitions
        .iter()
        .map(|partition| TopicPartition::new(&topic.name, partition.index))
        .collect()
}

/// Fails if a rule refuses to create one of these topics, or to give one that exists its further partitions. Work on
/// several topics asks this first, since neither a partition nor a protected topic can be taken back.
#[inline(never)]
pub fn check_together(admin: &Admin, topics: Vec<NewTopic>) -> Operation<'_, ()> {
    Box::pin(async move {
        let names: Vec<String> = topics.iter().map(|topic| topic.name.clone()).collect();
        let described: BTreeMap<_, _> = admin.describe_topics(names).await?.into_iter().collect();

        let mut missing = Vec::new();
        let mut growing = BTreeMap::new();
        for topic in topics {
            match (described.get(&topic.name), topic.partitions) {
                (Some(Ok(present)), Some(total)) if total > present.partitions.len() as i32 => {
                    let more = NewPartitions {
                        total,
                        assignment: None,
                    };
                    growing.insert(topic.name, more);
                }
                (Some(Ok(_)), _) => {}
                _ => missing.push(topic),
            }
        }

        let mut refusals = Vec::new();
        if !missing.is_empty() {
            let outcomes = admin
                .create_topics(&missing, /* validate_only */ true)
                .await?;
            refusals.extend(
                outcomes
                    .into_iter()
                    .filter_map(|(name, outcome)| Some((name, outcome.err()?))),
            );
        }
        if !growing.is_empty() {
            let outcomes = admin
                .create_partitions(&growing, /* validate_only */ true)
                .await?;
            refusals.extend(
                outcomes
                    .into_iter()
                    .filter_map(|(name, outcome)| Some((name, outcome.err()?))),
            );
        }

        // Any other refusal is left to the step that meets it.
        refusals.retain(|(_, refusal)| refusal.code == ErrorCode::POLICY_VIOLATION);
        if refusals.is_empty() {
            return Ok(());
        }
        let named = refusals
            .into_iter()
            .map(|(name, refusal)| (format!("topic {name}"), refusal));
        Err(Error::Refused(named.collect()))
    })
}
