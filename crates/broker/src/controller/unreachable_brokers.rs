//! The active controller fences a broker that is cut off after `klamm.cut.off.timeout.ms`, and does not wait
//! for the end of its session.
//!
//! Every broker fetches the metadata log twice a second. Silence alone may be load, so the broker's ports must
//! also be unreachable. A firewall may keep controllers from dialling brokers at all, so the port of another
//! broker must answer at the same time.
//!
//! The controller before this one has been silent during the election too, so its dial is shorter by that time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{join, join_all};
use klamm_metadata::cluster::BrokerRegistration;
use tokio::sync::watch::Receiver;
use tokio::time::{Instant, sleep};

use super::{ActiveController, Cause, ControllerClient};
use crate::node::Node;
use crate::peers::{Reach, reach};

/// So many brokers that are not silent are dialled for comparison.
const COMPARED_MAX: usize = 2;

/// Runs until the node stops.
pub(crate) async fn watch(client: Arc<ControllerClient>) {
    let node = client.node();
    let mut active = client.handle().active_controller();
    let mut images = client.node().image_changes();
    let mut reached: BTreeMap<i32, Instant> = BTreeMap::new();

    while let Some(predecessor) = become_active(&mut active).await {
        let timeout = Duration::from_millis(node.config().klamm_cut_off_timeout_ms as u64);
        let others =
            |broker: &&Arc<BrokerRegistration>| broker.id != node.node_id() && !broker.fenced;
        let brokers: Vec<_> = node
            .image()
            .cluster
            .brokers()
            .filter(others)
            .cloned()
            .collect();
        // A suspect needs another broker to be compared with.
        if brokers.len() < 2 {
            let _ = images.changed().await;
            continue;
        }

        // Each dial takes a place in the backlog of a paused process, and a full backlog looks like a cut.
        // A broker that was just examined is therefore left alone for one timeout.
        reached.retain(|_, at| at.elapsed() < timeout);
        // Two thirds of the timeout in silence make a suspect, and the dial takes the last third. Just after an
        // election nobody has fetched from this node yet, so only the lost controller is one.
        let heard = heard(&client, timeout * 2 / 3).await;
        let is_suspect = |id| match predecessor {
            Predecessor::Lost { node_id, .. } => id == node_id,
            Predecessor::None => !heard.contains(&id) && !reached.contains_key(&id),
        };
        let (suspects, compared): (Vec<_>, Vec<_>) = brokers
            .into_iter()
            .partition(|broker| is_suspect(broker.id));

        if !suspects.is_empty() {
            let compared = &compared[..compared.len().min(COMPARED_MAX)];
            let answering = examine(
                &client,
                &suspects,
                compared,
                timeout,
                predecessor.dial_limit(timeout),
            )
            .await;
            reached.extend(answering.into_iter().map(|id| (id, Instant::now())));
        }
        // The pause delays a fencing by only a small part of the timeout.
        sleep(timeout / 20).await;
    }
}

/// Looks each broker up when it registers, so that a slow name server does not delay its examination.
pub(crate) async fn look_up_brokers(client: Arc<ControllerClient>) {
    let node = client.node();
    let mut known = BTreeMap::new();
    let mut images = node.image_changes();
    loop {
        let image = node.image().clone();
        for broker in image.cluster.brokers() {
            if known.insert(broker.id, broker.epoch) == Some(broker.epoch) {
                continue;
            }
            for endpoint in &broker.endpoints {
                // The look-up goes on without its caller.
                let _ = node
                    .environment()
                    .network
                    .resolve(&endpoint.host, endpoint.port)
                    .now_or_never();
            }
        }

        drop(image);
        if images.changed().await.is_err() {
            return;
        }
    }
}

/// The controller that was active before this one, if it was lost just now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Predecessor {
    None,
    Lost { node_id: i32, since: Duration },
}

impl Predecessor {
    fn dial_limit(self, timeout: Duration) -> Duration {
        match self {
            Self::None => timeout / 3,
            Self::Lost { since, .. } => (timeout / 3).saturating_sub(since).max(timeout / 10),
        }
    }
}

/// Waits until this node is the active controller. Returns `None` when the node stops.
async fn become_active(active: &mut Receiver<Option<ActiveController>>) -> Option<Predecessor> {
    let mut former_id = None;
    let mut lost_at = None::<Instant>;
    loop {
        let known = active
            .borrow_and_update()
            .as_ref()
            .map(|controller| (controller.is_here, controller.node_id));
        match known {
            Some((true, _)) => break,
            Some((false, node_id)) => {
                former_id = Some(node_id);
                lost_at = None;
            }
            None => lost_at = lost_at.or(Some(Instant::now())),
        }
        active.changed().await.ok()?;
    }

    Some(match former_id.zip(lost_at) {
        Some((node_id, lost_at)) => Predecessor::Lost {
            node_id,
            since: lost_at.elapsed(),
        },
        None => Predecessor::None,
    })
}

/// Returns the nodes that have fetched the metadata log within a time.
async fn heard(client: &ControllerClient, within: Duration) -> BTreeSet<i32> {
    let quorum = client.handle().describe_quorum().await.ok().flatten();
    let since_ms = client.node().environment().clock.now_ms() - within.as_millis() as i64;
    let replicas = quorum
        .iter()
        .flat_map(|quorum| quorum.voters.iter().chain(&quorum.observers));
    replicas
        .filter(|replica| replica.last_fetch_ms >= since_ms)
        .map(|replica| replica.key.id)
        .collect()
}

/// Fences the suspects that have been silent for `timeout`, and accept no connection within `limit`. Returns the
/// others.
async fn examine(
    client: &ControllerClient,
    suspects: &[Arc<BrokerRegistration>],
    compared: &[Arc<BrokerRegistration>],
    timeout: Duration,
    limit: Duration,
) -> Vec<i32> {
    let dials = join_all(
        suspects
            .iter()
            .chain(compared)
            .map(|broker| is_reached(client.node(), broker, limit)),
    );
    // A dial that fails at once must not shorten the time that a broker has.
    let (answers, ()) = join(dials, sleep(limit)).await;
    let heard = heard(client, timeout).await;

    let mut answering = Vec::new();
    for (broker, is_reached) in suspects.iter().zip(&answers) {
        let broker_id = broker.id;
        let epoch = broker.epoch;
        // If no broker is reached at all, the fault may be on this node's side.
        if *is_reached || heard.contains(&broker_id) || !answers.contains(&true) {
            answering.push(broker_id);
            continue;
        }

        let cause = Cause::Unreachable { broker_id };
        // This fails only if this node is no longer the active controller.
        let _ = client
            .handle()
            .decide_because(cause, move |controller, _| {
                controller.fence_unreachable(broker_id, epoch)
            })
            .await;
    }
    answering
}

/// One port is enough: the others may be meant for networks that this node is not in.
async fn is_reached(node: &Node, broker: &BrokerRegistration, limit: Duration) -> bool {
    let dials = broker
        .endpoints
        .iter()
        .map(|endpoint| reach(node.environment(), &endpoint.host, endpoint.port, limit));
    join_all(dials).await.contains(&Reach::Accepts)
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;
    use tokio::sync::watch::Sender;

    use super::*;

    fn controller(node_id: i32, is_here: bool) -> Option<ActiveController> {
        Some(ActiveController {
            node_id,
            epoch: 1,
            is_here,
            host: String::new(),
            port: 0,
        })
    }

    #[test]
    fn only_the_winner_of_an_election_has_a_predecessor() {
        let sender = Sender::new(controller(1, false));
        let mut active = sender.subscribe();
        let found = {
            let mut waiting = pin!(become_active(&mut active));
            for next in [None, controller(2, false), None, controller(3, true)] {
                assert_eq!(waiting.as_mut().now_or_never(), None);
                sender.send_replace(next);
            }
            waiting.now_or_never().flatten()
        };
        assert!(
            matches!(found, Some(Predecessor::Lost { node_id: 2, .. })),
            "{found:?}"
        );
        assert_eq!(
            become_active(&mut active).now_or_never().flatten(),
            Some(Predecessor::None)
        );
    }

    #[test]
    fn the_election_counts_towards_the_dial_up_to_a_floor() {
        let lost = |ms| Predecessor::Lost {
            node_id: 1,
            since: Duration::from_millis(ms),
        };
        let limits = [Predecessor::None, lost(200), lost(1600)];
        assert_eq!(
            limits.map(|limits| limits.dial_limit(Duration::from_secs(3)).as_millis()),
            [1000, 800, 300]
        );
    }
}
