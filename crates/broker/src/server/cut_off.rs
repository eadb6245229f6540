//! A broker that has lost its cluster sends its clients away.
//!
//! When no controller has answered a heartbeat for a whole session, either the controllers are down, or they have
//! fenced this broker and moved its partitions and coordinators. In the first case it must go on serving, in the
//! second its answers are stale. The other brokers tell the two apart.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use klamm_protocol::messages::DescribeClusterRequest;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::registration::{heartbeat_interval_ms, session};
use crate::broker::Broker;
use crate::peers::PeerError;

/// What another broker says about this one.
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
        match timeout(session(&broker), answers.changed()).await {
            Ok(Ok(())) => continue,
            Ok(Err(_)) => return,
            Err(_) => {}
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

async fn ask_again_and_again(broker: &Broker) -> Infallible {
    loop {
        let image = broker.image().clone();
        let others = image.cluster.brokers().filter(|other| other.id != broker.node_id() && !other.fenced);
        let witnesses = join_all(others.map(|other| ask(broker, other.id))).await;
        set(broker, is_cut_off(&witnesses));
        sleep(Duration::from_millis(heartbeat_interval_ms(broker))).await;
    }
}

async fn ask(broker: &Broker, other_id: i32) -> Witness {
    let Some((host, port)) = broker.peer_address(other_id) else { return Witness::Gone };
    let request = DescribeClusterRequest::default();
    match broker.replicas().peers().call(&host, port, &request, session(broker) / 3).await {
        Ok(answer) if answer.error_code.is_error() || answer.cluster_id != broker.cluster_id() => {
            Witness::Silent
        }
        Ok(answer) if answer.brokers.iter().any(|alive| alive.broker_id == broker.node_id()) => {
            Witness::Confirms
        }
        Ok(_) => Witness::Denies,
        Err(PeerError::Refused { .. }) => Witness::Gone,
        Err(_) => Witness::Silent,
    }
}

/// Brokers that confirm may be cut off together with this one, so they and this one have to be the majority.
fn is_cut_off(witnesses: &[Witness]) -> bool {
    let count = |kind| witnesses.iter().filter(|witness| **witness == kind).count();
    count(Witness::Denies) > 0 || count(Witness::Silent) > count(Witness::Confirms)
}

fn set(broker: &Broker, is_cut_off: bool) {
    if broker.is_cut_off() == is_cut_off {
        return;
    }
    match is_cut_off {
        true => tracing::warn!(
            "this broker has lost its cluster and sends its clients away: no controller answers, and the \
             other brokers do not answer or have it as fenced"
        ),
        false => tracing::info!("this broker has found its cluster again and serves clients"),
    }
    broker.coordinators().machines().set_cut_off(is_cut_off);
    broker.set_cut_off(is_cut_off);
}

#[cfg(test)]
mod tests {
    use super::Witness::{Confirms, Denies, Gone, Silent};
    use super::*;

    #[test]
    fn a_broker_serves_while_it_is_with_the_majority_and_nobody_has_it_as_fenced() {
        let serving: [&[Witness]; 4] = [&[], &[Gone, Gone], &[Confirms, Confirms], &[Confirms, Silent]];
        let cut_off: [&[Witness]; 4] =
            [&[Silent], &[Gone, Silent], &[Confirms, Silent, Silent], &[Confirms, Confirms, Denies]];
        assert_eq!(serving.map(is_cut_off), [false; 4]);
        assert_eq!(cut_off.map(is_cut_off), [true; 4]);
    }
}
