//! A deleted topic comes back with its id.

use klamm_protocol::extensions::UndeleteTopicRequest;
use klamm_protocol::extensions::undelete_topic_request::{Holder, UndeletedPartition};
use klamm_protocol::{ErrorCode, Uuid};

use crate::cluster::Cluster;

const TOPIC_ID: Uuid = Uuid([7; 16]);

/// Brokers 2 and 3 have all records, and only 1 and 2 have promised to keep theirs.
fn request(cluster: &Cluster) -> UndeleteTopicRequest<'static> {
    let holder = |broker_id| Holder {
        broker_id,
        broker_epoch: cluster.epoch(broker_id).unwrap(),
    };
    UndeleteTopicRequest {
        name: "t".into(),
        topic_id: TOPIC_ID,
        configs: Vec::new(),
        partitions: vec![UndeletedPartition {
            replicas: vec![1, 2, 3],
            isr: vec![3, 2],
            leader_epoch: 4,
            partition_epoch: 9,
            ..UndeletedPartition::default()
        }],
        holders: vec![holder(1), holder(2)],
    }
}

/// Returns the answer, and the number of records.
fn undelete(cluster: &mut Cluster, request: &UndeleteTopicRequest<'_>) -> (ErrorCode, usize) {
    let (response, records) =
        cluster.decide_with_records(|controller, _| controller.undelete_topic(request));
    (response.error_code, records.len())
}

#[test]
fn the_holders_with_all_records_are_in_sync_in_a_later_epoch() {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    let request = request(&cluster);
    assert_eq!(undelete(&mut cluster, &request), (ErrorCode::NONE, 2));
    assert_eq!(cluster.topic("t").id, TOPIC_ID);

    let partition = cluster.partition("t", 0);
    assert_eq!((partition.leader, &*partition.isr), (2, &[2][..]));
    assert_eq!((partition.leader_epoch, partition.partition_epoch), (5, 10));

    let repeated = undelete(&mut cluster, &request);
    assert_eq!(repeated, (ErrorCode::NONE, 0));
}

#[test]
fn a_request_that_does_not_fit_changes_nothing() {
    type Change = fn(&mut UndeleteTopicRequest<'static>);
    let cases: [(Change, ErrorCode); 7] = [
        (
            |request| request.name = "taken".into(),
            ErrorCode::TOPIC_ALREADY_EXISTS,
        ),
        (
            |request| request.holders[1].broker_epoch -= 1,
            ErrorCode::STALE_BROKER_EPOCH,
        ),
        (
            |request| request.holders.truncate(1),
            ErrorCode::BROKER_NOT_AVAILABLE,
        ),
        (
            |request| request.partitions.clear(),
            ErrorCode::INVALID_REQUEST,
        ),
        (
            |request| request.partitions[0].isr.push(4),
            ErrorCode::INVALID_REQUEST,
        ),
        (
            |request| request.partitions[0].replicas.push(1),
            ErrorCode::INVALID_REQUEST,
        ),
        (
            |request| request.partitions[0].leader_epoch = i32::MAX,
            ErrorCode::INVALID_REQUEST,
        ),
    ];

    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_assigned("taken", &[&[1]]);
    for (change, expected) in cases {
        let mut request = request(&cluster);
        change(&mut request);
        assert_eq!(undelete(&mut cluster, &request), (expected, 0));
    }
}
