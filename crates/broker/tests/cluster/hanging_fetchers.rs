//! A follower's connection that went silent, as in an outage of the leader, does not hold up a new partition. Its
//! timeout would cost the follower its place in the ISR.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, Sender, channel};

use klamm_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use klamm_protocol::messages::{CreateTopicsRequest, DeleteTopicsRequest};
use klamm_protocol::{ApiKey, ErrorCode, Reader, header};

use crate::cluster::nodes::{Cluster, PATIENCE, Role, eventually};

/// Broker 2 follows broker 1, and one of its requests does not arrive.
struct Pair {
    cluster: Cluster,
    /// The requests of that kind so far.
    requests: Arc<AtomicUsize>,
    /// The request goes on when the sender is dropped.
    held: Receiver<Sender<()>>,
}

impl Pair {
    fn holding(api: ApiKey, number: usize) -> Self {
        let set = [
            "replica.socket.timeout.ms=3600000",
            "replica.fetch.wait.max.ms=50",
        ];
        let cluster = Cluster::started_with(&[Role::Both, Role::Broker], &set);
        eventually("all brokers are alive", || cluster.alive(1) == [1, 2]);
        let ((hold, held), requests) = (channel(), Arc::new(AtomicUsize::new(0)));
        let counted = requests.clone();
        cluster.intercept_broker(1, move |request| {
            let Ok((key, header)) = header::decode_request(&mut Reader::new(request)) else {
                return;
            };
            let is_meant = key == api && header.client_id.as_deref() == Some("broker-2-fetcher");
            let (release, released) = channel();
            if is_meant && counted.fetch_add(1, SeqCst) == number && hold.send(release).is_ok() {
                let _ = released.recv();
            }
        });
        Self {
            cluster,
            requests,
            held,
        }
    }

    fn create(&self, name: &'static str, partitions: i32) {
        let on_both = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![1, 2],
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: (0..partitions).map(on_both).collect(),
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic],
            timeout_ms: 10_000,
            ..Default::default()
        };
        assert_eq!(
            self.cluster.ask(1, &request, 7).topics[0].error_code,
            ErrorCode::NONE
        );
    }
}

#[test]
fn a_hanging_dial_is_given_up() {
    let pair = Pair::holding(ApiKey::ApiVersions, 0);
    pair.create("first", 1);
    let _hanging = pair.held.recv_timeout(PATIENCE).unwrap();
    pair.create("second", 1);
    eventually("the follower dials again", || {
        pair.requests.load(SeqCst) > 1
    });
}

#[test]
fn a_hanging_fetch_of_a_large_session_is_given_up_once_its_partitions_are_gone() {
    let pair = Pair::holding(ApiKey::Fetch, 10);
    pair.create("first", 64);
    let _hanging = pair.held.recv_timeout(PATIENCE).unwrap();
    let topic_names = vec!["first".into()];
    let request = DeleteTopicsRequest {
        topic_names,
        timeout_ms: 10_000,
        ..Default::default()
    };
    assert_eq!(
        pair.cluster.ask(1, &request, 5).responses[0].error_code,
        ErrorCode::NONE
    );
    let is_first = |name: Option<&str>| name == Some("first");
    eventually("the follower knows of the deletion", || {
        !pair
            .cluster
            .metadata(2)
            .topics
            .iter()
            .any(|topic| is_first(topic.name.as_deref()))
    });
    pair.create("second", 1);
    eventually("the follower fetches again", || {
        pair.requests.load(SeqCst) > 11
    });
}
