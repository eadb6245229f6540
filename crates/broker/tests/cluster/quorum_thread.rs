//! Busy threads do not hold up the quorum or the heartbeats, but a node whose control thread or worker is stuck is replaced.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use klamm_broker::environment::TaskThread;
use klamm_harness::in_process::{CONTROLLER, Cluster, Role};
use klamm_harness::waiting::until;
use klamm_protocol::{ApiKey, Reader, header};

#[test]
fn heartbeats_need_neither_a_worker_nor_the_control_thread() {
    // With these timeouts no thread counts as stuck, and a heartbeat is sent only after the last one's response.
    let settings = [
        "broker.heartbeat.interval.ms=50",
        "broker.session.timeout.ms=3600000",
        "controller.socket.timeout.ms=3600000",
        "klamm.disk.timeout.ms=3600000",
    ];
    let mut cluster = Cluster::new(&[Role::Controller, Role::Broker], &settings);
    cluster.start_all(&[1]);
    let heartbeats = Arc::new(AtomicUsize::new(0));
    let counted = heartbeats.clone();
    cluster.intercept(1, CONTROLLER, move |request| {
        let decoded = header::decode_request(&mut Reader::new(request));
        if matches!(decoded, Ok((ApiKey::BrokerHeartbeat, _))) {
            counted.fetch_add(1, SeqCst);
        }
    });
    cluster.start_all(&[2]);

    let threads = [
        TaskThread::Worker(0),
        TaskThread::Control,
        TaskThread::Spare,
    ];
    let _blocked = [1, 2].map(|id| threads.map(|thread| cluster.node(id).block(thread)));
    let before = heartbeats.load(SeqCst);
    until("heartbeats are answered", || {
        heartbeats.load(SeqCst) > before + 20
    });
    assert_eq!(cluster.active_controller(1), 1);
}

#[test]
fn a_node_whose_control_thread_is_stuck_is_deposed_and_fenced_until_it_recovers() {
    let settings = [
        "broker.heartbeat.interval.ms=200",
        "broker.session.timeout.ms=3000",
    ];
    let cluster = Cluster::started_with(&[Role::Both; 3], &settings);
    for id in 1..=3 {
        until("all brokers are alive", || cluster.alive(id) == [1, 2, 3]);
    }
    let stuck = until("a controller is active", || {
        Some(cluster.active_controller(1)).filter(|id| *id > 0)
    });
    let other = stuck % 3 + 1;

    let blocked = cluster.node(stuck).block(TaskThread::Control);
    until("another controller is active", || {
        ![-1, stuck].contains(&cluster.active_controller(other))
    });
    until("the broker is fenced", || {
        !cluster.alive(other).contains(&stuck)
    });

    drop(blocked);
    until("the broker is unfenced", || {
        cluster.alive(other).contains(&stuck)
    });
}

#[test]
fn a_broker_whose_worker_hangs_is_fenced_until_it_recovers() {
    let settings = [
        "broker.heartbeat.interval.ms=200",
        "broker.session.timeout.ms=3000",
    ];
    let cluster = Cluster::started_with(&[Role::Both; 3], &settings);
    for id in 1..=3 {
        until("all brokers are alive", || cluster.alive(id) == [1, 2, 3]);
    }

    let blocked = cluster.node(3).block(TaskThread::Worker(0));
    until("the broker is fenced", || !cluster.alive(1).contains(&3));

    drop(blocked);
    until("the broker is unfenced", || cluster.alive(1).contains(&3));
}
