//! Sends transaction markers to the leaders of a transaction's partitions.
//!
//! For each partition of `__transaction_state` that is led here one task at a time asks its shard for markers, for as
//! long as this broker coordinates. A marker that cannot be written now stays with the shard, which hands it
//! out again.
//!
//! A shard is the coordinator of one such partition. A relayed topic is replicated to other racks through an object
//! store, so its markers take longer to commit.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_coordinator::{
    RequestContext, TransactionMarkers, TransactionResponse, TransactionShard, TransactionStep,
    WrittenMarkers,
};
use klamm_metadata::MetadataImage;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::WriteTxnMarkersRequest;
use klamm_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use klamm_protocol::messages::write_txn_markers_response::WritableTxnMarkerResult;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::Reply;
use super::marker_writes::{Stragglers, write_here};
use crate::coordinators::Coordinators;
use crate::coordinators::driver::moment;
use crate::internal_topics::TRANSACTION_STATE;
use crate::peers::{Entry, Outcomes, PeerAddress, PeerError, Recipient};
use crate::replicas::partition::Partition;
use crate::stored_settings;

/// How long to wait before a shard that still loads is asked again.
const LOADING_PAUSE: Duration = Duration::from_millis(50);

/// Sends the markers of a partition that this broker has begun to lead, for as long as it does. Only
/// partitions of `__transaction_state` have any.
pub(crate) fn send_for(coordinators: &Arc<Coordinators>, partition: &Partition) {
    if &**partition.topic() == TRANSACTION_STATE {
        start_taking(coordinators, partition.index());
    }
}

fn start_taking(coordinators: &Arc<Coordinators>, partition: i32) {
    let taking = coordinators.clone();
    spawn(coordinators, partition, move || async move {
        take_and_send(&taking, partition).await
    });
}

/// Runs a task on the worker that serves a shard now.
fn spawn<F: Future<Output = ()> + 'static>(
    coordinators: &Coordinators,
    partition: i32,
    task: impl FnOnce() -> F + Send + 'static,
) {
    let environment = coordinators.node().environment();
    environment.spawn(
        environment.worker_for(partition as usize, Instant::now()),
        task,
    );
}

/// Waits for markers and sends them. A new task waits for the next ones, so the choice of the worker follows the load.
async fn take_and_send(coordinators: &Arc<Coordinators>, partition: i32) {
    loop {
        let reply = call(coordinators, partition, TransactionShard::take_markers);
        match wait(reply).await {
            Some(TransactionResponse::Markers(Ok(markers))) => {
                start_taking(coordinators, partition);
                return send(coordinators, partition, markers).await;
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

/// The progress of one transaction's markers while they are in flight.
struct InFlightMarkers {
    outcome: WrittenMarkers,
    /// Brokers that have not answered.
    awaited: usize,
}

/// Sends markers to all leaders at the same time. Each transaction is reported to the shard as soon
/// as its own leaders have answered, so a broker that hangs delays no other transaction. Neither does a relayed
/// topic, whose markers go in requests of their own.
async fn send(coordinators: &Arc<Coordinators>, partition: i32, markers: Vec<TransactionMarkers>) {
    let by_leader = Shipments::sort(&coordinators.node().image(), markers);
    let mut sent = by_leader.sent;
    let (done, mut answers) = mpsc::unbounded_channel();
    for (destination, markers) in by_leader.markers {
        let sending = coordinators.clone();
        let done = done.clone();
        spawn(coordinators, partition, move || async move {
            let results = write_at(&sending, destination, &markers).await;
            let _ = done.send((markers, results));
        });
    }
    // The channel then closes when the last task has answered.
    drop(done);

    // Transactions without any leader to ask are reported at once.
    report(coordinators, partition, take_complete(&mut sent)).await;
    while let Some((markers, results)) = answers.recv().await {
        for marker in &markers {
            let producer = (marker.producer_id, marker.producer_epoch);
            // A transaction stays in the map until its last leader has answered, so this finds it.
            let Some(sent) = sent.get_mut(&producer) else {
                continue;
            };
            sent.awaited -= 1;
            let written = results
                .iter()
                .filter(|result| result.producer_id == marker.producer_id);
            sent.outcome
                .written
                .extend(written.flat_map(written_partitions));
        }
        report(coordinators, partition, take_complete(&mut sent)).await;
    }
}

/// Transactions to whose markers all leaders have answered.
fn take_complete(sent: &mut BTreeMap<(i64, i16), InFlightMarkers>) -> Vec<WrittenMarkers> {
    let complete = sent.extract_if(.., |_, sent| sent.awaited == 0);
    complete.map(|(_, sent)| sent.outcome).collect()
}

async fn report(coordinators: &Arc<Coordinators>, partition: i32, outcomes: Vec<WrittenMarkers>) {
    if outcomes.is_empty() {
        return;
    }
    wait(call(coordinators, partition, |shard, context| {
        shard.markers_written(context, outcomes)
    }))
    .await;
}

fn call(
    coordinators: &Coordinators,
    partition: i32,
    input: impl FnOnce(&mut TransactionShard, &RequestContext<'_>) -> TransactionStep,
) -> Reply {
    let now = moment(coordinators.node().environment());
    coordinators
        .transactions()
        .own_request(partition, now, |shard, request| {
            input(
                shard,
                &RequestContext {
                    request,
                    api_version: 0,
                    client_id: "",
                    client_host: "",
                    now,
                },
            )
            .into()
        })
}

/// The receiver of one request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Destination {
    leader_id: i32,
    is_relayed: bool,
}

/// Markers by the broker that has to write them.
#[derive(Default)]
struct Shipments {
    markers: BTreeMap<Destination, Vec<WritableTxnMarker<'static>>>,
    sent: BTreeMap<(i64, i16), InFlightMarkers>,
}

impl Shipments {
    /// Groups the markers by leader. A deleted partition counts as written. One without a leader is
    /// left out, so the shard hands it out again.
    fn sort(image: &MetadataImage, markers: Vec<TransactionMarkers>) -> Self {
        let mut shipments = Self::default();
        for markers in markers {
            let mut written = Vec::new();
            let mut by_leader: BTreeMap<Destination, BTreeMap<Box<str>, Vec<i32>>> =
                BTreeMap::new();
            for (topic, index) in &markers.partitions {
                let known = image
                    .topics
                    .by_name(topic)
                    .and_then(|topic| topic.partition(*index));
                match known {
                    None => written.push((topic.clone(), *index)),
                    Some(state) if state.leader < 0 => {}
                    Some(state) => {
                        let destination = Destination {
                            leader_id: state.leader,
                            is_relayed: stored_settings::is_relayed(image, topic),
                        };
                        let topics = by_leader.entry(destination).or_default();
                        topics.entry(topic.clone()).or_default().push(*index);
                    }
                }
            }

            let awaited = by_leader.len();
            for (leader, topics) in by_leader {
                shipments
                    .markers
                    .entry(leader)
                    .or_default()
                    .push(marker(&markers, topics));
            }

            let TransactionMarkers {
                transactional_id,
                producer_id,
                producer_epoch,
                coordinator_epoch,
                ..
            } = markers;
            let outcome = WrittenMarkers {
                transactional_id,
                producer_id,
                producer_epoch,
                coordinator_epoch,
                written,
            };
            shipments.sent.insert(
                (producer_id, producer_epoch),
                InFlightMarkers { outcome, awaited },
            );
        }
        shipments
    }
}

fn marker(
    markers: &TransactionMarkers,
    topics: BTreeMap<Box<str>, Vec<i32>>,
) -> WritableTxnMarker<'static> {
    let topics = topics
        .into_iter()
        .map(|(name, partition_indexes)| WritableTxnMarkerTopic {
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

/// Returns the partitions that have the marker now, or will never need it.
fn written_partitions(result: &WritableTxnMarkerResult<'_>) -> Vec<(Box<str>, i32)> {
    let partitions = result.topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|partition| (&topic.name, partition))
    });

    let mut written = Vec::new();
    for (topic, partition) in partitions {
        let index = partition.partition_index;
        match partition.error_code {
            ErrorCode::NONE => {}
            ErrorCode::INVALID_PRODUCER_EPOCH => {
                let producer_id = result.producer_id;
                tracing::warn!(
                    "{topic}-{index} rejected the transaction marker of producer {producer_id}, because it has seen \
                     a newer producer epoch; treating the transaction as complete on that partition"
                );
            }
            _ => continue,
        }
        written.push((topic.as_ref().into(), index));
    }
    written
}

/// Has a broker write markers; no results if it cannot be reached.
async fn write_at(
    coordinators: &Arc<Coordinators>,
    destination: Destination,
    markers: &[Marker],
) -> Vec<WritableTxnMarkerResult<'static>> {
    let Destination {
        leader_id,
        is_relayed,
    } = destination;
    if leader_id == coordinators.node().node_id() {
        return write_here(coordinators, markers, Stragglers::Await).await;
    }

    let pace = if is_relayed {
        Pace::Relayed
    } else {
        Pace::Normal
    };
    let writes = markers.iter().map(|marker| async move {
        let first = write_remotely(coordinators, leader_id, pace, marker.clone()).await;
        let second = match first.as_ref().and_then(|result| timed_out(marker, result)) {
            Some(rest) => write_remotely(coordinators, leader_id, Pace::Straggling, rest).await,
            None => None,
        };
        first.into_iter().chain(second)
    });
    join_all(writes).await.into_iter().flatten().collect()
}

async fn write_remotely(
    coordinators: &Coordinators,
    leader_id: i32,
    pace: Pace,
    marker: Marker,
) -> Option<WritableTxnMarkerResult<'static>> {
    let (host, port) = coordinators.node().peer_address(leader_id)?;
    let address = PeerAddress { host, port };
    let batcher = match pace {
        Pace::Normal => &coordinators.outbound.markers,
        Pace::Relayed => &coordinators.outbound.relayed_markers,
        Pace::Straggling => &coordinators.outbound.straggling_markers,
    };
    let written = batcher.call(address, (), marker).await;
    if let Err(error) = &written {
        tracing::info!("resending transaction markers to broker {leader_id}: {error}");
    }
    written.ok()
}

/// Returns the marker for only the partitions that have timed out; `None` if there are none.
fn timed_out(marker: &Marker, result: &WritableTxnMarkerResult<'static>) -> Option<Marker> {
    let topics = result.topics.iter().filter_map(|topic| {
        let partition_indexes: Vec<_> = topic
            .partitions
            .iter()
            .filter(|partition| partition.error_code == ErrorCode::REQUEST_TIMED_OUT)
            .map(|partition| partition.partition_index)
            .collect();
        (!partition_indexes.is_empty()).then(|| WritableTxnMarkerTopic {
            name: topic.name.clone(),
            partition_indexes,
        })
    });
    let topics: Vec<_> = topics.collect();
    (!topics.is_empty()).then_some(Marker { topics, ..*marker })
}

/// One transaction's part of a request to a leader.
pub(crate) type Marker = WritableTxnMarker<'static>;

/// How soon a marker is expected to commit. A response waits for the slowest marker of its request.
#[derive(Clone, Copy)]
enum Pace {
    Normal,
    Relayed,
    /// It has timed out before.
    Straggling,
}

impl Entry for Marker {
    type Class = ();
    type Key = i64;
    type Outcome = WritableTxnMarkerResult<'static>;

    fn key(&self) -> i64 {
        self.producer_id
    }

    fn size_bytes(&self) -> usize {
        let topics = self.topics.iter();
        let sizes =
            topics.map(|topic| topic.name.len() + size_of_val(&topic.partition_indexes[..]));
        size_of::<Self>() + sizes.sum::<usize>()
    }

    async fn send(
        markers: Vec<Self>,
        recipient: Recipient<'_>,
    ) -> Result<Outcomes<Self>, PeerError> {
        let response = recipient.call(&WriteTxnMarkersRequest { markers }).await?;
        let results = response.markers.into_iter();
        Ok(results.map(|result| (result.producer_id, result)).collect())
    }
}
