//! Looks for the copies of dead-letter records in the topics that they came from.
//!
//! It looks at nothing but the header that marks a copy. A topic that the user may not read is skipped.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use klamm_client::unstable::{FetchFrom, RangeReader, ReadError};
use klamm_client::{
    AclOperation, Admin, ErrorCode, IsolationLevel, OffsetSpec, Refusal, Topic, TopicPartition,
    Uuid,
};
use klamm_records::{DecompressLimits, RecordError};

use super::{LetterId, Origin};
use crate::offsets::look_up;
use crate::topics::{ANY_LEADER_EPOCH, find_topic};
use crate::{Error, Operation};

/// A search for the copies of some dead-letter records.
#[derive(Default)]
pub struct CopySearch {
    letters: HashSet<LetterId>,
    /// For each topic and partition of origin, the lowest offset that a copy can have.
    starts: BTreeMap<String, BTreeMap<Option<i32>, i64>>,
}

/// The limits of one search.
#[derive(Clone, Copy)]
pub struct SearchBounds {
    /// The topics that are searched.
    pub topics_max: usize,
    /// The offsets that are read in all. Each partition gets an equal share, at its end.
    pub offsets_max: i64,
    /// The size of a decompressed batch.
    pub batch_bytes_max: usize,
}

/// The position of a copy.
#[derive(Clone, Copy)]
pub struct FoundCopy {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// The time of the redrive.
    pub timestamp_ms: i64,
}

/// The offsets of one partition that may hold copies.
struct SearchRange {
    partition: TopicPartition,
    topic_id: Uuid,
    leader: Option<i32>,
    offsets: Range<i64>,
}

type OnCopy<'a> = dyn FnMut(&LetterId, FoundCopy) + Send + 'a;

impl SearchBounds {
    /// For a search that must not miss a copy.
    pub const NONE: Self = Self {
        topics_max: usize::MAX,
        offsets_max: i64::MAX,
        batch_bytes_max: usize::MAX,
    };
}

impl CopySearch {
    /// Adds a dead-letter record to look for.
    pub fn add(&mut self, letter: LetterId, origin: &Origin<'_>) {
        // A copy goes to the partition of its original, and so comes after it.
        let start = origin.partition.and(origin.offset).unwrap_or(0);
        let starts = self.starts.entry(origin.topic.to_owned()).or_default();
        let lowest = starts.entry(origin.partition).or_insert(start);
        *lowest = start.min(*lowest);
        self.letters.insert(letter);
    }

    /// Calls `found` for each copy. Returns whether every stored record that could be a copy was read.
    #[inline(never)]
    pub fn run<'a>(
        &'a self,
        admin: &'a Admin,
        bounds: SearchBounds,
        found: &'a mut OnCopy<'a>,
    ) -> Operation<'a, bool> {
        Box::pin(async move {
            if self.letters.is_empty() {
                return Ok(true);
            }

            let names: Vec<_> = self
                .starts
                .keys()
                .take(bounds.topics_max)
                .cloned()
                .collect();
            let permissions = admin.authorized_operations_on_names(&names).await?;
            let mut is_complete = names.len() == self.starts.len();
            let mut ranges = Vec::new();
            for (name, operations) in names.iter().zip(permissions) {
                if operations.contains(&AclOperation::Read)
                    && let Some(topic) = find_topic(admin, name).await?
                {
                    ranges.extend(self.ranges(admin, &topic).await?);
                } else {
                    is_complete = false;
                }
            }

            let share = bounds.offsets_max / ranges.len().max(1) as i64;
            for mut range in ranges {
                if range.offsets.end - range.offsets.start > share {
                    range.offsets.start = range.offsets.end - share;
                    is_complete = false;
                }
                is_complete &= self.read(admin, range, bounds, found).await?;
            }
            Ok(is_complete)
        })
    }

    async fn ranges(&self, admin: &Admin, topic: &Topic) -> Result<Vec<SearchRange>, Error> {
        let count = topic.partitions.len() as i32;
        let mut starts = BTreeMap::new();
        for (partition, start) in self.starts.get(&*topic.name).into_iter().flatten() {
            // Without a partition that the topic has, the copy went by its key to any of them.
            let (indexes, start) = match partition.filter(|index| (0..count).contains(index)) {
                Some(index) => (index..index + 1, *start),
                None => (0..count, 0),
            };
            for index in indexes {
                let lowest = starts
                    .entry(TopicPartition::new(&topic.name, index))
                    .or_insert(start);
                *lowest = start.min(*lowest);
            }
        }

        // Copies are in no transaction, so an open one must not hide them.
        let partitions: Vec<_> = starts.keys().cloned().collect();
        let list = |spec| look_up(admin, &partitions, spec, IsolationLevel::ReadUncommitted);
        let log_starts = list(OffsetSpec::Earliest).await?;
        let ends = list(OffsetSpec::Latest).await?;

        let ranges = starts.into_iter().filter_map(|(partition, start)| {
            let log_start = *log_starts.get(&partition)?;
            let end = *ends.get(&partition)?;
            // An original beyond the end was in an earlier topic of this name.
            let start = if start > end {
                log_start
            } else {
                start.max(log_start)
            };
            let known = topic
                .partitions
                .iter()
                .find(|known| known.index == partition.partition)?;
            Some(SearchRange {
                partition,
                topic_id: topic.id,
                leader: known.leader,
                offsets: start..end,
            })
        });
        Ok(ranges.collect())
    }

    /// Returns whether all batches were within the bounds.
    async fn read(
        &self,
        admin: &Admin,
        range: SearchRange,
        bounds: SearchBounds,
        found: &mut OnCopy<'_>,
    ) -> Result<bool, Error> {
        let partition = &range.partition;
        let rejected = |code| {
            Error::Refused(vec![(
                partition.to_string(),
                Refusal {
                    code,
                    message: None,
                },
            )])
        };
        let mut limits = DecompressLimits::default();
        limits.batch_bytes_max = limits.batch_bytes_max.min(bounds.batch_bytes_max);

        if range.offsets.is_empty() {
            return Ok(true);
        }
        let leader = range
            .leader
            .ok_or_else(|| rejected(ErrorCode::LEADER_NOT_AVAILABLE))?;
        let connection = admin.connection(Some(leader)).await?;
        let from = FetchFrom {
            name: partition,
            topic_id: range.topic_id,
            leader_epoch: ANY_LEADER_EPOCH,
            offset: range.offsets.start,
        };
        let failed = |error| match error {
            ReadError::Request(error) => error.into(),
            ReadError::Refused(code) => rejected(code),
            ReadError::Damaged(_) => rejected(ErrorCode::CORRUPT_MESSAGE),
            ReadError::NoData { .. } => rejected(ErrorCode::OFFSET_NOT_AVAILABLE),
        };

        let mut is_complete = true;
        let mut reader = RangeReader::new(&connection, from, range.offsets.end);
        while let Some(batch) = reader.next_batch().await.map_err(failed)? {
            let mut search = || {
                let mut records = batch.records(limits)?;
                while let Some(record) = records.next_record()? {
                    if let Some(letter) =
                        LetterId::of_copy(&record).and_then(|id| self.letters.get(&id))
                    {
                        let copy = FoundCopy {
                            partition: partition.partition,
                            offset: record.offset,
                            timestamp_ms: record.timestamp,
                        };
                        found(letter, copy);
                    }
                }
                Ok::<_, RecordError>(())
            };
            match search() {
                Ok(()) => {}
                Err(RecordError::BatchTooLarge { .. }) => is_complete = false,
                Err(_) => return Err(rejected(ErrorCode::CORRUPT_MESSAGE)),
            }
        }
        Ok(is_complete)
    }
}
