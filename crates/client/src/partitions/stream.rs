//! The stream of one partition, and the acknowledgements of its records.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use futures_core::Stream;
use parking_lot::Mutex;

use super::news::News;
use super::window::{Taken, Window};
use crate::{ConsumerRecord, Error, ErrorKind, TopicPartition};

/// What a stream, its acknowledgements and the dispatcher share.
pub(super) struct Lane {
    pub(super) partition: TopicPartition,
    /// A paused partition is resumed once it holds no more than this.
    resume_at_bytes: usize,
    news: Arc<News>,
    state: Mutex<LaneState>,
}

struct LaneState {
    window: Window,
    reader: Option<Waker>,
}

impl Lane {
    pub(super) fn new(
        partition: TopicPartition,
        window: Window,
        resume_at_bytes: usize,
        news: Arc<News>,
    ) -> Arc<Self> {
        Arc::new(Self {
            partition,
            resume_at_bytes,
            news,
            state: Mutex::new(LaneState {
                window,
                reader: None,
            }),
        })
    }

    pub(super) fn read<T>(&self, read: impl FnOnce(&Window) -> T) -> T {
        read(&self.state.lock().window)
    }

    /// Changes the window. Wakes the reader, and the dispatcher if the window has drained or has
    /// room again.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut Window) -> T) -> T {
        let mut state = self.state.lock();
        let had_room = self.has_room(&state.window);
        let result = change(&mut state.window);
        let concerns_dispatcher =
            state.window.is_drained() || (!had_room && self.has_room(&state.window));
        let reader = state.reader.take();
        drop(state);

        if let Some(reader) = reader {
            reader.wake();
        }
        if concerns_dispatcher {
            self.news.progress.notify_one();
        }
        result
    }

    pub(super) fn has_room(&self, window: &Window) -> bool {
        window.held_bytes() <= self.resume_at_bytes
    }

    /// Stops the partition because the application has dropped something. That is an error unless it was ending.
    fn stop(&self, stop: fn(&mut Window), what: fmt::Arguments<'_>) {
        let was_ending = self.change(|window| {
            let was_ending = window.is_ending();
            stop(window);
            was_ending
        });
        if !was_ending {
            let message = format!(
                "{}: {what}, so the partition stops until it is assigned again",
                self.partition
            );
            self.news.report(Error::new(ErrorKind::Usage, message));
        }
    }
}

/// The records of one partition, from its assignment to its revocation. See [`Partitions`](super::Partitions).
///
/// Read it to its end. Dropping it earlier stops the partition, and is reported as an error.
#[must_use = "dropping the stream stops its partition"]
pub struct PartitionStream(pub(super) Arc<Lane>);

impl PartitionStream {
    /// Returns the partition.
    pub fn partition(&self) -> &TopicPartition {
        &self.0.partition
    }

    /// Waits for the next record; `None` once the partition is revoked or the consumer closes. Cancel safe.
    pub async fn recv(&mut self) -> Option<(ConsumerRecord, Ack)> {
        std::future::poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for PartitionStream {
    type Item = (ConsumerRecord, Ack);

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // Without this a reader that never waits would keep the consumer's tasks from running.
        let budget = ready!(tokio::task::coop::poll_proceed(cx));
        let mut state = self.0.state.lock();
        match state.window.take() {
            Taken::Record(record) => {
                budget.made_progress();
                let key = state.window.ordered_key(&record);
                let ack = Ack {
                    lane: Some(Arc::clone(&self.0)),
                    offset: record.offset(),
                    key,
                };
                Poll::Ready(Some((record, ack)))
            }
            Taken::Wait => {
                state.reader = Some(cx.waker().clone());
                Poll::Pending
            }
            Taken::End => Poll::Ready(None),
        }
    }
}

impl Drop for PartitionStream {
    fn drop(&mut self) {
        self.0
            .stop(Window::abandon, format_args!("its stream was dropped"));
    }
}

impl fmt::Debug for PartitionStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PartitionStream({})", self.0.partition)
    }
}

/// The right to mark one record as processed. It holds none of the record's bytes, except its key
/// if keys are ordered.
///
/// Dropping it, as a panic or `?` does, stops the partition: no commit passes the record, and
/// [`Partitions::next`](super::Partitions::next) returns an error.
#[must_use = "call `done`; dropping it stops the partition"]
pub struct Ack {
    /// `None` once it is used.
    lane: Option<Arc<Lane>>,
    offset: i64,
    key: Option<Vec<u8>>,
}

impl Ack {
    /// Marks the record as processed. It is committed once all earlier records of its partition are.
    pub fn done(mut self) {
        if let Some(lane) = self.lane.take() {
            lane.change(|window| window.done(self.offset, self.key.as_deref()));
        }
    }
}

impl Drop for Ack {
    fn drop(&mut self) {
        if let Some(lane) = self.lane.take() {
            lane.stop(
                Window::dropped,
                format_args!("the Ack of offset {} was dropped", self.offset),
            );
        }
    }
}

impl fmt::Debug for Ack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ack")
            .field("offset", &self.offset)
            .finish_non_exhaustive()
    }
}
