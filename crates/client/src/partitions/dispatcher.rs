//! The task that owns the consumer of [`Partitions`](super::Partitions) and feeds the streams.
//!
//! It always reads the consumer, and pauses a partition whose stream is full, so a slow partition holds no other
//! back. It passes acknowledged offsets to the consumer's manual store, from which they are committed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use super::PartitionOptions;
use super::news::News;
use super::stream::{Lane, PartitionStream};
use super::window::Window;
use crate::consumer::Unread;
use crate::{CloseError, Consumer, Error, ErrorKind, Event, Records, TopicPartition};

/// How often acknowledged offsets are stored.
const STORE_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Dispatcher {
    consumer: Consumer,
    options: PartitionOptions,
    feeds: BTreeMap<TopicPartition, Feed>,
    streams: mpsc::UnboundedSender<PartitionStream>,
    news: Arc<News>,
}

/// The dispatcher's side of a stream, which ends with it.
struct Feed {
    lane: Arc<Lane>,
    /// `None` before the first batch.
    fed: Option<Fed>,
    is_paused: bool,
    stall: Option<Stall>,
}

/// The last batch that a stream was given.
#[derive(Clone, Copy)]
struct Fed {
    /// The version of the consumer's position when it delivered the batch.
    version: u64,
    next_offset: i64,
}

/// The oldest record that is not done.
struct Stall {
    offset: i64,
    since: Instant,
    is_reported: bool,
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.lane.change(Window::abandon);
    }
}

impl Dispatcher {
    pub(super) fn new(
        consumer: Consumer,
        options: PartitionOptions,
        streams: mpsc::UnboundedSender<PartitionStream>,
        news: Arc<News>,
    ) -> Self {
        Self {
            consumer: consumer.with_manual_offset_store(),
            options,
            feeds: BTreeMap::new(),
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
        let left = self
            .drain(&Vec::from_iter(self.feeds.keys().cloned()), drain_patience)
            .await;

        let commits = self.consumer.config().group_id.is_some();
        match self
            .consumer
            .close_after_commit(commits, patience.saturating_sub(began.elapsed()))
            .await
        {
            Ok(()) if left == 0 => Ok(()),
            Ok(()) => Err(CloseError::unacknowledged(left, drain_patience, None)),
            Err(error) => Err(error.with_unacknowledged(left)),
        }
    }

    /// Returns only if the consumer's task has ended.
    async fn dispatch(&mut self) {
        let mut store_at = Instant::now();
        loop {
            tokio::select! {
                biased;
                () = sleep_until(store_at) => {
                    self.store();
                    self.report_stalls();
                    store_at = Instant::now() + STORE_INTERVAL;
                }
                () = self.news.progress.notified() => self.resume(),
                event = self.consumer.next() => match event {
                    Ok(Event::Records(records)) => self.feed(records),
                    Ok(Event::Assigned(partitions)) => {
                        for partition in &partitions {
                            self.open(partition);
                        }
                    }
                    Ok(Event::Revoked(partitions)) => self.revoke(&partitions).await,
                    Ok(Event::Lost(partitions)) => self.remove(&partitions),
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

    /// Begins a stream, in place of one that the partition has.
    fn open(&mut self, partition: &TopicPartition) {
        let PartitionOptions {
            in_flight_max,
            orders_keys,
            buffer_bytes,
            ..
        } = self.options;
        let window = Window::new(in_flight_max, orders_keys);
        let lane = Lane::new(
            partition.clone(),
            window,
            buffer_bytes / 2,
            Arc::clone(&self.news),
        );

        let feed = Feed {
            lane: Arc::clone(&lane),
            fed: None,
            is_paused: false,
            stall: None,
        };
        self.feeds.insert(partition.clone(), feed);
        // Without a receiver the dispatcher is about to close.
        let _ = self.streams.send(PartitionStream(lane));
    }

    fn feed(&mut self, records: Records) {
        let partition = records.partition().clone();
        let Some(version) = self.consumer.position_version(&partition) else {
            return;
        };

        let next_offset = records.next_offset();
        let batch = Unread::new(records.detached());
        let first_offset = batch
            .as_ref()
            .ok()
            .and_then(Unread::offset)
            .unwrap_or(next_offset);

        // Offsets begin again in a truncated log or a new topic. Earlier acknowledgements say nothing of them.
        let continues = |fed: Fed| fed.version == version && fed.next_offset <= first_offset;
        if !self
            .feeds
            .get(&partition)
            .is_some_and(|feed| feed.fed.is_none_or(continues))
        {
            self.open(&partition);
        }
        let Some(feed) = self.feeds.get_mut(&partition) else {
            return;
        };

        feed.fed = Some(Fed {
            version,
            next_offset,
        });
        match batch {
            Ok(batch) => feed.lane.change(|window| window.push(batch)),
            Err(error) => {
                feed.lane.change(Window::end);
                let message = format!(
                    "{partition}: the batch before offset {next_offset} is damaged: {error}"
                );
                self.news.report(Error::new(ErrorKind::Corrupt, message));
            }
        }

        let buffer_bytes = self.options.buffer_bytes;
        if feed
            .lane
            .read(|window| window.is_ending() || window.held_bytes() >= buffer_bytes)
        {
            // A partition that is lost meanwhile needs no pause.
            feed.is_paused = self
                .consumer
                .pause(std::slice::from_ref(&partition))
                .is_ok();
            // The stream may have made room before the pause, and that wake-up found nothing to
            // resume.
            self.resume();
        }
    }

    /// Resumes the partitions whose streams have room again.
    fn resume(&mut self) {
        let mut is_any_full = false;
        for (partition, feed) in self.feeds.iter_mut().filter(|(_, feed)| feed.is_paused) {
            if feed.lane.read(Window::is_ending) {
                continue;
            }
            feed.is_paused = !feed.lane.read(|window| feed.lane.has_room(window));
            is_any_full |= feed.is_paused;
            if !feed.is_paused {
                // A partition that is lost meanwhile has its event on the way.
                let _ = self.consumer.resume(std::slice::from_ref(partition));
            }
        }
        self.consumer.poll_briefly(is_any_full);
    }

    fn store(&self) {
        for (partition, feed) in &self.feeds {
            if feed.lane.read(Window::is_caught_up) {
                // Transaction markers, aborted records and a reset move the position without a record to
                // acknowledge. The group's lag would never reach 0 without them.
                self.consumer.store_position(partition);
            } else if let (Some(Fed { version, .. }), Some(offset)) =
                (feed.fed, feed.lane.read(Window::done_to))
            {
                self.consumer.store_before(partition, version, offset);
            }
        }
    }

    /// Reports records that are not acknowledged within `max.poll.interval.ms`. The group cannot
    /// notice a worker that hangs, since the dispatcher goes on polling.
    fn report_stalls(&mut self) {
        let limit = self.poll_interval();
        for (partition, feed) in &mut self.feeds {
            let oldest = feed
                .lane
                .read(|window| window.oldest().filter(|_| !window.is_ending()));
            if feed.stall.as_ref().map(|stall| stall.offset) != oldest {
                feed.stall = oldest.map(|offset| Stall {
                    offset,
                    since: Instant::now(),
                    is_reported: false,
                });
            }

            let Some(stall) = feed
                .stall
                .as_mut()
                .filter(|stall| stall.since.elapsed() >= limit)
            else {
                continue;
            };
            if !std::mem::replace(&mut stall.is_reported, true) {
                let offset = stall.offset;
                let message = format!(
                    "{partition}: offset {offset} is not acknowledged after max.poll.interval.ms"
                );
                self.news.report(Error::new(ErrorKind::TimedOut, message));
            }
        }
    }

    fn poll_interval(&self) -> Duration {
        Duration::from_millis(self.consumer.config().max_poll_interval_ms as u64)
    }

    /// Drains and commits revoked partitions. They stay this member's until the consumer is read
    /// again.
    async fn revoke(&mut self, partitions: &[TopicPartition]) {
        self.drain(
            partitions,
            self.options.drain_timeout.min(self.poll_interval() / 2),
        )
        .await;
        if let Err(error) = self.consumer.commit().await {
            self.news.report(error.into());
        }
        self.remove(partitions);
    }

    fn remove(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.feeds.remove(partition);
        }
        self.resume();
    }

    /// Ends these streams, waits for their acknowledgements, and stores the offsets. Returns the number of
    /// records that were not acknowledged in time.
    async fn drain(&self, partitions: &[TopicPartition], patience: Duration) -> usize {
        // An ending window no longer tells whether it has caught up.
        self.store();
        let lanes = || {
            partitions
                .iter()
                .filter_map(|partition| self.feeds.get(partition))
                .map(|feed| &feed.lane)
        };
        for lane in lanes() {
            lane.change(Window::end);
        }

        let drained = async {
            while !lanes().all(|lane| lane.read(Window::is_drained)) {
                self.news.progress.notified().await;
            }
        };
        if timeout(patience, drained).await.is_err() {
            for lane in lanes().filter(|lane| !lane.read(Window::is_drained)) {
                let partition = &lane.partition;
                let offset = lane.read(Window::oldest);
                tracing::warn!(%partition, offset, "not acknowledged within {patience:?}; records will be delivered again");
            }
        }

        self.store();
        lanes().map(|lane| lane.read(Window::unacknowledged)).sum()
    }
}
