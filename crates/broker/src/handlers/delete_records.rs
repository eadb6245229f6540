//! DeleteRecords v0–2: moves the start of partitions forward. Offset −1 stands for the high watermark. The
//! answer waits until the new starts are on this broker's disk, and all live replicas have moved theirs.

use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::messages::DeleteRecordsRequest;
use klamm_protocol::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsResponse, DeleteRecordsTopicResult,
};
use klamm_protocol::{ErrorCode, Reader};
use klamm_security::acl::Operation;
use tokio::time::Instant;

use crate::replicas::Replicas;
use crate::replicas::partition::Partition;
use crate::requests::RequestContext;
use crate::response::HandlerResult;

/// A partition's index, the partition or why it is not served here, and the requested offset.
type PartitionToTrim = (i32, Result<Arc<Partition>, ErrorCode>, i64);

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: DeleteRecordsRequest<'_> = context.decode(&mut body)?;
    let topics: Vec<(String, Vec<PartitionToTrim>)> = request
        .topics
        .iter()
        .map(|topic| {
            let wishes = topic.partitions.iter().map(|partition| {
                let known =
                    context.partition(Operation::Delete, &topic.name, partition.partition_index);
                (partition.partition_index, known, partition.offset)
            });
            (topic.name.to_string(), wishes.collect())
        })
        .collect();

    let environment = context.broker.environment().clone();
    let replicas = context.broker.replicas().clone();
    let deadline = Instant::now() + Duration::from_millis(request.timeout_ms.max(0) as u64);
    context.respond_after(async move {
        // A helper thread moves all log starts and writes them to disk. Only then are the replicas waited for.
        let begun = environment
            .blocking(move || store(&replicas, topics.into_iter().map(begin).collect()))
            .await;

        let mut topics = Vec::new();
        for (name, begun) in begun.map_err(|_| crate::response::RequestError::Stopping)? {
            let mut partitions = Vec::with_capacity(begun.len());
            for (partition_index, begun) in begun {
                partitions.push(finish(partition_index, begun, deadline).await);
            }
            topics.push(DeleteRecordsTopicResult {
                name: name.into(),
                partitions,
            });
        }

        Ok(DeleteRecordsResponse {
            topics,
            ..DeleteRecordsResponse::default()
        })
    })
}

/// A topic's partitions with what was begun in each: up to where records are to go, or why not.
type TopicDeletions = (String, Vec<(i32, Result<(Arc<Partition>, i64), ErrorCode>)>);

fn begin((name, wishes): (String, Vec<PartitionToTrim>)) -> TopicDeletions {
    let begun = wishes.into_iter().map(|(index, partition, offset)| {
        let moved = partition.and_then(|partition| {
            let offset = delete(&partition, offset)?;
            Ok((partition, offset))
        });
        (index, moved)
    });
    (name, begun.collect())
}

/// Writes the new log starts to disk and waits for that, so that no crash brings the records back.
fn store(replicas: &Replicas, mut topics: Vec<TopicDeletions>) -> Vec<TopicDeletions> {
    let all = topics
        .iter_mut()
        .flat_map(|(_, begun)| begun)
        .map(|(_, begun)| begun);
    let moved: Vec<_> = all.filter(|begun| begun.is_ok()).collect();
    let logs: Vec<_> = moved
        .iter()
        .flat_map(|begun| begun.iter())
        .map(|(partition, _)| Arc::clone(&partition.log()))
        .collect();

    // The deletion holds until a crash all the same, so it frees a full disk, and its repetition then succeeds.
    if let Err(error) = replicas
        .log_dirs()
        .checkpointer()
        .checkpoint_starts_of(&logs)
    {
        replicas.note_storage_error(&error);
        for begun in moved {
            *begun = Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
    }
    topics
}

async fn finish(
    partition_index: i32,
    begun: Result<(Arc<Partition>, i64), ErrorCode>,
    deadline: Instant,
) -> DeleteRecordsPartitionResult {
    let done = match begun {
        Ok((partition, offset)) => {
            partition
                .leader()
                .deleted_everywhere(offset, deadline)
                .await
        }
        Err(error_code) => Err(error_code),
    };
    match done {
        Ok(low_watermark) => DeleteRecordsPartitionResult {
            partition_index,
            low_watermark,
            ..Default::default()
        },
        Err(error_code) => DeleteRecordsPartitionResult {
            partition_index,
            low_watermark: -1,
            error_code,
        },
    }
}

/// Moves the log start, and returns the offset that it was moved to.
fn delete(partition: &Partition, offset: i64) -> Result<i64, ErrorCode> {
    partition.leadership().check_leader(-1)?;
    if crate::internal_topics::is_internal(partition.topic()) {
        return Err(ErrorCode::INVALID_TOPIC_EXCEPTION);
    }
    if !partition.config().cleanup_policy.delete && partition.config().cleanup_policy.compact {
        return Err(ErrorCode::POLICY_VIOLATION);
    }
    if partition
        .settings()
        .mirror_role()
        .is_some_and(|role| !role.is_writable())
    {
        return Err(ErrorCode::POLICY_VIOLATION);
    }

    partition.leader().delete_records(offset)
}
