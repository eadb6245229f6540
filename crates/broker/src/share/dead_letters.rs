//! Records that a share group has given up go to its dead-letter topic (KIP-1191).
//!
//! The topic must exist and allow it, and its name has to begin as the broker's settings say. A record that
//! cannot be written there is dropped with a warning, so that it does not block later records for ever.

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::ProduceRequest;
use klamm_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use klamm_protocol::{ErrorCode, Records};
use klamm_records::{BatchBuilder, DecompressLimits, Header, NewRecord, any_batches};
use klamm_replica::share::{DeadLetter, DeadLetterCause};

use super::SharedPartitions;
use super::settings::ShareSettings;
use super::shared_partition::SharedPartition;
use crate::environment::Place;
use crate::limits::{DEAD_LETTER_ATTEMPTS_MAX, DEAD_LETTER_RETRY_MS};

/// How much of the log is read at a time to copy records.
const READ_BYTES: usize = 1024 * 1024;

/// Why records are not in the dead-letter topic.
#[derive(Debug, thiserror::Error)]
enum BuryError {
    #[error("the topic does not exist")]
    NoTopic,
    #[error("the group's settings are not valid")]
    Settings,
    #[error("the topic does not take dead letters: errors.deadletterqueue.group.enable is not true")]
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

/// A record of the source topic.
type Original = (i64, Option<Vec<u8>>, Option<Vec<u8>>);

impl SharedPartition {
    /// Brings records to the dead-letter topic, and then lets the group go on without them.
    pub(super) fn bury(self: &Arc<Self>, shares: &Arc<SharedPartitions>, letters: Vec<DeadLetter>) {
        if letters.is_empty() {
            return;
        }
        let (shared, shares) = (self.clone(), shares.clone());
        shares.clone().node().environment().spawn(Place::Control, move || async move {
            for letter in &letters {
                if let Err(error) = shared.write_letter(&shares, letter).await {
                    let (topic, index) = (shared.partition.topic(), shared.partition.index());
                    let DeadLetter { first_offset, last_offset, .. } = letter;
                    tracing::warn!(
                        "offsets {first_offset} to {last_offset} of {topic}-{index}, given up by share group {}, \
                         are not in its dead-letter topic: {error}",
                        shared.key().group_id
                    );
                }
                shared.dead_lettered(&shares, letter);
            }
        });
    }

    async fn write_letter(
        &self,
        shares: &Arc<SharedPartitions>,
        letter: &DeadLetter,
    ) -> Result<(), BuryError> {
        let settings =
            ShareSettings::of(&self.key().group_id, &shares.node().image(), &shares.node().config())
                .map_err(|_| BuryError::Settings)?;
        let topic = settings.dead_letter_topic.as_deref().ok_or(BuryError::NoTopic)?;
        check_topic(shares, topic).await?;
        let mut rest = *letter;
        while rest.first_offset <= rest.last_offset {
            let (originals, last_offset) = match settings.copies_dead_letters {
                true => self.originals(&rest),
                false => (Vec::new(), rest.last_offset),
            };
            for batch in self.batches(&DeadLetter { last_offset, ..rest }, &originals, shares, topic) {
                produce_with_retries(shares, topic, self.partition.index(), &batch).await?;
            }
            rest.first_offset = last_offset + 1;
        }
        Ok(())
    }

    /// Returns the keys and values that one read of the log yields, and the last offset it covers.
    fn originals(&self, letter: &DeadLetter) -> (Vec<Original>, i64) {
        let (mut originals, mut last_offset) = (Vec::new(), letter.last_offset);
        let bytes = self.partition.read_bytes(letter.first_offset, READ_BYTES).unwrap_or_default();
        for batch in any_batches(&bytes).map_while(Result::ok) {
            last_offset = batch.last_offset().clamp(letter.first_offset, letter.last_offset);
            let Ok(mut records) = batch.records(DecompressLimits::default()) else { continue };
            while let Ok(Some(record)) = records.next_record() {
                if (letter.first_offset..=letter.last_offset).contains(&record.offset) {
                    let copy = |bytes: Option<&[u8]>| bytes.map(<[u8]>::to_vec);
                    originals.push((record.offset, copy(record.key), copy(record.value)));
                }
            }
            if last_offset == letter.last_offset {
                break;
            }
        }
        (originals, last_offset)
    }

    /// One record for each that was given up, in batches that the topic takes.
    fn batches(
        &self,
        letter: &DeadLetter,
        originals: &[Original],
        shares: &SharedPartitions,
        topic: &str,
    ) -> Vec<Vec<u8>> {
        let size_max = shares
            .replicas()
            .hosted()
            .partition(topic, 0)
            .map(|partition| partition.config().max_message_bytes);
        let size_max = size_max.unwrap_or(READ_BYTES as i32).max(1) as usize;
        let (now_ms, mut batches) = (shares.node().environment().clock.now_ms(), Vec::new());
        let mut builder = BatchBuilder::new(0);
        for offset in letter.first_offset..=letter.last_offset {
            let original = originals.binary_search_by_key(&offset, |(offset, ..)| *offset);
            let original = original.ok().map(|place| &originals[place]);
            let headers = self.headers(letter, offset);
            let headers = headers.iter();
            let headers: Vec<_> = headers
                .map(|(name, value)| Header { key: name.as_bytes(), value: Some(value.as_bytes()) })
                .collect();
            let record = NewRecord {
                timestamp: now_ms,
                key: original.and_then(|(_, key, _)| key.as_deref()),
                value: original.and_then(|(.., value)| value.as_deref()),
                headers: &headers,
            };
            if !builder.is_empty() && builder.size_with(&record) > size_max {
                batches.push(std::mem::replace(&mut builder, BatchBuilder::new(0)).build());
            }
            builder.append(&record);
        }
        batches.push(builder.build());
        batches
    }

    fn headers(&self, letter: &DeadLetter, offset: i64) -> [(&'static str, String); 6] {
        let reason = match letter.cause {
            DeadLetterCause::Rejected => "a consumer rejected the record",
            DeadLetterCause::DeliveryLimit => "the record was delivered as often as the group allows",
        };
        [
            ("__dlq.errors.topic", self.partition.topic().to_string()),
            ("__dlq.errors.partition", self.partition.index().to_string()),
            ("__dlq.errors.offset", offset.to_string()),
            ("__dlq.errors.group", self.key().group_id.clone()),
            ("__dlq.errors.delivery.count", letter.delivery_count.to_string()),
            ("__dlq.errors.message", reason.to_owned()),
        ]
    }
}

async fn check_topic(shares: &SharedPartitions, topic: &str) -> Result<(), BuryError> {
    let prefix = shares.node().config().errors_deadletterqueue_topic_name_prefix.clone();
    if !topic.starts_with(&prefix) || topic.starts_with("__") {
        return Err(BuryError::Prefix(prefix));
    }
    let exists = || shares.node().image().topics.by_name(topic).is_some();
    if !exists() && shares.node().config().errors_deadletterqueue_auto_create_topics_enable {
        shares.coordinators().create_dead_letter_topic(topic).await;
    }
    if !exists() {
        return Err(BuryError::NoTopic);
    }
    let config = crate::stored_settings::of_topic(&shares.node().image(), topic, &shares.node().layers());
    if config.takes_dead_letters { Ok(()) } else { Err(BuryError::NotAllowed) }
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
            Err(BuryError::Refused(code)) if !code.is_retriable() => return Err(BuryError::Refused(code)),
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
        let leader = known.partition(index).and_then(|state| image.cluster.broker(state.leader));
        let endpoint = leader.and_then(|leader| leader.endpoint(shares.node().inter_broker_listener()));
        let partition = PartitionProduceData { index, records: Some(Records::Bytes(batch.to_vec().into())) };
        let topic = TopicProduceData {
            name: topic.to_owned().into(),
            topic_id: known.id,
            partition_data: vec![partition],
        };
        let timeout_ms = shares.node().config().request_timeout_ms;
        let request =
            ProduceRequest { acks: -1, timeout_ms, topic_data: vec![topic], ..ProduceRequest::default() };
        (request, endpoint.cloned().ok_or(BuryError::NoLeader)?)
    };
    let patience = Duration::from_millis(shares.node().config().request_timeout_ms.max(1) as u64);
    let response = shares.replicas().peers().call(&endpoint.host, endpoint.port, &request, patience).await?;
    let answers = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    match answers.map(|partition| partition.error_code).find(|code| code.is_error()) {
        Some(error) => Err(BuryError::Refused(error)),
        None => Ok(()),
    }
}
