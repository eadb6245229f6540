//! One pass over the source's ranges, record by record, with the filter's verdict on each.
//!
//! The records of a partition always keep their order. Partitions are either interleaved as their batches arrive, or
//! merged by timestamp. A merge gives the same order each time, so a rehearsal proves something about the copy.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};

use klamm_client::unstable::split_batch;
use klamm_client::{Consumer, ConsumerRecord, Record, Records, TopicPartition};
use klamm_reader::{Ranges, Scan};

use crate::Error;
use crate::limits::MERGE_BYTES;

/// Chooses the records to copy. It is asked about a record once in each pass.
pub trait RecordFilter {
    /// Returns whether a record of this batch is copied. An error ends the copy.
    fn passes(
        &mut self,
        batch: &Records,
        record: &Record<'_>,
    ) -> impl Future<Output = Result<bool, Box<dyn std::error::Error + Send + Sync>>>;
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Arrival,
    Timestamp,
}

pub(crate) struct Entry {
    pub(crate) record: ConsumerRecord,
    pub(crate) passes_filter: bool,
}

pub(crate) struct Pass<'a, F> {
    consumer: &'a mut Consumer,
    filter: Option<&'a mut F>,
    scan: Scan,
    order: Order,
    queues: BTreeMap<i32, PartitionQueue>,
    /// The timestamp of the first record of each queue that has one, with its partition.
    heads: BinaryHeap<Reverse<(i64, i32)>>,
    /// Includes each partition that is still being read and has an empty queue. Its next record may be the oldest.
    starved: Vec<i32>,
}

/// The records of one partition that are fetched and not yet returned.
struct PartitionQueue {
    partition: TopicPartition,
    entries: VecDeque<Entry>,
    /// The size of its batches since it was last empty.
    bytes: usize,
    is_paused: bool,
}

impl<'a, F: RecordFilter> Pass<'a, F> {
    pub(crate) fn begin(
        consumer: &'a mut Consumer,
        ranges: &Ranges,
        order: Order,
        filter: Option<&'a mut F>,
    ) -> Result<Self, Error> {
        let queue = |partition: &TopicPartition| PartitionQueue {
            partition: partition.clone(),
            entries: VecDeque::new(),
            bytes: 0,
            is_paused: false,
        };
        let queues: BTreeMap<_, _> = ranges
            .keys()
            .map(|name| (name.partition, queue(name)))
            .collect();
        Ok(Self {
            scan: Scan::begin(consumer, ranges)?,
            consumer,
            filter,
            order,
            starved: queues.keys().copied().collect(),
            queues,
            heads: BinaryHeap::new(),
        })
    }

    /// Returns the next record; `None` once all ranges are read.
    pub(crate) async fn next(&mut self) -> Result<Option<Entry>, Error> {
        while self.must_fetch() {
            if let Some((batch, end)) = self.scan.step(self.consumer).await? {
                self.enqueue(batch, end).await?;
            }
        }

        let Some(Reverse((_, index))) = self.heads.pop() else {
            return Ok(None);
        };
        let queue = self
            .queues
            .get_mut(&index)
            .expect("each head has its queue");
        let entry = queue.entries.pop_front();

        if let Some(next) = queue.entries.front() {
            self.heads
                .push(Reverse((next.record.timestamp_ms(), index)));
        } else if self.order == Order::Timestamp && self.scan.is_reading(&queue.partition) {
            queue.bytes = 0;
            self.starved.push(index);
            if std::mem::take(&mut queue.is_paused) {
                self.consumer
                    .resume(std::slice::from_ref(&queue.partition))?;
            }
        }
        Ok(entry)
    }

    fn must_fetch(&mut self) -> bool {
        if self.order == Order::Arrival {
            return self.heads.is_empty() && !self.scan.is_done();
        }

        while let Some(index) = self.starved.last() {
            let queue = &self.queues[index];
            if queue.entries.is_empty() && self.scan.is_reading(&queue.partition) {
                return true;
            }
            self.starved.pop();
        }
        false
    }

    /// Queues the records of a batch that are before `end`, which is the end of its partition's range.
    async fn enqueue(&mut self, batch: Records, end: i64) -> Result<(), Error> {
        let partition = batch.partition().clone();
        let damaged = |error| Error::damaged(&partition, &error);

        let mut verdicts = Vec::new();
        if let Some(filter) = &mut self.filter {
            for record in &batch {
                let record = record.map_err(damaged)?;
                if record.offset < end {
                    verdicts.push(
                        filter
                            .passes(&batch, &record)
                            .await
                            .map_err(Error::Filter)?,
                    );
                }
            }
        }

        let share = MERGE_BYTES / self.queues.len();
        let queue = self
            .queues
            .get_mut(&partition.partition)
            .expect("each range has its queue");
        let was_empty = queue.entries.is_empty();
        let mut verdicts = verdicts.into_iter();
        for record in split_batch(batch).map_err(damaged)? {
            if record.offset() < end {
                let length = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
                queue.bytes += size_of::<Entry>() + length(record.key()) + length(record.value());
                let passes_filter = verdicts.next().unwrap_or(true);
                queue.entries.push_back(Entry {
                    record,
                    passes_filter,
                });
            }
        }

        let Some(first) = queue.entries.front() else {
            return Ok(());
        };
        if was_empty {
            self.heads
                .push(Reverse((first.record.timestamp_ms(), partition.partition)));
        }
        // A partition with newer records may have to wait for all the others.
        if self.order == Order::Timestamp && queue.bytes > share && !queue.is_paused {
            queue.is_paused = true;
            self.consumer.pause(&[partition])?;
        }
        Ok(())
    }
}
