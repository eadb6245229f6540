//! Ends the client sessions whose credential is gone: a user's last SCRAM credential, or a delegation token.
//!
//! Each connection checks its own session, so a session that begins or moves to another worker during the deletion is
//! not missed. The nodes' connections stay open, because the cluster needs them to create the user again.

use std::future::pending;
use std::sync::Arc;

use klamm_metadata::security::ScramKey;
use klamm_security::sasl::scram::Hash;

use super::Security;
use super::authentication::Client;
use super::peer::{ListenerRole, Peer};

/// The part of the metadata that a session depends on.
#[derive(Debug, Clone)]
pub(super) enum StoredCredential {
    /// Any SCRAM credential of the session's user, so that changing the password or the mechanism ends no session.
    OfUser,
    /// The delegation token with this id.
    Token(Arc<str>),
}

impl Security {
    /// Waits until the connection has to be closed because its credential is gone.
    pub(crate) async fn revoked(&self, peer: &Peer) {
        // A connection without SASL has no stored credential, and does not pay for watching the changes.
        let listener = self.listener(&peer.listener);
        if listener.is_some_and(|listener| listener.protocol.has_sasl()) {
            let mut changes = self.credential_changes.subscribe();
            loop {
                let client = peer.session.client();
                if !self.has_credential(&client) && !self.is_node(peer, &client) {
                    return;
                }
                if changes.changed().await.is_err() {
                    break;
                }
            }
        }
        pending().await
    }

    /// Returns false if the metadata no longer has the credential that the client's session depends on.
    pub(super) fn has_credential(&self, client: &Client) -> bool {
        // The published image may still be older than the one that woke the connection.
        let image = self.followed.load();
        match &client.credential {
            None => true,
            Some(StoredCredential::OfUser) => Hash::ALL.iter().any(|hash| {
                let key = ScramKey {
                    mechanism: hash.code(),
                    user: client.principal.name.clone(),
                };
                self.stored_credentials.find(&image, &key).is_some()
            }),
            Some(StoredCredential::Token(id)) => {
                let now_ms = self.node().environment().clock.now_ms();
                let token = image.delegation_tokens.get(id);
                token.is_some_and(|token| token.expiration_timestamp > now_ms)
            }
        }
    }

    /// Whether the peer is a node. Nodes that each have their own user are recognized by their requests.
    fn is_node(&self, peer: &Peer, client: &Client) -> bool {
        let is_listener_of_nodes = peer.role == ListenerRole::Controller
            || *peer.listener == *self.node().inter_broker_listener();
        let acts_as_node = client.has_sent_node_request
            || peer.meter.is_follower()
            || self.is_own_identity(&peer.listener, &client.principal);
        is_listener_of_nodes && acts_as_node && !client.by_delegation_token
    }
}
