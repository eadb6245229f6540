//! The identities with which brokers authenticate to other nodes, and the changes that would lock them out.
//!
//! Open connections outlive their credentials, so such a change seems harmless until a node restarts. The quorum may
//! then be lost, and with it the means to undo the change.

use std::collections::{BTreeMap, BTreeSet};

use klamm_backlog::Operation;
use klamm_client::{
    Acl, AclFilter, AclOperation, AclResourceType, Admin, Permission, Principal, ScramMechanism,
};

use crate::names::names;
use crate::nodes::{self, Logins, ScramUser};

/// The logins of the brokers that report them. Apache Kafka does not, and neither does a broker to a client that
/// lacks DescribeConfigs on the cluster.
#[derive(Debug, Clone, Default)]
pub struct BrokerLogins(BTreeMap<i32, Logins>);

impl BrokerLogins {
    /// Asks all serving brokers.
    #[inline(never)]
    pub fn read(admin: &Admin) -> Operation<'_, Self> {
        Box::pin(async move {
            let answers = nodes::conditions(admin).await?;
            let known = answers
                .iter()
                .filter_map(|(id, answer)| Some((*id, answer.known()?.logins.clone())));
            Ok(Self(known.collect()))
        })
    }

    /// Returns a sentence if other nodes reject the fresh logins of any broker.
    pub fn failure(&self) -> Option<String> {
        let example = self.0.values().find_map(|logins| logins.failures.first())?;
        let failing = self.brokers_where(|logins| !logins.failures.is_empty());
        Some(format!(
            "broker {} cannot authenticate new connections to other nodes ({example})",
            names(&failing)
        ))
    }

    /// Returns a sentence if brokers log in with one of these credentials of a user.
    pub fn dependence_on_user(&self, user: &str, mechanisms: &[ScramMechanism]) -> Option<String> {
        let is_meant = |own: &ScramUser| {
            let mut mechanisms = mechanisms
                .iter()
                .map(|mechanism| mechanism.mechanism_name());
            own.name == user && mechanisms.any(|name| name == own.mechanism)
        };
        let brokers = self.brokers_where(|logins| logins.scram_users.iter().any(is_meant));
        (!brokers.is_empty()).then(|| {
            format!(
                "user {user} is the inter-broker user of broker {}, which could no longer connect to other nodes",
                names(&brokers)
            )
        })
    }

    /// Returns a sentence if a broker would lose CLUSTER_ACTION when the cluster's ACLs change from `before` to `after`.
    fn dependence_on_acls(&self, before: &[&Acl], after: &[&Acl]) -> Option<String> {
        // Brokers need no ACL for a peer that has their own name.
        let principals = self.0.values().map(|logins| &logins.restricted_principal);
        let has_several_names = BTreeSet::from_iter(principals).len() > 1;

        let loses_access = |logins: &Logins| {
            let principal = logins.restricted_principal.as_deref();
            let Some(principal) = principal.and_then(|text| text.parse::<Principal>().ok()) else {
                return false;
            };
            let needs_acl = has_several_names || principal == Principal::anonymous();
            let becomes_open = logins.allows_without_acls && after.is_empty();

            let remaining = permitted_hosts(after, &principal);
            let keeps_access = remaining.contains("*")
                || permitted_hosts(before, &principal).is_subset(&remaining);
            needs_acl && !becomes_open && !keeps_access
        };

        let brokers = self.brokers_where(loses_access);
        (self.0.len() > 1 && !brokers.is_empty()).then(|| {
            format!(
                "broker {} would lose CLUSTER_ACTION on the cluster, and could no longer replicate",
                names(&brokers)
            )
        })
    }

    fn brokers_where(&self, test: impl Fn(&Logins) -> bool) -> Vec<i32> {
        let matching = self.0.iter().filter(|(_, logins)| test(logins));
        matching.map(|(id, _)| *id).collect()
    }
}

/// Returns a sentence if removing and adding these ACLs would take from a broker a permission that it needs.
#[inline(never)]
pub fn acl_lockout<'a>(
    admin: &'a Admin,
    removed: &'a [Acl],
    added: &'a [Acl],
) -> Operation<'a, Option<String>> {
    Box::pin(async move {
        if !removed.iter().any(grants_cluster_action) {
            return Ok(None);
        }

        let filter = AclFilter {
            resource_type: Some(AclResourceType::Cluster),
            ..AclFilter::default()
        };
        let stored = admin.describe_acls(&filter).await?;
        let before = Vec::from_iter(&stored);
        let kept = stored.iter().filter(|acl| !removed.contains(acl));
        let added = added
            .iter()
            .filter(|acl| acl.resource_type == AclResourceType::Cluster);
        let after = Vec::from_iter(kept.chain(added));

        let logins = BrokerLogins::read(admin).await?;
        Ok(logins.dependence_on_acls(&before, &after))
    })
}

fn grants_cluster_action(acl: &Acl) -> bool {
    acl.resource_type == AclResourceType::Cluster
        && acl.permission == Permission::Allow
        && matches!(
            acl.operation,
            AclOperation::ClusterAction | AclOperation::All
        )
}

/// Returns the hosts from which these ACLs grant CLUSTER_ACTION to a principal.
fn permitted_hosts<'a>(acls: &[&'a Acl], principal: &Principal) -> BTreeSet<&'a str> {
    let everyone = Principal::user("*");
    acls.iter()
        .filter(|acl| grants_cluster_action(acl))
        .filter(|acl| acl.principal == *principal || acl.principal == everyone)
        .map(|acl| &*acl.host)
        .collect()
}

#[cfg(test)]
mod tests {
    use klamm_client::PatternType;

    use super::*;

    fn grant(user: &str, host: &str) -> Acl {
        let cluster = (
            AclResourceType::Cluster,
            PatternType::Literal,
            "kafka-cluster",
        );
        let principal = Principal::user(user);
        let operation = AclOperation::ClusterAction;
        Acl::new(Permission::Allow, principal, host, operation, cluster)
    }

    fn brokers(users: &[&str], allows_without_acls: bool) -> BrokerLogins {
        let logins = |user| Logins {
            restricted_principal: Some(Principal::user(user).to_string()),
            allows_without_acls,
            ..Logins::default()
        };
        BrokerLogins((1..).zip(users.iter().copied().map(logins)).collect())
    }

    #[test]
    fn an_acl_is_needed_only_where_nothing_else_admits_the_broker() {
        let one = grant("one", "*");
        let two = grant("two", "*");
        let all = grant("*", "*");
        let from_one_host = grant("two", "10.0.0.2");
        let locks_out = |logins: &BrokerLogins, before: &[&Acl], after: &[&Acl]| {
            logins.dependence_on_acls(before, after).is_some()
        };

        let distinct = brokers(&["one", "two"], false);
        let refusal = distinct.dependence_on_acls(&[&one, &two], &[&one]);
        assert!(refusal.unwrap().starts_with("broker 2 would lose"));
        assert!(locks_out(&distinct, &[&all], &[]));
        assert!(locks_out(&distinct, &[&one, &from_one_host], &[&one]));
        assert!(!locks_out(&distinct, &[&one, &two], &[&all]));
        assert!(!locks_out(&distinct, &[&two, &from_one_host], &[&two]));

        let open = brokers(&["one", "two"], true);
        assert!(locks_out(&open, &[&one, &two], &[&one]));
        assert!(!locks_out(&open, &[&one, &two], &[]));

        assert!(!locks_out(&brokers(&["one"; 2], false), &[&one], &[]));
        assert!(locks_out(&brokers(&["ANONYMOUS"; 2], false), &[&all], &[]));
        assert!(!locks_out(&brokers(&["ANONYMOUS"], false), &[&all], &[]));
    }
}
