//! AlterReplicaLogDirs v1–2: moves replicas between the log directories of this broker. The copying goes on
//! after the answer.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use klamm_layout::names::TopicPartition;
use klamm_log::MoveError;
use klamm_metadata::topic_name::reason_invalid;
use klamm_protocol::messages::AlterReplicaLogDirsRequest;
use klamm_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult, AlterReplicaLogDirsResponse,
};
use klamm_protocol::{ErrorCode, Reader};

use crate::broker::Broker;
use crate::replicas::replica_move;
use crate::requests::RequestContext;
use crate::response::{HandlerResult, RequestError};

/// A replica, and the directory it is to go to.
type Move = (TopicPartition, String);

pub(crate) fn handle(context: &RequestContext<'_>, mut body: Reader<'_>) -> HandlerResult {
    let request: AlterReplicaLogDirsRequest<'_> = context.decode(&mut body)?;
    let mut moves: Vec<Move> = Vec::new();
    for dir in &request.dirs {
        for topic in &dir.topics {
            let replicas = topic
                .partitions
                .iter()
                .map(|&partition| TopicPartition::new(&*topic.name, partition));
            moves.extend(replicas.map(|replica| (replica, dir.path.to_string())));
        }
    }

    let broker = context.broker.clone();
    context.respond_after(async move {
        let starting = broker.clone();
        let started = broker
            .environment()
            .blocking(move || start_all(&starting, moves))
            .await;
        Ok(answer(started.map_err(|_| RequestError::Stopping)?))
    })
}

fn start_all(broker: &Arc<Broker>, moves: Vec<Move>) -> Vec<(TopicPartition, ErrorCode)> {
    moves
        .into_iter()
        .map(|(replica, path)| {
            let error_code = start(broker, &replica, &klamm_config::absolute_log_dir(&path))
                .err()
                .unwrap_or(ErrorCode::NONE);
            (replica, error_code)
        })
        .collect()
}

fn start(broker: &Arc<Broker>, replica: &TopicPartition, path: &Path) -> Result<(), ErrorCode> {
    let target = broker
        .replicas()
        .log_dirs()
        .directories()
        .iter()
        .find(|directory| directory.path() == path);
    if target.is_some_and(|directory| {
        broker
            .replicas()
            .log_dirs()
            .placement()
            .is_cordoned(directory)
    }) {
        return Err(ErrorCode::INVALID_REPLICA_ASSIGNMENT);
    }
    let target = target
        .and_then(|directory| directory.id())
        .ok_or(ErrorCode::LOG_DIR_NOT_FOUND)?;

    // A reassignment names the directory before the replica is here, so the choice is remembered for any valid topic
    // name. The answer is then an error all the same.
    if reason_invalid(&replica.topic).is_none() {
        broker
            .replicas()
            .log_dirs()
            .placement()
            .prefer_directory(replica, target);
    }

    let found = broker
        .replicas()
        .partition_by_name(&replica.topic, replica.partition);
    let partition = found.map_err(|error_code| match error_code {
        ErrorCode::NOT_LEADER_OR_FOLLOWER => ErrorCode::REPLICA_NOT_AVAILABLE,
        error_code => error_code,
    })?;

    let started = broker.replicas().log_dirs().moves().start_move(
        replica,
        target,
        broker.environment().clock.now_ms(),
    );
    match started {
        // The future replica exists now, and a task copies the log into it.
        Ok(true) => replica_move::start(broker.replicas(), partition, target),
        // The replica is in that directory already.
        Ok(false) => {}
        Err(MoveError::NoReplica(_)) => return Err(ErrorCode::REPLICA_NOT_AVAILABLE),
        Err(MoveError::NoDirectory) => return Err(ErrorCode::LOG_DIR_NOT_FOUND),
        Err(error) => {
            tracing::error!("{replica} cannot be moved to {}: {error}", path.display());
            return Err(ErrorCode::KAFKA_STORAGE_ERROR);
        }
    }
    Ok(())
}

fn answer(results: Vec<(TopicPartition, ErrorCode)>) -> AlterReplicaLogDirsResponse<'static> {
    let mut by_topic: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for (replica, error_code) in results {
        let result = AlterReplicaLogDirPartitionResult {
            partition_index: replica.partition,
            error_code,
        };
        by_topic.entry(replica.topic).or_default().push(result);
    }

    let topics = by_topic
        .into_iter()
        .map(|(name, partitions)| AlterReplicaLogDirTopicResult {
            topic_name: name.into(),
            partitions,
        });
    AlterReplicaLogDirsResponse {
        results: topics.collect(),
        ..AlterReplicaLogDirsResponse::default()
    }
}
