//! A running task and its input partitions.
//!
//! Fetched batches wait here as they came, and are decoded one at a time. Records are processed in
//! the order of their timestamps, so a task waits while one of its partitions has records on the broker
//! and none here.

use std::collections::VecDeque;

use klamm_client::{Consumer, GroupOffset, Records, TopicPartition, Uuid};
use tokio::time::Instant;

use super::StreamsError;
use super::state_dir::TaskStores;
use crate::limits::{
    BUFFERED_BYTES_MAX, OUTPUTS_PER_RUN, RECORDS_PER_CLOCK_READING, RUN_MAX, RUN_TIME_MAX,
};
use crate::record::{Header, Headers};
use crate::task::{RawRecord, Task};

pub(super) struct Active {
    pub task: Task,
    pub stores: TaskStores,
    pub inputs: Vec<Input>,
    pub processed: u64,
    /// Whether the task has sent records since its last commit.
    pub has_sent: bool,
    /// Whether the next commit names the offsets of topics that a pattern has found, also unchanged ones.
    pub renews_offsets: bool,
    /// Whether it has gained or lost an input partition; the task restarts after the next commit.
    pub has_new_inputs: bool,
}

pub(super) struct Input {
    pub partition: TopicPartition,
    pub committed: Option<i64>,
    /// The id that its topic had when the task started.
    pub topic_id: Uuid,
    /// Whether only a pattern has found its topic, which may be deleted at any time.
    pub is_later: bool,
    /// Whether its topic was deleted and created again. The position is then in the former topic.
    pub is_replaced: bool,
    pub consumed_records: u64,
    pub consumed_bytes: u64,
    /// The number of the partition's queue in the task.
    queue: usize,
    batches: VecDeque<Records>,
    buffered_bytes: usize,
    is_paused: bool,
    /// The offset after everything that was fetched, transaction markers included.
    fetched_to: Option<i64>,
    /// The end and the leader epoch of the batch that was decoded last.
    decoded: Option<(i64, i32)>,
    /// Since when the broker has had no more records.
    at_end_since: Option<Instant>,
}

impl Active {
    pub(super) fn new(task: Task, stores: TaskStores) -> Self {
        Self {
            task,
            stores,
            inputs: Vec::new(),
            processed: 0,
            has_sent: false,
            renews_offsets: false,
            has_new_inputs: false,
        }
    }

    pub(super) fn add_input(
        &mut self,
        partition: TopicPartition,
        committed: Option<&GroupOffset>,
        topic_id: Uuid,
        is_later: bool,
    ) {
        let queue = self.task.queue_of(&partition.topic, partition.partition);
        let queue = queue.expect("a task has a source for each topic of its sub-topology");
        self.task
            .resume(queue, committed.map_or("", |committed| &committed.metadata));

        let committed = committed.map(|committed| committed.offset);
        self.inputs.push(Input {
            partition,
            committed,
            topic_id,
            is_later,
            is_replaced: false,
            consumed_records: 0,
            consumed_bytes: 0,
            queue,
            batches: VecDeque::new(),
            buffered_bytes: 0,
            is_paused: false,
            fetched_to: committed,
            decoded: None,
            at_end_since: None,
        });
    }

    /// Processes one run of records. Returns their number.
    pub(super) fn process(&mut self, now_ms: i64) -> Result<usize, StreamsError> {
        self.task.punctuate(now_ms)?;

        let began = Instant::now();
        let mut count = 0;
        let mut goes_on = !self.awaits_calls();
        while goes_on && self.fill_queues()? {
            let filled = self.task.filled_queues();
            while goes_on && self.task.filled_queues() == filled {
                self.task.process(now_ms)?;
                count += 1;
                goes_on = !self.is_run_over(count, began);
            }
        }

        self.processed += count as u64;
        Ok(count)
    }

    /// Returns whether an async operator is full. The task then waits, and the thread starts the
    /// calls of other tasks.
    fn awaits_calls(&self) -> bool {
        self.task.graph.full_operators.get() > 0
    }

    fn is_run_over(&self, count: usize, began: Instant) -> bool {
        let reads_clock =
            count.is_power_of_two() || count.is_multiple_of(RECORDS_PER_CLOCK_READING);
        count >= RUN_MAX
            || self.awaits_calls()
            || self.task.graph.outputs.borrow().len() >= OUTPUTS_PER_RUN
            || self.task.graph.is_output_full()
            || (reads_clock && began.elapsed() >= RUN_TIME_MAX)
    }

    /// Decodes the next batch of each empty queue. Returns whether the task may process a record.
    fn fill_queues(&mut self) -> Result<bool, StreamsError> {
        // A negative `max.task.idle.ms` means that the task never waits for an empty input.
        let idle_max = u128::try_from(self.task.graph.config.task_idle_ms_max);
        let mut is_ready = true;
        for input in &mut self.inputs {
            let has_records = input.fill(&mut self.task)?;
            if !has_records && let Ok(idle_max) = idle_max {
                is_ready &= input
                    .at_end_since
                    .is_some_and(|since| since.elapsed().as_millis() >= idle_max);
            }
        }

        Ok(is_ready && self.task.has_records())
    }

    /// Returns the offsets to commit. A task that has only sent records names its offsets, too, since
    /// the coordinator fences a zombie by them. It leaves out topics that may be gone, which would fail the commit.
    pub(super) fn offsets(
        &self,
        consumer: &Consumer,
    ) -> impl Iterator<Item = (TopicPartition, GroupOffset)> {
        self.inputs.iter().filter_map(|input| {
            if input.is_replaced {
                // Without an offset the next owner would apply the reset policy, and `latest` would skip records.
                return Some((input.partition.clone(), GroupOffset::new(0)));
            }

            let is_due = if input.is_later {
                self.renews_offsets
            } else {
                self.has_sent
            };
            let offset = input
                .position(&self.task)
                .filter(|offset| is_due || Some(*offset) != input.committed)?;

            let metadata = self.task.progress(input.queue);
            let leader_epoch = consumer.leader_epoch_before(&input.partition, offset);
            let leader_epoch = leader_epoch.or(input
                .decoded
                .filter(|(end, _)| offset <= *end)
                .map(|(_, epoch)| epoch));
            Some((
                input.partition.clone(),
                GroupOffset {
                    offset,
                    leader_epoch,
                    metadata,
                },
            ))
        })
    }

    pub(super) fn note_committed(&mut self) {
        self.has_sent = false;
        self.renews_offsets = false;

        for input in &mut self.inputs {
            let Some(position) = input.position(&self.task) else {
                continue;
            };
            input.committed = Some(position);

            // A store that has this input as its changelog reflects it up to the commit.
            for store in &self.stores.slots {
                if store.restored_from.as_ref() == Some(&input.partition.topic) {
                    store.offset.set(position);
                }
            }
        }
    }

    /// Returns whether the task starts again after the next commit.
    pub(super) fn must_restart(&self) -> bool {
        self.has_new_inputs || self.inputs.iter().any(|input| input.is_replaced)
    }

    /// Returns whether the offset of at least one input is known, so that a commit can be fenced.
    pub(super) fn is_positioned(&self) -> bool {
        self.inputs.iter().any(|input| input.fetched_to.is_some())
    }

    /// Returns whether an input has no records left here.
    pub(super) fn lacks_records(&self) -> bool {
        self.inputs
            .iter()
            .any(|input| input.batches.is_empty() && self.task.queue(input.queue).len() == 0)
    }

    pub(super) fn cached_bytes(&self) -> usize {
        self.stores
            .slots
            .iter()
            .map(|store| store.cached_bytes())
            .sum()
    }

    /// Stops reading, closes the processors and returns the stores.
    pub(super) fn close(self, consumer: &Consumer) -> TaskStores {
        for input in &self.inputs {
            consumer.unassign(&input.partition);
        }
        self.task.close();
        self.stores
    }
}

impl Input {
    pub(super) fn push(&mut self, records: Records) {
        self.fetched_to = Some(records.next_offset());
        self.at_end_since = None;
        self.buffered_bytes += records.size();
        self.batches.push_back(records);
    }

    /// Takes the id that its topic has now. Returns whether the topic was replaced since the task's
    /// start. The module `patterns` deals with topics that only a pattern has found.
    pub(super) fn note_topic_id(&mut self, id: Option<Uuid>) -> bool {
        self.is_replaced |= !self.is_later && id.is_some_and(|id| id != self.topic_id);
        self.is_replaced
    }

    /// Returns whether nothing has been fetched yet.
    pub(super) fn is_at_start(&self) -> bool {
        self.batches.is_empty() && self.decoded.is_none()
    }

    pub(super) fn reach_end(&mut self, offset: i64) {
        self.fetched_to = Some(offset);
        self.at_end_since.get_or_insert_with(Instant::now);
    }

    /// Pauses the partition while many of its records wait, and resumes it afterwards.
    pub(super) fn throttle(&mut self, consumer: &Consumer) -> Result<(), StreamsError> {
        if self.is_replaced {
            // The consumer may no longer have the partition.
            return Ok(());
        }

        let is_full = self.buffered_bytes >= BUFFERED_BYTES_MAX;
        let partition = std::slice::from_ref(&self.partition);
        let was_paused = std::mem::replace(&mut self.is_paused, is_full);
        match (was_paused, is_full) {
            (false, true) => consumer.pause(partition)?,
            (true, false) => consumer.resume(partition)?,
            _ => {}
        }
        Ok(())
    }

    /// Decodes batches until the task's queue has records. Returns whether it has any.
    fn fill(&mut self, task: &mut Task) -> Result<bool, StreamsError> {
        while task.queue(self.queue).len() == 0 {
            let Some(batch) = self.batches.pop_front() else {
                return Ok(false);
            };

            self.buffered_bytes -= batch.size();
            self.decoded = Some((batch.next_offset(), batch.header().partition_leader_epoch));
            self.consumed_bytes += batch.size() as u64;
            for record in &batch {
                let record = raw_record(&self.partition, record?);
                self.consumed_records += 1;
                task.add_to(self.queue, record)?;
            }
        }
        Ok(true)
    }

    /// Returns the offset of the next record to process, once it is known.
    pub(super) fn position(&self, task: &Task) -> Option<i64> {
        let fetched = || {
            self.batches
                .iter()
                .flatten()
                .flatten()
                .next()
                .map(|record| record.offset)
        };
        task.queue(self.queue)
            .next_offset()
            .or_else(fetched)
            .or(self.fetched_to)
    }
}

pub(super) fn raw_record(
    partition: &TopicPartition,
    record: klamm_client::Record<'_>,
) -> RawRecord {
    RawRecord {
        topic: partition.topic.clone(),
        partition: partition.partition,
        offset: record.offset,
        timestamp: record.timestamp,
        key: record.key.map(Into::into),
        value: record.value.map(Into::into),
        headers: headers(record.headers),
    }
}

pub(super) fn headers(headers: klamm_client::Headers<'_>) -> Headers {
    headers
        .map(|header| Header {
            name: header.key_str().into_owned(),
            value: header.value.map(<[u8]>::to_vec),
        })
        .collect()
}
