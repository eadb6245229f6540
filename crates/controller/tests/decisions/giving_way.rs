//! Unreachable brokers leave ISRs, but never as the last in-sync replica.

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
