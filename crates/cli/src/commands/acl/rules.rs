//! The options that name resources and rights, and the ACLs and filters that they stand for.

use std::net::IpAddr;

use clap::Args;
use klamm_client::{AclFilter, PatternFilter, Principal};
use klamm_security::acl::{
    Acl, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType, WILDCARD,
};

use crate::terminal::arguments::principal;
use crate::terminal::failure::Failure;

/// A resource's type and name.
pub(crate) type Resource<'r> = (ResourceType, &'r str);

#[derive(Args, Debug)]
pub(crate) struct Resources {
    /// A topic, or '*' for all topics; each resource option may be repeated
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,

    /// A schema registry subject (the topic resource /subjects/NAME); use '' with --prefixed for all subjects
    #[arg(long, value_name = "NAME", value_parser = subject)]
    subject: Vec<String>,

    /// A connector (the topic resource /connectors/NAME); use '' with --prefixed for all connectors
    #[arg(long, value_name = "NAME", value_parser = connector)]
    connector: Vec<String>,

    /// A consumer, share or streams group
    #[arg(long, value_name = "NAME")]
    group: Vec<String>,

    /// The cluster
    #[arg(long)]
    cluster: bool,

    /// A transactional id
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,

    /// A delegation token
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,

    /// A user whose tokens are created or described, such as User:alice; READ on '*' lets a backup copy credentials
    #[arg(long, value_name = "PRINCIPAL")]
    user_principal: Vec<String>,
}

fn subject(name: &str) -> Result<String, String> {
    match name {
        "*" => Err("for all subjects, use --subject '' --prefixed".to_owned()),
        _ => Ok(format!("/subjects/{name}")),
    }
}

fn connector(name: &str) -> Result<String, String> {
    match name {
        "*" => Err("for all connectors, use --connector '' --prefixed".to_owned()),
        _ => Ok(format!("/connectors/{name}")),
    }
}

impl Resources {
    pub(crate) fn named(&self) -> Vec<Resource<'_>> {
        let lists = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Topic, &self.subject),
            (ResourceType::Topic, &self.connector),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.user_principal),
        ];

        let named = lists
            .into_iter()
            .flat_map(|(kind, names)| names.iter().map(move |name| (kind, &**name)));
        named
            .chain(
                self.cluster
                    .then_some((ResourceType::Cluster, CLUSTER_NAME)),
            )
            .collect()
    }

    pub(crate) fn required(&self) -> Result<Vec<Resource<'_>>, Failure> {
        let named = Some(self.named()).filter(|named| !named.is_empty());
        named.ok_or_else(|| {
            Failure::usage("specify a resource: --topic, --group, --cluster or --transactional-id")
        })
    }
}

#[derive(Args, Debug)]
pub(crate) struct Pattern {
    /// Treat the resource names as prefixes
    #[arg(long, conflicts_with = "resource_pattern_type")]
    prefixed: bool,

    /// The resource pattern type: literal or prefixed; list and remove also accept any (both types) and match (all ACLs
    /// that apply to the name)
    #[arg(long, value_name = "TYPE", value_parser = pattern)]
    resource_pattern_type: Option<PatternFilter>,
}

impl Pattern {
    pub(crate) fn given(&self) -> Option<PatternFilter> {
        self.resource_pattern_type.or(self
            .prefixed
            .then_some(PatternFilter::Only(PatternType::Prefixed)))
    }
}

#[derive(Args, Debug)]
pub(crate) struct Rules {
    /// A principal to allow, such as alice, User:alice or 'User:*'
    #[arg(long, alias = "allow-principal", value_name = "PRINCIPAL", value_parser = principal)]
    allow: Vec<Principal>,

    /// A principal to deny, even if other ACLs allow it
    #[arg(long, alias = "deny-principal", value_name = "PRINCIPAL", value_parser = principal)]
    deny: Vec<Principal>,

    /// Allow only from this address or range, such as 10.0.0.0/8
    #[arg(long, value_name = "ADDRESS", value_parser = host, requires = "allow")]
    allow_host: Vec<String>,

    /// Deny only from this address or range
    #[arg(long, value_name = "ADDRESS", value_parser = host, requires = "deny")]
    deny_host: Vec<String>,

    /// Operations, such as read,describe or all
    #[arg(long, value_delimiter = ',', value_parser = operation, conflicts_with_all = ["producer", "consumer"])]
    operation: Vec<Operation>,

    /// Shorthand for write, describe and create on topics, and write and describe on transactional ids
    #[arg(long, requires = "topic")]
    producer: bool,

    /// Shorthand for read and describe on topics, and read on groups
    #[arg(long, requires_all = ["topic", "group"])]
    consumer: bool,

    #[command(flatten)]
    resources: Resources,

    #[command(flatten)]
    pattern: Pattern,
}

impl Rules {
    /// Returns the ACLs to add.
    pub(crate) fn acls(&self) -> Result<Vec<Acl>, Failure> {
        let pattern = match self.pattern.given() {
            None => PatternType::Literal,
            Some(PatternFilter::Only(pattern)) => pattern,
            Some(_) => {
                return Err(Failure::usage(
                    "the pattern type of a new ACL must be literal or prefixed",
                ));
            }
        };
        if self.grantees().is_empty() || !self.has_operations() {
            return Err(Failure::usage(
                "an ACL needs --allow or --deny, and --operation, --producer or --consumer",
            ));
        }

        let mut acls = Vec::new();
        for (kind, name) in self.resources.required()? {
            let operations = self.operations(kind);
            check_meaning((kind, name), pattern, &operations)?;
            for (permission, principal, host) in self.grantees() {
                let host = host.unwrap_or(WILDCARD);
                let acl = |operation: &Operation| {
                    Acl::new(
                        permission,
                        principal.clone(),
                        host,
                        *operation,
                        (kind, pattern, name),
                    )
                };
                acls.extend(operations.iter().map(acl));
            }
        }
        Ok(acls)
    }

    /// Returns filters for the resources whose ACLs are to be removed.
    pub(super) fn filters(&self) -> Result<Vec<AclFilter>, Failure> {
        let resources = self.resources.named();
        let pattern = match (resources.is_empty(), self.grantees().is_empty()) {
            (true, true) => {
                return Err(Failure::usage(
                    "specify a resource, or a principal with --allow or --deny",
                ));
            }
            (true, false) => PatternFilter::Any,
            (false, _) => PatternFilter::Only(PatternType::Literal),
        };
        Ok(filters(&resources, self.pattern.given().unwrap_or(pattern)))
    }

    /// Whether the options select this ACL of one of the resources. An option that is not given
    /// selects every value.
    pub(super) fn selects(&self, acl: &Acl) -> bool {
        let grantees = self.grantees();
        let is_grantee = grantees.iter().any(|&(permission, principal, host)| {
            (permission, principal) == (acl.permission, &acl.principal)
                && host.is_none_or(|host| *host == *acl.host)
        });
        (grantees.is_empty() || is_grantee)
            && (!self.has_operations()
                || self.operations(acl.resource_type).contains(&acl.operation))
    }

    /// Returns each principal with each of its hosts.
    fn grantees(&self) -> Vec<(Permission, &Principal, Option<&str>)> {
        let sides = [
            (Permission::Allow, &self.allow, &self.allow_host),
            (Permission::Deny, &self.deny, &self.deny_host),
        ];

        let mut grantees = Vec::new();
        for (permission, principals, hosts) in sides {
            for host in hosts
                .iter()
                .map(|host| Some(&**host))
                .chain(hosts.is_empty().then_some(None))
            {
                grantees.extend(
                    principals
                        .iter()
                        .map(|principal| (permission, principal, host)),
                );
            }
        }
        grantees
    }

    fn has_operations(&self) -> bool {
        self.producer || self.consumer || !self.operation.is_empty()
    }

    fn operations(&self, kind: ResourceType) -> Vec<Operation> {
        use Operation::{Create, Describe, Read, Write};
        match (kind, self.producer, self.consumer) {
            (ResourceType::Topic, true, true) => vec![Read, Write, Create, Describe],
            (ResourceType::Topic, true, false) => vec![Write, Create, Describe],
            (ResourceType::Topic, false, true) => vec![Read, Describe],
            (ResourceType::TransactionalId, true, _) => vec![Write, Describe],
            (ResourceType::Group, _, true) => vec![Read],
            _ => self.operation.clone(),
        }
    }
}

/// Refuses ACLs that the cluster would store, and that would never apply.
fn check_meaning(
    (kind, name): Resource<'_>,
    pattern: PatternType,
    operations: &[Operation],
) -> Result<(), Failure> {
    let is_wildcard = name == WILDCARD && pattern == PatternType::Literal;
    if kind == ResourceType::Topic && name.contains(WILDCARD) && !is_wildcard {
        return Err(Failure::usage(format!(
            "no topic matches {name}, because ACLs do not expand * within a name: specify the prefix without *, \
             and add --prefixed"
        )));
    }

    let applies = |operation: &Operation| {
        // This is Klamm's permission for backups, which Kafka stores but never checks.
        let is_for_backups =
            (kind, *operation) == (ResourceType::User, Operation::Read) && is_wildcard;
        *operation == Operation::All || is_for_backups || kind.operations().contains(operation)
    };
    if operations.is_empty() || !operations.iter().all(applies) {
        return Err(Failure::usage(format!(
            "valid operations on a {} are {}",
            kind.name(),
            names(kind.operations())
        )));
    }
    Ok(())
}

/// Returns a filter for each resource, or one for all if there is none.
pub(crate) fn filters(resources: &[Resource<'_>], pattern: PatternFilter) -> Vec<AclFilter> {
    let all = AclFilter {
        pattern,
        ..AclFilter::default()
    };
    let of = |&(kind, name): &Resource<'_>| AclFilter {
        resource_type: Some(kind),
        resource_name: Some(name.to_owned()),
        ..all.clone()
    };
    if resources.is_empty() {
        vec![all]
    } else {
        resources.iter().map(of).collect()
    }
}

fn names(operations: &[Operation]) -> String {
    operations
        .iter()
        .map(|operation| operation.name().to_lowercase())
        .collect::<Vec<_>>()
        .join(", ")
}

pub(super) fn operation(text: &str) -> Result<Operation, String> {
    Operation::from_name(text).ok_or_else(|| format!("operations are {}", names(Operation::ALL)))
}

fn pattern(text: &str) -> Result<PatternFilter, &'static str> {
    match text.to_lowercase().as_str() {
        "any" => Ok(PatternFilter::Any),
        "match" => Ok(PatternFilter::Match),
        _ => PatternType::from_name(text)
            .map(PatternFilter::Only)
            .ok_or("expected literal, prefixed, any or match"),
    }
}

/// Kafka before 4.4.1 and Klamm before 0.5.0 match an address only as Java prints it.
fn host(text: &str) -> Result<String, &'static str> {
    match text.parse::<IpAddr>() {
        Ok(address) => Ok(klamm_security::acl::java_text(address)),
        Err(_) if text == WILDCARD || text.contains('/') => Ok(text.to_owned()),
        Err(_) => Err(
            "expected an IP address or a range, such as 10.0.0.0/8; ACLs do not match host names",
        ),
    }
}
