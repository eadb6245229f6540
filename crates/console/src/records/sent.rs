//! Looks for the copies of dead letters in the topics that they came from, and notes their receipts.
//!
//! It reads with the visitor's own rights, and looks at nothing but the header [`SENT_FROM`].
//!
//! A copy is the record that the console wrote when it sent a letter back. A receipt is its note of that.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use klamm_client::{AclOperation, IsolationLevel, OffsetSpec, Records, TopicPartition};
use klamm_operations::offsets::look_up;
use klamm_reader::{Ranges, Scan};

use super::{SHORT_WAIT_MS, consumer};
use crate::dead_letter::Origin;
use crate::limits::{COPY_SEARCH_RECORDS_MAX, COPY_SEARCH_TIME, COPY_SEARCH_TOPICS_MAX};
use crate::problem::Result;
use crate::visit::Visit;
use crate::visit::receipts::{LetterId, Receipt, SENT_FROM};

/// A search for the copies of some letters.
#[derive(Default)]
pub(crate) struct CopySearch {
    letters: HashSet<LetterId>,
    /// For each topic and partition of origin, the lowest offset that a copy can have.
    starts: BTreeMap<String, BTreeMap<Option<i32>, i64>>,
}

impl CopySearch {
    pub(crate) fn add(&mut self, letter: LetterId, origin: &Origin<'_>) {
        // A copy goes to the partition of its original, and so lies behind it.
        let start = origin.partition.and(origin.offset).unwrap_or(0);
        let known = self
            .starts
            .entry(origin.topic.to_owned())
            .or_default()
            .entry(origin.partition);
        known
            .and_modify(|lowest| *lowest = start.min(*lowest))
            .or_insert(start);
        self.letters.insert(letter);
    }

    /// Returns whether all records that could be a copy were read.
    pub(crate) async fn run(self, visit: &Visit) -> bool {
        self.letters.is_empty()
            || matches!(
                tokio::time::timeout(COPY_SEARCH_TIME, self.read(visit)).await,
                Ok(Ok(true))
            )
    }

    async fn read(&self, visit: &Visit) -> Result<bool> {
        let (mut ranges, mut is_whole) = self.ranges(visit).await?;
        let share = COPY_SEARCH_RECORDS_MAX / ranges.len().max(1) as i64;
        for range in ranges
            .values_mut()
            .filter(|range| range.end - range.start > share)
        {
            range.start = range.end - share;
            is_whole = false;
        }

        // Copies are in no transaction, so an open one must not hide them.
        let mut consumer = consumer(visit, IsolationLevel::ReadUncommitted, SHORT_WAIT_MS)?;
        let mut scan = Scan::begin(&consumer, &ranges)?;
        while let Some((batch, _)) = scan.next(&mut consumer).await? {
            is_whole &= self.note(visit, &batch);
            // Batches that are fetched already never wait, and other requests share this thread.
            tokio::task::consume_budget().await;
        }
        Ok(is_whole)
    }

    /// Returns the offsets to read, and whether they cover all topics. A topic is left out if it is beyond the
    /// limit, cannot be described, or may not be read.
    async fn ranges(&self, visit: &Visit) -> Result<(Ranges, bool)> {
        let admin = &visit.cluster.admin;
        let names: Vec<_> = self
            .starts
            .keys()
            .take(COPY_SEARCH_TOPICS_MAX)
            .cloned()
            .collect();
        let rights = admin.authorized_operations_on_names(&names).await?;

        let mut starts = BTreeMap::new();
        let mut searched = BTreeSet::new();
        for (name, _) in names
            .iter()
            .zip(rights)
            .filter(|(_, rights)| rights.contains(&AclOperation::Read))
        {
            let Ok(topic) = visit.cluster.topic(name).await else {
                continue;
            };
            let count = topic.partitions.len() as i32;
            for (partition, start) in &self.starts[name] {
                // Without a partition that the topic has, the copy went by its key to any of them.
                let (indexes, start) = match partition.filter(|index| (0..count).contains(index)) {
                    Some(index) => (index..index + 1, *start),
                    None => (0..count, 0),
                };
                for index in indexes {
                    let lowest = starts
                        .entry(TopicPartition::new(name, index))
                        .or_insert(start);
                    *lowest = start.min(*lowest);
                }
            }
            searched.insert(name);
        }

        let partitions: Vec<_> = starts.keys().cloned().collect();
        let list = |spec| look_up(admin, &partitions, spec, IsolationLevel::ReadUncommitted);
        let log_starts = list(OffsetSpec::Earliest).await?;
        let ends = list(OffsetSpec::Latest).await?;
        let ranges = starts.into_iter().filter_map(|(name, start)| {
            let log_start = *log_starts.get(&name)?;
            let end = *ends.get(&name)?;
            // An original beyond the end was in an earlier topic of this name.
            let start = if start > end {
                log_start
            } else {
                start.max(log_start)
            };
            Some((name, start..end))
        });
        Ok((ranges.collect(), searched.len() == self.starts.len()))
    }

    /// Returns whether the batch could be read.
    fn note(&self, visit: &Visit, batch: &Records) -> bool {
        for record in batch {
            let Ok(record) = record else { return false };
            let header = record
                .headers
                .filter(|header| header.key == SENT_FROM.as_bytes())
                .last();
            let named = header.and_then(|header| str::from_utf8(header.value?).ok());
            if let Some(letter) = named.and_then(|text| self.letters.get(&LetterId(text.into()))) {
                let partition = batch.partition().partition;
                let offset = Some(record.offset);
                let receipt = Receipt::Sent {
                    partition,
                    offset,
                    time_ms: record.timestamp,
                };
                visit.console.receipts.set(letter, Some(receipt));
            }
        }
        true
    }
}
