//! What is asked of whichever controller leads.

use klamm_harness::in_process::{CONTROLLER, Client, Cluster, Resource, requests};
use klamm_protocol::messages::describe_quorum_response::PartitionData as Described;
use klamm_protocol::{ErrorCode, Request};

/// Waits for a leader that has committed a record of its epoch, and returns its id.
pub(crate) fn elected(cluster: &Cluster) -> i32 {
    cluster.until("a leader is elected", || {
        cluster.running().into_iter().find(|&id| {
            described_by(cluster, id)
                .is_some_and(|quorum| quorum.leader_id == id && quorum.high_watermark >= 0)
        })
    })
}

/// Returns the quorum as the first running node describes it that can.
pub(crate) fn describe(cluster: &Cluster) -> Option<Described<'static>> {
    let running = cluster.running();
    running.iter().find_map(|&id| described_by(cluster, id))
}

fn described_by(cluster: &Cluster, id: i32) -> Option<Described<'static>> {
    let mut client = Client::connect(cluster.address(id, CONTROLLER)?).ok()?;
    let mut response = client.try_ask(&requests::describe_quorum(), 2).ok()?;
    response.error_code.check().ok()?;
    response.topics.pop()?.partitions.pop()
}

pub(crate) fn ask_leader<R: Request>(
    cluster: &Cluster,
    request: &R,
    version: i16,
) -> R::Response<'static> {
    cluster.ask_controller(elected(cluster), request, version)
}

/// Asks a controller to change a setting of all brokers.
pub(crate) fn alter_retention(cluster: &Cluster, id: i32, retention_ms: u32) -> ErrorCode {
    let value = retention_ms.to_string();
    let request = requests::change(Resource::AllBrokers, "log.retention.ms", Some(&value));
    cluster.ask_controller(id, &request, 1).responses[0].error_code
}

/// Has the leader decide something. Its record is in the metadata log when this returns.
#[track_caller]
pub(crate) fn decide(cluster: &Cluster, retention_ms: u32) {
    let error_code = alter_retention(cluster, elected(cluster), retention_ms);
    assert_eq!(error_code, ErrorCode::NONE);
}

/// Waits until every running node, voter or observer, has what the leader has committed.
#[track_caller]
pub(crate) fn in_step(cluster: &Cluster) -> Described<'static> {
    cluster.until("all nodes have caught up", || {
        let quorum = describe(cluster)?;
        let end = quorum.high_watermark;
        let has_caught_up = |id: i32| {
            let mut replicas = quorum.current_voters.iter().chain(&quorum.observers);
            replicas.any(|replica| replica.replica_id == id && replica.log_end_offset >= end)
        };
        (end > 0 && cluster.running().into_iter().all(has_caught_up)).then_some(quorum)
    })
}
