//! Decides how much of a connector a caller sees.
//!
//! Monitoring and topic automation have DESCRIBE_CONFIGS or ALTER_CONFIGS on the topic `*`, which
//! matches connectors too. So secrets and messages need a grant by name or prefix, or else ALTER on
//! `*`, which gives all of the worker's secrets anyway.
//!
//! Klamm's brokers tell which rights are granted by name. With other brokers the worker looks for a
//! proof of that, and shows less if it finds none.

use std::collections::HashMap;

use klamm_client::AclOperation::{self, All, Alter, AlterConfigs, Describe, DescribeConfigs};
use klamm_client::unstable::Grants;
use klamm_client::{
    Acl, AclFilter, AclResourceType, AdminError, ConfigResource, ErrorCode, PatternType,
    Permission, Principal,
};
use klamm_security::acl::WILDCARD;

use super::{Rights, resource};
use crate::herder::Refusal;

/// No connector has this name, so the rights on it are those that `*` gives.
const UNNAMED: &str = "/no-such-connector";

/// The parts of a connector that a caller may see.
#[derive(Clone, Copy, Default)]
pub(crate) struct Sight {
    pub(crate) has_state: bool,
    /// The settings that are not secret.
    pub(crate) has_settings: bool,
    /// Errors, warnings and a source's offsets, all of which can quote records.
    pub(crate) has_messages: bool,
    pub(crate) has_secrets: bool,
}

impl Sight {
    /// The sight at a worker that checks no rights.
    pub(crate) const ALL: Self = Self {
        has_state: true,
        has_settings: true,
        has_messages: true,
        has_secrets: true,
    };
}

impl Rights {
    /// Returns the caller's sight of each connector.
    pub(crate) async fn sights(
        &self,
        connectors: &[String],
    ) -> Result<HashMap<String, Sight>, Refusal> {
        let names = Vec::from_iter(connectors.iter().map(|name| resource(name)));
        let all = self.caller.grants_on(names).await?;

        let mut sights = HashMap::new();
        for connector in connectors {
            let name = resource(connector);
            let grants = all.get(&name).cloned().unwrap_or_default();
            let has_settings = grants.all.contains(&DescribeConfigs);
            let has_secrets = self.is_meant(AlterConfigs, &name, &grants).await?;
            let has_messages = has_settings
                && (has_secrets || self.is_meant(DescribeConfigs, &name, &grants).await?);
            let sight = Sight {
                has_state: grants.all.contains(&Describe),
                has_settings,
                has_messages,
                has_secrets,
            };
            sights.insert(connector.clone(), sight);
        }
        Ok(sights)
    }

    /// Returns whether the caller has a right on settings by name or prefix, or together with ALTER on `*`.
    async fn is_meant(
        &self,
        operation: AclOperation,
        name: &str,
        grants: &Grants,
    ) -> Result<bool, Refusal> {
        if !grants.all.contains(&operation) {
            return Ok(false);
        }
        // Only Klamm's brokers tell whether a right is granted by name. With others this is `None`.
        let told = grants
            .by_name
            .as_ref()
            .map(|named| named.contains(&operation));
        if told == Some(true) {
            return Ok(true);
        }

        let on_all = self.on_topics(vec![UNNAMED.to_owned()]).await?;
        if on_all.on_topic(Alter, UNNAMED) {
            return Ok(true);
        }
        if told == Some(false) {
            return Ok(false);
        }

        // The first proof is that `*` does not give the right, so a name or a prefix must. But a broker tells the
        // operations on a name only to a client that may describe it.
        let knows_wildcard = on_all.on_topic(Describe, UNNAMED);
        if knows_wildcard && !on_all.on_topic(operation, UNNAMED) {
            return Ok(true);
        }

        // The second proof is an ACL of the caller's for the name or a prefix.
        let own = self
            .own_grants
            .get_or_try_init(|| self.list_own_grants())
            .await?;
        if own.iter().any(|acl| grants_by_name(acl, operation, name)) {
            return Ok(true);
        }

        // The last proof is a refused DescribeConfigs for `UNNAMED`. ALTER_CONFIGS implies DESCRIBE_CONFIGS, so `*`
        // then gives neither. A DENY on `*` could cause the refusal too, which DESCRIBE_CONFIGS on the connector
        // rules out. If the rights of `*` are known, they include the operation, and no proof is left.
        if knows_wildcard || !grants.all.contains(&DescribeConfigs) {
            return Ok(false);
        }
        let reads_all = self
            .reads_all_configs
            .get_or_try_init(|| self.try_reading_configs())
            .await?;
        Ok(!reads_all)
    }

    /// The worker knows neither the caller's groups nor the address that the brokers see, so ACLs
    /// with these are left out.
    async fn list_own_grants(&self) -> Result<Vec<Acl>, Refusal> {
        let admin = self.lister().await?;
        let mut users = vec![WILDCARD];
        users.extend(self.caller.name.as_deref());

        let mut own = Vec::new();
        for user in users {
            let filter = AclFilter {
                resource_type: Some(AclResourceType::Topic),
                principal: Some(Principal::user(user)),
                host: Some(WILDCARD.to_owned()),
                permission: Some(Permission::Allow),
                ..AclFilter::default()
            };
            match admin.describe_acls(&filter).await {
                Ok(acls) => own.extend(acls),
                Err(AdminError::Refused { .. }) => break,
                Err(error) => {
                    return Err(Refusal::new(
                        503,
                        format!("The worker cannot list the ACLs: {error}"),
                    ));
                }
            }
        }
        Ok(own)
    }

    /// A broker checks the right before the name. It logs a refusal, so this is the last resort.
    async fn try_reading_configs(&self) -> Result<bool, Refusal> {
        let resources = [ConfigResource::topic(UNNAMED)];
        let call = self.caller.admin.describe_configs(&resources, false);
        let answers = self.caller.ask(call).await?;
        Ok(!matches!(
            answers.first(),
            Some((_, Err(refusal))) if refusal.code == ErrorCode::TOPIC_AUTHORIZATION_FAILED
        ))
    }
}

fn grants_by_name(acl: &Acl, operation: AclOperation, name: &str) -> bool {
    let matches = match acl.pattern_type {
        PatternType::Literal => *acl.resource_name == *name,
        _ => name.starts_with(&*acl.resource_name),
    };
    matches && (acl.operation == All || acl.operation.implies(operation))
}
