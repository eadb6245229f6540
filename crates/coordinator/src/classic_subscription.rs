//! The protocols and timeouts with which a member joins a classic group.

use std::collections::BTreeSet;

use klamm_protocol::messages::JoinGroupRequest;

/// An assignment protocol that a member offers, and the bytes that go with it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Protocol {
    pub(crate) name: Box<str>,
    pub(crate) metadata: Box<[u8]>,
}

/// The member's details from a JoinGroup request. Each join may change any of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Subscription {
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) session_timeout_ms: i32,
    /// In the member's order of preference, each name once.
    pub(crate) protocols: Vec<Protocol>,
}

impl Subscription {
    pub(crate) fn of(request: &JoinGroupRequest<'_>, api_version: i16) -> Self {
        // Version 0 has no rebalance timeout, and uses the session timeout for both.
        let rebalance_timeout_ms = if api_version == 0 {
            request.session_timeout_ms
        } else {
            request.rebalance_timeout_ms
        };

        let mut names: BTreeSet<&str> = BTreeSet::new();
        let mut protocols: Vec<Protocol> = Vec::with_capacity(request.protocols.len());
        for protocol in &request.protocols {
            if names.insert(&protocol.name) {
                protocols.push(Protocol {
                    name: protocol.name.as_ref().into(),
                    metadata: protocol.metadata.as_ref().into(),
                });
            }
        }

        Self {
            rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols,
        }
    }
}
