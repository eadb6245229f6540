//! Hands records to the producer, and tracks their delivery.

use std::collections::VecDeque;
use std::pin::pin;

use klamm_client::{
    ConfigResource, Delivered, Delivery, DeliveryError, ErrorCode, Producer, ProducerRecord,
    SendError,
};
use klamm_reader::Placement;
use klamm_records::Header;

use crate::commands::produce::chunk::{Chunk, InputPosition, InputRecord};
use crate::commands::produce::placement::warn_of_other_partitioner;
use crate::commands::produce::source::Chunks;
use crate::runtime::DELAY_NOTED;
use crate::terminal::advice::explain_code;
use crate::terminal::count::counted;
use crate::terminal::failure::{Failure, note};
use crate::terminal::output::Output;
use crate::terminal::progress_line::ProgressLine;

/// Records on their way to one topic.
pub(crate) struct Deliverer<'a> {
    producer: &'a Producer,
    topic: &'a str,
    /// Where to print partition and offset of each record, if at all.
    output: Option<Output>,
    /// Sent and not known to be written yet, in the order of the input.
    pending: VecDeque<Delivery>,
    written: u64,
    /// Whether the records are in a transaction, so that none counts unless all are written.
    all_or_nothing: bool,
    /// Whether a record without a key was sent.
    has_keyless: bool,
    progress: ProgressLine,
    /// Whether a warning is due once the input puts a key into another partition than producers do.
    is_placement_watched: bool,
    placement: Option<Placement>,
    /// Whether the topic's partitioner is still to be compared with the default one, before the first key is placed.
    is_partitioner_unchecked: bool,
}

/// Why not all records are written.
enum Stop {
    /// The advice for this error may need a request to the cluster.
    NotWritten(DeliveryError),
    Failed(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl<'a> Deliverer<'a> {
    /// `is_typed` says whether the user types the records at a terminal. `all_or_nothing` says
    /// whether they are in a transaction.
    pub(crate) fn new(
        producer: &'a Producer,
        topic: &'a str,
        output: Option<Output>,
        is_typed: bool,
        all_or_nothing: bool,
    ) -> Self {
        let progress = ProgressLine::new(!is_typed && output.is_none());
        Self {
            producer,
            topic,
            output,
            pending: VecDeque::new(),
            written: 0,
            all_or_nothing,
            has_keyless: false,
            progress,
            is_placement_watched: false,
            placement: None,
            is_partitioner_unchecked: false,
        }
    }

    /// Turns on the warning for partition numbers that would split a key.
    pub(crate) fn watch_placement(&mut self) {
        self.is_placement_watched = true;
    }

    /// Turns on the warning for a topic whose keys another partitioner has placed.
    pub(crate) fn check_partitioner(&mut self) {
        self.is_partitioner_unchecked = true;
    }

    /// Sends all records, and waits until they are written. The first failure ends the sending, but
    /// the records sent before it are still written. Returns how many records were written.
    pub(crate) async fn deliver_all(&mut self, mut chunks: Chunks) -> Result<u64, Failure> {
        let sent = self.send_all(&mut chunks).await;
        let written = self.settle_all().await;
        let failure = match sent.and(written) {
            Ok(()) => return Ok(self.written),
            Err(Stop::NotWritten(error)) => {
                Failure::new(format!("{error}{}", self.advice(&error).await))
            }
            Err(Stop::Failed(failure)) => failure,
        };

        let topic = self.topic;
        Err(match self.written {
            0 => failure,
            _ if self.all_or_nothing => {
                Failure::new(format!("{failure} (nothing was written to {topic})"))
            }
            count => {
                let written = counted(count, "record");
                Failure::new(format!(
                    "{failure} (before that, {written} had been written to {topic})"
                ))
            }
        })
    }

    async fn advice(&self, error: &DeliveryError) -> &'static str {
        let DeliveryError::Refused { code, .. } = error else {
            return "";
        };
        match *code {
            ErrorCode::MESSAGE_TOO_LARGE => {
                "; raise the limit with klamm topic alter --config max.message.bytes=N"
            }
            // The code stands for many faults, and a compacted topic has no code of its own for a missing key.
            ErrorCode::INVALID_RECORD if self.has_keyless && self.may_be_compacted().await => {
                "; set a key with --key or --key-separator"
            }
            ErrorCode::INVALID_PRODUCER_EPOCH => {
                "; the transaction was aborted; allow more time with --property transaction.timeout.ms=N"
            }
            _ => "",
        }
    }

    /// Whether the topic is compacted. It is also true if the user may not read the topic's
    /// settings.
    async fn may_be_compacted(&self) -> bool {
        let resources = [ConfigResource::topic(self.topic)];
        let described = self
            .producer
            .admin()
            .describe_configs(&resources, false)
            .await;

        let mut entries = described
            .into_iter()
            .flatten()
            .flat_map(|(_, entries)| entries.unwrap_or_default());
        let policy = entries
            .find(|entry| entry.name == "cleanup.policy")
            .and_then(|entry| entry.value);
        policy.is_none_or(|policy| policy.contains("compact"))
    }

    async fn send_all(&mut self, chunks: &mut Chunks) -> Result<(), Stop> {
        loop {
            tokio::select! {
                biased;
                chunk = chunks.recv() => match chunk {
                    Some(chunk) => self.send_chunk(&chunk?).await?,
                    None => return Ok(()),
                },
                outcome = settled(&self.pending), if !self.pending.is_empty() => {
                    self.pending.pop_front();
                    self.note(outcome)?;
                }
                () = tokio::time::sleep(DELAY_NOTED), if self.progress.is_shown() => {
                    self.say_what_is_awaited();
                    continue;
                }
            }
            self.note_settled()?;
        }
    }

    async fn send_chunk(&mut self, chunk: &Chunk) -> Result<(), Failure> {
        for record in chunk.records() {
            let position = record.position;
            if self.is_placement_watched {
                self.check_placement(&record).await?;
            }
            if self.is_partitioner_unchecked && record.key.is_some() && record.partition.is_none() {
                self.is_partitioner_unchecked = false;
                self.progress.clear();
                warn_of_other_partitioner(&self.producer.admin(), self.topic).await;
            }
            self.has_keyless |= record.key.is_none();
            let headers: Vec<Header<'_>> = record.headers.iter().map(header).collect();
            let record = ProducerRecord {
                topic: self.topic,
                partition: record.partition,
                timestamp_ms: record.timestamp_ms,
                key: record.key,
                value: record.value,
                headers: &headers,
            };
            let delivery = self
                .producer
                .send(record)
                .await
                .map_err(|error| not_sent(position, error))?;
            self.pending.push_back(delivery);
        }
        Ok(())
    }

    /// The numbers in a copy of another topic fit only as many partitions as that one has.
    async fn check_placement(&mut self, record: &InputRecord<'_>) -> Result<(), Failure> {
        let position = record.position;
        let (Some(key), Some(partition)) = (record.key, record.partition) else {
            return Ok(());
        };
        let placement = match &mut self.placement {
            Some(placement) => placement,
            None => {
                let topic = self.producer.topic(self.topic).await;
                let count = topic
                    .map_err(|error| not_sent(position, error))?
                    .partitions
                    .len();
                self.placement.insert(Placement::new(count as i32))
            }
        };

        placement.observe(key, partition);
        if placement.partitioner().is_none() {
            self.is_placement_watched = false;
            self.progress.clear();
            note(&format!(
                "{position}: the partitions in the input differ from those that a producer would choose for the \
                 same keys in topic {}, so a key may end up in two partitions; omit \"partition\", or use \
                 klamm topic copy",
                self.topic
            ));
        }
        Ok(())
    }

    fn say_what_is_awaited(&mut self) {
        let written = counted(self.written, "record");
        let awaited = match (self.pending.len(), self.producer.last_error()) {
            (0, _) => "more input".to_owned(),
            (count, None) => format!("the cluster to acknowledge {count}"),
            (_, Some(error)) => format!("the cluster: {:.40}", error.to_string()),
        };
        self.progress
            .show(|| format!("{written} written; waiting for {awaited}"));
    }

    /// Notes all outcomes that are known, in order, without waiting.
    fn note_settled(&mut self) -> Result<(), Stop> {
        while let Some(outcome) = self.pending.front().and_then(Delivery::try_get) {
            self.pending.pop_front();
            self.note(outcome)?;
        }

        self.progress
            .show(|| format!("{} written", counted(self.written, "record")));
        match &mut self.output {
            Some(output) => Ok(output.flush()?),
            None => Ok(()),
        }
    }

    async fn settle_all(&mut self) -> Result<(), Stop> {
        let mut flushed = pin!(self.producer.flush());
        while tokio::time::timeout(DELAY_NOTED, &mut flushed)
            .await
            .is_err()
        {
            self.say_what_is_awaited();
        }
        while let Some(delivery) = self.pending.pop_front() {
            self.note(delivery.await)?;
        }
        self.note_settled()
    }

    fn note(&mut self, outcome: Result<Delivered, DeliveryError>) -> Result<(), Stop> {
        let delivered = outcome.map_err(Stop::NotWritten)?;
        self.written += 1;
        let Some(output) = &mut self.output else {
            return Ok(());
        };
        let offset = delivered
            .offset
            .map_or_else(|| "-".to_owned(), |offset| offset.to_string());
        Ok(output.line(format!("{} {offset}", delivered.partition))?)
    }
}

/// Waits for the outcome of the oldest delivery. It never returns if there is none.
async fn settled(pending: &VecDeque<Delivery>) -> Result<Delivered, DeliveryError> {
    match pending.front() {
        Some(delivery) => delivery.clone().await,
        None => std::future::pending().await,
    }
}

fn header((name, value): &(String, Option<Vec<u8>>)) -> Header<'_> {
    Header {
        key: name.as_bytes(),
        value: value.as_deref(),
    }
}

fn not_sent(position: InputPosition<'_>, error: SendError) -> Failure {
    match error {
        SendError::UnknownTopic {
            topic,
            code: ErrorCode::POLICY_VIOLATION,
        } => Failure::new(format!(
            "topic {topic} does not exist, and a topic rule prevents its creation; run klamm topic create to see \
             which rule"
        )),
        SendError::UnknownTopic { topic, code } => {
            Failure::new(format!("topic {topic}: {}", explain_code(code)))
        }
        SendError::Lookup { source, .. } => source.into(),
        SendError::TooLarge { size, .. } => Failure::new(format!(
            "{position}: {error}; raise the limit with --property max.request.size={size}, and raise the topic's \
             max.message.bytes too"
        )),
        SendError::NoSuchPartition { .. } => Failure::new(format!("{position}: {error}")),
        _ => Failure::new(error.to_string()),
    }
}
