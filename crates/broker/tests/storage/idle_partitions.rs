//! A fetch session skips its idle partitions, and still tells of everything that happens to them.

use klamm_harness::in_process::Node;
use klamm_log::disk::simulated::SimulatedDisk;
use klamm_protocol::messages::CreateAclsRequest;
use klamm_protocol::messages::create_acls_request::AclCreation;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::{ErrorCode, Records};

const TOPICS: [&str; 3] = ["a", "b", "c"];

/// A topic of an answer, its error, and whether it has records.
type TopicSummary = (String, ErrorCode, bool);

struct Session {
    id: i32,
    epoch: i32,
}

impl Session {
    /// Begins a session on empty topics.
    fn begin(node: &Node) -> Self {
        TOPICS
            .iter()
            .for_each(|topic| node.create_topic(topic, &[]));
        let request = Self { id: 0, epoch: 0 }.request(&TOPICS.map(|topic| (topic, 0)), 0);
        Self {
            id: node.ask(&request, 12).session_id,
            epoch: 1,
        }
    }

    fn request(
        &mut self,
        offsets: &[(&'static str, i64)],
        max_wait_ms: i32,
    ) -> FetchRequest<'static> {
        let topic = |&(name, fetch_offset): &(&'static str, i64)| FetchTopic {
            topic: name.into(),
            partitions: vec![FetchPartition {
                fetch_offset,
                partition_max_bytes: 1000,
                ..Default::default()
            }],
            ..FetchTopic::default()
        };
        self.epoch += 1;
        FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            session_id: self.id,
            session_epoch: self.epoch - 1,
            topics: offsets.iter().map(topic).collect(),
            ..FetchRequest::default()
        }
    }

    /// Fetches without a limit on the wait, while `change` happens.
    fn fetch(
        &mut self,
        node: &Node,
        offsets: &[(&'static str, i64)],
        change: impl FnOnce(),
    ) -> Vec<TopicSummary> {
        let mut client = node.client();
        client.send(&self.request(offsets, i32::MAX), 12);
        change();
        let response = client.receive::<FetchRequest<'_>>(12);
        assert_eq!(
            (response.error_code, response.session_id),
            (ErrorCode::NONE, self.id)
        );
        let told = response.responses.iter().map(|topic| {
            let partition = &topic.partitions[0];
            let bytes = partition
                .records
                .as_ref()
                .and_then(Records::as_bytes)
                .unwrap_or_default();
            (
                topic.topic.to_string(),
                partition.error_code,
                !bytes.is_empty(),
            )
        });
        told.collect()
    }
}

#[test]
fn a_record_or_a_deletion_ends_the_wait() {
    let mut node = Node::on_disk(&SimulatedDisk::seeded(1), &["log.dirs=/a"]).started();
    let mut session = Session::begin(&node);
    let mut read = Vec::new();
    for round in 0..12 {
        let topic = TOPICS[round % 3];
        let produce = || assert_eq!(node.produce(topic, "v"), Ok(round as i64 / 3));
        let told = if round % 2 == 0 {
            session.fetch(&node, &read, produce)
        } else {
            produce();
            session.fetch(&node, &read, || ())
        };
        assert_eq!(
            told,
            [(topic.to_owned(), ErrorCode::NONE, true)],
            "round {round}"
        );
        read = vec![(topic, round as i64 / 3 + 1)];
    }
    let told = session.fetch(&node, &read, || node.delete_topic("a"));
    assert!(
        matches!(&told[..], [(topic, error, false)] if topic == "a" && error.is_error()),
        "{told:?}"
    );
    node.stop();
}

#[test]
fn a_right_that_was_lost_meanwhile_lets_no_record_through() {
    let settings = [
        "log.dirs=/a",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    let mut node = Node::on_disk(&SimulatedDisk::seeded(1), &settings).started();
    let mut session = Session::begin(&node);
    let only_write = AclCreation {
        resource_type: 2,
        resource_name: "b".into(),
        resource_pattern_type: 3,
        principal: "User:*".into(),
        host: "*".into(),
        operation: 4,
        permission_type: 3,
    };
    let told = session.fetch(&node, &[], || {
        let response = node.ask(
            &CreateAclsRequest {
                creations: vec![only_write],
            },
            3,
        );
        assert_eq!(response.results[0].error_code, ErrorCode::NONE);
        node.produce("b", "secret").unwrap();
    });
    assert_eq!(
        told,
        [("b".to_owned(), ErrorCode::TOPIC_AUTHORIZATION_FAILED, false)]
    );
    node.stop();
}
