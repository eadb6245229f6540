//! The raw Produce, and the writes of an exact mirror: bytes that go to a leader as the caller has built them.

use std::ops::Range;
use std::sync::Arc;

use klamm_protocol::extensions::MirrorWriteRequest;
use klamm_protocol::extensions::mirror_write_request::{PartitionWrite, TopicWrites};
use klamm_protocol::messages::ProduceRequest;
use klamm_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use klamm_protocol::{ErrorCode, Records, Uuid};

use crate::{BrokerConnection, RequestError, SentRequest, TopicPartition};

/// A smaller write is copied into its request, which costs less than a system call of its own.
const COPIED_BYTES_MAX: usize = 16 << 10;
const ACKS_ALL: i16 = -1;

/// An encoded [`MirrorWrite`](klamm_records::MirrorWrite) to one partition.
#[derive(Debug)]
pub struct Write {
    /// The id of the topic.
    pub topic_id: Uuid,
    /// The partition's number.
    pub partition: i32,
    /// The write.
    pub bytes: Vec<u8>,
}

/// Writes that are in flight.
#[derive(Debug)]
pub struct SentWrites {
    request: SentRequest,
    count: usize,
}

/// Appends one batch, and waits until it is committed. The inner error is the leader's refusal.
pub async fn produce(
    leader: &BrokerConnection,
    name: &TopicPartition,
    topic_id: Uuid,
    batch: Vec<u8>,
    timeout_ms: i32,
) -> Result<Result<(), ErrorCode>, RequestError> {
    let partition_data = vec![PartitionProduceData {
        index: name.partition,
        records: Some(batch.into()),
    }];
    let topic_data = vec![TopicProduceData {
        name: name.topic.to_string().into(),
        topic_id,
        partition_data,
    }];
    let request = ProduceRequest {
        transactional_id: None,
        acks: ACKS_ALL,
        timeout_ms,
        topic_data,
    };

    let response = leader.call(&request).await?;
    let answer = response
        .responses
        .first()
        .and_then(|topic| topic.partition_responses.first());
    // A response without the partition has not acknowledged the batch.
    Ok(answer
        .map_or(ErrorCode::UNKNOWN_SERVER_ERROR, |answer| answer.error_code)
        .check())
}

/// Sends writes behind all that were sent on this connection before. The leader waits at most `timeout_ms` for
/// its followers. Apache Kafka does not support the request.
pub async fn send_mirror_writes(
    leader: &BrokerConnection,
    writes: Vec<Write>,
    timeout_ms: i32,
) -> Result<SentWrites, RequestError> {
    let count = writes.len();
    let mut request = MirrorWriteRequest {
        timeout_ms,
        topics: Vec::new(),
    };
    // The request has only the size of a large write. The connection sends its bytes from this list, in order.
    let mut external = Vec::new();
    for Write {
        topic_id,
        partition,
        bytes,
    } in writes
    {
        let write = match bytes.len() {
            size if size <= COPIED_BYTES_MAX => Records::from(bytes),
            size => {
                external.push(Arc::new(bytes));
                Records::External(size)
            }
        };
        let write = PartitionWrite {
            index: partition,
            write: Some(write),
        };
        // Only neighbours are grouped by topic, because outcomes are matched to writes by their order.
        match request.topics.last_mut() {
            Some(topic) if topic.topic_id == topic_id => topic.partitions.push(write),
            _ => request.topics.push(TopicWrites {
                topic_id,
                partitions: vec![write],
            }),
        }
    }

    let response_buffer = Vec::new();
    let request = leader
        .send_with(&request, external, response_buffer)
        .await?;
    Ok(SentWrites { request, count })
}

impl SentWrites {
    /// Returns each write's outcome in their order: the offsets from the log start to the committed log end.
    pub async fn outcomes(self) -> Result<Vec<Result<Range<i64>, ErrorCode>>, RequestError> {
        let frame = self.request.response().await?;
        let response = frame.decode::<MirrorWriteRequest<'_>>()?;

        let results = response.topics.iter().flat_map(|topic| &topic.partitions);
        let mut outcomes: Vec<_> = results
            .map(|result| {
                result
                    .error_code
                    .check()
                    .map(|()| result.log_start_offset..result.log_end_offset)
            })
            .collect();
        // A write without an answer has not been acknowledged.
        outcomes.resize(self.count, Err(ErrorCode::UNKNOWN_SERVER_ERROR));
        Ok(outcomes)
    }
}
