//! Which fetches get a session, and which requests may change one.

use klamm_harness::in_process::{Node, requests};
use klamm_log::disk::simulated::SimulatedDisk;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_acls_request::AclCreation;
use klamm_protocol::messages::{CreateAclsRequest, FetchRequest, ShareFetchRequest};

const NO_SESSION: i32 = 0;

fn start(settings: &[&str]) -> Node {
    let settings = [&["log.dirs=/a"], settings].concat();
    let node = Node::on_disk(&SimulatedDisk::seeded(1), &settings).started();
    for topic in ["a", "b", "c"] {
        node.create_topic(topic, &[]);
    }
    node
}

/// Returns a consumer's request for a new session with the first partition of each topic.
fn opening(topics: &[&'static str]) -> FetchRequest<'static> {
    let topics = topics
        .iter()
        .flat_map(|topic| requests::fetch(topic, 0).topics);
    FetchRequest {
        session_epoch: 0,
        topics: topics.collect(),
        ..requests::fetch("", 0)
    }
}

/// Checks that a session can have the topics `a` and `b`, and that a consumer of `c` too is served without one.
fn assert_no_session_takes_the_third_topic(node: &Node) {
    let sessionless = node.ask(&opening(&["a", "b", "c"]), 12);
    assert_eq!(
        (sessionless.session_id, sessionless.responses.len()),
        (NO_SESSION, 3)
    );

    let session_id = node.ask(&opening(&["a"]), 12).session_id;
    assert_ne!(session_id, NO_SESSION);
    for (session_epoch, added, expected) in [
        (1, "b", ErrorCode::NONE),
        (2, "c", ErrorCode::FETCH_SESSION_ID_NOT_FOUND),
    ] {
        let request = FetchRequest {
            session_id,
            session_epoch,
            ..opening(&[added])
        };
        assert_eq!(node.ask(&request, 12).error_code, expected, "{added}");
    }
}

#[test]
fn the_partition_limit_applies_to_the_sessions_of_consumers_only() {
    let mut node = start(&["max.partitions.per.fetch.session=2"]);
    assert_no_session_takes_the_third_topic(&node);

    let of_follower = FetchRequest {
        replica_id: 2,
        ..opening(&["a", "b", "c"])
    };
    assert_ne!(node.ask(&of_follower, 12).session_id, NO_SESSION);
    node.stop();
}

#[test]
fn a_session_takes_no_topic_that_its_client_may_not_read() {
    let mut node = start(&[
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ]);
    let only_write = AclCreation {
        resource_type: 2,
        resource_name: "c".into(),
        resource_pattern_type: 3,
        principal: "User:*".into(),
        host: "*".into(),
        operation: 4,
        permission_type: 3,
    };
    let request = CreateAclsRequest {
        creations: vec![only_write],
    };
    assert_eq!(node.ask(&request, 3).results[0].error_code, ErrorCode::NONE);

    assert_no_session_takes_the_third_topic(&node);
    node.stop();
}

#[test]
fn an_invalid_share_fetch_leaves_the_epoch_of_its_session_unchanged() {
    let mut node = start(&[]);
    let mut member = node.client();
    for (share_session_epoch, max_records, share_acquire_mode, expected) in [
        (0, 1, 0, ErrorCode::NONE),
        (1, -1, 0, ErrorCode::INVALID_REQUEST),
        (1, 1, 2, ErrorCode::INVALID_REQUEST),
        (1, 0, 1, ErrorCode::NONE),
    ] {
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("AAAAAAAAAAAAAAAAAAABAQ".into()),
            share_session_epoch,
            max_records,
            share_acquire_mode,
            ..Default::default()
        };
        assert_eq!(member.ask(&request, 2).error_code, expected, "{request:?}");
    }
    node.stop();
}
