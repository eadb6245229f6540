//! In a large cluster, a slow decision causes no election and no fencing. A stuck one ends the leadership.

use std::ops::Range;
use std::sync::{Arc, Condvar, Mutex};

use klamm_broker::environment::{Random, SystemRandom};
use klamm_harness::in_process::{CONTROLLER, Client, Cluster, PLAINTEXT, Role, requests};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::{CreateTopicsRequest, MetadataRequest};

use super::leader::{ask_leader, describe, elected, in_step};

const BROKER: i32 = 4;

/// Holds the first decision that draws a random id on a helper thread once it is armed.
#[derive(Default)]
struct Gate {
    state: Mutex<GateState>,
    changed: Condvar,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum GateState {
    #[default]
    Open,
    Armed,
    Holding,
}

impl Gate {
    fn set(&self, state: GateState) {
        *self.state.lock().unwrap() = state;
        self.changed.notify_all();
    }
}

impl Random for Gate {
    fn next_u128(&self) -> u128 {
        let mut state = self.state.lock().unwrap();
        if *state == GateState::Armed && std::thread::current().name() == Some("klamm-metadata") {
            *state = GateState::Holding;
            let is_holding = |state: &mut GateState| *state == GateState::Holding;
            drop(self.changed.wait_while(state, is_holding).unwrap());
        }
        SystemRandom.next_u128()
    }
}

/// Three controllers and a broker, whose active controller is in the middle of creating a topic.
struct HeldCluster {
    cluster: Cluster,
    gate: Arc<Gate>,
    creator: Client,
    leader_id: i32,
    epoch: i32,
}

impl HeldCluster {
    fn new(session_timeout_ms: u32) -> Self {
        let roles = [
            Role::Controller,
            Role::Controller,
            Role::Controller,
            Role::Broker,
        ];
        let settings = [
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
            "broker.heartbeat.interval.ms=500",
            &format!("broker.session.timeout.ms={session_timeout_ms}"),
        ];
        let mut cluster = Cluster::new(&roles, &settings);
        let gate = Arc::new(Gate::default());
        for id in 1..BROKER {
            cluster.node_mut(id).random = gate.clone();
        }
        cluster.start_all(&[1, 2, 3, BROKER]);
        create_many_acls(&cluster);
        let quorum = in_step(&cluster);

        gate.set(GateState::Armed);
        let address = cluster.address(quorum.leader_id, CONTROLLER).unwrap();
        let mut creator = Client::connect(address).unwrap();
        creator.send(&creation(), 7);
        cluster.until("a helper thread has begun the decision", || {
            *gate.state.lock().unwrap() == GateState::Holding
        });
        Self {
            cluster,
            gate,
            creator,
            leader_id: quorum.leader_id,
            epoch: quorum.leader_epoch,
        }
    }

    /// Returns the time of the last fetch of the voter that has been silent longest.
    fn oldest_fetch_ms(&self) -> Option<i64> {
        let voters = describe(&self.cluster)?.current_voters;
        voters.iter().map(|voter| voter.last_fetch_timestamp).min()
    }
}

impl Drop for HeldCluster {
    fn drop(&mut self) {
        self.gate.set(GateState::Open);
    }
}

fn creation() -> CreateTopicsRequest<'static> {
    CreateTopicsRequest {
        timeout_ms: i32::MAX,
        ..requests::creation(requests::topic("slow", 1, 1, &[]))
    }
}

/// Makes the image large, and then adds one batch that is large too.
///
/// While the image is small, the quorum's thread decides by itself. In a debug build on a busy machine, a large batch
/// would occupy it for longer than the election timeout.
fn create_many_acls(cluster: &Cluster) {
    for first in (0..4200).step_by(200) {
        create_acls(cluster, first..first + 200);
    }
    create_acls(cluster, 4200..9200);
}

fn create_acls(cluster: &Cluster, numbers: Range<u32>) {
    const TOPIC: i8 = 2;
    const LITERAL: i8 = 3;
    const READ: i8 = 3;
    const ALLOW: i8 = 3;
    let creations = numbers.map(|number| AclCreation {
        resource_type: TOPIC,
        resource_name: format!("topic-{number}").into(),
        resource_pattern_type: LITERAL,
        principal: "User:reader".into(),
        host: "*".into(),
        operation: READ,
        permission_type: ALLOW,
    });
    let request = CreateAclsRequest {
        creations: creations.collect(),
    };

    // A busy machine can still cause an election. Creating an ACL again changes nothing.
    let failed = cluster.until("a controller decides", || {
        let mut results = ask_leader(cluster, &request, 3).results.into_iter();
        let failed = results.find(|result| result.error_code != ErrorCode::NONE);
        let error_code = failed.as_ref().map(|result| result.error_code);
        (error_code != Some(ErrorCode::NOT_CONTROLLER)).then_some(failed)
    });
    assert_eq!(failed, None);
}

#[test]
fn a_decision_that_outlasts_all_timeouts_causes_no_election_and_no_fencing() {
    const SESSION_MS: u32 = 9000;
    let mut held = HeldCluster::new(SESSION_MS);
    let began_ms = held
        .cluster
        .until("the voters fetch", || held.oldest_fetch_ms());
    held.cluster
        .until("the voters fetch for a whole session", || {
            held.oldest_fetch_ms() > Some(began_ms + i64::from(SESSION_MS) + 1000)
        });
    let end_offset = describe(&held.cluster).unwrap().high_watermark;

    held.gate.set(GateState::Open);
    let created = held.creator.receive::<CreateTopicsRequest<'_>>(7);
    assert_eq!(created.topics[0].error_code, ErrorCode::NONE);

    // A fenced broker's only replica would have no leader, and a later unfencing would raise its epoch.
    held.cluster.until("later ticks have run", || {
        in_step(&held.cluster).high_watermark > end_offset + 3
    });
    let partition = held.cluster.until("the broker serves the topic", || {
        let address = held.cluster.address(BROKER, PLAINTEXT)?;
        let request = MetadataRequest {
            topics: None,
            ..Default::default()
        };
        let mut response = Client::connect(address).ok()?.try_ask(&request, 12).ok()?;
        response.topics.pop()?.partitions.pop()
    });
    assert_eq!((partition.leader_id, partition.leader_epoch), (BROKER, 0));
    let quorum = in_step(&held.cluster);
    assert_eq!(
        (quorum.leader_id, quorum.leader_epoch),
        (held.leader_id, held.epoch)
    );
}

#[test]
fn a_controller_whose_decision_never_ends_is_replaced() {
    let held = HeldCluster::new(3000);
    held.cluster.until("the epoch has ended", || {
        describe(&held.cluster).is_some_and(|quorum| quorum.leader_epoch > held.epoch)
    });

    // The stuck decision is discarded, so its topic can be created now.
    held.cluster.until("the next controller decides", || {
        let leader_id = elected(&held.cluster);
        let created = held.cluster.ask_controller(leader_id, &creation(), 7);
        created.topics[0].error_code == ErrorCode::NONE
    });
}
