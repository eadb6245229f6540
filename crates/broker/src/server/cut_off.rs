//! A broker that has lost its cluster sends its clients away.
//!
//! When no controller has answered a heartbeat for a whole session, either the controllers are down, or they have
//! fenced this broker and moved its partitions and coordinators. In the first case it must go on serving, in the
//! second its answers are stale. The other brokers tell the two apart.
//!
//! A broker that cannot even open a connection to the controller and to most brokers does not wait for the end
//! of its session. Its verdict comes a little after the controller's, so its clients find the new leaders at once.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use klamm_protocol::messages::DescribeClusterRequest;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::registration::{heartbeat_interval_ms, session};
use crate::broker::Broker;
use crate::events::{Event, EventKind};
use crate::peers::{PeerError, Reach, reach};

/// Another broker's view of this broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Witness {
    /// Its metadata has this broker as alive.
    Confirms,
    /// Its metadata has this broker as fenced.
    Denies,
    /// It does not answer, and may be serving with a controller.
    Silent,
    /// Its port refuses connections, so it serves nobody.
    Gone,
}

/// Runs for as long as heartbeats are sent. `answers` changes whenever a controller answers one.
pub(super) async fn watch(broker: Arc<Broker>, mut answers: watch::Receiver<()>) {
    loop {
        tokio::select! {
            biased;
            answered = timeout(session(&broker), answers.changed()) => match answered {
                Ok(Ok(())) => continue,
                Ok(Err(_)) => return,
                Err(_) => {}
            },
            () = isolated(&broker) => set(&broker, true),
        }

        let mut images = broker.image_changes();
        tokio::select! {
            biased;
            _ = answers.changed() => {}
            never = ask_again_and_again(&broker) => match never {},
        }

        if broker.is_cut_off() {
            // The heartbeat may be answered before the metadata arrives that says what this broker has lost.
            let _ = timeout(session(&broker) / 3, images.changed()).await;
            set(&broker, false);
        }
    }
}

/// Waits until neither the active controller nor most other brokers can be dialled.
async fn isolated(broker: &Broker) {
    loop {
        // This is notified again and again while no other broker has been heard for most of the time-out.
        broker.condition().isolation.notified().await;
        let limit = Duration::from_millis(broker.config().klamm_cut_off_timeout_ms as u64) / 3;

        let image = broker.image().clone();
        let others = image
            .cluster
            .brokers()
            .filter(|other| other.id != broker.node_id());
        let others = others.filter_map(|other| broker.peer_address(other.id));
        // `reach` only opens a connection, so any broker that accepts one counts as confirming.
        let witnesses = join_all(others.map(|(host, port)| async move {
            match reach(broker.environment(), &host, port, limit).await {
                Reach::Accepts => Witness::Confirms,
                Reach::Refuses => Witness::Gone,
                Reach::Silent => Witness::Silent,
            }
        }));

        // The sleep keeps the verdict behind the controller's, also if all dials fail at once.
        let ((witnesses, reaches_controller), ()) = join(
            join(witnesses, reaches_controller(broker, limit)),
            sleep(limit),
        )
        .await;

        // The active controller does not dial itself. Another broker may also have been heard during the dials.
        let leads_quorum = broker.controller().leader_id() == broker.node_id();
        if is_cut_off(&witnesses)
            && !reaches_controller
            && !leads_quorum
            && broker.condition().is_isolated()
        {
            return;
        }
    }
}

async fn reaches_controller(broker: &Broker, limit: Duration) -> bool {
    let active = broker.controller().active_controller().borrow().clone();
    let Some(active) = active.filter(|active| !active.is_here) else {
        return false;
    };
    reach(broker.environment(), &active.host, active.port, limit).await == Reach::Accepts
}

async fn ask_again_and_again(broker: &Broker) -> Infallible {
    loop {
        let image = broker.image().clone();
        let others = image
            .cluster
            .brokers()
            .filter(|other| other.id != broker.node_id() && !other.fenced);
        let witnesses = join_all(others.map(|other| ask(broker, other.id))).await;
        set(broker, is_cut_off(&witnesses));
        sleep(Duration::from_millis(heartbeat_interval_ms(broker))).await;
    }
}

async fn ask(broker: &Broker, other_id: i32) -> Witness {
    let Some((host, port)) = broker.peer_address(other_id) else {
        return Witness::Gone;
    };

    let request = DescribeClusterRequest::default();
    match broker
        .replicas()
        .peers()
        .call(&host, port, &request, session(broker) / 3)
        .await
    {
        Ok(answer) if answer.error_code.is_error() || answer.cluster_id != broker.cluster_id() => {
            Witness::Silent
        }
        Ok(answer)
            if answer
                .brokers
                .iter()
                .any(|alive| alive.broker_id == broker.node_id()) =>
        {
            Witness::Confirms
        }
        Ok(_) => Witness::Denies,
        Err(PeerError::Refused { .. }) => Witness::Gone,
        Err(_) => Witness::Silent,
    }
}

/// Whether this broker is cut off. Brokers that confirm may be cut off together with it, so they
/// and this broker have to be the majority.
fn is_cut_off(witnesses: &[Witness]) -> bool {
    let count = |kind| witnesses.iter().filter(|witness| **witness == kind).count();
    count(Witness::Denies) > 0 || count(Witness::Silent) > count(Witness::Confirms)
}

fn set(broker: &Broker, is_cut_off: bool) {
    if broker.is_cut_off() == is_cut_off {
        return;
    }
    let text = if is_cut_off {
        "this broker has lost contact with the cluster and is closing client connections: no controller responds, \
         and the other brokers do not respond or report it as fenced"
    } else {
        "this broker has regained contact with the cluster and is serving clients again"
    };
    broker.tell(Event::new(EventKind::Condition, broker.node_id(), text).warning_if(is_cut_off));
    broker.coordinators().machines().set_cut_off(is_cut_off);
    broker.set_cut_off(is_cut_off);
}

#[cfg(test)]
mod tests {
    use super::Witness::{Confirms, Denies, Gone, Silent};
    use super::*;

    #[test]
    fn a_broker_serves_while_it_is_with_the_majority_and_nobody_has_it_as_fenced() {
        let serving: [&[Witness]; 4] = [
            &[],
            &[Gone, Gone],
            &[Confirms, Confirms],
            &[Confirms, Silent],
        ];
        let cut_off: [&[Witness]; 4] = [
            &[Silent],
            &[Gone, Silent],
            &[Confirms, Silent, Silent],
            &[Confirms, Confirms, Denies],
        ];
        assert_eq!(serving.map(is_cut_off), [false; 4]);
        assert_eq!(cut_off.map(is_cut_off), [true; 4]);
    }
}
