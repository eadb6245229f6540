//! The rights of the balancer, which is a client with a node's own identity.
//!
//! They exist only while the cluster balances itself or drains a broker. The active controller cannot see on which listener a
//! forwarded request came in, so the broker that has checked it sends the unspecified address as the client's.
//! No client can have that address, and a sender of envelopes can name any principal anyway.

use std::net::{IpAddr, Ipv4Addr};

use klamm_protocol::ApiKey;
use klamm_security::Principal;
use klamm_security::acl::Operation;

use super::Security;
use super::authorization::Resource;
use super::peer::{ListenerRole, Peer};

impl Security {
    /// Whether the peer is a balancer, and asks for something that balancing needs.
    pub(super) fn is_right_of_balancer(
        &self,
        peer: &Peer,
        api: Option<ApiKey>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        let is_needed = match (operation, resource) {
            (
                Operation::Describe | Operation::DescribeConfigs,
                Resource::Cluster | Resource::Topic(_),
            ) => true,
            (
                Operation::Alter | Operation::AlterConfigs,
                Resource::Cluster | Resource::Topic(_),
            ) => api.is_some_and(is_of_balancing),
            _ => false,
        };
        is_needed
            && if peer.is_enveloped {
                peer.address.ip().is_unspecified()
            } else {
                self.is_balancer(peer)
            }
    }

    /// Returns the client's address for the envelope of a request.
    pub(crate) fn forwarded_address(&self, peer: &Peer, api: ApiKey) -> IpAddr {
        if self.authorizer().is_some() && is_of_balancing(api) && self.is_balancer(peer) {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            peer.address.ip()
        }
    }

    fn is_balancer(&self, peer: &Peer) -> bool {
        let config = self.node().config();
        let client = peer.session.client();
        let has_work = config.klamm_balance_enable
            || !config.klamm_balance_in_flight.is_empty()
            || !config.klamm_balance_draining_brokers.is_empty();
        has_work
            && peer.role == ListenerRole::Broker
            && *peer.listener == *self.node().inter_broker_listener()
            && *client.principal != Principal::anonymous()
            && !client.by_delegation_token
            && self.is_own_identity(&peer.listener, &client.principal)
    }
}

fn is_of_balancing(api: ApiKey) -> bool {
    use ApiKey::{
        AlterPartitionReassignments, AlterReplicaLogDirs, ElectLeaders, IncrementalAlterConfigs,
        ListPartitionReassignments,
    };
    matches!(
        api,
        AlterPartitionReassignments
            | AlterReplicaLogDirs
            | ElectLeaders
            | IncrementalAlterConfigs
            | ListPartitionReassignments
    )
}
