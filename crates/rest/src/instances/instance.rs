//! One consumer that a caller drives over HTTP.
//!
//! Invariants:
//! - A record counts as done, for a commit, only once the caller has come back after getting it.
//! - A read may be cancelled at any point: the records that it has taken wait for the next one.
//! - A record that cannot be decoded, or a partition that cannot be read, fails every read until a seek.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{ConsumeError, Consumer, ConsumerRecord, ErrorCode, StartAt, TopicPartition};
use klamm_net::HeldToken;
use klamm_serdes::{Deserializer, Payload};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use crate::format::Format;
use crate::limits::{DECODED_BYTES_MAX, GROUP_CHECK_TIME_MIN, READ_LINGER, RECORDS_MAX};
use crate::problem::{
    FORBIDDEN, ILLEGAL_STATE, KAFKA_ERROR, Problem, RETRIABLE, Result, UNFIT_VALUE,
};

pub(crate) struct Instance {
    pub(crate) consumer: Consumer,
    pub(crate) format: Format,
    pub(crate) schemas: Deserializer,
    /// The consumer's own token, which each request renews.
    pub(crate) token: Option<HeldToken>,
    pub(crate) read_timeout: Duration,
    /// A read waits for this many bytes, if it has time.
    pub(crate) bytes_min: usize,
    pub(crate) source: Source,
    /// Taken from the consumer and not decoded yet.
    taken: Option<ConsumerRecord>,
    /// Decoded, and not in an answer yet.
    ready: VecDeque<(ConsumerRecord, String)>,
    /// The last record of each partition that was in an answer.
    delivered: BTreeMap<TopicPartition, ConsumerRecord>,
    /// By the partition that has failed; `None` for the group.
    failures: BTreeMap<Option<TopicPartition>, Problem>,
    /// Whether the subscription was made again after the group had refused it.
    is_second_attempt: bool,
}

pub(crate) enum Source {
    Nothing,
    Topics(Vec<String>),
    Pattern(Arc<dyn Fn(&str) -> bool + Send + Sync>),
    Assigned,
}

impl Instance {
    pub(crate) fn new(
        consumer: Consumer,
        format: Format,
        schemas: Deserializer,
        read_timeout: Duration,
    ) -> Self {
        consumer.limit_decompressed_bytes(DECODED_BYTES_MAX);
        Self {
            consumer: consumer.with_manual_offset_store(),
            format,
            schemas: schemas.with_decoded_bytes_max(DECODED_BYTES_MAX),
            token: None,
            read_timeout,
            bytes_min: 0,
            source: Source::Nothing,
            taken: None,
            ready: VecDeque::new(),
            delivered: BTreeMap::new(),
            failures: BTreeMap::new(),
            is_second_attempt: false,
        }
    }

    /// Marks every record that was in an answer as done.
    pub(crate) fn acknowledge(&mut self) {
        for record in std::mem::take(&mut self.delivered).values() {
            self.consumer.store_offset(record);
        }
    }

    /// Prepares another subscription or assignment. A partition that stays continues at its first
    /// record that was in no answer. Returns these positions.
    pub(crate) fn change_source(&mut self, source: Source) -> BTreeMap<TopicPartition, i64> {
        self.acknowledge();
        let positions = self.consumer.assignment().into_iter();
        let mut positions: BTreeMap<_, _> = positions
            .filter_map(|partition| Some((partition.clone(), self.consumer.position(&partition)?)))
            .collect();

        let unanswered = self
            .ready
            .drain(..)
            .map(|(record, _)| record)
            .chain(self.taken.take());
        for record in unanswered.rev() {
            positions.insert(record.topic_partition().clone(), record.offset());
            let _ = self
                .consumer
                .seek(record.topic_partition(), StartAt::Offset(record.offset()));
        }

        self.failures.clear();
        self.source = source;
        self.is_second_attempt = false;
        positions
    }

    /// Gives the consumer the topics or the pattern of its source.
    pub(crate) fn subscribe(&self) -> Result<()> {
        match &self.source {
            Source::Topics(topics) => self.consumer.subscribe(topics)?,
            Source::Pattern(matches) => {
                let matches = Arc::clone(matches);
                self.consumer
                    .subscribe_matching(move |topic| matches(topic))?;
            }
            Source::Nothing | Source::Assigned => {}
        }
        Ok(())
    }

    pub(crate) fn seek(&mut self, partition: &TopicPartition, start: StartAt) -> Result<()> {
        self.acknowledge();
        self.consumer.seek(partition, start)?;
        self.taken
            .take_if(|record| record.topic_partition() == partition);
        self.ready
            .retain(|(record, _)| record.topic_partition() != partition);
        self.failures.remove(&Some(partition.clone()));
        Ok(())
    }

    /// Returns a JSON list of records with at most `bytes_max` of keys and values, or with one larger record.
    pub(crate) async fn read(&mut self, deadline: Instant, bytes_max: usize) -> Result<String> {
        if matches!(self.source, Source::Nothing) {
            let problem = "Illegal state: Consumer is not subscribed to any topics or assigned any partitions";
            return Err(Problem::new(ILLEGAL_STATE, problem));
        }

        self.acknowledge();
        self.drop_revoked();
        self.check_group(deadline).await?;
        let filled = self.fill(deadline, bytes_max).await;
        self.drop_revoked();
        if self.ready.is_empty() {
            filled?;
        }

        let mut list = Vec::new();
        let mut bytes = 0;
        let fits =
            |bytes: usize, record: &ConsumerRecord| bytes == 0 || bytes + size(record) <= bytes_max;
        while let Some((record, json)) = self.ready.pop_front_if(|(record, _)| fits(bytes, record))
        {
            bytes += size(&record);
            list.push(json);
            self.delivered
                .insert(record.topic_partition().clone(), record);
        }
        Ok(format!("[{}]", list.join(",")))
    }

    /// A read that ends before the consumer has heard from its group would seem to have no records.
    async fn check_group(&self, deadline: Instant) -> Result<()> {
        let assigned = self.consumer.assignment();
        if !assigned.is_empty()
            && assigned
                .iter()
                .all(|partition| self.consumer.position(partition).is_some())
        {
            return Ok(());
        }

        let deadline = deadline.max(Instant::now() + GROUP_CHECK_TIME_MIN);
        match timeout_at(deadline, self.consumer.committed(&assigned))
            .await
            .map(|committed| committed.map_err(Problem::from))
        {
            Ok(Err(problem)) if problem.code == FORBIDDEN => Err(problem),
            _ => Ok(()),
        }
    }

    /// Drops the records and failures of revoked partitions. Another member continues from their
    /// committed offsets.
    fn drop_revoked(&mut self) {
        let assigned = self.consumer.assignment();
        self.taken
            .take_if(|record| !assigned.contains(record.topic_partition()));
        self.ready
            .retain(|(record, _)| assigned.contains(record.topic_partition()));
        let is_stale =
            |partition: &TopicPartition| !assigned.contains(partition) && !assigned.is_empty();
        self.failures
            .retain(|partition, _| !partition.as_ref().is_some_and(is_stale));
    }

    /// Decodes records into `ready` until a limit or the deadline. Once it has `bytes_min`, it waits only briefly for
    /// each further record.
    async fn fill(&mut self, deadline: Instant, bytes_max: usize) -> Result<()> {
        if let Some(problem) = self.failures.values().next() {
            return Err(problem.clone());
        }

        let mut bytes: usize = self.ready.iter().map(|(record, _)| size(record)).sum();
        // A value can be far larger as JSON.
        let mut json_bytes: usize = self.ready.iter().map(|(_, json)| json.len()).sum();
        while bytes < bytes_max && json_bytes < DECODED_BYTES_MAX && self.ready.len() < RECORDS_MAX
        {
            if self.taken.is_none() {
                let has_enough = !self.ready.is_empty() && bytes >= self.bytes_min;
                let until = if has_enough {
                    deadline.min(Instant::now() + READ_LINGER)
                } else {
                    deadline
                };
                match timeout_at(until, self.consumer.recv()).await {
                    Ok(Ok(record)) => self.taken = Some(record),
                    Ok(Err(error)) => self.note(error)?,
                    Err(_) => break,
                }
            }

            // There is no record after an error that `note` lets pass. A record stays in `taken` while it is decoded,
            // so that a failure or a cancellation does not lose it.
            let Some(record) = &self.taken else { continue };
            let json = to_json(record, self.format, &mut self.schemas).await?;
            bytes += size(record);
            json_bytes += json.len();
            self.ready
                .extend(self.taken.take().map(|record| (record, json)));
        }
        Ok(())
    }

    /// Remembers a failure. The consumer reports it only once, and would then seem to have no
    /// records.
    fn note(&mut self, error: ConsumeError) -> Result<()> {
        let place = match &error {
            ConsumeError::PollTimeout { .. } => return Ok(()),
            ConsumeError::NoOffset { partition }
            | ConsumeError::Corrupt { partition, .. }
            | ConsumeError::Partition { partition, .. } => Some(partition.clone()),
            // The refusal may be older than a right that the caller has got since.
            ConsumeError::Group {
                code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
                ..
            } if !self.is_second_attempt => {
                self.is_second_attempt = true;
                self.consumer.unsubscribe();
                return self.subscribe();
            }
            ConsumeError::Group { .. } => None,
            _ => return Err(error.into()),
        };
        Err(self.failures.entry(place).or_insert(error.into()).clone())
    }
}

async fn to_json(
    record: &ConsumerRecord,
    format: Format,
    schemas: &mut Deserializer,
) -> Result<String> {
    let whole = record.as_record();
    let place = record.topic_partition();
    let offset = record.offset();
    let unreadable = |part: &str, problem: Problem| {
        let advice = if problem.code == RETRIABLE {
            ""
        } else {
            "; seek past it to continue"
        };
        // `UNFIT_VALUE` has the status 422, which would blame the request for a stored record.
        let code = if problem.code == UNFIT_VALUE {
            KAFKA_ERROR
        } else {
            problem.code
        };
        Problem::new(
            code,
            format!(
                "The {part} of {place} at offset {offset} cannot be read: {}{advice}",
                problem.message
            ),
        )
    };

    let key = format
        .decode(Payload::key_of(&whole), schemas)
        .await
        .map_err(|problem| unreadable("key", problem))?;
    let value = format
        .decode(Payload::value_of(&whole), schemas)
        .await
        .map_err(|problem| unreadable("value", problem))?;

    let topic = Value::from(record.topic());
    let partition = record.partition();
    Ok(format!(
        r#"{{"topic":{topic},"key":{key},"value":{value},"partition":{partition},"offset":{offset}}}"#
    ))
}

/// Never 0, so that empty records count too.
fn size(record: &ConsumerRecord) -> usize {
    (record.key().map_or(0, <[u8]>::len) + record.value().map_or(0, <[u8]>::len)).max(1)
}
