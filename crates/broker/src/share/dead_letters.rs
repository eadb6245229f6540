//! Records that a share group has given up go to its dead-letter topic (KIP-1191).
//!
//! The topic must exist and allow it, and its name has to begin as the broker's settings say. A record whose
//! letter cannot be written stays unfinished, and is tried again for as long as the group has a dead-letter topic.
//!
//! A letter that the topic refuses for its own size or content holds no other back, and takes no other with it.
//!
//! A letter is the record that is written to that topic. A `DeadLetter` is a range of offsets that need letters.

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::ProduceRequest;
use klamm_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use klamm_protocol::{ErrorCode, Records};
use klamm_records::Compression;
use klamm_replica::share::DeadLetter;

use super::SharedPartitions;
use super::copy_memory::Reservation;
use super::letters::Letters;
use super::originals::{Originals, OriginalsError};
use super::settings::{LetterContent, ShareSettings};
use super::shared_partition::{Phase, SharedPartition};
use crate::environment::{ExecutorStopped, Help, TaskThread};
use crate::limits::{
    DEAD_LETTER_ATTEMPTS_MAX, DEAD_LETTER_COPY_BYTES_MAX, DEAD_LETTER_RETRY_MS,
    DEAD_LETTER_WARNING_INTERVAL_MS,
};

/// Why records are not in the dead-letter topic.
#[derive(Debug, thiserror::Error)]
enum BuryError {
    #[error("the group has no errors.deadletterqueue.topic.name")]
    NoName,
    #[error("the records cannot be read: {0}")]
    Unreadable(#[source] OriginalsError),
    #[error("the topic does not exist")]
    NoTopic,
    #[error("the group's settings are not valid")]
    Settings,
    #[error(
        "the topic does not accept dead-letter records: errors.deadletterqueue.group.enable is not true"
    )]
    NotAllowed,
    #[error("the topic's name does not begin with {0:?}")]
    Prefix(String),
    #[error("the topic's partition has no leader")]
    NoLeader,
    #[error(
        "the dead-letter record has {size} bytes, but the topic's max.message.bytes is {size_max}"
    )]
    TooLarge { size: usize, size_max: usize },
    #[error(
        "the record has more than {DEAD_LETTER_COPY_BYTES_MAX} bytes when decompressed, which is too large to copy, \
         and klamm.share.dead.letters.lossless forbids a dead-letter record without its value"
    )]
    TooLargeToCopy,
    #[error(transparent)]
    Stopped(#[from] ExecutorStopped),
    #[error(
        "the topic rejects the record as invalid; a compacted topic does that if the dead-letter record has no key"
    )]
    Invalid,
    #[error("the topic's leader returned {0}")]
    Refused(ErrorCode),
    #[error(transparent)]
    Peer(#[from] crate::peers::PeerError),
}

impl BuryError {
    /// Returns whether the topic may take other letters.
    fn is_of_letter(&self) -> bool {
        matches!(
            self,
            Self::TooLarge { .. }
                | Self::TooLargeToCopy
                | Self::Invalid
                | Self::Refused(ErrorCode::MESSAGE_TOO_LARGE | ErrorCode::RECORD_LIST_TOO_LARGE)
        )
    }
}

/// One attempt to write the letters of a range.
struct Attempt {
    /// The records that it has not come to.
    rest: DeadLetter,
    /// The records before those whose letters were refused, in the order of their offsets.
    unwritten: Vec<FailedWrite>,
}

/// Records that are not in the dead-letter topic.
struct FailedWrite {
    range: DeadLetter,
    error: BuryError,
}

/// A dead-letter topic that takes letters.
struct Destination<'d> {
    topic: &'d str,
    /// The size of its largest batch.
    size_max: usize,
}

impl SharedPartition {
    /// Brings records to the dead-letter topic, and then lets the group go on without them.
    pub(super) fn bury(self: &Arc<Self>, shares: &Arc<SharedPartitions>, letters: Vec<DeadLetter>) {
        if letters.is_empty() {
            return;
        }

        self.begin_task();
        let shared = self.clone();
        let shares = shares.clone();
        shares
            .clone()
            .node()
            .environment()
            .spawn(TaskThread::Control, move || async move {
                shared.write_all(&shares, letters).await;
                shared.end_task(&shares);
            });
    }

    /// Tries until no letter is left. After a failure it gives up if the partition has ended or its group has left;
    /// the next load writes the rest.
    async fn write_all(self: &Arc<Self>, shares: &Arc<SharedPartitions>, mut due: Vec<DeadLetter>) {
        let has_ended = || matches!(*self.phase.lock(), Phase::Ended(_));
        let is_left = || has_ended() || !shares.sessions().has_group(&self.key().group_id);

        loop {
            for range in std::mem::take(&mut due) {
                let takes_letters = self.write_once(shares, range, &mut due).await;
                if !takes_letters && is_left() {
                    return;
                }
            }
            if due.is_empty() || is_left() {
                return;
            }

            // A member that comes and goes during the pause finds the partition loaded, so no load follows it.
            // The next attempt is therefore made even if the group has left by then.
            tokio::time::sleep(Duration::from_millis(DEAD_LETTER_RETRY_MS)).await;
            if has_ended() {
                return;
            }
        }
    }

    /// Makes one attempt, and adds the records that have to be tried again to `kept`. Returns false if the topic takes
    /// no letters at all.
    async fn write_once(
        self: &Arc<Self>,
        shares: &Arc<SharedPartitions>,
        range: DeadLetter,
        kept: &mut Vec<DeadLetter>,
    ) -> bool {
        // The settings are read for each attempt, since an operator may be fixing them.
        let settings = ShareSettings::of(
            &self.key().group_id,
            &shares.node().image(),
            &shares.node().config(),
        );
        if let Ok(settings) = &settings
            && !settings.records.has_dead_letter_topic
        {
            self.finish_without_letters(shares, &range);
            return true;
        }

        let mut attempt = Attempt {
            rest: range,
            unwritten: Vec::new(),
        };
        let outcome = match &settings {
            Ok(settings) => self.write_letters(shares, settings, &mut attempt).await,
            Err(_) => Err(BuryError::Settings),
        };
        let takes_letters = outcome.is_ok();
        if let Err(error) = outcome {
            let range = attempt.rest;
            attempt.unwritten.push(FailedWrite { range, error });
        }

        // `dead_lettered` lets the group go on without a range. It gets the stretches between the records that are
        // kept.
        let mut done = range;
        for FailedWrite { range, error } in attempt.unwritten {
            self.warn(shares, &range, &error);
            if done.first_offset < range.first_offset {
                let last_offset = range.first_offset - 1;
                self.dead_lettered(
                    shares,
                    &DeadLetter {
                        last_offset,
                        ..done
                    },
                );
            }
            done.first_offset = range.last_offset + 1;
            *self.dead_letter_problem.lock() = Some(error.to_string());
            kept.push(range);
        }

        if done.first_offset <= done.last_offset {
            self.dead_lettered(shares, &done);
        }
        takes_letters
    }

    /// Finishes records that were given up before an operator removed the group's dead-letter topic setting.
    fn finish_without_letters(
        self: &Arc<Self>,
        shares: &Arc<SharedPartitions>,
        range: &DeadLetter,
    ) {
        tracing::warn!(
            "share group {} no longer has a dead-letter topic, so its failed offsets {} to {} of {} get no \
             dead-letter records",
            self.key().group_id,
            range.first_offset,
            range.last_offset,
            self.partition.name(),
        );
        let count = range.last_offset - range.first_offset + 1;
        self.counts.letters_dropped.add(count as u64);
        self.dead_lettered(shares, range);
    }

    /// Logs that letters are not written. They fail again and again, so the warnings are limited.
    fn warn(&self, shares: &SharedPartitions, range: &DeadLetter, error: &BuryError) {
        let now_ms = shares.now_ms();
        let mut warned_ms = self.warned_ms.lock();
        if warned_ms.is_some_and(|at_ms| now_ms - at_ms < DEAD_LETTER_WARNING_INTERVAL_MS) {
            return;
        }
        *warned_ms = Some(now_ms);

        tracing::warn!(
            "offsets {} to {} of {}, which share group {} has given up on, could not be written to its dead-letter \
             topic: {error}; the records are kept, and will be written once this is fixed",
            range.first_offset,
            range.last_offset,
            self.partition.name(),
            self.key().group_id
        );
    }

    /// Writes the letters of the attempt's rest, and advances it.
    async fn write_letters(
        &self,
        shares: &SharedPartitions,
        settings: &ShareSettings,
        attempt: &mut Attempt,
    ) -> Result<(), BuryError> {
        let topic = settings
            .dead_letter_topic
            .as_deref()
            .ok_or(BuryError::NoName)?;
        let size_max = check_topic(shares, topic).await?;
        let destination = Destination { topic, size_max };
        let content = settings.letter_content;

        while attempt.rest.first_offset <= attempt.rest.last_offset {
            let (originals, _reservation) = self.read_for(shares, content, &attempt.rest).await?;
            let read_end = originals.last_offset + 1;
            if let Some(letters) = self.letters(&attempt.rest, originals, content) {
                self.write_read(shares, &destination, letters, content, attempt)
                    .await?;
            }
            attempt.rest.first_offset = read_end;
        }
        Ok(())
    }

    /// Reads the first records of a range, if their letters carry them.
    async fn read_for(
        &self,
        shares: &SharedPartitions,
        content: LetterContent,
        range: &DeadLetter,
    ) -> Result<(Originals, Option<Reservation>), BuryError> {
        if content == LetterContent::Origin {
            let unread = Originals {
                records: Vec::new(),
                last_offset: range.last_offset,
                are_deleted: false,
                compression: Compression::None,
            };
            return Ok((unread, None));
        }

        self.originals(shares, range.first_offset, range.last_offset)
            .await
            .map_err(BuryError::Unreadable)
    }

    /// Writes letters in their order. A batch that is refused is halved until the letter at fault stands alone.
    async fn write_read(
        &self,
        shares: &SharedPartitions,
        destination: &Destination<'_>,
        letters: Letters,
        content: LetterContent,
        attempt: &mut Attempt,
    ) -> Result<(), BuryError> {
        // The next letters are on top.
        let mut stack = vec![letters];
        while let Some(mut letters) = stack.pop() {
            // Letters that are too large together before compression are halved without an attempt. A
            // letter whose record was too large to copy must stand alone too.
            let is_too_large = letters.plain_size() > destination.size_max || letters.is_stripped();
            if letters.count() > 1 && is_too_large {
                let later = letters.split_off();
                stack.extend([later, letters]);
                continue;
            }

            let (mut letters, batch) = encode(shares, letters, destination.size_max).await?;
            let last_offset = letters.last_offset();
            let sent = if content == LetterContent::WholeRecord && letters.is_stripped() {
                Err(BuryError::TooLargeToCopy)
            } else {
                self.send_letters(shares, destination, &batch).await
            };
            match sent {
                // Only a single letter is ever stripped.
                Ok(()) if letters.is_stripped() => self.counts.letters_stripped.add(1),
                Ok(()) => self.counts.letters_written.add(letters.count() as u64),
                Err(error) if !error.is_of_letter() => return Err(error),
                Err(_) if letters.count() > 1 => {
                    let later = letters.split_off();
                    stack.extend([later, letters]);
                    continue;
                }
                Err(error) => {
                    // As in Kafka, a letter without its value still says where the record is. `strip` removes one
                    // more part each time, and returns false once none is left.
                    if content != LetterContent::WholeRecord && letters.strip() {
                        stack.push(letters);
                        continue;
                    }
                    let range = DeadLetter {
                        first_offset: last_offset,
                        last_offset,
                        ..attempt.rest
                    };
                    attempt.unwritten.push(FailedWrite { range, error });
                }
            }
            attempt.rest.first_offset = last_offset + 1;
        }
        Ok(())
    }

    async fn send_letters(
        &self,
        shares: &SharedPartitions,
        destination: &Destination<'_>,
        batch: &[u8],
    ) -> Result<(), BuryError> {
        let Destination { topic, size_max } = *destination;
        if batch.len() > size_max {
            let size = batch.len();
            return Err(BuryError::TooLarge { size, size_max });
        }
        produce_with_retries(shares, topic, self.partition.index(), batch).await
    }
}

/// Returns the letters with their batch.
async fn encode(
    shares: &SharedPartitions,
    letters: Letters,
    size_max: usize,
) -> Result<(Letters, Vec<u8>), ExecutorStopped> {
    let environment = shares.node().environment();
    let now_ms = environment.clock.now_ms();
    let needs_help = letters.needs_compression(size_max);
    let work = move || {
        let batch = letters.batch(size_max, now_ms);
        (letters, batch)
    };

    if needs_help {
        environment.helped(Help::Compute, work).await
    } else {
        Ok(work())
    }
}

/// Checks that the topic takes dead letters, and creates it if the settings allow that. Returns the size of its largest
/// batch.
async fn check_topic(shares: &SharedPartitions, topic: &str) -> Result<usize, BuryError> {
    let prefix = shares
        .node()
        .config()
        .errors_deadletterqueue_topic_name_prefix
        .clone();
    // The names of internal topics are refused whatever the prefix is.
    if !topic.starts_with(&prefix) || topic.starts_with("__") {
        return Err(BuryError::Prefix(prefix));
    }

    let exists = || shares.node().image().topics.by_name(topic).is_some();
    if !exists()
        && shares
            .node()
            .config()
            .errors_deadletterqueue_auto_create_topics_enable
    {
        shares.coordinators().create_dead_letter_topic(topic).await;
    }
    if !exists() {
        return Err(BuryError::NoTopic);
    }

    let config =
        crate::stored_settings::of_topic(&shares.node().image(), topic, &shares.node().layers());
    if config.takes_dead_letters {
        Ok(config.max_message_bytes.max(1) as usize)
    } else {
        Err(BuryError::NotAllowed)
    }
}

async fn produce_with_retries(
    shares: &SharedPartitions,
    topic: &str,
    source_index: i32,
    batch: &[u8],
) -> Result<(), BuryError> {
    for _ in 1..DEAD_LETTER_ATTEMPTS_MAX {
        match produce(shares, topic, source_index, batch).await {
            Ok(()) => return Ok(()),
            Err(BuryError::Refused(ErrorCode::INVALID_RECORD)) => return Err(BuryError::Invalid),
            Err(BuryError::Refused(code)) if !code.is_retriable() => {
                return Err(BuryError::Refused(code));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(DEAD_LETTER_RETRY_MS)).await,
        }
    }
    produce(shares, topic, source_index, batch).await
}

/// Writes a batch to the dead-letter topic, as any producer would.
async fn produce(
    shares: &SharedPartitions,
    topic: &str,
    source_index: i32,
    batch: &[u8],
) -> Result<(), BuryError> {
    let (request, endpoint) = {
        let image = shares.node().image();
        let known = image.topics.by_name(topic).ok_or(BuryError::NoTopic)?;
        // All letters of one source partition go to the same partition.
        let index = source_index % (known.partition_count() as i32).max(1);
        let leader = known
            .partition(index)
            .and_then(|state| image.cluster.broker(state.leader));
        let endpoint =
            leader.and_then(|leader| leader.endpoint(shares.node().inter_broker_listener()));

        let partition = PartitionProduceData {
            index,
            records: Some(Records::Bytes(batch.to_vec().into())),
        };
        let topic = TopicProduceData {
            name: topic.to_owned().into(),
            topic_id: known.id,
            partition_data: vec![partition],
        };
        let timeout_ms = shares.node().config().request_timeout_ms;
        let request = ProduceRequest {
            acks: -1,
            timeout_ms,
            topic_data: vec![topic],
            ..ProduceRequest::default()
        };
        (request, endpoint.cloned().ok_or(BuryError::NoLeader)?)
    };

    let patience = Duration::from_millis(shares.node().config().request_timeout_ms.max(1) as u64);
    let response = shares
        .replicas()
        .peers()
        .call(&endpoint.host, endpoint.port, &request, patience)
        .await?;

    let answers = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partition_responses);
    match answers
        .map(|partition| partition.error_code)
        .find(|code| code.is_error())
    {
        Some(error) => Err(BuryError::Refused(error)),
        None => Ok(()),
    }
}
