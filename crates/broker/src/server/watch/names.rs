//! Looks up the names of all other nodes before they are needed.
//!
//! The resolver keeps the last good address of a name. A node may dial a voter or a broker for the first time after
//! another one has failed, and the name servers may have failed with it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::broker::Broker;
use crate::limits::{NAMES_LOOK_MS, NAMES_RENEWAL_MS};

/// The epoch of a voter's name, which has no registration.
const NO_EPOCH: i64 = -1;

pub(super) async fn run(broker: Arc<Broker>) {
    let mut known = BTreeSet::new();
    let mut renewed = Instant::now();
    while !broker.is_stopping() {
        let names = names(&broker);
        for (host, _) in names.difference(&known) {
            // The resolver logs its troubles, and the dial that needs the name reports an error.
            let _ = broker.environment().network.resolve(host, 0).await;
        }
        known = names;

        sleep(Duration::from_millis(NAMES_LOOK_MS)).await;
        if renewed.elapsed() >= Duration::from_millis(NAMES_RENEWAL_MS) {
            known = BTreeSet::new();
            renewed = Instant::now();
        }
    }
}

/// Returns each host with its broker's epoch, because a broker that has started again may have another address.
fn names(broker: &Broker) -> BTreeSet<(String, i64)> {
    let mut names = BTreeSet::new();
    for voter in &broker.controller().replica_status().borrow().other_voters {
        names.insert((voter.host.clone(), NO_EPOCH));
    }

    for other in broker
        .image()
        .cluster
        .brokers()
        .filter(|other| other.id != broker.node_id())
    {
        if let Some(endpoint) = other
            .endpoint(broker.inter_broker_listener())
            .or(other.endpoints.first())
        {
            names.insert((endpoint.host.clone(), other.epoch));
        }
    }
    names
}
