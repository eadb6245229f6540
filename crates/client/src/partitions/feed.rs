//! The dispatcher's side of one stream: passes batches to its window, and acknowledgements to the consumer.

use std::time::Duration;

use tokio::time::Instant;

use super::gaps::Gaps;
use super::lane::Turn;
use super::metadata::AcknowledgedOffsets;
use super::window::{Phase, Window};
use crate::consumer::UnreadRecords;
use crate::{Consumer, Error, ErrorKind};

/// Dropping it cancels the stream.
pub(super) struct Feed {
    pub(super) turn: Turn,
    /// `None` before the first batch.
    fed: Option<FeedPosition>,
    /// The partition is not fetched, since its window is full or has ended.
    is_held: bool,
    stall: Option<Stall>,
    has_told_of_metadata: bool,
}

/// The place in the log up to which the window has its records.
#[derive(Clone, Copy)]
struct FeedPosition {
    /// The version of the consumer's position.
    version: u64,
    next_offset: i64,
}

/// The oldest record that is not done.
struct Stall {
    offset: i64,
    since: Instant,
    is_reported: bool,
}

impl Feed {
    pub(super) fn new(turn: Turn) -> Self {
        Self {
            turn,
            fed: None,
            is_held: false,
            stall: None,
            has_told_of_metadata: false,
        }
    }

    /// Returns whether a batch follows those before it. Offsets begin again in a truncated log or a
    /// new topic, and earlier acknowledgements say nothing of them.
    pub(super) fn is_continued_by(&self, version: u64, first_offset: i64) -> bool {
        self.fed
            .is_none_or(|fed| fed.version == version && fed.next_offset <= first_offset)
    }

    /// Returns the first record that is not done, if it is in the log of this version.
    pub(super) fn oldest_in(&self, version: u64) -> Option<i64> {
        self.fed.filter(|fed| fed.version == version)?;
        self.turn.read(Window::oldest)
    }

    /// Notes a batch that the consumer has delivered. Before the first, the window gets the
    /// acknowledgements that were committed. Only then has a fetch confirmed the topic's id.
    pub(super) fn note_batch(&mut self, consumer: &Consumer, version: u64, batch: &UnreadRecords) {
        let next_offset = batch.batch().next_offset();
        let fed = FeedPosition {
            version,
            next_offset,
        };
        if self.fed.replace(fed).is_some() {
            return;
        }

        let first_offset = batch.offset().unwrap_or(next_offset);
        let committed = consumer
            .progress(self.turn.partition())
            .filter(|progress| progress.version == version && progress.stored <= first_offset)
            .and_then(|progress| {
                AcknowledgedOffsets::decode(&progress.metadata, progress.topic_id, progress.stored)
            });
        let gaps = match committed {
            Some(acknowledged) => Gaps::inherited(&acknowledged),
            None => Gaps::at(first_offset),
        };
        self.turn.change(|window| window.start(gaps));
    }

    /// Ends the stream at a batch that cannot be read. No commit passes that batch.
    pub(super) fn note_damage(&mut self, version: u64, next_offset: i64) {
        self.turn.change(Window::end);
        self.fed = Some(FeedPosition {
            version,
            next_offset,
        });
    }

    /// Makes the consumer deliver the records from `offset` on again, since the window lacks them.
    pub(super) fn rewind(&mut self, consumer: &Consumer, offset: i64) {
        // If the position has moved meanwhile, its next batch begins a new stream.
        if let Some(fed) = &mut self.fed
            && let Some(version) = consumer.rewind(self.turn.partition(), fed.version, offset)
        {
            fed.version = version;
            fed.next_offset = offset;
        }
    }

    /// Stops the fetches of a window that is full or has ended, and resumes those of one that has
    /// room again. Returns whether they are stopped and may soon be resumed.
    pub(super) fn regulate(&mut self, consumer: &Consumer) -> bool {
        let is_wanted = if self.is_held {
            Window::wants_refill
        } else {
            Window::has_room
        };
        let is_held = !self.turn.read(is_wanted);
        if std::mem::replace(&mut self.is_held, is_held) != is_held {
            consumer.hold(self.turn.partition(), is_held);
        }
        is_held && self.turn.phase() == Phase::Reading
    }

    /// Passes the acknowledgements to the consumer, for its next commit.
    pub(super) fn store(&self, consumer: &Consumer) {
        let partition = self.turn.partition();
        let Some(progress) = consumer.progress(partition) else {
            return;
        };

        // Transaction markers, aborted records and a reset move the position without a record to
        // acknowledge. The group's lag would never reach 0 without them.
        let Some(fed) = self.fed else {
            if progress.position > progress.stored {
                consumer.store_progress(partition, &progress, progress.position, String::new());
            }
            return;
        };
        if progress.version != fed.version || progress.position < fed.next_offset {
            return;
        }
        self.turn
            .change(|window| window.pushed_to(progress.position));

        if let Some(acknowledged) = self.turn.read(Window::acknowledged) {
            let metadata = acknowledged.encode(progress.topic_id);
            consumer.store_progress(partition, &progress, acknowledged.base_offset, metadata);
        }
    }

    /// Reports a record that is not acknowledged within `limit`. The group cannot notice a worker
    /// that hangs, since the dispatcher goes on polling.
    pub(super) fn report_stall(&mut self, limit: Duration) {
        let partition = self.turn.partition();
        let is_reading = self.turn.phase() == Phase::Reading;
        let oldest = if is_reading {
            self.turn.read(Window::oldest)
        } else {
            None
        };
        if !self.has_told_of_metadata && self.turn.read(Window::is_metadata_full) {
            self.has_told_of_metadata = true;
            tracing::info!(%partition, oldest, "consumption is paused until records are acknowledged, because the \
                offset commit metadata has no space to track more out-of-order acknowledgements");
        }

        if self.stall.as_ref().map(|stall| stall.offset) != oldest {
            self.stall = oldest.map(|offset| Stall {
                offset,
                since: Instant::now(),
                is_reported: false,
            });
        }
        if let Some(stall) = &mut self.stall
            && !stall.is_reported
            && stall.since.elapsed() >= limit
        {
            stall.is_reported = true;
            let offset = stall.offset;
            let message = format!(
                "{partition}: offset {offset} was not acknowledged within max.poll.interval.ms"
            );
            let error = Error::new(ErrorKind::TimedOut, message);
            self.turn.news().report(error);
        }
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        self.turn.change(Window::cancel);
    }
}
