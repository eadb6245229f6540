//! The status of the quorum and the controller, readable without a request to the driver.

use std::sync::atomic::{AtomicI16, Ordering};

use klamm_controller::AwaitedLogs;
use klamm_net::peer::PeerAddress;
use klamm_quorum::role::Role;
use klamm_quorum::{Leadership, Quorum};
use klamm_text::endpoint::HostPort;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::activity::Activity;
use super::deletions::Deletions;
use super::explanations::ElectionCounts;
use super::outbound::Outbound;

const LEADER: &str = "leader";

/// The controller that decides, as far as this node knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ActiveController {
    /// Its node id.
    pub(crate) node_id: i32,
    /// The epoch it leads the quorum in.
    pub(crate) epoch: i32,
    /// Whether it is this node's.
    pub(crate) is_here: bool,
    /// The host on which it listens.
    pub(crate) host: String,
    /// Its port there.
    pub(crate) port: u16,
}

/// The status of this node's replica of the metadata log.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct ReplicaStatus {
    /// Its role in the current epoch, such as `leader`.
    pub(crate) role: &'static str,
    /// Its epoch.
    pub(crate) epoch: i32,
    /// The epoch's leader, −1 while unknown.
    pub(crate) leader_id: i32,
    /// The candidate that it voted for in the epoch, −1 for none.
    pub(crate) voted_id: i32,
    /// Whether the voters have its id with another directory id, as after its metadata disk was replaced.
    pub(crate) is_replaced_voter: bool,
    /// How many vote.
    pub(crate) voter_count: usize,
    /// The addresses at which it would dial the other voters.
    pub(crate) other_voters: Vec<PeerAddress>,
    /// Its log end offset.
    pub(crate) end_offset: i64,
    /// Everything before it is committed, as far as it knows.
    pub(crate) high_watermark: i64,
    /// The same as a leader tells those that fetch: −1 while it knows nothing, and where this replica does
    /// not lead.
    pub(crate) leader_high_watermark: i64,
}

impl ReplicaStatus {
    /// Whether it leads.
    pub(crate) fn is_leader(&self) -> bool {
        self.role == LEADER
    }
}

/// The status of the active controller and of this node's replica of the metadata log.
#[derive(Default)]
pub(crate) struct Status {
    active: watch::Sender<Option<ActiveController>>,
    replica: watch::Sender<ReplicaStatus>,
    kraft_version: AtomicI16,
    elections: ElectionCounts,
    activity: Activity,
    obstacle: Mutex<Option<String>>,
    deletions: Deletions,
    awaited_logs: Mutex<Vec<AwaitedLogs>>,
    is_replay_stuck: watch::Sender<bool>,
}

impl Status {
    /// Returns the active controller. It is `None` while the quorum's leader or its address is
    /// unknown. A controller on this node is ready to decide.
    pub(crate) fn active(&self) -> watch::Receiver<Option<ActiveController>> {
        self.active.subscribe()
    }

    /// The replica of the metadata log.
    pub(crate) fn replica(&self) -> watch::Receiver<ReplicaStatus> {
        self.replica.subscribe()
    }

    pub(crate) fn deletions(&self) -> &Deletions {
        &self.deletions
    }

    pub(crate) fn activity(&self) -> &Activity {
        &self.activity
    }

    pub(crate) fn elections(&self) -> &ElectionCounts {
        &self.elections
    }

    /// Returns the elections that waited at this node's latest look as the active controller.
    pub(crate) fn awaited_logs(&self) -> Vec<AwaitedLogs> {
        self.awaited_logs.lock().clone()
    }

    pub(super) fn set_awaited_logs(&self, awaited: &[AwaitedLogs]) {
        *self.awaited_logs.lock() = awaited.to_vec();
    }

    /// Returns what keeps this node out of the quorum, with the next step.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.obstacle.lock().clone()
    }

    pub(super) fn set_obstacle(&self, obstacle: Option<String>) {
        *self.obstacle.lock() = obstacle;
    }

    pub(super) fn set_replay_stuck(&self, is_stuck: bool) {
        set(&self.is_replay_stuck, is_stuck);
    }

    /// Waits while a replay of committed metadata has been running for too long.
    pub(super) async fn wait_while_replay_is_stuck(&self) {
        let mut changes = self.is_replay_stuck.subscribe();
        while *changes.borrow_and_update() && changes.changed().await.is_ok() {}
    }

    /// The finalized `kraft.version`.
    pub(crate) fn kraft_version(&self) -> i16 {
        self.kraft_version.load(Ordering::Relaxed)
    }

    /// Publishes the quorum's present state, and wakes the watchers if it has changed.
    pub(super) fn update(
        &self,
        quorum: &Quorum,
        leadership: Option<Leadership>,
        outbound: &Outbound,
    ) {
        let active = leadership.and_then(|leadership| active(quorum, leadership, outbound));
        set(&self.active, active);
        set(&self.replica, replica(quorum, outbound));
        self.kraft_version
            .store(quorum.kraft_version(), Ordering::Relaxed);
    }
}

fn set<T: PartialEq>(shown: &watch::Sender<T>, value: T) {
    shown.send_if_modified(|shown| {
        let is_news = *shown != value;
        *shown = value;
        is_news
    });
}

fn active(
    quorum: &Quorum,
    leadership: Leadership,
    outbound: &Outbound,
) -> Option<ActiveController> {
    let local = quorum.local();
    let (node_id, epoch) = match leadership {
        Leadership::Leading { epoch } => (local.key.id, epoch),
        Leadership::Following { epoch, leader_id } => (leader_id, epoch),
        Leadership::Nobody { .. } => return None,
    };

    let is_here = node_id == local.key.id;
    let (host, port) = match local.endpoints.first() {
        Some(own) if is_here => (own.host.clone(), own.port),
        _ => {
            let address = outbound.address(node_id, quorum.current_voters())?;
            (address.host, address.port)
        }
    };
    Some(ActiveController {
        node_id,
        epoch,
        is_here,
        host,
        port,
    })
}

fn replica(quorum: &Quorum, outbound: &Outbound) -> ReplicaStatus {
    let voters = quorum.current_voters();
    let others = voters.ids().filter(|id| *id != quorum.local().key.id);
    ReplicaStatus {
        role: role_name(quorum),
        epoch: quorum.epoch(),
        leader_id: quorum.leader_id().unwrap_or(-1),
        voted_id: quorum.voted().map_or(-1, |voted| voted.id),
        is_replaced_voter: voters.get(quorum.local().key.id).is_some() && !quorum.is_voter(),
        voter_count: voters.len(),
        other_voters: others
            .filter_map(|id| outbound.address(id, voters))
            .map(|HostPort { host, port }| PeerAddress { host, port })
            .collect(),
        end_offset: quorum.log().end_offset,
        high_watermark: quorum.high_watermark(),
        leader_high_watermark: quorum.leader_high_watermark(),
    }
}

/// Kafka's names of the states.
fn role_name(quorum: &Quorum) -> &'static str {
    match quorum.role() {
        Role::Follower(_) if !quorum.is_voter() => "observer",
        Role::Unattached { .. } => "unattached",
        Role::Prospective { .. } => "prospective",
        Role::Candidate { .. } => "candidate",
        Role::Leader(_) => LEADER,
        Role::Follower(_) => "follower",
        Role::Resigned { .. } => "resigned",
    }
}
