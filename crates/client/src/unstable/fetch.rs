//! The raw Fetch: batches as the leader has them, with markers and with aborted and open transactions.

use std::collections::BTreeMap;
use std::ops::Range;

use klamm_protocol::messages::FetchRequest;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use klamm_protocol::{ErrorCode, Uuid};
use klamm_records::BatchError;

use crate::{BrokerConnection, RequestError, TopicPartition};

/// A partition, and the offset to fetch it from.
#[derive(Debug, Clone, Copy)]
pub struct FetchFrom<'a> {
    /// The partition.
    pub name: &'a TopicPartition,
    /// The id of its topic.
    pub topic_id: Uuid,
    /// The leader refuses the fetch in another epoch; −1 accepts any.
    pub leader_epoch: i32,
    /// The first batch of the answer holds this offset.
    pub offset: i64,
}

/// A fetch from one leader.
#[derive(Debug, Clone)]
pub struct Fetch<'a> {
    /// The leader fills its answer in this order.
    pub partitions: Vec<FetchFrom<'a>>,
    /// How long the leader waits if it has no batch.
    pub max_wait_ms: i32,
    /// The size of the answer. The first batch comes whole, however large it is.
    pub max_bytes: i32,
    /// The same for each partition.
    pub partition_max_bytes: i32,
    /// The fetch session (KIP-227), or 0.
    pub session_id: i32,
    /// The epoch in the session; 0 begins one, and −1 uses none.
    pub session_epoch: i32,
    /// Whether the answer ends before the first open transaction, and names the aborted ones.
    pub is_committed_only: bool,
    /// The client's rack, or nothing. Name it only to a broker in that rack: another one may answer with a replica
    /// in place of batches.
    pub rack: &'a str,
}

/// The records of a producer from an offset up to its next marker, which aborts them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedRun {
    /// The producer.
    pub producer_id: i64,
    /// The first offset of the transaction in this partition.
    pub first_offset: i64,
}

/// A leader's answer. The batches stay in the frame that they came in.
#[derive(Debug)]
pub struct Fetched {
    frame: Vec<u8>,
    /// The error of the fetch as a whole.
    pub error_code: ErrorCode,
    /// The session that the leader keeps, or 0.
    pub session_id: i32,
    /// In a session, only the partitions that have news.
    pub partitions: Vec<FetchedPartition>,
}

/// The answer for one partition.
#[derive(Debug)]
pub struct FetchedPartition {
    /// Before Kafka 3.1 an answer has the topic's name, and no id.
    topic: String,
    /// The id of the topic; zero before Kafka 3.1.
    pub topic_id: Uuid,
    /// The partition's number.
    pub partition: i32,
    /// The partition's error.
    pub error_code: ErrorCode,
    /// Its high watermark.
    pub high_watermark: i64,
    /// Its log start offset.
    pub log_start_offset: i64,
    /// The position of its batches in the frame. Apache Kafka may cut the last one short.
    pub batches: Range<usize>,
    /// The aborted transactions among them, if the fetch has asked for committed records.
    pub aborted: Vec<AbortedRun>,
}

/// The batches of a single partition.
#[derive(Debug)]
pub struct Batches {
    /// Apache Kafka may cut the last one short.
    pub bytes: Vec<u8>,
    /// The partition's high watermark.
    pub high_watermark: i64,
}

/// Why batches cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The request has failed.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// The broker has rejected the fetch, or its only partition.
    #[error("the broker returned {0}")]
    Refused(ErrorCode),
    /// The response has bytes that are no batch.
    #[error("a fetched batch is damaged: {0}")]
    Damaged(#[from] BatchError),
    /// The response has no batch, although the partition has more.
    #[error("the leader returned no data for offset {offset}")]
    NoData {
        /// The offset that was requested.
        offset: i64,
    },
}

impl<'a> Fetch<'a> {
    /// Returns a fetch without a session.
    pub fn new(partitions: Vec<FetchFrom<'a>>, max_bytes: i32, max_wait_ms: i32) -> Self {
        Self {
            partitions,
            max_wait_ms,
            max_bytes,
            partition_max_bytes: max_bytes,
            session_id: 0,
            session_epoch: -1,
            is_committed_only: false,
            rack: "",
        }
    }

    /// Sends the fetch and waits for its answer. A large answer is read into `buffer`.
    pub async fn send(
        &self,
        leader: &BrokerConnection,
        buffer: Vec<u8>,
    ) -> Result<Fetched, RequestError> {
        let request = self.request();
        let no_external_batches = Vec::new();
        let frame = leader
            .send_with(&request, no_external_batches, buffer)
            .await?
            .response()
            .await?;
        let response = frame.decode::<FetchRequest<'_>>()?;

        let mut partitions = Vec::new();
        for topic in &response.responses {
            partitions.extend(topic.partitions.iter().map(|data| {
                let batches = data.records.as_ref().and_then(|records| records.as_bytes());
                let aborted = data.aborted_transactions.iter().flatten();
                let aborted = aborted.map(|run| AbortedRun {
                    producer_id: run.producer_id,
                    first_offset: run.first_offset,
                });
                FetchedPartition {
                    aborted: aborted.collect(),
                    topic: topic.topic.to_string(),
                    topic_id: topic.topic_id,
                    partition: data.partition_index,
                    error_code: data.error_code,
                    high_watermark: data.high_watermark,
                    log_start_offset: data.log_start_offset,
                    batches: position_in(frame.bytes(), batches.unwrap_or_default()),
                }
            }));
        }

        let error_code = response.error_code;
        let session_id = response.session_id;
        // The response borrows the frame, which moves into the result.
        drop(response);
        Ok(Fetched {
            frame: frame.into_bytes(),
            error_code,
            session_id,
            partitions,
        })
    }

    /// Like [`Self::send`], but fails if the fetch is rejected as a whole.
    pub async fn read(
        &self,
        broker: &BrokerConnection,
        buffer: Vec<u8>,
    ) -> Result<Fetched, ReadError> {
        let fetched = self.send(broker, buffer).await?;
        fetched.error_code.check().map_err(ReadError::Refused)?;
        Ok(fetched)
    }

    fn request(&self) -> FetchRequest<'static> {
        // Only neighbours are grouped by topic, which keeps the caller's order of the partitions.
        let topics = self
            .partitions
            .chunk_by(|one, next| one.name.topic == next.name.topic)
            .map(|run| {
                let partitions = run.iter().map(|from| FetchPartition {
                    partition: from.name.partition,
                    current_leader_epoch: from.leader_epoch,
                    fetch_offset: from.offset,
                    partition_max_bytes: self.partition_max_bytes,
                    ..FetchPartition::default()
                });
                let topic = run[0].name.topic.to_string().into();
                FetchTopic {
                    topic,
                    topic_id: run[0].topic_id,
                    partitions: partitions.collect(),
                }
            });

        FetchRequest {
            max_wait_ms: self.max_wait_ms,
            min_bytes: 1,
            isolation_level: i8::from(self.is_committed_only),
            max_bytes: self.max_bytes,
            session_id: self.session_id,
            session_epoch: self.session_epoch,
            topics: topics.collect(),
            rack_id: self.rack.to_owned().into(),
            ..FetchRequest::default()
        }
    }
}

impl Fetched {
    /// Returns the batches of one of its partitions.
    pub fn batches(&self, partition: &FetchedPartition) -> &[u8] {
        &self.frame[partition.batches.clone()]
    }

    /// Returns the answer for each partition of the fetch, in its order; `None` where the leader left one out.
    pub fn in_order_of(&self, fetch: &Fetch<'_>) -> Vec<Option<&FetchedPartition>> {
        let answers = self.partitions.iter();
        let answers: BTreeMap<_, _> = answers
            .map(|answer| {
                (
                    (answer.topic.as_str(), answer.topic_id, answer.partition),
                    answer,
                )
            })
            .collect();

        let mut ordered = Vec::with_capacity(fetch.partitions.len());
        for from in &fetch.partitions {
            let by_id = answers.get(&("", from.topic_id, from.name.partition));
            let by_name = answers.get(&(&*from.name.topic, Uuid::default(), from.name.partition));
            ordered.push(by_id.or(by_name).copied());
        }
        ordered
    }

    /// Returns the frame, whose memory the next fetch can use.
    pub fn into_frame(self) -> Vec<u8> {
        self.frame
    }
}

/// Fetches a single partition. The inner error is the leader's refusal.
pub async fn fetch_one(
    leader: &BrokerConnection,
    from: FetchFrom<'_>,
    max_bytes: i32,
    max_wait_ms: i32,
) -> Result<Result<Batches, ErrorCode>, RequestError> {
    let fetched = Fetch::new(vec![from], max_bytes, max_wait_ms)
        .send(leader, Vec::new())
        .await?;
    Ok(fetched.error_code.check().and_then(|()| {
        let answer = fetched
            .partitions
            .first()
            .ok_or(ErrorCode::UNKNOWN_SERVER_ERROR)?;
        answer.error_code.check()?;
        Ok(Batches {
            bytes: fetched.batches(answer).to_vec(),
            high_watermark: answer.high_watermark,
        })
    }))
}

/// Returns the position of bytes that were decoded from a frame. Empty ones may point anywhere.
fn position_in(frame: &[u8], part: &[u8]) -> Range<usize> {
    if part.is_empty() {
        return 0..0;
    }
    let start = part.as_ptr().addr() - frame.as_ptr().addr();
    start..start + part.len()
}
