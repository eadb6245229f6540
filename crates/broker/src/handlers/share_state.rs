//! The five requests by which leaders of partitions and group coordinators reach share coordinators:
//! InitializeShareGroupState v0, ReadShareGroupState v0, WriteShareGroupState v0–1, DeleteShareGroupState v0,
//! ReadShareGroupStateSummary v0–1.
//!
//! Each names partitions of many topics. Every one of them has its own coordinator, and is answered by
//! itself.

use std::future::Future;
use std::sync::Arc;

use klamm_coordinator::{
    ShareStateBatch, ShareStateChange, ShareStateKey, ShareStateReply, ShareStateResult,
};
use klamm_protocol::messages::{
    DeleteShareGroupStateRequest, DeleteShareGroupStateResponse, InitializeShareGroupStateRequest,
    InitializeShareGroupStateResponse, ReadShareGroupStateRequest, ReadShareGroupStateResponse,
    ReadShareGroupStateSummaryRequest, ReadShareGroupStateSummaryResponse,
    WriteShareGroupStateRequest, WriteShareGroupStateResponse, delete_share_group_state_response,
    initialize_share_group_state_response, read_share_group_state_response,
    read_share_group_state_summary_response, write_share_group_state_response,
};
use klamm_protocol::{ErrorCode, Reader, Uuid};

use crate::broker::Broker;
use crate::coordinators::share_state::{CONCURRENT_REQUESTS_MAX, ShareStateRequest};
use crate::peers::join_without_stragglers;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// A partition of a request: its index, and what is asked.
type PartitionRequest = (i32, ShareStateRequest);

pub(crate) fn initialize(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    use initialize_share_group_state_response::{InitializeStateResult, PartitionResult};
    let request: InitializeShareGroupStateRequest<'_> = context.decode(&mut body)?;

    let topics = request.topics.iter().map(|topic| {
        let asked = topic.partitions.iter().map(|partition| {
            let state_epoch = partition.state_epoch;
            let start_offset = partition.start_offset;
            (
                partition.partition,
                ShareStateRequest::Initialize {
                    state_epoch,
                    start_offset,
                },
            )
        });
        (topic.topic_id, asked.collect())
    });
    let asking = ask(context.broker, &request.group_id, topics.collect());

    context.respond_later(async move {
        let results =
            asking
                .await
                .into_iter()
                .map(|(topic_id, partitions)| InitializeStateResult {
                    topic_id,
                    partitions: answered(partitions, |partition, error_code, _| PartitionResult {
                        partition,
                        error_code,
                        ..PartitionResult::default()
                    }),
                });
        Ok(InitializeShareGroupStateResponse {
            results: results.collect(),
        })
    })
}

pub(crate) fn read(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    use read_share_group_state_response::{PartitionResult, ReadStateResult, StateBatch};
    let request: ReadShareGroupStateRequest<'_> = context.decode(&mut body)?;

    let topics = request.topics.iter().map(|topic| {
        let asked = topic.partitions.iter().map(|partition| {
            (
                partition.partition,
                ShareStateRequest::Read {
                    leader_epoch: partition.leader_epoch,
                },
            )
        });
        (topic.topic_id, asked.collect())
    });
    let asking = ask(context.broker, &request.group_id, topics.collect());

    let batch = |batch: ShareStateBatch| StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.delivery_state,
        delivery_count: batch.delivery_count,
    };
    let result = move |partition, error_code, reply| match reply {
        Some(ShareStateReply::State {
            state_epoch,
            start_offset,
            batches,
        }) => PartitionResult {
            partition,
            state_epoch,
            start_offset,
            state_batches: batches.into_iter().map(batch).collect(),
            ..PartitionResult::default()
        },
        _ => PartitionResult {
            partition,
            error_code,
            ..PartitionResult::default()
        },
    };

    context.respond_later(async move {
        let results = asking
            .await
            .into_iter()
            .map(|(topic_id, partitions)| ReadStateResult {
                topic_id,
                partitions: answered(partitions, result),
            });
        Ok(ReadShareGroupStateResponse {
            results: results.collect(),
        })
    })
}

pub(crate) fn write(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    use write_share_group_state_response::{PartitionResult, WriteStateResult};
    let request: WriteShareGroupStateRequest<'_> = context.decode(&mut body)?;

    let topics = request.topics.iter().map(|topic| {
        let asked = topic.partitions.iter().map(|partition| {
            let batches = partition.state_batches.iter().map(|batch| ShareStateBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
            });
            let change = ShareStateChange {
                state_epoch: partition.state_epoch,
                leader_epoch: partition.leader_epoch,
                start_offset: partition.start_offset,
                delivery_complete_count: partition.delivery_complete_count,
                batches: batches.collect(),
            };
            (partition.partition, ShareStateRequest::Write(change))
        });
        (topic.topic_id, asked.collect())
    });
    let asking = ask(context.broker, &request.group_id, topics.collect());

    context.respond_later(async move {
        let results = asking
            .await
            .into_iter()
            .map(|(topic_id, partitions)| WriteStateResult {
                topic_id,
                partitions: answered(partitions, |partition, error_code, _| PartitionResult {
                    partition,
                    error_code,
                    ..PartitionResult::default()
                }),
            });
        Ok(WriteShareGroupStateResponse {
            results: results.collect(),
        })
    })
}

pub(crate) fn delete(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    use delete_share_group_state_response::{DeleteStateResult, PartitionResult};
    let request: DeleteShareGroupStateRequest<'_> = context.decode(&mut body)?;

    let topics = request.topics.iter().map(|topic| {
        let asked = topic.partitions.iter();
        (
            topic.topic_id,
            asked
                .map(|partition| (partition.partition, ShareStateRequest::Delete))
                .collect(),
        )
    });
    let asking = ask(context.broker, &request.group_id, topics.collect());

    context.respond_later(async move {
        let results = asking
            .await
            .into_iter()
            .map(|(topic_id, partitions)| DeleteStateResult {
                topic_id,
                partitions: answered(partitions, |partition, error_code, _| PartitionResult {
                    partition,
                    error_code,
                    ..PartitionResult::default()
                }),
            });
        Ok(DeleteShareGroupStateResponse {
            results: results.collect(),
        })
    })
}

pub(crate) fn read_summary(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    use read_share_group_state_summary_response::{PartitionResult, ReadStateSummaryResult};
    let request: ReadShareGroupStateSummaryRequest<'_> = context.decode(&mut body)?;

    let topics = request.topics.iter().map(|topic| {
        let asked = topic.partitions.iter();
        let asked = asked.map(|partition| (partition.partition, ShareStateRequest::ReadSummary));
        (topic.topic_id, asked.collect())
    });
    let asking = ask(context.broker, &request.group_id, topics.collect());

    let result = |partition, error_code, reply| match reply {
        Some(ShareStateReply::Summary {
            state_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count,
        }) => PartitionResult {
            partition,
            state_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count,
            ..PartitionResult::default()
        },
        _ => PartitionResult {
            partition,
            error_code,
            ..PartitionResult::default()
        },
    };

    context.respond_later(async move {
        let results =
            asking
                .await
                .into_iter()
                .map(|(topic_id, partitions)| ReadStateSummaryResult {
                    topic_id,
                    partitions: answered(partitions, result),
                });
        Ok(ReadShareGroupStateSummaryResponse {
            results: results.collect(),
        })
    })
}

/// Asks the coordinators that are here, in the order of the request, without waiting for each commit. Those that
/// are elsewhere are answered with NOT_COORDINATOR, and those that take much longer than the others
/// with COORDINATOR_NOT_AVAILABLE.
fn ask(
    broker: &Arc<Broker>,
    group_id: &str,
    topics: Vec<(Uuid, Vec<PartitionRequest>)>,
) -> impl Future<Output = Vec<(Uuid, Vec<(i32, ShareStateResult)>)>> + use<> {
    let broker = broker.clone();
    let group_id = group_id.to_owned();
    async move {
        let unanswered =
            |asked: &PartitionRequest| (asked.0, Err(ErrorCode::COORDINATOR_NOT_AVAILABLE));
        let mut results: Vec<(Uuid, Vec<(i32, ShareStateResult)>)> = topics
            .iter()
            .map(|(topic_id, asked)| (*topic_id, asked.iter().map(unanswered).collect()))
            .collect();

        let mut entries = Vec::new();
        for ((topic_id, asked), (_, answers)) in topics.iter().zip(&mut results) {
            for (asked, (_, answer)) in asked.iter().zip(answers) {
                entries.push((*topic_id, asked, answer));
            }
        }

        let broker = &broker;
        for chunk in entries.chunks_mut(CONCURRENT_REQUESTS_MAX) {
            let calls = chunk.iter_mut().map(|(topic_id, asked, answer)| {
                let key = ShareStateKey {
                    group_id: group_id.clone(),
                    topic_id: *topic_id,
                    partition: asked.0,
                };
                async move {
                    let coordinator = broker.coordinators().share_states();
                    **answer = coordinator.call(broker, &key, &asked.1).await;
                    answer.is_ok()
                }
            });
            join_without_stragglers(calls).await;
        }
        results
    }
}

fn answered<T>(
    partitions: Vec<(i32, ShareStateResult)>,
    result: impl Fn(i32, ErrorCode, Option<ShareStateReply>) -> T,
) -> Vec<T> {
    let answer = |(partition, answered): (i32, ShareStateResult)| match answered {
        Ok(reply) => result(partition, ErrorCode::NONE, Some(reply)),
        Err(error_code) => result(partition, error_code, None),
    };
    partitions.into_iter().map(answer).collect()
}
