//! Checks regularly that other nodes still accept this node's certificate and password.
//!
//! Open connections outlive the credentials with which they were made. Without this check, a deleted user or an
//! expired certificate would go unnoticed until the next restart, and then cause an outage.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::contact::neighbours;
use crate::broker::Broker;
use crate::peers::{Dialer, PeerAddress, PeerError};

/// The time between checks while all logins succeed.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The time between checks after a failure, so that a fix is noticed soon.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How often the SCRAM credentials are compared. The other nodes have this long to apply a change too.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn run(broker: Arc<Broker>) {
    let transport = broker.security().transport();
    if !transport.to_brokers.authenticates() && !transport.to_controllers.authenticates() {
        return;
    }

    let mut credentials = broker.image().scram.clone();
    let mut due = Instant::now() + CHECK_INTERVAL;
    while !broker.is_stopping() {
        let earlier = std::mem::replace(&mut credentials, broker.image().scram.clone());
        sleep(POLL_INTERVAL).await;
        if credentials == earlier && Instant::now() < due {
            continue;
        }

        let failures = check(&broker).await;
        let pause = if failures.is_empty() {
            CHECK_INTERVAL
        } else {
            RETRY_INTERVAL
        };
        due = Instant::now() + pause;
        broker.condition().set_login_failures(failures);
    }
}

/// Logs in to the other voters and to the neighbouring brokers. Returns the reason for each rejection.
async fn check(broker: &Broker) -> Vec<String> {
    let transport = broker.security().transport();
    let status = broker.controller().replica_status();
    let voters = status.borrow().other_voters.clone();
    let voters = voters
        .into_iter()
        .map(|address| (&transport.to_controllers, address));
    let brokers = neighbour_addresses(broker)
        .into_iter()
        .map(|address| (&transport.to_brokers, address));

    let targets = voters.chain(brokers);
    let logins = targets
        .filter(|(dialer, _)| dialer.authenticates())
        .map(|(dialer, address)| rejection(broker, dialer, address));
    join_all(logins).await.into_iter().flatten().collect()
}

fn neighbour_addresses(broker: &Broker) -> Vec<PeerAddress> {
    if !broker.roles().broker {
        return Vec::new();
    }

    // A fenced broker may not have loaded the credentials yet.
    let image = broker.image();
    let serving = image.cluster.brokers().filter(|other| !other.fenced);
    let mut found = neighbours(serving.map(AsRef::as_ref), broker.node_id());
    found.dedup_by_key(|other| other.id);
    found
        .into_iter()
        .filter_map(|other| other.endpoint(broker.inter_broker_listener()))
        .map(|endpoint| PeerAddress {
            host: endpoint.host.clone(),
            port: endpoint.port,
        })
        .collect()
}

/// A node that is down or slow does not count, since other checks report that.
async fn rejection(broker: &Broker, dialer: &Dialer, address: PeerAddress) -> Option<String> {
    let client_id = format!("node-{}-login-check", broker.node_id());
    let PeerAddress { host, port } = address;
    let login = dialer.dial(broker.environment(), &host, port, &client_id, LOGIN_TIMEOUT);
    match login.await {
        Err(error @ (PeerError::Authentication { .. } | PeerError::NoCredentials { .. })) => {
            Some(error.to_string())
        }
        _ => None,
    }
}
