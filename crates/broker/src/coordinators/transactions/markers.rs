//! Transaction markers: sent to the leaders of a transaction's partitions, and written where they arrive.
//!
//! For each partition of `__transaction_state` that is led here one task asks its shard for markers, for as
//! long as this broker coordinates. A marker that cannot be written now stays with the shard, which hands it
//! out again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_coordinator::{
    EndMarker, RequestContext, TransactionMarkers, TransactionResponse, TransactionShard, TransactionStep,
    WrittenMarkers,
};
use klamm_metadata::MetadataImage;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::WriteTxnMarkersRequest;
use klamm_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use klamm_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use klamm_records::EndTxnMarker;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Reply;
use crate::coordinators::driver::moment;
use crate::coordinators::{Coordinators, groups};
use crate::environment::Place;
use crate::internal_topics::{CONSUMER_OFFSETS, TRANSACTION_STATE};
use crate::replicas::partition::{AppendError, Appended, Partition};

/// How long to wait before a shard that still loads is asked again.
const LOADING_PAUSE: Duration = Duration::from_millis(50);

/// Sends the markers of a partition that this broker has begun to lead, for as long as it does. Only
/// partitions of `__transaction_state` have any.
pub(crate) fn send_for(coordinators: &Arc<Coordinators>, partition: &Partition) {
    if &**partition.topic() == TRANSACTION_STATE {
        let (sending, index) = (coordinators.clone(), partition.index());
        coordinators
            .node()
            .environment()
            .spawn(Place::Control, move || async move { run(&sending, index).await });
    }
}

async fn run(coordinators: &Arc<Coordinators>, partition: i32) {
    loop {
        let reply = call(coordinators, partition, TransactionShard::take_markers);
        match wait(reply).await {
            Some(TransactionResponse::Markers(Ok(markers))) => {
                let sending = coordinators.clone();
                let send = move || async move { send(&sending, partition, markers).await };
                coordinators.node().environment().spawn(Place::Control, send);
            }
            Some(TransactionResponse::Markers(Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS))) => {
                tokio::time::sleep(LOADING_PAUSE).await;
            }
            _ => return,
        }
    }
}

/// `None` when the broker stops.
pub(crate) async fn wait(reply: Reply) -> Option<TransactionResponse> {
    match reply {
        Reply::Now(response) => Some(response),
        Reply::Later(receiver) => receiver.await.ok(),
    }
}

/// What is known of one transaction's markers while they are on their way.
struct Sent {
    outcome: WrittenMarkers,
    /// Brokers that have not answered.
    awaited: usize,
}

/// Sends markers to all leaders at the same time, and tells the shard of each transaction as soon as its last
/// leader has answered: a broker that hangs holds up no others.
async fn send(coordinators: &Arc<Coordinators>, partition: i32, markers: Vec<TransactionMarkers>) {
    let by_leader = Shipments::sort(&coordinators.node().image(), markers);
    let mut sent = by_leader.sent;
    let (done, mut answers) = mpsc::unbounded_channel();
    for (leader_id, markers) in by_leader.markers {
        let (sending, done) = (coordinators.clone(), done.clone());
        coordinators.node().environment().spawn(Place::Control, move || async move {
            let results = write_at(&sending, leader_id, &markers).await;
            let _ = done.send((markers, results));
        });
    }
    drop(done);
    report(coordinators, partition, take_complete(&mut sent)).await;
    while let Some((markers, results)) = answers.recv().await {
        for marker in &markers {
            let producer = (marker.producer_id, marker.producer_epoch);
            let Some(sent) = sent.get_mut(&producer) else { continue };
            sent.awaited -= 1;
            let written = results.iter().filter(|result| result.producer_id == marker.producer_id);
            sent.outcome.written.extend(written.flat_map(written_partitions));
        }
        report(coordinators, partition, take_complete(&mut sent)).await;
    }
}

/// Transactions to whose markers all leaders have answered.
fn take_complete(sent: &mut BTreeMap<(i64, i16), Sent>) -> Vec<WrittenMarkers> {
    let complete = sent.extract_if(.., |_, sent| sent.awaited == 0);
    complete.map(|(_, sent)| sent.outcome).collect()
}

async fn report(coordinators: &Arc<Coordinators>, partition: i32, outcomes: Vec<WrittenMarkers>) {
    if outcomes.is_empty() {
        return;
    }
    wait(call(coordinators, partition, |shard, context| shard.markers_written(context, outcomes))).await;
}

fn call(
    coordinators: &Coordinators,
    partition: i32,
    input: impl FnOnce(&mut TransactionShard, &RequestContext<'_>) -> TransactionStep,
) -> Reply {
    let now = moment(coordinators.node().environment());
    coordinators.transactions().own_request(partition, now, |shard, request| {
        input(shard, &RequestContext { request, api_version: 0, client_id: "", client_host: "", now }).into()
    })
}

/// Markers by the broker that has to write them.
#[derive(Default)]
struct Shipments {
    markers: BTreeMap<i32, Vec<WritableTxnMarker<'static>>>,
    sent: BTreeMap<(i64, i16), Sent>,
}

impl Shipments {
    /// A partition that is gone needs no marker. One without a leader gets its own when there is one.
    fn sort(image: &MetadataImage, markers: Vec<TransactionMarkers>) -> Self {
        let mut shipments = Self::default();
        for markers in markers {
            let mut written = Vec::new();
            let mut by_leader: BTreeMap<i32, BTreeMap<Box<str>, Vec<i32>>> = BTreeMap::new();
            for (topic, index) in &markers.partitions {
                let known = image.topics.by_name(topic).and_then(|topic| topic.partition(*index));
                match known {
                    None => written.push((topic.clone(), *index)),
                    Some(state) if state.leader < 0 => {}
                    Some(state) => {
                        let topics = by_leader.entry(state.leader).or_default();
                        topics.entry(topic.clone()).or_default().push(*index);
                    }
                }
            }
            let awaited = by_leader.len();
            for (leader, topics) in by_leader {
                shipments.markers.entry(leader).or_default().push(marker(&markers, topics));
            }
            let TransactionMarkers {
                transactional_id, producer_id, producer_epoch, coordinator_epoch, ..
            } = markers;
            let outcome =
                WrittenMarkers { transactional_id, producer_id, producer_epoch, coordinator_epoch, written };
            shipments.sent.insert((producer_id, producer_epoch), Sent { outcome, awaited });
        }
        shipments
    }
}

fn marker(markers: &TransactionMarkers, topics: BTreeMap<Box<str>, Vec<i32>>) -> WritableTxnMarker<'static> {
    let topics = topics.into_iter().map(|(name, partition_indexes)| WritableTxnMarkerTopic {
        name: name.into_string().into(),
        partition_indexes,
    });
    WritableTxnMarker {
        producer_id: markers.producer_id,
        producer_epoch: markers.producer_epoch,
        transaction_result: markers.is_commit,
        topics: topics.collect(),
        coordinator_epoch: markers.coordinator_epoch,
        transaction_version: markers.transaction_version as i8,
    }
}

/// Where a marker is written, or will never be needed.
fn written_partitions(result: &WritableTxnMarkerResult<'_>) -> Vec<(Box<str>, i32)> {
    let partitions = result
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|partition| (&topic.name, partition)));
    let is_done = |error| match error {
        ErrorCode::NONE => true,
        // The producer has gone on there in a later epoch: this transaction has ended.
        ErrorCode::INVALID_PRODUCER_EPOCH => true,
        _ => false,
    };
    let written = partitions.filter(|(_, partition)| is_done(partition.error_code));
    written.map(|(topic, partition)| (topic.as_ref().into(), partition.partition_index)).collect()
}

/// Has a broker write markers; no results if it cannot be reached.
async fn write_at(
    coordinators: &Arc<Coordinators>,
    leader_id: i32,
    markers: &[WritableTxnMarker<'static>],
) -> Vec<WritableTxnMarkerResult<'static>> {
    if leader_id == coordinators.node().node_id() {
        return write_here(coordinators, markers).await;
    }
    let Some((host, port)) = coordinators.node().peer_address(leader_id) else { return Vec::new() };
    let request = WriteTxnMarkersRequest { markers: markers.to_vec() };
    match coordinators
        .replicas()
        .peers()
        .call(&host, port, &request, coordinators.node().request_timeout())
        .await
    {
        Ok(response) => response.markers,
        Err(error) => {
            tracing::info!("transaction markers are sent to broker {leader_id} again: {error}");
            Vec::new()
        }
    }
}

/// Writes markers to partitions that are led here, and waits until they are committed.
pub(crate) async fn write_here(
    coordinators: &Arc<Coordinators>,
    markers: &[WritableTxnMarker<'_>],
) -> Vec<WritableTxnMarkerResult<'static>> {
    let deadline = Instant::now() + coordinators.node().request_timeout();
    // All are appended before the first is waited for.
    let mut results = Vec::with_capacity(markers.len());
    let mut waits = Vec::new();
    for (marker_at, marker) in markers.iter().enumerate() {
        let mut topics = Vec::with_capacity(marker.topics.len());
        for (topic_at, topic) in marker.topics.iter().enumerate() {
            let mut partitions = Vec::with_capacity(topic.partition_indexes.len());
            for (at, &partition_index) in topic.partition_indexes.iter().enumerate() {
                let (error_code, wait) = match append(coordinators, marker, &topic.name, partition_index) {
                    Ok(wait) => (ErrorCode::NONE, wait),
                    Err(error) => (error, None),
                };
                waits.extend(wait.map(|wait| ((marker_at, topic_at, at), wait)));
                partitions.push(WritableTxnMarkerPartitionResult { partition_index, error_code });
            }
            topics.push(WritableTxnMarkerTopicResult { name: topic.name.to_string().into(), partitions });
        }
        results.push(WritableTxnMarkerResult { producer_id: marker.producer_id, topics });
    }
    for ((marker_at, topic_at, at), wait) in waits {
        let settled = wait.settled(deadline).await;
        results[marker_at].topics[topic_at].partitions[at].error_code = settled.err().unwrap_or_default();
    }
    results
}

/// What the answer about a marker waits for.
enum Wait {
    Commit(Arc<Partition>, Appended),
    Group(groups::Reply),
}

impl Wait {
    async fn settled(self, deadline: Instant) -> Result<(), ErrorCode> {
        match self {
            Self::Commit(partition, appended) => partition.settled(&appended, deadline).await,
            Self::Group(groups::Reply::Now(response)) => groups::transaction_ended(response),
            Self::Group(groups::Reply::Later(receiver)) => match receiver.await {
                Ok(response) => groups::transaction_ended(response),
                Err(_) => Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
            },
        }
    }
}

fn append(
    coordinators: &Arc<Coordinators>,
    marker: &WritableTxnMarker<'_>,
    topic: &str,
    index: i32,
) -> Result<Option<Wait>, ErrorCode> {
    let producer = (marker.producer_id, marker.producer_epoch);
    let end =
        EndTxnMarker { committed: marker.transaction_result, coordinator_epoch: marker.coordinator_epoch };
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
        return Ok(Some(Wait::Group(coordinators.groups().end_transaction(now, index, marker))));
    }
    let now_ms = coordinators.node().environment().clock.now_ms();
    let appended = match partition.append_marker(producer, end, is_v2, now_ms) {
        // The transactions in a copy are the source's. This cluster's coordinator has nothing to end there.
        Err(AppendError::ReadOnlyCopy { .. }) => return Ok(None),
        appended => appended.map_err(|error| error.error_code())?,
    };
    Ok((!appended.is_settled()).then_some(Wait::Commit(partition, appended)))
}
