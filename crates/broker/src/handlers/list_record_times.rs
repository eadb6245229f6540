//! ListRecordTimes v0, one of Klamm's extensions: the offset and the time of the first committed batch that a consumer
//! at an offset has yet to read. Brokers compute the lag in seconds from it (`metrics/lag.rs`).
//!
//! The logs are read on a helper thread, one partition after the other.

use std::collections::HashSet;
use std::sync::Arc;

use klamm_protocol::extensions::list_record_times_response::{PartitionTime, TopicTimes};
use klamm_protocol::extensions::{ListRecordTimesRequest, ListRecordTimesResponse};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;

use crate::broker::Broker;
use crate::environment::Help;
use crate::replicas::partition::Partition;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};

/// The request has no leader epoch, so any passes the check.
const NO_LEADER_EPOCH: i32 = -1;

/// The lookup for one partition of the request.
struct Lookup {
    index: i32,
    offset: i64,
    partition: Result<Arc<Partition>, ErrorCode>,
}

pub(super) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: ListRecordTimesRequest<'_> = context.decode(&mut body)?;

    let mut seen = HashSet::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in &request.topics {
        let mut lookups = Vec::with_capacity(topic.partitions.len());
        for asked in &topic.partitions {
            // A request must not read one log over and over.
            let partition = if seen.insert((&*topic.name, asked.index)) {
                context.partition(Operation::Describe, &topic.name, asked.index)
            } else {
                Err(ErrorCode::INVALID_REQUEST)
            };
            lookups.push(Lookup {
                index: asked.index,
                offset: asked.offset,
                partition,
            });
        }
        topics.push((topic.name.to_string(), lookups));
    }

    let broker = context.broker.clone();
    context.respond_after(async move {
        let mut response = ListRecordTimesResponse::default();
        for (name, lookups) in topics {
            let mut partitions = Vec::with_capacity(lookups.len());
            for lookup in lookups {
                partitions.push(lookup.run(&broker).await?);
            }
            response.topics.push(TopicTimes {
                name: name.into(),
                partitions,
            });
        }
        Ok(response)
    })
}

impl Lookup {
    async fn run(self, broker: &Broker) -> Result<PartitionTime, RequestError> {
        let found = match self.partition {
            Ok(partition) => {
                let offset = self.offset;
                let find = move || first_waiting_batch(&partition, offset);
                let helped = broker.environment().helped(Help::Read, find).await;
                helped.map_err(|_| RequestError::Stopping)?
            }
            Err(error_code) => Err(error_code),
        };

        let (offset, timestamp) = found.unwrap_or((-1, -1));
        Ok(PartitionTime {
            index: self.index,
            error_code: found.err().unwrap_or_default(),
            offset,
            timestamp,
        })
    }
}

/// Returns the batch's offset and time. Waits for the disk.
fn first_waiting_batch(partition: &Partition, offset: i64) -> Result<(i64, i64), ErrorCode> {
    partition.leadership().check_leader(NO_LEADER_EPOCH)?;
    partition
        .batch_reader()
        .first_waiting_batch(offset)
        .ok_or(ErrorCode::OFFSET_NOT_AVAILABLE)
}
