//! Reads ranges of offsets to their ends, without a group.

use std::collections::{BTreeMap, VecDeque};

use klamm_client::{ConsumeError, Consumer, Event, RecordError, Records, StartAt, TopicPartition};

use crate::Ranges;
use crate::limits::WINDOW_GROWTH;

/// A pass over some ranges. Its consumer must have `enable.partition.eof`, since a range may end in
/// offsets that have no record for it.
pub struct Scan {
    /// The ends of the partitions that are not read to their end yet.
    ends: BTreeMap<TopicPartition, i64>,
}

/// Why records cannot be counted.
#[derive(Debug, thiserror::Error)]
pub enum ScanError {
    /// The consumer cannot read.
    #[error(transparent)]
    Consume(#[from] ConsumeError),
    /// A record is damaged.
    #[error("{0}: a batch cannot be read: {1}")]
    Record(TopicPartition, #[source] RecordError),
}

impl Scan {
    /// Assigns the ranges to a consumer, in the place of all that it had.
    ///
    /// # Errors
    /// The consumer refuses the assignment.
    pub fn begin(consumer: &Consumer, ranges: &Ranges) -> Result<Self, ConsumeError> {
        let filled = || ranges.iter().filter(|(_, range)| !range.is_empty());
        consumer
            .assign(filled().map(|(name, range)| (name.clone(), StartAt::Offset(range.start))))?;
        consumer.resume(&consumer.assignment())?;

        let ends = filled().map(|(name, range)| (name.clone(), range.end));
        Ok(Self {
            ends: ends.collect(),
        })
    }

    /// Whether all ranges are read.
    pub fn is_done(&self) -> bool {
        self.ends.is_empty()
    }

    /// Waits for the next batch, and returns it with the end of its range. Its records from that
    /// offset on are not wanted. `None` once all ranges are read.
    ///
    /// Cancel safe.
    ///
    /// # Errors
    /// The consumer cannot read.
    pub async fn next(
        &mut self,
        consumer: &mut Consumer,
    ) -> Result<Option<(Records, i64)>, ConsumeError> {
        while !self.is_done() {
            if let Some(batch) = self.step(consumer).await? {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Whether a partition's range is not read to its end yet.
    pub fn is_reading(&self, partition: &TopicPartition) -> bool {
        self.ends.contains_key(partition)
    }

    /// Like [`Self::next`], but waits for only one event. `None` if that has no records, though it may have ended a
    /// partition.
    ///
    /// # Errors
    /// The consumer cannot read.
    pub async fn step(
        &mut self,
        consumer: &mut Consumer,
    ) -> Result<Option<(Records, i64)>, ConsumeError> {
        let (partition, position, records) = match consumer.next().await? {
            Event::Records(records) => (
                records.partition().clone(),
                records.next_offset(),
                Some(records),
            ),
            Event::EndOfPartition { partition, offset } => (partition, offset, None),
            _ => return Ok(None),
        };
        let Some(&end) = self.ends.get(&partition) else {
            return Ok(None);
        };

        if position >= end {
            self.ends.remove(&partition);
            consumer.pause(&[partition])?;
        }
        Ok(records.map(|records| (records, end)))
    }
}

/// Shortens each range to its last `count` records.
///
/// Offsets do not count records: transaction markers, aborted records and compaction leave gaps. Kafka
/// reads only forwards, so this reads growing windows, from the end towards the start.
///
/// # Errors
/// The consumer cannot read.
pub async fn keep_last(
    consumer: &mut Consumer,
    ranges: &mut Ranges,
    count: i64,
) -> Result<(), ScanError> {
    // A range of at most `count` offsets has at most that many records, so it stays whole.
    let mut searches = BTreeMap::new();
    for (name, range) in ranges.iter_mut() {
        if count == 0 {
            range.start = range.end;
        } else if range.end - range.start > count {
            searches.insert(name.clone(), Search::new(range.end, count));
        }
    }

    let mut window_size = count;
    while !searches.is_empty() {
        let window = |(name, search): (&TopicPartition, &Search)| {
            let start = search.unread_end.saturating_sub(window_size);
            (
                name.clone(),
                start.max(ranges[name].start)..search.unread_end,
            )
        };
        let windows: Ranges = searches.iter().map(window).collect();

        let mut scan = Scan::begin(consumer, &windows)?;
        while let Some((records, end)) = scan.next(consumer).await? {
            if let Some(search) = searches.get_mut(records.partition()) {
                search.note(&records, end)?;
            }
        }

        searches.retain(|name, search| {
            let range = ranges.get_mut(name).expect("each search has its range");
            if let Some(first) = search.end_window(windows[name].start) {
                range.start = first;
                return false;
            }
            // A search that reaches the start has found too few records, and its range stays whole.
            search.unread_end > range.start
        });
        window_size = window_size.saturating_mul(WINDOW_GROWTH);
    }
    Ok(())
}

/// One partition's search for its last records.
struct Search {
    /// The offsets from here on have been counted.
    unread_end: i64,
    /// The records that those offsets lack.
    missing: usize,
    /// The offsets of the last records of the window that is being read, at most `missing`.
    found: VecDeque<i64>,
}

impl Search {
    fn new(end: i64, count: i64) -> Self {
        Self {
            unread_end: end,
            missing: usize::try_from(count).unwrap_or(usize::MAX),
            found: VecDeque::new(),
        }
    }

    fn note(&mut self, records: &Records, end: i64) -> Result<(), ScanError> {
        for record in records {
            let damaged = |error| ScanError::Record(records.partition().clone(), error);
            let offset = record.map_err(damaged)?.offset;
            if offset >= end {
                break;
            }
            if self.found.len() == self.missing {
                self.found.pop_front();
            }
            self.found.push_back(offset);
        }
        Ok(())
    }

    /// Returns the offset of the first of the last records, if the window had all that were missing.
    fn end_window(&mut self, start: i64) -> Option<i64> {
        self.unread_end = start;
        self.missing -= self.found.len();
        let first = self.found.front().copied();
        self.found.clear();
        if self.missing == 0 { first } else { None }
    }
}
