//! The balancer inside a node's process, so that it is killed, paused and cut off with its node.

use std::sync::Arc;

use klamm_broker::Server;
use klamm_client::ClientConfig;
use klamm_net::Network;
use klamm_node::Balancer;

use crate::trace::Trace;

/// Short times, so that a run has several plans, and a node that is down for seconds is rebuilt.
pub(crate) const SETTINGS: [&str; 4] = [
    "klamm.balance.enable=true",
    "klamm.balance.interval.ms=700",
    "klamm.balance.rebuild.after.ms=1500",
    "klamm.balance.throttle.bytes.per.second=100000",
];

/// Returns the balancer of a node that has started.
pub(crate) fn beside(server: &Server, network: Arc<dyn Network>, trace: Trace) -> Balancer {
    let node_id = server.node_id();
    let mut balancer = Balancer::beside(server);
    balancer.client = ClientConfig {
        request_timeout_ms: 3_000,
        default_api_timeout_ms: 8_000,
        connection_setup_timeout_ms: 2_000,
        ..ClientConfig::default()
    };
    balancer.network = network;
    balancer.report =
        Box::new(move |_, text| trace.note(format_args!("on broker {node_id} {text}")));
    balancer
}
