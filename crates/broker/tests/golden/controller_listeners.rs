//! A controller with two listeners, as during a change of the security protocol.

use serde_json::json;

use crate::golden::connection::Connection;
use crate::golden::layout::Layouts;
use crate::golden::node::{self, QUORUM};
use crate::golden::{Flow, logins, player};

/// A node that is given the leader's port of another listener would speak the wrong protocol to it.
#[test]
fn the_quorum_names_its_leader_on_the_listener_that_was_asked() {
    let layouts = Layouts::load();
    let node = node::start("tokens", &layouts);
    let text = "user node pw SCRAM-SHA-256\nacl ALLOW User:node * CLUSTER_ACTION CLUSTER LITERAL kafka-cluster";
    player::play(
        &node,
        &layouts,
        &Flow {
            name: "quorum".to_owned(),
            text: text.to_owned(),
        },
    );
    let address = node.address(QUORUM);
    let mut peer = Connection::open(address, "peer", &layouts);
    logins::log_in(&mut peer, "node", "pw", "SCRAM-SHA-256");
    let log = json!({"TopicId": "AAAAAAAAAAAAAAAAAAAAAQ", "Partitions": [{"CurrentLeaderEpoch": 0, "LastFetchedEpoch": 0}]});
    let answer = peer.call("Fetch", 17, &json!({"Topics": [log]}));
    assert_eq!(
        answer["NodeEndpoints"][0]["Port"],
        address.port(),
        "{answer}"
    );
}
