//! The task that owns the consumer of [`Partitions`](super::Partitions) and feeds the streams.
//!
//! It always reads the consumer, and waits for no worker and no commit while it does. So a slow,
//! revoked or deleted partition holds no other back. It passes acknowledgements to the consumer,
//! whose own task commits them.
//!
//! Each partition has a feed, which is the dispatcher's end of its stream. The feed's `turn` gives access to the
//! window, which holds the partition's queued and running records.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::PartitionOptions;
use super::budget::Allowance;
use super::drain::Drain;
use super::feed::Feed;
use super::lane::Lane;
use super::memory::Memory;
use super::metadata::marks_bits_max;
use super::news::News;
use super::stream::PartitionStream;
use super::window::{Bounds, Phase, Window};
use crate::consumer::UnreadRecords;
use crate::{CloseError, Consumer, Error, ErrorKind, Event, Records, TopicPartition};

/// How often acknowledgements are stored, and deadlines are checked.
const TICK: Duration = Duration::from_millis(100);

pub(super) struct Dispatcher {
    consumer: Consumer,
    options: PartitionOptions,
    memory: Memory,
    /// `None` if the limit of memory is this consumer's alone.
    allowance: Option<Allowance>,
    /// The bounds that all windows have.
    bounds: Bounds,
    feeds: BTreeMap<TopicPartition, Feed>,
    /// The lanes of the feeds, and those of former assignments whose records may still run.
    lanes: BTreeMap<TopicPartition, Weak<Lane>>,
    revocation: Option<Revocation>,
    streams: mpsc::UnboundedSender<PartitionStream>,
    news: Arc<News>,
}

/// Partitions that stay this member's until their running records have ended.
struct Revocation {
    partitions: Vec<TopicPartition>,
    drain: Drain,
}

impl Dispatcher {
    pub(super) fn new(
        consumer: Consumer,
        options: PartitionOptions,
        allowance: Option<Allowance>,
        streams: mpsc::UnboundedSender<PartitionStream>,
        news: Arc<News>,
    ) -> Self {
        let memory_bytes = match &allowance {
            Some(allowance) => allowance.bytes(),
            None => options.memory_bytes_or_default(),
        };
        let memory = Memory::new(memory_bytes, options.buffer_bytes);
        consumer.begin_dispatch(options.metadata_bytes, memory.fetch_sizes());

        Self {
            bounds: bounds(&consumer, &options, &memory),
            consumer,
            options,
            memory,
            allowance,
            feeds: BTreeMap::new(),
            lanes: BTreeMap::new(),
            revocation: None,
            streams,
            news,
        }
    }

    /// Runs until `stop` gives the time for closing, or is dropped.
    pub(super) async fn run(mut self, stop: oneshot::Receiver<Duration>) -> Result<(), CloseError> {
        let usual_patience = self.options.drain_timeout;
        let patience = tokio::select! {
            biased;
            patience = stop => patience.unwrap_or(usual_patience),
            () = self.dispatch() => usual_patience,
        };

        let began = Instant::now();
        // The commit needs some of the time, also if a worker hangs.
        let drain_patience = patience / 4 * 3;
        let mut drain = self.begin_drain(self.feeds.keys(), drain_patience);
        // The streams have ended. `advance` cancels the records that still run after `drain_patience`, and returns true
        // once none runs, or shortly after it has cancelled them. Workers signal `progress`.
        while !drain.advance() {
            let _ = timeout(drain.time_left(), self.news.progress.notified()).await;
        }

        let unacknowledged = |feed: &Feed| feed.turn.read(Window::unacknowledged);
        let left = self.feeds.values().map(unacknowledged).sum();
        // The consumer gets the last acknowledgements for its final commit.
        self.store();
        self.feeds.clear();

        // Unacknowledged records are the workers' doing, so their error names no failed request.
        let last_request_error = None;
        let commits = self.consumer.config().group_id.is_some();
        match self
            .consumer
            .close_after_commit(commits, patience.saturating_sub(began.elapsed()))
            .await
        {
            Ok(()) if left == 0 => Ok(()),
            Ok(()) => Err(CloseError::unacknowledged(
                left,
                drain_patience,
                last_request_error,
            )),
            Err(error) => Err(error.with_unacknowledged(left)),
        }
    }

    /// Returns only if the consumer's task has ended.
    async fn dispatch(&mut self) {
        let mut tick_at = Instant::now();
        loop {
            tokio::select! {
                biased;
                () = sleep_until(tick_at) => {
                    self.tick();
                    tick_at = Instant::now() + TICK;
                }
                () = self.news.progress.notified() => self.advance(),
                event = self.consumer.next() => match event {
                    Ok(Event::Records(records)) => self.feed(records),
                    Ok(Event::Assigned(partitions)) => self.assign(&partitions),
                    Ok(Event::Revoked(partitions)) => self.revoke(partitions),
                    Ok(Event::Lost(partitions)) => self.lose(&partitions),
                    Ok(Event::EndOfPartition { .. }) => {}
                    Err(error) => match Error::from(error) {
                        // Every further read would return the same at once.
                        error if error.kind() == ErrorKind::Closed => return self.news.report(error),
                        error => self.news.report(error),
                    },
                },
            }
        }
    }

    fn tick(&mut self) {
        // A pattern that matches no topic any more takes its partitions away without an event.
        let assigned = self.consumer.assignment();
        self.feeds
            .retain(|partition, _| assigned.binary_search(partition).is_ok());
        self.lanes.retain(|_, lane| lane.strong_count() > 0);

        self.store();
        self.divide_memory();
        self.advance();

        let limit = self.poll_interval();
        for feed in self.feeds.values_mut() {
            feed.report_stall(limit);
        }
        if let Some(error) = self.consumer.take_failed_handover() {
            self.news.report(error.into());
        }
    }

    /// Resumes the partitions that have room again, and hands over revoked ones that have drained.
    fn advance(&mut self) {
        if let Some(revocation) = self
            .revocation
            .take_if(|revocation| revocation.drain.advance())
        {
            for partition in &revocation.partitions {
                if let Some(feed) = self.feeds.remove(partition) {
                    feed.store(&self.consumer);
                }
            }
            self.consumer.hand_over();
        }

        let mut is_any_full = false;
        for feed in self.feeds.values_mut() {
            is_any_full |= feed.regulate(&self.consumer);
        }
        self.consumer.poll_briefly(is_any_full);
    }

    fn store(&self) {
        for feed in self.feeds.values() {
            feed.store(&self.consumer);
        }
    }

    /// Adapts the windows and the fetches to the allowance, the number of partitions and the broker's limit.
    fn divide_memory(&mut self) {
        if let Some(allowance) = &self.allowance {
            self.memory.set_limit(allowance.bytes());
        }
        self.memory.divide_among(self.consumer.assignment().len());
        self.consumer.size_fetches(self.memory.fetch_sizes());
        let bounds = bounds(&self.consumer, &self.options, &self.memory);
        if std::mem::replace(&mut self.bounds, bounds) == bounds {
            return;
        }

        // Windows that were filled to a larger share make room for the new partitions or runs.
        let overflows = self.memory.overflows(self.feeds.values().map(held_bytes));
        for feed in self.feeds.values_mut() {
            feed.turn.change(|window| window.set_bounds(bounds));
            if overflows
                && held_bytes(feed) > bounds.bytes
                && let Some(offset) = feed.turn.change(Window::unqueue).flatten()
            {
                feed.rewind(&self.consumer, offset);
            }
        }
    }

    fn assign(&mut self, partitions: &[TopicPartition]) {
        // The consumer gives revoked partitions up by itself after `max.poll.interval.ms`.
        if let Some(revocation) = &mut self.revocation {
            revocation
                .partitions
                .retain(|partition| !partitions.contains(partition));
        }

        self.divide_memory();
        for partition in partitions {
            self.open(partition);
        }
    }

    /// Begins a stream, in place of one that the partition has.
    fn open(&mut self, partition: &TopicPartition) {
        self.feeds.remove(partition);
        let lane = self.lanes.get(partition).and_then(Weak::upgrade);
        let lane = lane.unwrap_or_else(|| {
            let window = Window::new(self.options.order, self.bounds);
            Lane::new(partition.clone(), window, Arc::clone(&self.news))
        });
        self.lanes.insert(partition.clone(), Arc::downgrade(&lane));

        let turn = lane.next_turn();
        turn.change(|window| window.set_bounds(self.bounds));
        self.feeds
            .insert(partition.clone(), Feed::new(turn.clone()));
        self.consumer.hold(partition, /* is_held */ false);
        // Without a receiver the dispatcher is about to close.
        let _ = self.streams.send(PartitionStream(turn));
    }

    fn revoke(&mut self, partitions: Vec<TopicPartition>) {
        self.consumer.stop_delivering(&partitions);
        let patience = self.options.drain_timeout.min(self.poll_interval() / 2);
        let drain = self.begin_drain(partitions.iter(), patience);
        self.revocation = Some(Revocation { partitions, drain });
        self.advance();
    }

    fn lose(&mut self, partitions: &[TopicPartition]) {
        tracing::warn!(
            "{} partition(s) were revoked without a final commit; records after their previous commit will be \
             redelivered",
            partitions.len()
        );
        self.revocation = None;
        for partition in partitions {
            self.feeds.remove(partition);
        }
    }

    fn begin_drain<'p>(
        &self,
        partitions: impl Iterator<Item = &'p TopicPartition>,
        patience: Duration,
    ) -> Drain {
        // A window that has ended no longer passes the transaction markers behind its records.
        self.store();
        let feeds = partitions.filter_map(|partition| self.feeds.get(partition));
        Drain::begin(feeds.map(|feed| feed.turn.clone()).collect(), patience)
    }

    fn feed(&mut self, records: Records) {
        let partition = records.partition().clone();
        let Some(version) = records.position_version() else {
            return;
        };
        let next_offset = records.next_offset();
        let batch = UnreadRecords::new(records);
        let first_offset = batch.as_ref().ok().and_then(UnreadRecords::offset);
        if !self.prepare_stream(&partition, version, first_offset.unwrap_or(next_offset)) {
            return;
        }

        match batch {
            Ok(batch) => self.push(&partition, version, &batch),
            Err(error) => {
                if let Some(feed) = self.feeds.get_mut(&partition) {
                    feed.note_damage(version, next_offset);
                }
                let message = format!(
                    "{partition}: the batch before offset {next_offset} is damaged: {error}"
                );
                self.news.report(Error::new(ErrorKind::Corrupt, message));
            }
        }
    }

    /// Begins a stream unless a batch continues the partition's. Returns false if the batch will be
    /// delivered again.
    fn prepare_stream(
        &mut self,
        partition: &TopicPartition,
        version: u64,
        first_offset: i64,
    ) -> bool {
        let feed = self.feeds.get(partition);
        if feed.is_some_and(|feed| feed.is_continued_by(version, first_offset)) {
            return true;
        }

        // A truncated log still has the records before the cut, which the old stream has not finished.
        let oldest = feed.and_then(|feed| feed.oldest_in(version));
        let unfinished = oldest.filter(|oldest| *oldest < first_offset);
        if let Some(offset) = unfinished {
            self.consumer.rewind(partition, version, offset);
        }

        self.divide_memory();
        self.open(partition);
        unfinished.is_none()
    }

    /// Gives a window as much of a batch as there is memory for. The rest is fetched again.
    fn push(&mut self, partition: &TopicPartition, version: u64, batch: &UnreadRecords) {
        let bytes = batch.memory_bytes();
        self.memory.note_batch(batch.batch().size(), bytes);
        let room_bytes = self.room_bytes(partition, bytes);
        let Some(feed) = self.feeds.get_mut(partition) else {
            return;
        };
        feed.note_batch(&self.consumer, version, batch);

        if feed.turn.phase() == Phase::Reading {
            // The copy keeps no response in memory.
            let copied = batch.copied(room_bytes);
            if let Some(records) = copied.records {
                feed.turn.change(|window| window.push(records));
            }
            if let Some(offset) = copied.left_from {
                feed.rewind(&self.consumer, offset);
            }
        }

        if feed.regulate(&self.consumer) {
            self.consumer.poll_briefly(true);
        }
    }

    /// Returns how much a partition may keep of a batch with this size.
    fn room_bytes(&self, partition: &TopicPartition, bytes: usize) -> usize {
        let held = self.feeds.get(partition).map_or(0, held_bytes);
        let free_bytes = self.bounds.bytes.saturating_sub(held);
        let with_batch = self.feeds.iter().map(|(other, feed)| {
            let added = if other == partition { bytes } else { 0 };
            held_bytes(feed) + added
        });

        if bytes <= free_bytes || !self.memory.overflows(with_batch) {
            bytes
        } else {
            free_bytes
        }
    }

    fn poll_interval(&self) -> Duration {
        Duration::from_millis(self.consumer.config().max_poll_interval_ms as u64)
    }
}

fn bounds(consumer: &Consumer, options: &PartitionOptions, memory: &Memory) -> Bounds {
    let commits = consumer.config().group_id.is_some();
    Bounds {
        running_max: options.in_flight_max,
        bytes: memory.share_bytes(),
        marks_bits: if commits {
            marks_bits_max(consumer.metadata_bytes_max())
        } else {
            usize::MAX
        },
    }
}

fn held_bytes(feed: &Feed) -> usize {
    feed.turn.read(Window::held_bytes)
}
