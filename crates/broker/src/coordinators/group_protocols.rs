//! The group protocols that a cluster has turned on.
//!
//! A protocol whose feature is at level 0 must write no records: older brokers of the cluster could
//! not load them.

use klamm_metadata::features::{GROUP_VERSION, SHARE_VERSION, STREAMS_VERSION};

use crate::node::Node;

/// A protocol that can be turned off. The classic one cannot.
#[derive(Clone, Copy)]
pub(crate) enum GroupProtocol {
    Consumer,
    Share,
    Streams,
}

impl GroupProtocol {
    /// Returns the message for members if the protocol is turned off.
    pub(crate) fn refusal(self, node: &Node) -> Option<String> {
        let (feature, name) = match self {
            Self::Consumer => (GROUP_VERSION.name, Some("consumer")),
            Self::Share => (SHARE_VERSION.name, None),
            Self::Streams => (STREAMS_VERSION.name, Some("streams")),
        };
        if node.image().features.level(feature) == 0 {
            return Some(format!(
                "the cluster feature {feature} is at level 0; upgrade it to 1"
            ));
        }

        let name = name?;
        let config = node.config();
        let is_served = config
            .group_coordinator_rebalance_protocols
            .iter()
            .any(|enabled| enabled.eq_ignore_ascii_case(name));
        (!is_served)
            .then(|| format!("the broker's group.coordinator.rebalance.protocols lacks {name}"))
    }
}
