//! Writes transaction markers to the partitions that are led here, for this broker's coordinators or another's.

use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use klamm_coordinator::EndMarker;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::write_txn_markers_request::WritableTxnMarker;
use klamm_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use klamm_records::EndTxnMarker;
use tokio::time::Instant;

use crate::coordinators::driver::moment;
use crate::coordinators::{Coordinators, groups};
use crate::internal_topics::CONSUMER_OFFSETS;
use crate::peers::join_without_stragglers;
use crate::replicas::partition::{AppendError, AppendInfo, Partition};

/// The policy for markers that commit much later than another marker of the same request.
#[derive(Clone, Copy)]
pub(crate) enum Stragglers {
    Await,
    /// They get REQUEST_TIMED_OUT. The sender must repeat them apart from other markers, or a slow
    /// partition would time out every time.
    TimeOut,
}

/// Writes markers to partitions that are led here, and waits until they are committed.
pub(crate) async fn write_here(
    coordinators: &Arc<Coordinators>,
    markers: &[WritableTxnMarker<'_>],
    stragglers: Stragglers,
) -> Vec<WritableTxnMarkerResult<'static>> {
    let deadline = Instant::now() + coordinators.node().request_timeout();

    // All are appended before the first is waited for.
    let mut results = Vec::with_capacity(markers.len());
    let mut waits_by_marker = Vec::with_capacity(markers.len());
    for marker in markers {
        let mut waits = Vec::new();
        let mut topics = Vec::with_capacity(marker.topics.len());
        for (topic_at, topic) in marker.topics.iter().enumerate() {
            let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
            for (at, &partition_index) in topic.partition_indexes.iter().enumerate() {
                let replicas = coordinators.replicas();
                // The first append after a start reads from the disk, which a helper thread does here in advance.
                replicas.prepare_appends(&topic.name, partition_index).await;
                let (error_code, wait) =
                    match append(coordinators, marker, &topic.name, partition_index) {
                        Ok(None) => (ErrorCode::NONE, None),
                        Ok(wait) => (ErrorCode::REQUEST_TIMED_OUT, wait),
                        Err(error) => (error, None),
                    };
                waits.extend(wait.map(|wait| ((topic_at, at), wait)));
                partitions.push(WritableTxnMarkerPartitionResult {
                    partition_index,
                    error_code,
                });
            }
            topics.push(WritableTxnMarkerTopicResult {
                name: topic.name.to_string().into(),
                partitions,
            });
        }
        results.push(WritableTxnMarkerResult {
            producer_id: marker.producer_id,
            topics,
        });
        waits_by_marker.push(waits);
    }

    let commits = results
        .iter_mut()
        .zip(waits_by_marker)
        .map(|(result, waits)| async move {
            // A straggler is dropped, so its partitions that have committed must already say so.
            let mut waits: FuturesUnordered<_> = waits
                .into_iter()
                .map(|(place, wait)| async move { (place, wait.settled(deadline).await) })
                .collect();
            while let Some(((topic_at, at), settled)) = waits.next().await {
                result.topics[topic_at].partitions[at].error_code =
                    settled.err().unwrap_or_default();
            }
            let mut partitions = result.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.all(|partition| !partition.error_code.is_error())
        });
    match stragglers {
        Stragglers::TimeOut => join_without_stragglers(commits).await,
        Stragglers::Await => {
            for commit in commits {
                commit.await;
            }
        }
    }
    results
}

/// The condition that a marker's response waits for.
enum Wait {
    Commit(Arc<Partition>, AppendInfo),
    Group(groups::Reply),
}

impl Wait {
    async fn settled(self, deadline: Instant) -> Result<(), ErrorCode> {
        match self {
            Self::Commit(partition, appended) => {
                partition.acks().settled(&appended, deadline).await
            }
            Self::Group(groups::Reply::Now(response)) => groups::transaction_ended(response),
            Self::Group(groups::Reply::Later(receiver)) => match receiver.await {
                Ok(response) => groups::transaction_ended(response),
                Err(_) => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            },
        }
    }
}

/// Appends a marker to one partition. Returns `None` if there is no commit to wait for.
fn append(
    coordinators: &Arc<Coordinators>,
    marker: &WritableTxnMarker<'_>,
    topic: &str,
    index: i32,
) -> Result<Option<Wait>, ErrorCode> {
    let producer = (marker.producer_id, marker.producer_epoch);
    let end = EndTxnMarker {
        committed: marker.transaction_result,
        coordinator_epoch: marker.coordinator_epoch,
    };
    let is_v2 = marker.transaction_version >= 2;
    let partition = coordinators.replicas().partition_by_name(topic, index)?;

    if topic == CONSUMER_OFFSETS {
        // The coordinator of the groups has to know in which order offsets and markers are in its log.
        let marker = EndMarker {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            coordinator_epoch: marker.coordinator_epoch,
            is_commit: marker.transaction_result,
            transaction_version: i16::from(marker.transaction_version),
        };
        let now = moment(coordinators.node().environment());
        return Ok(Some(Wait::Group(
            coordinators.groups().end_transaction(now, index, marker),
        )));
    }

    let now_ms = coordinators.node().environment().clock.now_ms();
    let appended = match partition
        .appender()
        .append_marker(producer, end, is_v2, now_ms)
    {
        // A mirror writes this topic, so its transactions are those of the source cluster, and none ends here.
        Err(AppendError::ReadOnlyCopy { .. }) => return Ok(None),
        appended => appended.map_err(|error| error.error_code())?,
    };
    Ok((!appended.is_settled()).then_some(Wait::Commit(partition, appended)))
}
