//! Authentication and authorization of clients.
//!
//! - [`authentication`]: the session of each connection, and logging in.
//! - [`authorization`]: what a user may do.
//! - [`revocation`]: the end of sessions whose user or token was deleted.
//! - [`audit`]: the log of refusals, failed logins and changes.
//! - [`peer`]: the other end of a connection.
//! - [`listener_security`]: one listener's certificates and logins; [`transport`] reloads them.
//! - [`client_quotas`]: how much clients may use.
//!
//! An authorizer that is configured is in force, or the node does not start: loading the settings refuses
//! all but the one that exists.

pub(crate) mod audit;
pub(crate) mod authentication;
pub(crate) mod authorization;
mod balancer;
pub(crate) mod client_quotas;
pub(crate) mod connection_rates;
mod credentials;
mod deltas;
pub(crate) mod forwarded;
pub(crate) mod listener_security;
mod logins;
pub(crate) mod peer;
mod revocation;
mod signing_keys;
pub(crate) mod stored_credentials;
pub(crate) mod token_expiry;
pub(crate) mod transport;

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use klamm_config::{BrokerConfig, Layers, NodeConfig, SecurityConfig};
use klamm_metadata::MetadataImage;
use klamm_security::acl::Authorizer;
use klamm_security::{InvalidPrincipal, Principal};
use tokio::sync::watch;

use self::audit::AuditLog;
use self::client_quotas::ClientQuotas;
use self::listener_security::{ListenerSecurity, ListenerSecurityError};
use self::stored_credentials::StoredCredentials;
use self::transport::Transport;
use crate::node::Node;

/// The security state that a broker's connections and handlers consult.
pub(crate) struct Security {
    node: Arc<Node>,
    stored_credentials: StoredCredentials,
    audit: AuditLog,
    config: SecurityConfig,
    quotas: ClientQuotas,
    transport: Transport,
    /// `None` where everybody may do everything.
    authorizer: Option<ArcSwap<Authorizer>>,
    /// The metadata that the authorizer and the quotas were made from.
    followed: ArcSwap<MetadataImage>,
    /// Notified when the SCRAM credentials or the delegation tokens in `followed` have changed.
    credential_changes: watch::Sender<()>,
}

/// The settings of security, read and checked before the node opens anything.
pub(crate) struct SecuritySetup {
    config: SecurityConfig,
    authorizer: Option<Authorizer>,
    transport: Transport,
}

/// Settings that would leave the node less secure than they say.
#[derive(Debug, thiserror::Error)]
pub enum SecurityError {
    /// `super.users` holds something that is no principal.
    #[error("super.users: {0}")]
    SuperUsers(#[from] InvalidPrincipal),
    /// A listener's security settings cannot be used.
    #[error(transparent)]
    Listener(#[from] ListenerSecurityError),
}

impl SecuritySetup {
    /// Reads the settings and the stores, and fetches the keys of identity providers.
    pub(crate) async fn read(
        layers: &Layers,
        node: &NodeConfig,
        broker: &BrokerConfig,
    ) -> Result<Self, SecurityError> {
        let config = SecurityConfig::new(layers);
        let authorizer = authorizer(layers, &config)?;
        let transport = Transport::new(layers, node, broker)?;
        transport.fetch_signing_keys().await?;
        Ok(Self {
            config,
            authorizer,
            transport,
        })
    }
}

impl Security {
    pub(crate) fn new(
        node: Arc<Node>,
        setup: SecuritySetup,
        stored_credentials: StoredCredentials,
    ) -> Self {
        let SecuritySetup {
            config,
            authorizer,
            transport,
        } = setup;
        Self {
            audit: AuditLog::new(node.environment().clock.clone()),
            node,
            authorizer: authorizer.map(ArcSwap::from_pointee),
            transport,
            quotas: ClientQuotas::new(&config),
            followed: ArcSwap::default(),
            credential_changes: watch::Sender::default(),
            stored_credentials,
            config,
        }
    }

    fn node(&self) -> &Node {
        &self.node
    }

    pub(crate) fn config(&self) -> &SecurityConfig {
        &self.config
    }

    pub(crate) fn audit(&self) -> &AuditLog {
        &self.audit
    }

    pub(crate) fn transport(&self) -> &Transport {
        &self.transport
    }

    /// Returns a listener's present security.
    pub(crate) fn listener(&self, name: &str) -> Option<Arc<ListenerSecurity>> {
        self.transport.listener(name)
    }

    /// The authorizer; `None` where everybody may do everything.
    pub(crate) fn authorizer(&self) -> Option<Guard<Arc<Authorizer>>> {
        self.authorizer.as_ref().map(ArcSwap::load)
    }

    /// Whether this principal is who this node itself is on a listener. All nodes of a cluster belong to
    /// it, also before the first ACL exists.
    pub(crate) fn is_own_identity(&self, listener: &str, principal: &Principal) -> bool {
        self.listener(listener)
            .is_some_and(|security| security.own_principal.as_ref() == Some(principal))
    }

    /// Returns the principal that other brokers see when this one connects, unless it is exempt from ACLs.
    pub(crate) fn restricted_broker_principal(&self) -> Option<Principal> {
        let listener = self.listener(self.node().inter_broker_listener())?;
        let principal = listener.own_principal.clone()?;
        (!self.authorizer()?.is_super_user(&principal)).then_some(principal)
    }

    /// Makes authorizer, quotas and sessions follow the metadata. Only the task that applies images calls it.
    pub(crate) fn follow(&self, image: &Arc<MetadataImage>) {
        let before = self.followed.swap(image.clone());
        if let Some(authorizer) = &self.authorizer
            && before.acls != image.acls
        {
            let mut next = Authorizer::clone(&authorizer.load());
            deltas::apply_acls(&mut next, &before.acls, &image.acls);
            authorizer.store(Arc::new(next));
        }

        if before.client_quotas != image.client_quotas {
            self.quotas
                .follow(&before.client_quotas, &image.client_quotas);
        }

        if before.scram != image.scram || before.delegation_tokens != image.delegation_tokens {
            self.credential_changes.send_replace(());
        }
    }
}

fn authorizer(
    layers: &Layers,
    config: &SecurityConfig,
) -> Result<Option<Authorizer>, SecurityError> {
    if config.authorizer_class_name.is_empty() {
        return Ok(None);
    }
    let allows = layers
        .text("allow.everyone.if.no.acl.found")
        .unwrap_or_default();
    let super_users = layers.text("super.users").unwrap_or_default();
    let authorizer = Authorizer::new(super_users, allows.trim().eq_ignore_ascii_case("true"))?;
    Ok(Some(authorizer.with_wildcard_for_topics_only(
        config.acl_wildcard_topics_only,
    )))
}
