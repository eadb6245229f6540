//! Whether a client may do something: the authorizer's decision, and the rights that nodes have without
//! ACLs.

use klamm_protocol::{ApiKey, ErrorCode};
use klamm_security::Principal;
use klamm_security::acl::{CLUSTER_NAME, Operation, ResourceType, Rule, services};

use super::Security;
use super::audit;
use super::authentication::Client;
use crate::security::peer::{ListenerRole, Peer};

/// The authorized operations in a response whose request did not ask for them.
const NOT_ASKED: i32 = i32::MIN;

/// The resource that an operation is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resource<'n> {
    Topic(&'n str),
    Group(&'n str),
    Cluster,
    TransactionalId(&'n str),
    /// A delegation token, by its id.
    Token(&'n str),
    /// A user whose delegation tokens it is about, as a principal.
    User(&'n str),
}

impl Resource<'_> {
    pub(super) fn kind(&self) -> ResourceType {
        match self {
            Self::Topic(_) => ResourceType::Topic,
            Self::Group(_) => ResourceType::Group,
            Self::Cluster => ResourceType::Cluster,
            Self::TransactionalId(_) => ResourceType::TransactionalId,
            Self::Token(_) => ResourceType::DelegationToken,
            Self::User(_) => ResourceType::User,
        }
    }

    pub(super) fn name(&self) -> &str {
        match self {
            Self::Cluster => CLUSTER_NAME,
            Self::Topic(name)
            | Self::Group(name)
            | Self::TransactionalId(name)
            | Self::Token(name)
            | Self::User(name) => name,
        }
    }

    /// Returns the error for a client without the right.
    pub(crate) fn refusal(&self) -> ErrorCode {
        match self {
            Self::Topic(_) => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            Self::Group(_) => ErrorCode::GROUP_AUTHORIZATION_FAILED,
            Self::Cluster => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            Self::TransactionalId(_) => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            Self::Token(_) | Self::User(_) => ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED,
        }
    }
}

impl Security {
    /// Whether a client may do this in a request of `api`. The decision goes to the audit log.
    pub(crate) fn may(
        &self,
        peer: &Peer,
        api: ApiKey,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.decide(peer, operation, resource, Some(api))
    }

    /// The same without the audit log, for filtering lists and for rights that have an alternative.
    pub(crate) fn may_see(
        &self,
        peer: &Peer,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.decide(peer, operation, resource, None)
    }

    /// Like [`Self::may_see`], but `allow.everyone.if.no.acl.found` does not apply.
    pub(crate) fn is_granted(
        &self,
        peer: &Peer,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        self.authorizer().is_some_and(|authorizer| {
            let Client {
                principal, groups, ..
            } = peer.session.client();
            let host = peer.address.ip();
            let kind = resource.kind();
            let decision = authorizer.decide_with_groups(
                &principal,
                &groups,
                host,
                operation,
                kind,
                resource.name(),
            );
            decision.allowed && !matches!(decision.rule, Rule::Default)
        })
    }

    /// Whether a client may create a topic, by a right on the cluster or on the topic.
    pub(crate) fn may_create(&self, peer: &Peer, api: ApiKey, topic: &str) -> bool {
        self.may_see(peer, Operation::Create, Resource::Cluster)
            || self.may(peer, api, Operation::Create, Resource::Topic(topic))
    }

    /// Whether a client may do this to any resource of the type, whatever its name.
    pub(crate) fn may_to_any(&self, peer: &Peer, operation: Operation, kind: ResourceType) -> bool {
        let Some(authorizer) = self.authorizer() else {
            return true;
        };
        let Client {
            principal, groups, ..
        } = peer.session.client();
        authorizer.allows_any_with_groups(&principal, &groups, peer.address.ip(), operation, kind)
    }

    /// Returns a client's authorized operations on a resource, as the bit field of responses.
    pub(crate) fn allowed_operations(&self, peer: &Peer, resource: Resource<'_>) -> i32 {
        let allowed = bit_field(resource, |operation| {
            self.may_see(peer, operation, resource)
        });
        if !services::is_resource(resource.kind(), resource.name()) {
            return allowed;
        }
        let Some(authorizer) = self.authorizer() else {
            return allowed;
        };

        // Connect shows no secret for a grant on `*`, and only a broker knows which ACLs are the client's.
        let Client {
            principal, groups, ..
        } = peer.session.client();
        let host = peer.address.ip();
        let named = bit_field(resource, |operation| {
            authorizer.allows_by_name(&principal, &groups, host, operation, resource.name())
        });
        services::with_named_bits(allowed, named & allowed)
    }

    /// The same if the request asks for them. Those on the cluster need the right to describe it.
    pub(crate) fn operations_if_asked(
        &self,
        peer: &Peer,
        is_asked: bool,
        resource: Resource<'_>,
    ) -> i32 {
        match resource {
            _ if !is_asked => NOT_ASKED,
            Resource::Cluster if !self.may_see(peer, Operation::Describe, resource) => 0,
            _ => self.allowed_operations(peer, resource),
        }
    }

    /// Returns whether the client has the right. `audited` is the request's API if the audit log gets the decision.
    fn decide(
        &self,
        peer: &Peer,
        operation: Operation,
        resource: Resource<'_>,
        audited: Option<ApiKey>,
    ) -> bool {
        let Some(authorizer) = self.authorizer() else {
            return true;
        };

        let client = peer.session.client();
        let principal = &*client.principal;
        let host = peer.address.ip();
        let mut decision = authorizer.decide_with_groups(
            principal,
            &client.groups,
            host,
            operation,
            resource.kind(),
            resource.name(),
        );

        // `Default` means that the resource has no ACL, and `NoEntry` that none of its ACLs allows the operation.
        match decision.rule {
            // Before the first metadata image no resource has an ACL, so `allow.everyone.if.no.acl.found` would allow
            // everything. Only the quorum's elections cannot wait for that image.
            Rule::Default if decision.allowed => {
                let has_metadata = self
                    .node()
                    .image()
                    .features
                    .metadata_version_if_set()
                    .is_some();
                decision.allowed = has_metadata || operation == Operation::ClusterAction;
            }
            // Nodes and the built-in partition balancer need no ACL for their own work, which is not audited.
            Rule::Default | Rule::NoEntry
                if self.is_right_of_node(peer, &client, operation, resource)
                    || self.is_right_of_balancer(peer, audited, operation, resource) =>
            {
                return true;
            }
            _ => {}
        }

        if let Some(api) = audited {
            let entry = audit::AuditedDecision {
                principal,
                host,
                api,
                operation,
                resource,
                decision: &decision,
            };
            self.audit.write(&entry);
        }
        decision.allowed
    }

    /// Whether the peer has this node's own identity, and asks for something that nodes need of each
    /// other. A new cluster has no ACLs, and has to elect a controller before it can get any.
    fn is_right_of_node(
        &self,
        peer: &Peer,
        client: &Client,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        use Operation::{Alter, ClusterAction, Create, Describe, Write};
        let is_named = || *client.principal != Principal::anonymous();
        let is_needed = match (peer.role, operation, resource) {
            // The quorum and internal topics. Anonymous nodes use the first controller listener only.
            (ListenerRole::Controller, ClusterAction | Create, Resource::Cluster) => {
                is_named() || *peer.listener == *self.node().controller_listener()
            }
            // A controller adds itself to the voters.
            (ListenerRole::Controller, Alter, Resource::Cluster) => is_named(),
            // Replication and transactions; the lag and the dead letters of share groups.
            (ListenerRole::Broker, ClusterAction, Resource::Cluster)
            | (ListenerRole::Broker, Describe | Write, Resource::Topic(_)) => {
                *peer.listener == *self.node().inter_broker_listener() && is_named()
            }
            _ => false,
        };

        is_needed
            && !peer.is_enveloped
            && !client.by_delegation_token
            && self.is_own_identity(&peer.listener, &client.principal)
    }
}

/// Returns some of a resource's operations, each as the bit of its code.
fn bit_field(resource: Resource<'_>, has: impl Fn(Operation) -> bool) -> i32 {
    let operations = resource.kind().operations().iter();
    let chosen = operations.filter(|operation| has(**operation));
    chosen.fold(0, |bits, operation| bits | 1 << operation.code())
}
