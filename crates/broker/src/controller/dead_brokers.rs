//! Brokers whose process is gone for certain are fenced at once.
//!
//! A broker is gone if it has no connection to this controller and all its ports refuse connections. Its
//! listeners are open as long as its process lives. A slow, paused or unreachable broker does not refuse
//! connections. A firewall between controllers and brokers does, so another broker's port must accept one.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use klamm_controller::Decision;
use klamm_metadata::MetadataImage;

use crate::controller::{Cause, ControllerClient, Unavailable};
use crate::environment::TaskThread;
use crate::peers::{PeerAddress, Reach, reach};

/// When a broker's ports are tried, in milliseconds after the one before: a process that dies closes its
/// sockets one by one.
const TRIES_AFTER_MS: [u64; 4] = [0, 10, 50, 200];
/// How long a dial may take. A port that does not answer is not one that refuses.
const DIAL_MS_MAX: u64 = 1000;
/// So many other brokers are dialled for comparison.
const COMPARED_MAX: usize = 4;

/// One start of a broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Incarnation {
    pub(crate) broker_id: i32,
    pub(crate) broker_epoch: i64,
}

/// Handles the end of a connection that carried a broker's heartbeats.
pub(crate) fn connection_ended(client: &Arc<ControllerClient>, incarnation: Incarnation) {
    let losing = client.clone();
    client
        .node()
        .environment()
        .spawn(TaskThread::Quorum, move || async move {
            let is_enabled = losing.node().config().klamm_dead_broker_detection_enable;
            if lose_contact(&losing, incarnation).await.is_ok() && is_enabled {
                fence_if_dead(&losing, incarnation).await;
            }
        });
}

async fn lose_contact(
    client: &ControllerClient,
    incarnation: Incarnation,
) -> Result<(), Unavailable> {
    let Incarnation {
        broker_id,
        broker_epoch,
    } = incarnation;
    let noted = client
        .handle()
        .decide_because(Cause::Upkeep, move |controller, _| {
            controller.lose_contact(broker_id, broker_epoch);
            Decision {
                records: Vec::new(),
                response: (),
            }
        });
    noted.await
}

/// Checks all brokers whenever this node's controller takes over. Ends with the node.
pub(crate) async fn look_on_takeover(client: Arc<ControllerClient>) {
    let mut active = client.handle().active_controller();
    // The driver runs on another thread, and may have taken over already.
    active.mark_changed();
    while active.changed().await.is_ok() {
        let is_here = active
            .borrow_and_update()
            .as_ref()
            .is_some_and(|active| active.is_here);
        if is_here {
            let image = client.node().image().clone();
            for incarnation in others_alive(&image, client.node().node_id()) {
                // The end of a node that is also a controller may be the cause of the take-over.
                if image.cluster.controller(incarnation.broker_id).is_some() {
                    connection_ended(&client, incarnation);
                } else {
                    await_first_heartbeat(&client, incarnation);
                }
            }
        }
    }
}

/// Gives a broker half a session to find the new controller. Until then a refusal proves nothing: the broker has
/// had no connection here that could end, and a firewall may reject this controller.
fn await_first_heartbeat(client: &Arc<ControllerClient>, incarnation: Incarnation) {
    let waiting = client.clone();
    client
        .node()
        .environment()
        .spawn(TaskThread::Quorum, move || async move {
            if lose_contact(&waiting, incarnation).await.is_err() {
                return;
            }

            let session_ms =
                u64::try_from(waiting.node().config().broker_session_timeout_ms).unwrap_or(0);
            tokio::time::sleep(Duration::from_millis(session_ms / 2)).await;

            let has_contact =
                waiting
                    .handle()
                    .decide_because(Cause::Upkeep, move |controller, _| Decision {
                        records: Vec::new(),
                        response: controller.has_contact(incarnation.broker_id),
                    });
            let is_enabled = waiting.node().config().klamm_dead_broker_detection_enable;
            if is_enabled && matches!(has_contact.await, Ok(false)) {
                fence_if_dead(&waiting, incarnation).await;
            }
        });
}

fn others_alive(image: &MetadataImage, node_id: i32) -> Vec<Incarnation> {
    let others = image
        .cluster
        .brokers()
        .filter(|other| other.id != node_id && !other.fenced);
    others
        .map(|other| Incarnation {
            broker_id: other.id,
            broker_epoch: other.epoch,
        })
        .collect()
}

/// Fences the broker if all its ports refuse connections: one of them alone may be meant for networks that
/// this node is not in.
async fn fence_if_dead(client: &ControllerClient, incarnation: Incarnation) {
    for after_ms in TRIES_AFTER_MS {
        tokio::time::sleep(Duration::from_millis(after_ms)).await;
        let addresses = addresses_of(&client.node().image(), incarnation);
        if addresses.is_empty() {
            return;
        }
        if all_refuse(client, &addresses).await {
            if reaches_another(client, incarnation.broker_id).await {
                fence(client, incarnation).await;
            }
            return;
        }
    }
}

/// Whether this controller can dial brokers at all. A firewall lets a node reach itself, so its own broker
/// counts only if there is no other.
async fn reaches_another(client: &ControllerClient, suspect_id: i32) -> bool {
    let node = client.node();
    let limit = Duration::from_millis(DIAL_MS_MAX);
    let image = node.image().clone();
    let alive = image
        .cluster
        .brokers()
        .filter(|broker| broker.id != suspect_id && !broker.fenced);
    let (own, others): (Vec<_>, Vec<_>) = alive.partition(|broker| broker.id == node.node_id());
    let compared = if others.is_empty() { own } else { others };

    let endpoints = compared
        .into_iter()
        .take(COMPARED_MAX)
        .flat_map(|broker| broker.endpoints.iter());
    let mut dials: FuturesUnordered<_> = endpoints
        .map(|endpoint| reach(node.environment(), &endpoint.host, endpoint.port, limit))
        .collect();
    while let Some(reached) = dials.next().await {
        if reached == Reach::Accepts {
            return true;
        }
    }
    false
}

/// Returns the addresses of this incarnation of a broker; none if it is fenced.
fn addresses_of(image: &MetadataImage, incarnation: Incarnation) -> Vec<PeerAddress> {
    let registered = image.cluster.broker(incarnation.broker_id);
    let registered =
        registered.filter(|broker| broker.epoch == incarnation.broker_epoch && !broker.fenced);
    let endpoints = registered
        .into_iter()
        .flat_map(|registered| registered.endpoints.iter());
    endpoints
        .map(|endpoint| PeerAddress {
            host: endpoint.host.to_string(),
            port: endpoint.port,
        })
        .collect()
}

async fn all_refuse(client: &ControllerClient, addresses: &[PeerAddress]) -> bool {
    for address in addresses {
        if !refuses(client, address).await {
            return false;
        }
    }
    true
}

async fn refuses(client: &ControllerClient, address: &PeerAddress) -> bool {
    let limit = Duration::from_millis(DIAL_MS_MAX);
    reach(
        client.node().environment(),
        &address.host,
        address.port,
        limit,
    )
    .await
        == Reach::Refuses
}

async fn fence(client: &ControllerClient, incarnation: Incarnation) {
    let Incarnation {
        broker_id,
        broker_epoch,
    } = incarnation;
    let fenced = client
        .handle()
        .decide_because(Cause::Gone { broker_id }, move |controller, _| {
            controller.fence_gone(broker_id, broker_epoch)
        });
    if fenced.await.is_err() {
        tracing::debug!(
            "broker {broker_id} was not fenced: this node is no longer the active controller"
        );
    }
}
