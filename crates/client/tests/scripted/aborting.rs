//! Transactions that an administrator aborts on their partitions.

use klamm_client::{Admin, AdminConfig, OpenTransaction, Refusal, TopicPartition};
use klamm_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use klamm_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use klamm_protocol::{ApiKey, ErrorCode};

use crate::scripted::fake_broker::{FakeCluster, IncomingRequest, Reply, TOPIC};

const FENCED_PRODUCER: i64 = 2;

#[tokio::test]
async fn each_transaction_of_a_partition_gets_one_marker_and_a_refusal_is_reported() {
    let cluster = FakeCluster::start(1, 1, |request| match request.key {
        ApiKey::WriteTxnMarkers => Some(answer(producer_of(request))),
        _ => None,
    })
    .await;
    let servers = cluster.bootstrap();
    let config = AdminConfig::from_properties([("bootstrap.servers", servers.as_str())]);
    let admin = Admin::new(config.expect("valid"));

    let partition = TopicPartition::new(TOPIC, 0);
    let open = [1, FENCED_PRODUCER, 3, 1].map(|producer_id| OpenTransaction {
        partition: partition.clone(),
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 0,
    });
    let outcomes = admin.abort_transactions(&open).await.expect("answered");

    let requests = cluster.received(ApiKey::WriteTxnMarkers);
    let producers: Vec<i64> = requests.iter().map(producer_of).collect();
    assert_eq!(producers, [1, FENCED_PRODUCER, 3]);
    let refusal = Refusal {
        code: ErrorCode::INVALID_PRODUCER_EPOCH,
        message: None,
    };
    assert_eq!(outcomes, [(partition, Err(refusal))]);
}

fn producer_of(request: &IncomingRequest) -> i64 {
    let request: WriteTxnMarkersRequest<'_> = request.decode();
    request.markers[0].producer_id
}

fn answer(producer_id: i64) -> Reply {
    let error_code = match producer_id {
        FENCED_PRODUCER => ErrorCode::INVALID_PRODUCER_EPOCH,
        _ => ErrorCode::NONE,
    };
    let topic = WritableTxnMarkerTopicResult {
        name: TOPIC.into(),
        partitions: vec![WritableTxnMarkerPartitionResult {
            partition_index: 0,
            error_code,
        }],
    };
    Reply::answer(WriteTxnMarkersResponse {
        markers: vec![WritableTxnMarkerResult {
            producer_id,
            topics: vec![topic],
        }],
    })
}
