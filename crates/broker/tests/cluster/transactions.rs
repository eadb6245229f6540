//! A transaction on three nodes, as `read_committed` consumers see it on the leader and on followers.

use klamm_harness::in_process::{Cluster, requests};
use klamm_harness::waiting::until;
use klamm_protocol::messages::{
    EndTxnRequest, FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest,
};
use klamm_protocol::{ErrorCode, Request};
use klamm_records::{BatchBuilder, NewRecord};

use crate::cluster::replicated::ReplicatedTopic;
use crate::storage::nearly_full::filled;

/// Asks the running nodes until one accepts the request. Returns that node and its answer.
pub(crate) fn accepted<R: Request>(
    cluster: &Cluster,
    request: &R,
    version: i16,
    error: impl Fn(&R::Response<'static>) -> ErrorCode,
) -> (i32, R::Response<'static>) {
    until(R::KEY.name(), || {
        let running = cluster.running().into_iter();
        running
            .map(|id| (id, cluster.ask(id, request, version)))
            .find(|(_, answer)| !error(answer).is_error())
    })
}

fn produce(cluster: &Cluster, producer_id: i64, producer_epoch: i16) {
    let mut batch = BatchBuilder::new(0)
        .producer(producer_id, producer_epoch, 0)
        .transactional(true);
    batch.append(&NewRecord {
        timestamp: 1000,
        ..NewRecord::default()
    });
    let batch = batch.build();
    let request = ProduceRequest {
        transactional_id: Some("id".into()),
        timeout_ms: 5000,
        ..requests::produce("t", 0, &batch)
    };
    accepted(cluster, &request, 12, |answer| {
        answer.responses[0].partition_responses[0].error_code
    });
}

/// Returns the high watermark, whether records come, and the producers of aborted transactions.
fn read_committed(cluster: &Cluster, from: i32) -> (i64, bool, Vec<i64>) {
    let request = FetchRequest {
        isolation_level: 1,
        ..requests::fetch("t", 0)
    };
    let response = cluster.ask(from, &request, 12);
    let answer = &response.responses[0].partitions[0];
    let records = answer
        .records
        .as_ref()
        .and_then(|records| records.as_bytes())
        .unwrap_or_default();
    let aborted = answer
        .aborted_transactions
        .iter()
        .flatten()
        .map(|aborted| aborted.producer_id);
    (
        answer.high_watermark,
        !records.is_empty(),
        aborted.collect(),
    )
}

#[test]
fn every_replica_hides_a_transaction_until_the_next_coordinator_aborts_it() {
    let settings = [
        "transaction.state.log.num.partitions=1",
        "transaction.state.log.replication.factor=3",
    ];
    let mut cluster = ReplicatedTopic::with(&settings, "2").cluster;
    let find = FindCoordinatorRequest {
        key: "id".into(),
        key_type: 1,
        ..Default::default()
    };
    accepted(&cluster, &find, 3, |answer| answer.error_code);
    let init = InitProducerIdRequest {
        transactional_id: Some("id".into()),
        transaction_timeout_ms: 600_000,
        ..Default::default()
    };
    let (coordinator, given) = accepted(&cluster, &init, 5, |answer| answer.error_code);
    let (producer_id, producer_epoch) = (given.producer_id, given.producer_epoch);
    produce(&cluster, producer_id, producer_epoch);
    until("the record is replicated and hidden", || {
        (1..=3).all(|id| read_committed(&cluster, id) == (1, false, Vec::new()))
    });

    cluster.kill(coordinator);
    let abort = EndTxnRequest {
        transactional_id: "id".into(),
        producer_id,
        producer_epoch,
        committed: false,
    };
    accepted(&cluster, &abort, 5, |answer| answer.error_code);
    cluster.start_all(&[coordinator]);
    until("the record comes as aborted", || {
        (1..=3).all(
            |id| matches!(read_committed(&cluster, id), (2.., true, aborted) if aborted == [producer_id]),
        )
    });
}

#[test]
fn an_open_transaction_ends_on_a_nearly_full_disk() {
    let (cluster, producer) = filled(|cluster| {
        assert_eq!(cluster.create_topic(1, "t", 1), ErrorCode::NONE);
        let find = FindCoordinatorRequest {
            key: "id".into(),
            key_type: 1,
            ..Default::default()
        };
        accepted(cluster, &find, 3, |answer| answer.error_code);
        let init = InitProducerIdRequest {
            transactional_id: Some("id".into()),
            transaction_timeout_ms: 600_000,
            ..Default::default()
        };
        let (_, producer) = accepted(cluster, &init, 5, |answer| answer.error_code);
        produce(cluster, producer.producer_id, producer.producer_epoch);
        producer
    });

    let end = EndTxnRequest {
        transactional_id: "id".into(),
        producer_id: producer.producer_id,
        producer_epoch: producer.producer_epoch,
        committed: true,
    };
    accepted(&cluster, &end, 5, |answer| answer.error_code);
    cluster.until("the record is committed", || {
        read_committed(&cluster, 1) == (2, true, Vec::new())
    });
}
