//! Whether a node may format its own directories at startup, which creates a new cluster.
//!
//! A volume that is not mounted looks exactly like a first startup. A member of a larger cluster would then accept
//! writes into a second cluster, so any sign of other nodes in the settings forbids the formatting.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;

use klamm_config::{BrokerConfig, NodeConfig};
use klamm_net::Network;

use super::metadata_start::{ambiguous_servers, stands_alone};

/// Why a node does not format its own directories.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FormatObstacle {
    /// The node has only one role, or its settings list other controllers.
    #[error("it belongs to a cluster of several nodes")]
    OtherNodes,
    /// The node expects to join a quorum.
    #[error("controller.quorum.auto.join.enable is true")]
    AutoJoin,
    /// The settings specify the cluster.
    #[error("klamm.cluster.id is {0}")]
    ExpectedCluster(String),
    /// This bootstrap server's name has an address that is not local.
    #[error("the bootstrap server {0} resolves to another machine")]
    RemoteServer(String),
}

/// Returns the first obstacle, or `None` if the node may create a cluster. `ports` has the listeners' bound ports.
pub(super) async fn find_obstacle(
    network: &dyn Network,
    node: &NodeConfig,
    config: &BrokerConfig,
    ports: &BTreeMap<String, u16>,
) -> Option<FormatObstacle> {
    if !stands_alone(node, ports) {
        return Some(FormatObstacle::OtherNodes);
    }
    if config.controller_quorum_auto_join_enable {
        return Some(FormatObstacle::AutoJoin);
    }
    if let Some(cluster_id) = &node.expected_cluster_id {
        return Some(FormatObstacle::ExpectedCluster(cluster_id.clone()));
    }

    for host in ambiguous_servers(node, ports) {
        if resolves_to_another_machine(network, host).await {
            return Some(FormatObstacle::RemoteServer(host.to_owned()));
        }
    }
    None
}

/// A name that cannot be resolved counts as local, since a container's own name often has no DNS record yet.
async fn resolves_to_another_machine(network: &dyn Network, host: &str) -> bool {
    let mut addresses = network.resolve(host, 0).await.unwrap_or_default();
    // A machine's name can have an IPv6 address although IPv6 is disabled.
    if addresses.iter().any(SocketAddr::is_ipv4) {
        addresses.retain(SocketAddr::is_ipv4);
    }

    // Only a local address can be bound.
    for address in addresses {
        let bound = network.listen(address, /* backlog */ 1).await;
        if bound.is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use klamm_config::load::{Options, load};
    use klamm_net::TcpNetwork;

    use super::*;

    #[tokio::test]
    async fn a_listener_without_a_host_is_a_bootstrap_server_only_at_a_local_address() {
        // 192.0.2.1 is reserved for documentation. Nothing is sent to it.
        let remote = FormatObstacle::RemoteServer("192.0.2.1".to_owned());
        for (host, expected) in [("localhost", None), ("192.0.2.1", Some(remote))] {
            let set = vec![
                "listeners=PLAINTEXT://:9092,CONTROLLER://:9093".to_owned(),
                format!("controller.quorum.bootstrap.servers={host}:9093"),
            ];
            let options = Options {
                set,
                ..Options::default()
            };
            let loaded = load(&options).unwrap();
            let ports = BTreeMap::new();
            let found = find_obstacle(&TcpNetwork, &loaded.node, &loaded.broker, &ports).await;
            assert_eq!(found, expected);
        }
    }
}
