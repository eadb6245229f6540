//! A transaction on three nodes, as `read_committed` consumers see it on the leader and on followers.

use klamm_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use klamm_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use klamm_protocol::messages::{
    EndTxnRequest, FetchRequest, FindCoordinatorRequest, InitProducerIdRequest, ProduceRequest,
};
use klamm_protocol::{ErrorCode, Request};
use klamm_records::{BatchBuilder, NewRecord};

use crate::cluster::nodes::{Cluster, eventually};
use crate::cluster::replicated::{ALL, Replicated};

/// Asks the running nodes until one accepts the request. Returns that node and its answer.
fn accepted<R: Request>(
    cluster: &Cluster,
    request: &R,
    version: i16,
    error: impl Fn(&R::Response<'static>) -> ErrorCode,
) -> (i32, R::Response<'static>) {
    let mut found = None;
    eventually(R::KEY.name(), || {
        let mut answers = (1..=3)
            .filter(|id| cluster.is_up(*id))
            .map(|id| (id, cluster.ask(id, request, version)));
        found = answers.find(|(_, answer)| !error(answer).is_error());
        found.is_some()
    });
    found.unwrap()
}

fn produce(cluster: &Cluster, producer_id: i64, producer_epoch: i16) {
    let mut batch = BatchBuilder::new(0)
        .producer(producer_id, producer_epoch, 0)
        .transactional(true);
    batch.append(&NewRecord {
        timestamp: 1000,
        ..NewRecord::default()
    });
    let partition_data = vec![PartitionProduceData {
        index: 0,
        records: Some(batch.build().into()),
    }];
    let topic_data = vec![TopicProduceData {
        name: "t".into(),
        partition_data,
        ..Default::default()
    }];
    let request = ProduceRequest {
        transactional_id: Some("id".into()),
        acks: ALL,
        timeout_ms: 5000,
        topic_data,
    };
    accepted(cluster, &request, 12, |answer| {
        answer.responses[0].partition_responses[0].error_code
    });
}

/// Returns the high watermark, whether records come, and the producers of aborted transactions.
fn read_committed(cluster: &Cluster, from: i32) -> (i64, bool, Vec<i64>) {
    let partitions = vec![FetchPartition {
        partition_max_bytes: 1 << 20,
        ..Default::default()
    }];
    let topics = vec![FetchTopic {
        topic: "t".into(),
        partitions,
        ..Default::default()
    }];
    let response = cluster.ask(
        from,
        &FetchRequest {
            isolation_level: 1,
            topics,
            ..Default::default()
        },
        12,
    );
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
        "log.retention.ms=-1",
    ];
    let mut cluster = Replicated::with(&settings, "2").cluster;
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
    eventually("the record is replicated and hidden", || {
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
    eventually("the record comes as aborted", || {
        (1..=3).all(
            |id| matches!(read_committed(&cluster, id), (2.., true, aborted) if aborted == [producer_id]),
        )
    });
}
