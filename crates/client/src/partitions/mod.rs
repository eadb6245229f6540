//! A stream for each assigned partition, whose records are acknowledged in any order.
//!
//! `window` decides what is handed out, `gaps` knows what is done, and `metadata` writes that into a
//! commit. `dispatcher` is the task between the windows and the consumer, with a `feed` for each.

mod budget;
mod dispatcher;
mod drain;
mod feed;
mod gaps;
mod lane;
mod memory;
mod metadata;
mod news;
mod stream;
mod window;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use self::budget::Allowance;
pub(crate) use self::budget::PROCESS_BUDGET;
use self::dispatcher::Dispatcher;
use self::news::News;
pub use self::stream::{Ack, PartitionStream};
pub(crate) use self::window::Order;
use crate::{CloseError, Consumer, Error, ErrorKind};

/// The usual limit of memory for all partitions together.
const MEMORY_BYTES: usize = 64 << 20;

/// The limits and the order of [`Partitions`].
#[derive(Debug, Clone, Copy)]
#[must_use]
pub struct PartitionOptions {
    in_flight_max: usize,
    buffer_bytes: usize,
    memory_bytes: Option<usize>,
    metadata_bytes: usize,
    drain_timeout: Duration,
    order: Order,
}

impl Default for PartitionOptions {
    fn default() -> Self {
        Self {
            in_flight_max: 1024,
            buffer_bytes: 4 << 20,
            memory_bytes: None,
            metadata_bytes: 4096,
            drain_timeout: Duration::from_secs(30),
            order: Order::Unordered,
        }
    }
}

impl PartitionOptions {
    /// Hands out a record only when the one before it with the same key is acknowledged. Records of other keys
    /// pass it, and records without a key never wait.
    pub fn ordered_by_key(self) -> Self {
        self.ordered(Order::Key)
    }

    /// Limits how many records of a stream are handed out and not acknowledged. The default is 1024.
    pub fn in_flight_max(self, records: usize) -> Self {
        Self {
            in_flight_max: records.max(1),
            ..self
        }
    }

    /// Pauses a partition whose unacknowledged records have this size. The default is 4 MiB.
    pub fn buffer_bytes(self, bytes: usize) -> Self {
        Self {
            buffer_bytes: bytes.max(1),
            ..self
        }
    }

    /// Limits the memory for the fetched and unacknowledged records of all partitions together. The
    /// default is 64 MiB, or 16 times [`buffer_bytes`](Self::buffer_bytes) if that is more.
    ///
    /// Each partition gets an equal share. Records that do not fit are fetched again, so a limit
    /// below four batches for each partition costs traffic. It is exceeded by the one batch that is
    /// being decompressed, by a record above its partition's share, and by a batch above the share
    /// of its broker's response.
    pub fn memory_bytes(self, bytes: usize) -> Self {
        Self {
            memory_bytes: Some(bytes),
            ..self
        }
    }

    /// Names the brokers' `offset.metadata.max.bytes`, which is 4096 by default. A partition is
    /// paused before its acknowledgements behind a gap need more. A lower limit of the brokers is
    /// also found at their first refusal, but the acknowledgements beyond it may then be repeated.
    pub fn metadata_bytes(self, bytes: usize) -> Self {
        Self {
            // Older versions of the protocol have no longer strings.
            metadata_bytes: bytes.min(i16::MAX as usize),
            ..self
        }
    }

    /// Limits how long a revocation waits for acknowledgements. The default is 30 s, and half of
    /// `max.poll.interval.ms` is the most.
    pub fn drain_timeout(self, timeout: Duration) -> Self {
        Self {
            drain_timeout: timeout,
            ..self
        }
    }

    pub(crate) fn ordered(self, order: Order) -> Self {
        Self { order, ..self }
    }

    fn memory_bytes_or_default(&self) -> usize {
        let for_buffers = self.buffer_bytes.saturating_mul(16);
        self.memory_bytes.unwrap_or(MEMORY_BYTES.max(for_buffers))
    }
}

/// A consumer that gives a [`PartitionStream`] for each assigned partition.
///
/// Records are acknowledged in any order. Each partition is committed up to its first unacknowledged one, with
/// the later acknowledgements in the offset's metadata. A revocation ends the stream, waits for the records that
/// were handed out and commits, so it causes no duplicate. Dropping this closes it in the background.
///
/// [`Consumer::run`] adds the tasks, retries and dead letters.
///
/// ```
/// # use klamm_client::*;
/// # async fn handle(_: &ConsumerRecord) {}
/// # async fn example(consumer: Consumer) -> Result<(), Error> {
/// consumer.subscribe(["orders"])?;
/// let mut partitions = consumer.into_partitions(PartitionOptions::default());
/// loop {
///     let mut stream = partitions.next().await?;
///     tokio::spawn(async move {
///         while let Some((record, ack)) = stream.recv().await {
///             handle(&record).await;
///             ack.done();
///         }
///     });
/// }
/// # }
/// ```
pub struct Partitions {
    streams: mpsc::UnboundedReceiver<PartitionStream>,
    news: Arc<News>,
    stop: oneshot::Sender<Duration>,
    dispatcher: JoinHandle<Result<(), CloseError>>,
}

impl Consumer {
    /// Turns the consumer into a stream for each partition. Subscribe or assign first. Must be
    /// called within a tokio runtime.
    ///
    /// Acknowledgements are committed every `auto.commit.interval.ms`, whatever `enable.auto.commit` says.
    pub fn into_partitions(self, options: PartitionOptions) -> Partitions {
        self.into_partitions_with(options, None)
    }

    /// An allowance takes the place of [`PartitionOptions::memory_bytes`].
    pub(crate) fn into_partitions_with(
        self,
        options: PartitionOptions,
        allowance: Option<Allowance>,
    ) -> Partitions {
        let (opened, streams) = mpsc::unbounded_channel();
        let (stop, stopped) = oneshot::channel();
        let news = Arc::new(News::default());
        if !self.has_input() {
            let message = "the consumer has nothing to read; call subscribe or assign first";
            news.report(Error::new(ErrorKind::Usage, message.to_owned()));
        }
        let dispatcher = Dispatcher::new(self, options, allowance, opened, Arc::clone(&news));
        Partitions {
            streams,
            news,
            stop,
            dispatcher: tokio::spawn(dispatcher.run(stopped)),
        }
    }
}

impl Partitions {
    /// Waits for the stream of a newly assigned partition. A partition that was assigned by hand, or whose offsets
    /// begin again, gets one with its first record. Cancel safe.
    ///
    /// # Errors
    /// Those of [`Consumer::next`], a failed commit at a revocation, a dropped [`Ack`] or stream, and a record that
    /// is unacknowledged for `max.poll.interval.ms`. The other partitions go on. A consumer with
    /// neither a subscription nor an assignment is an error too.
    pub async fn next(&mut self) -> Result<PartitionStream, Error> {
        tokio::select! {
            biased;
            stream = self.streams.recv() => {
                stream.ok_or_else(|| Error::new(ErrorKind::Closed, "the consumer's runtime has shut down".to_owned()))
            }
            error = self.news.error() => Err(error),
        }
    }

    /// Ends all streams, waits for their acknowledgements, commits and leaves the group, all within `patience`.
    /// The acknowledgements get three quarters of that time.
    ///
    /// # Errors
    /// The last commit failed or did not end in time. Or some records were not acknowledged in
    /// time, and the error has their number.
    pub async fn close_within(self, patience: Duration) -> Result<(), CloseError> {
        // A dispatcher that no longer listens has ended with its runtime, which the next line reports.
        let _ = self.stop.send(patience);
        self.dispatcher
            .await
            .unwrap_or_else(|ended| Err(CloseError::caused_by(ended)))
    }
}

impl fmt::Debug for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Partitions").finish_non_exhaustive()
    }
}
