//! A follower's connection that went silent, as in an outage of the leader, does not hold up a new partition. Its
//! timeout would cost the follower its place in the ISR.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::mpsc::{Receiver, Sender, channel};

use klamm_harness::in_process::requests::topic_on;
use klamm_harness::in_process::{Cluster, PLAINTEXT, Role};
use klamm_harness::waiting::{PATIENCE, until};
use klamm_protocol::{ApiKey, ErrorCode, Reader, header};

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
        until("all brokers are alive", || cluster.alive(1) == [1, 2]);
        let ((hold, held), requests) = (channel(), Arc::new(AtomicUsize::new(0)));
        let counted = requests.clone();
        cluster.intercept(1, PLAINTEXT, move |request| {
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
        let topic = topic_on(name, partitions, &[1, 2]);
        assert_eq!(
            self.cluster.client(1).create(topic).error_code,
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
    until("the follower dials again", || {
        pair.requests.load(SeqCst) > 1
    });
}

#[test]
fn a_hanging_fetch_of_a_large_session_is_given_up_once_its_partitions_are_gone() {
    let pair = Pair::holding(ApiKey::Fetch, 10);
    pair.create("first", 64);
    let _hanging = pair.held.recv_timeout(PATIENCE).unwrap();
    assert_eq!(pair.cluster.client(1).delete("first"), ErrorCode::NONE);
    let is_first = |name: Option<&str>| name == Some("first");
    until("the follower knows of the deletion", || {
        !pair
            .cluster
            .metadata(2)
            .topics
            .iter()
            .any(|topic| is_first(topic.name.as_deref()))
    });
    pair.create("second", 1);
    until("the follower fetches again", || {
        pair.requests.load(SeqCst) > 11
    });
}
