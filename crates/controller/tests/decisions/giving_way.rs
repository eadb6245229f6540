//! Sick brokers leave ISRs, but never as the last in-sync replica.

use klamm_controller::LEAVING_EPOCH;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use klamm_protocol::messages::{AlterPartitionRequest, BrokerHeartbeatRequest};

use crate::cluster::Cluster;

fn three() -> Cluster {
    let mut cluster = Cluster::with_brokers(&[1, 2, 3]);
    cluster.create_assigned("t", &[&[1, 2, 3]]);
    cluster
}

fn state(cluster: &Cluster, topic: &str) -> (i32, Vec<i32>) {
    let partition = cluster.partition(topic, 0);
    (partition.leader, partition.isr.to_vec())
}

fn is_fenced(cluster: &Cluster, id: i32) -> bool {
    cluster
        .controller
        .image()
        .cluster
        .broker(id)
        .unwrap()
        .fenced
}

fn leave(cluster: &mut Cluster, broker_id: i32, partition_epoch: i32) -> ErrorCode {
    let data = PartitionData {
        new_isr_with_epochs: vec![BrokerState {
            broker_id,
            broker_epoch: LEAVING_EPOCH,
        }],
        partition_epoch,
        ..Default::default()
    };
    let topics = vec![TopicData {
        topic_id: cluster.topic("t").id,
        partitions: vec![data],
    }];
    let request = AlterPartitionRequest {
        broker_id,
        broker_epoch: cluster.epoch(broker_id).unwrap(),
        topics,
    };
    cluster
        .decide(|controller, _| controller.alter_partition(&request))
        .topics[0]
        .partitions[0]
        .error_code
}

#[test]
fn leaders_and_followers_leave_one_at_a_time_and_the_last_stays() {
    let mut cluster = three();
    assert_eq!(leave(&mut cluster, 1, 0), ErrorCode::NONE);
    assert_eq!(state(&cluster, "t"), (2, vec![2, 3]));
    assert_eq!(leave(&mut cluster, 3, 0), ErrorCode::INVALID_UPDATE_VERSION);
    assert_eq!(
        leave(&mut cluster, 1, 1),
        ErrorCode::OPERATION_NOT_ATTEMPTED
    );
    assert_eq!(leave(&mut cluster, 3, 1), ErrorCode::NONE);
    assert_eq!(
        leave(&mut cluster, 2, 2),
        ErrorCode::OPERATION_NOT_ATTEMPTED
    );
    assert_eq!(state(&cluster, "t"), (2, vec![2]));
}

#[test]
fn a_broker_that_asks_for_it_is_fenced_only_if_no_partition_needs_it() {
    let mut cluster = three();
    cluster.create_assigned("alone", &[&[1]]);
    for (broker_id, is_spared) in [(1, false), (2, true), (3, false)] {
        let broker_epoch = cluster.epoch(broker_id).unwrap();
        let request = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch,
            want_fence: true,
            ..Default::default()
        };
        let response = cluster.decide(|it, _| {
            it.give_way(&request)
                .unwrap_or_else(|| it.heartbeat(&request))
        });
        assert_eq!(
            (response.is_fenced, is_fenced(&cluster, broker_id)),
            (is_spared, is_spared)
        );
    }
    assert_eq!(
        [state(&cluster, "t"), state(&cluster, "alone")],
        [(3, vec![3]), (1, vec![1])]
    );
}

#[test]
fn an_unreachable_broker_keeps_what_only_it_has() {
    let mut cluster = three();
    cluster.create_assigned("alone", &[&[1]]);
    let [one, two] = [1, 2].map(|id| cluster.epoch(id).unwrap());
    cluster.decide(|controller, _| controller.fence_unreachable(2, two - 1));
    assert_eq!(
        state(&cluster, "t"),
        (1, vec![1, 2, 3]),
        "that was an earlier incarnation"
    );
    cluster.decide(|controller, _| controller.fence_unreachable(1, one));
    cluster.decide(|controller, _| controller.fence_unreachable(2, two));
    assert_eq!(
        [is_fenced(&cluster, 1), is_fenced(&cluster, 2)],
        [false, true]
    );
    assert_eq!(
        [state(&cluster, "t"), state(&cluster, "alone")],
        [(3, vec![3]), (1, vec![1])]
    );
}
