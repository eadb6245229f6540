//! Records that a share group has given up go to its dead-letter topic (KIP-1191).
//!
//! The topic must exist and allow it, and its name has to begin as the broker's settings say. A record that
//! cannot be written there is dropped with a warning, so that it does not block later records for ever.
//! A group with `klamm.share.dead.letters.lossless` keeps the record instead, and tries again until it is written.

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::ProduceRequest;
use klamm_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use klamm_protocol::{ErrorCode, Records};
use klamm_records::{BatchBuilder, Header, NewRecord};
use klamm_replica::share::{DeadLetter, DeadLetterCause};

use super::SharedPartitions;
use super::originals::{Originals, OriginalsError};
use super::settings::ShareSettings;
use super::shared_partition::{Phase, SharedPartition};
use crate::environment::Place;
use crate::limits::{
    DEAD_LETTER_ATTEMPTS_MAX, DEAD_LETTER_RETRY_MS, DEAD_LETTER_WARNING_INTERVAL_MS,
};

/// Marks the letter of a record that retention had deleted before it could be copied.
const DELETED_HEADER: &str = "klamm-dlq-record-deleted";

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
        "the topic does not take dead letters: errors.deadletterqueue.group.enable is not true"
    )]
    NotAllowed,
    #[error("the topic's name does not begin with {0:?}")]
    Prefix(String),
    #[error("the topic's partition has no leader")]
    NoLeader,
    #[error("the topic's leader answers {0}")]
    Refused(ErrorCode),
    #[error(transparent)]
    Peer(#[from] crate::peers::PeerError),
}

/// A batch of dead letters.
struct Letters {
    bytes: Vec<u8>,
    /// The last offset of the source partition that it covers.
    last_offset: i64,
}

impl SharedPartition {
    /// Brings records to the dead-letter topic, and then lets the group go on without them.
    pub(super) fn bury(self: &Arc<Self>, shares: &Arc<SharedPartitions>, letters: Vec<DeadLetter>) {
        if letters.is_empty() {
            return;
        }
        let shared = self.clone();
        let shares = shares.clone();
        shares
            .clone()
            .node()
            .environment()
            .spawn(Place::Control, move || async move {
                for letter in &letters {
                    if !shared.write_or_drop(&shares, letter).await {
                        return;
                    }
                    shared.dead_lettered(&shares, letter);
                }
            });
    }

    /// Returns false if the partition has ended first. Its next leader, or its next load, writes the letter.
    async fn write_or_drop(&self, shares: &SharedPartitions, letter: &DeadLetter) -> bool {
        let mut rest = *letter;
        loop {
            // The settings are read for each attempt, since an operator may be fixing them.
            let settings = ShareSettings::of(
                &self.key().group_id,
                &shares.node().image(),
                &shares.node().config(),
            );
            let written = match &settings {
                Ok(settings) => self.write_letters(shares, settings, &mut rest).await,
                Err(_) => Err(BuryError::Settings),
            };
            let Err(error) = written else { return true };

            let is_dropped = settings.is_ok_and(|settings| !settings.keeps_dead_letters);
            self.warn(shares, &rest, &error, is_dropped);
            if is_dropped {
                return true;
            }

            tokio::time::sleep(Duration::from_millis(DEAD_LETTER_RETRY_MS)).await;
            if matches!(*self.phase.lock(), Phase::Ended(_)) {
                return false;
            }
        }
    }

    fn warn(
        &self,
        shares: &SharedPartitions,
        letter: &DeadLetter,
        error: &BuryError,
        is_dropped: bool,
    ) {
        let now_ms = shares.node().environment().clock.monotonic_ms();
        let mut warned_ms = self.warned_ms.lock();
        if !is_dropped
            && warned_ms.is_some_and(|at_ms| now_ms - at_ms < DEAD_LETTER_WARNING_INTERVAL_MS)
        {
            return;
        }
        *warned_ms = Some(now_ms);

        let topic = self.partition.topic();
        let index = self.partition.index();
        let DeadLetter {
            first_offset,
            last_offset,
            ..
        } = letter;
        let consequence = if is_dropped {
            ""
        } else {
            "; they are kept, and written once that is fixed"
        };
        tracing::warn!(
            "offsets {first_offset} to {last_offset} of {topic}-{index}, given up by share group {}, \
             are not in its dead-letter topic: {error}{consequence}",
            self.key().group_id
        );
    }

    /// Writes the letters of `rest`, and advances it behind those that are written.
    async fn write_letters(
        &self,
        shares: &SharedPartitions,
        settings: &ShareSettings,
        rest: &mut DeadLetter,
    ) -> Result<(), BuryError> {
        let topic = settings
            .dead_letter_topic
            .as_deref()
            .ok_or(BuryError::NoName)?;
        let size_max = check_topic(shares, topic).await?;
        while rest.first_offset <= rest.last_offset {
            let none = Originals {
                records: Vec::new(),
                last_offset: rest.last_offset,
                are_deleted: false,
            };
            let originals = if settings.keeps_dead_letters {
                let read = self
                    .originals(shares, rest.first_offset, rest.last_offset)
                    .await;
                read.map_err(BuryError::Unreadable)?
            } else if settings.copies_dead_letters {
                // As in Kafka, the letter of a record that cannot be read still says where it was.
                self.originals(shares, rest.first_offset, rest.last_offset)
                    .await
                    .unwrap_or(none)
            } else {
                none
            };

            let now_ms = shares.node().environment().clock.now_ms();
            for batch in self.batches(
                rest,
                &originals,
                settings.keeps_dead_letters,
                size_max,
                now_ms,
            ) {
                produce_with_retries(shares, topic, self.partition.index(), &batch.bytes).await?;
                rest.first_offset = batch.last_offset + 1;
            }
            rest.first_offset = originals.last_offset + 1;
        }
        Ok(())
    }

    /// Returns one letter for each record that was given up, in batches that the topic takes.
    fn batches(
        &self,
        letter: &DeadLetter,
        originals: &Originals,
        is_lossless: bool,
        size_max: usize,
        now_ms: i64,
    ) -> Vec<Letters> {
        let mut batches = Vec::new();
        let mut builder = BatchBuilder::new(0);
        for offset in letter.first_offset..=originals.last_offset {
            let place = originals
                .records
                .binary_search_by_key(&offset, |original| original.offset);
            let original = place.ok().map(|place| &originals.records[place]);
            // The lock of a range also covers its transaction markers and compacted offsets, which are no jobs.
            if is_lossless && original.is_none() && !originals.are_deleted {
                continue;
            }

            let context = self.headers(letter, offset);
            let own = original
                .into_iter()
                .filter(|_| is_lossless)
                .flat_map(|original| &original.headers);
            let own = own.map(|header| Header {
                key: &header.key,
                value: header.value.as_deref(),
            });
            let context = context.iter().map(|(name, value)| Header {
                key: name.as_bytes(),
                value: Some(value.as_bytes()),
            });
            let mut headers: Vec<_> = own.chain(context).collect();
            if is_lossless && originals.are_deleted {
                headers.push(Header {
                    key: DELETED_HEADER.as_bytes(),
                    value: Some(b"true"),
                });
            }

            let record = NewRecord {
                timestamp: now_ms,
                key: original.and_then(|original| original.key.as_deref()),
                value: original.and_then(|original| original.value.as_deref()),
                headers: &headers,
            };

            if !builder.is_empty() && builder.size_with(&record) > size_max {
                let bytes = std::mem::replace(&mut builder, BatchBuilder::new(0)).build();
                batches.push(Letters {
                    bytes,
                    last_offset: offset - 1,
                });
            }
            builder.append(&record);
        }

        if !builder.is_empty() {
            batches.push(Letters {
                bytes: builder.build(),
                last_offset: originals.last_offset,
            });
        }
        batches
    }

    fn headers(&self, letter: &DeadLetter, offset: i64) -> [(&'static str, String); 6] {
        let reason = match letter.cause {
            DeadLetterCause::Rejected => "a consumer rejected the record",
            DeadLetterCause::DeliveryLimit => {
                "the record was delivered as often as the group allows"
            }
        };
        [
            ("__dlq.errors.topic", self.partition.topic().to_string()),
            ("__dlq.errors.partition", self.partition.index().to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", self.key().group_id.clone()),
            (
                "__dlq.errors.delivery.count",
                letter.delivery_count.to_string(),
            ),
            ("__dlq.errors.message", reason.to_owned()),
        ]
    }
}

/// Returns the size of the largest batch that the topic takes.
async fn check_topic(shares: &SharedPartitions, topic: &str) -> Result<usize, BuryError> {
    let prefix = shares
        .node()
        .config()
        .errors_deadletterqueue_topic_name_prefix
        .clone();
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
