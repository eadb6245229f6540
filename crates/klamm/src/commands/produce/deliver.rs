//! Hands records to the producer, and tracks their delivery.

use std::collections::VecDeque;

use klamm_client::{
    ConfigResource, Delivered, Delivery, DeliveryError, ErrorCode, Producer, ProducerRecord,
    SendError,
};
use klamm_records::Header;
use tokio::sync::mpsc;

use crate::commands::produce::record::NewRecord;
use crate::commands::produce::source::{Chunk, InputPosition};
use crate::terminal::advice::explain_code;
use crate::terminal::count::counted;
use crate::terminal::failure::Failure;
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
        }
    }

    /// Sends all records, and waits until they are written. The first failure ends the sending, but
    /// the records sent before it are still written. Returns how many records were written.
    pub(crate) async fn deliver_all(
        &mut self,
        mut chunks: mpsc::Receiver<Chunk>,
    ) -> Result<u64, Failure> {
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
                Failure::new(format!("{failure} (nothing went to {topic})"))
            }
            count => {
                let written = counted(count, "record");
                Failure::new(format!(
                    "{failure} (before that, {written} went to {topic})"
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
                "; klamm topic alter --config max.message.bytes=N allows more"
            }
            // The code stands for many faults, and a compacted topic has no code of its own for a missing key.
            ErrorCode::INVALID_RECORD if self.has_keyless && self.may_be_compacted().await => {
                "; --key or --key-separator gives records one"
            }
            ErrorCode::INVALID_PRODUCER_EPOCH => {
                "; the transaction was aborted, --property transaction.timeout.ms=N gives it more time"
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

    async fn send_all(&mut self, chunks: &mut mpsc::Receiver<Chunk>) -> Result<(), Stop> {
        loop {
            tokio::select! {
                biased;
                chunk = chunks.recv() => match chunk {
                    Some(chunk) => self.send_chunk(chunk?).await?,
                    None => return Ok(()),
                },
                outcome = settled(&self.pending), if !self.pending.is_empty() => {
                    self.pending.pop_front();
                    self.note(outcome)?;
                }
            }
            self.note_settled()?;
        }
    }

    async fn send_chunk(
        &mut self,
        records: Vec<(InputPosition, NewRecord)>,
    ) -> Result<(), Failure> {
        for (place, record) in records {
            self.has_keyless |= record.key.is_none();
            let headers: Vec<Header<'_>> = record.headers.iter().map(header).collect();
            let record = ProducerRecord {
                topic: self.topic,
                partition: record.partition,
                timestamp_ms: record.timestamp_ms,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &headers,
            };
            let delivery = self
                .producer
                .send(record)
                .await
                .map_err(|error| not_sent(&place, error))?;
            self.pending.push_back(delivery);
        }
        Ok(())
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
        self.producer.flush().await;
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

fn not_sent(place: &InputPosition, error: SendError) -> Failure {
    match error {
        SendError::UnknownTopic { topic, code } => {
            Failure::new(format!("topic {topic}: {}", explain_code(code)))
        }
        SendError::Lookup { source, .. } => source.into(),
        SendError::TooLarge { size, .. } => Failure::new(format!(
            "{place}: {error}; allow more with --property max.request.size={size}, and with the topic's max.message.bytes"
        )),
        SendError::NoSuchPartition { .. } => Failure::new(format!("{place}: {error}")),
        _ => Failure::new(error.to_string()),
    }
}
