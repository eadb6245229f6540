//! The stream of one partition, and the acknowledgements of its records.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};

use futures_core::Stream;

use super::lane::Turn;
use super::window::{Phase, Ticket, Window, Work};
use crate::{ConsumerRecord, Error, ErrorKind, TopicPartition};

/// The records of one partition, from its assignment to its revocation. See [`Partitions`](super::Partitions).
///
/// Read it to its end. Dropping it earlier stops the partition, and is reported as an error.
#[must_use = "dropping the stream stops consumption of its partition"]
pub struct PartitionStream(pub(super) Turn);

impl PartitionStream {
    /// Returns the partition.
    pub fn partition(&self) -> &TopicPartition {
        self.0.partition()
    }

    /// Waits for the next record; `None` once the partition is revoked or the consumer closes. Cancel safe.
    pub async fn recv(&mut self) -> Option<(ConsumerRecord, Ack)> {
        std::future::poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the next record if one is ready.
    pub(crate) fn try_recv(&mut self) -> Option<(ConsumerRecord, Ack)> {
        match self.0.poll_take(&Context::from_waker(Waker::noop())) {
            Poll::Ready(work) => Some(self.with_ack(work?)),
            Poll::Pending => None,
        }
    }

    /// Waits until the records of this stream are to be given up.
    pub(crate) async fn cancelled(&self) {
        self.0.reached(Phase::Cancelled).await;
    }

    fn with_ack(&self, Work { record, ticket }: Work) -> (ConsumerRecord, Ack) {
        let ack = Ack {
            turn: self.0.clone(),
            ticket,
            is_used: false,
        };
        (record, ack)
    }
}

impl Stream for PartitionStream {
    type Item = (ConsumerRecord, Ack);

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        // Without this a reader that never waits would keep the consumer's tasks from running.
        let budget = ready!(tokio::task::coop::poll_proceed(cx));
        let Some(work) = ready!(self.0.poll_take(cx)) else {
            return Poll::Ready(None);
        };

        budget.made_progress();
        Poll::Ready(Some(self.with_ack(work)))
    }
}

impl Drop for PartitionStream {
    fn drop(&mut self) {
        let phase = self.0.change(|window| {
            let phase = window.phase();
            window.end();
            phase
        });
        if phase == Some(Phase::Reading) {
            report_stop(&self.0, format_args!("its stream was dropped"));
        }
    }
}

impl fmt::Debug for PartitionStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PartitionStream({})", self.partition())
    }
}

/// The right to mark one record as processed. It holds none of the record's bytes, except its key
/// if keys are ordered.
///
/// Dropping it, as a panic or `?` does, stops the partition: no commit passes the record, and
/// [`Partitions::next`](super::Partitions::next) returns an error.
#[must_use = "call `done` to acknowledge the record; dropping the Ack stops consumption of the partition"]
pub struct Ack {
    turn: Turn,
    ticket: Ticket,
    is_used: bool,
}

impl Ack {
    /// Marks the record as processed, for the next commit.
    pub fn done(mut self) {
        self.finish(Window::done);
    }

    /// Waits until the work on this record should be given up, because its partition is lost, or a
    /// revocation or closing has waited long enough. Drop the `Ack` then; the record is delivered
    /// again. Cancel safe.
    pub async fn cancelled(&self) {
        self.turn.reached(Phase::Cancelled).await;
    }

    /// Waits until the record's stream has ended.
    pub(crate) async fn stream_ended(&self) {
        self.turn.reached(Phase::Ending).await;
    }

    /// Stops the partition as dropping does, for a caller that reports the reason itself.
    pub(crate) fn stop_partition(mut self) {
        self.finish(Window::dropped);
    }

    fn finish(&mut self, end: fn(&mut Window, &Ticket)) -> Phase {
        self.is_used = true;
        self.turn.finish(&self.ticket, end)
    }
}

impl Drop for Ack {
    fn drop(&mut self) {
        if !self.is_used && self.finish(Window::dropped) == Phase::Reading {
            let offset = self.ticket.offset;
            report_stop(
                &self.turn,
                format_args!("the Ack of offset {offset} was dropped without a call to `done`"),
            );
        }
    }
}

impl fmt::Debug for Ack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ack")
            .field("offset", &self.ticket.offset)
            .finish_non_exhaustive()
    }
}

fn report_stop(turn: &Turn, cause: fmt::Arguments<'_>) {
    let partition = turn.partition();
    let message = format!(
        "{partition}: {cause}, so the partition is not consumed until it is assigned again"
    );
    turn.news().report(Error::new(ErrorKind::Usage, message));
}
