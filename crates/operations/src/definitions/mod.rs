//! The definitions of a cluster: its topics, settings, ACLs, quotas and schemas, without any record.
//!
//! [`Definitions::read`] takes them from a cluster, [`Plan::make`] finds the changes that lead to others, and
//! [`Plan::apply`] makes them. People keep them as YAML ([`Definitions::parse`], [`Definitions::to_yaml`]), and
//! programs with serde.
//!
//! - A part that is `None` is not managed: a plan leaves it alone.
//! - Everything that the definitions name gets exactly their settings. Other things stay, unless the plan prunes.
//! - Passwords, and settings that a move or a mirror makes for itself, are never read, set or removed.
//! - Rules for topics are defaults of all brokers. A file has them as a part of its own, and only that part prunes them.
//! - An interrupted plan is continued by making and applying it again.

pub mod acls;
mod apply;
mod change;
mod file;
mod plan;
mod read;
pub mod registry;
mod rule_plan;
mod schema_plan;
#[cfg(test)]
mod tests;
pub(crate) mod unlisted;
mod validate;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use klamm_client::{
    Acl, AclOperation, AclResourceType, Admin, PatternType, Permission, QuotaEntity, QuotaName,
};
use klamm_serdes::Schema;
use serde::{Deserialize, Serialize};

pub use self::change::{Change, Difference};
pub use self::file::{File, FileError, FirstRecord};
pub use self::plan::{Options, Plan};
pub use self::read::is_managed;
pub use self::schema_plan::are_same as is_same_schema;
pub(crate) use self::schema_plan::has_rules;

/// The name of the settings of all brokers in [`Definitions::brokers`].
pub const ALL_BROKERS: &str = "default";

/// Values by the name of their setting.
pub type Settings = BTreeMap<String, String>;

/// A cluster, with its schema registry if one is named.
#[derive(Clone, Copy)]
pub struct Cluster<'a> {
    /// The client of its brokers.
    pub admin: &'a Admin,
    /// The client of its registry.
    pub registry: Option<&'a klamm_serdes::Client>,
}

/// A cluster's definitions. Backups store them, so the names of the fields are a stored format.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Definitions {
    /// The topics, without those whose names begin with `__`.
    pub topics: Option<BTreeMap<String, TopicDefinition>>,
    /// The settings that were made while the brokers ran, by a broker's id or [`ALL_BROKERS`].
    pub brokers: Option<BTreeMap<String, Settings>>,
    /// The settings of groups.
    pub groups: Option<BTreeMap<String, Settings>>,
    /// The subscriptions to clients' metrics.
    pub client_metrics: Option<BTreeMap<String, Settings>>,
    /// The ACLs; `None` for a cluster without an authorizer.
    pub acls: Option<BTreeSet<AclEntry>>,
    /// The quotas, sorted by entity.
    pub quotas: Option<Vec<Quota>>,
    /// The schemas; `None` if no registry was asked.
    pub schemas: Option<Schemas>,
    /// Sentences that name each thing that the cluster has and did not show, such as a password.
    pub unread: Vec<String>,
}

/// A topic without its records.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TopicDefinition {
    /// `None` leaves the number to the cluster.
    pub partitions: Option<i32>,
    /// `None` leaves the number to the cluster.
    pub replication_factor: Option<i16>,
    /// The topic's own settings.
    pub settings: Settings,
}

/// An ACL, with Kafka's names for its parts.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct AclEntry {
    /// Such as `User:alice`.
    pub principal: String,
    /// `ALLOW` or `DENY`.
    pub permission: String,
    /// Such as `TOPIC`.
    pub resource_type: String,
    /// `LITERAL` or `PREFIXED`.
    pub pattern_type: String,
    /// The resource's name, or the beginning of names.
    pub name: String,
    /// An address, or `*`.
    pub host: String,
    /// Such as `READ`.
    pub operation: String,
}

/// The quotas of one entity.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Quota {
    /// A name for each of `user`, `client-id` and `ip` that it has; `None` is the default.
    pub entity: BTreeMap<String, Option<String>>,
    /// Values by name, such as `producer_byte_rate`.
    pub limits: BTreeMap<String, f64>,
}

/// The content of a schema registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Schemas {
    /// The registry's own settings, as those of a [`Subject`]. A plan never removes one.
    pub settings: Settings,
    /// The subjects, and contexts with settings as `:.NAME:`.
    pub subjects: BTreeMap<String, Subject>,
}

/// A subject of a schema registry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Subject {
    /// `mode`, and the fields of its config, such as `compatibility`. A value that is not a text is
    /// JSON.
    pub settings: Settings,
    /// Its versions, the oldest first.
    pub versions: Vec<Version>,
}

/// A version of a subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Version {
    /// Its number; `None` takes the next one.
    pub version: Option<i32>,
    /// The id that records name. The schema is imported with it; `None` lets the registry choose.
    pub id: Option<i32>,
    /// Whether it is soft-deleted. Records may still name its id.
    pub is_deleted: bool,
    /// The schema.
    pub schema: Schema,
}

impl From<&Acl> for AclEntry {
    fn from(acl: &Acl) -> Self {
        Self {
            principal: acl.principal.to_string(),
            permission: acl.permission.name().to_owned(),
            resource_type: acl.resource_type.name().to_owned(),
            pattern_type: acl.pattern_type.name().to_owned(),
            name: acl.resource_name.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation.name().to_owned(),
        }
    }
}

impl AclEntry {
    /// `None` if one of its names is not Kafka's.
    pub fn to_acl(&self) -> Option<Acl> {
        Some(Acl::new(
            Permission::from_name(&self.permission)?,
            self.principal.parse().ok()?,
            &self.host,
            AclOperation::from_name(&self.operation)?,
            (
                AclResourceType::from_name(&self.resource_type)?,
                PatternType::from_name(&self.pattern_type)?,
                &self.name,
            ),
        ))
    }

    /// Whether it is a denial.
    pub fn denies(&self) -> bool {
        self.permission == Permission::Deny.name()
    }

    /// Returns the kind of resource as a file names it: `topic`, `group-prefix`.
    fn resource_key(&self) -> String {
        let prefix = if self.pattern_type == PatternType::Prefixed.name() {
            "-prefix"
        } else {
            ""
        };
        word(&self.resource_type) + prefix
    }
}

impl fmt::Display for AclEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let permission = word(&self.permission);
        let operation = word(&self.operation);
        write!(
            f,
            "{permission} {} to {operation} {} {}",
            self.principal,
            self.resource_key(),
            self.name
        )?;
        if self.host == "*" {
            Ok(())
        } else {
            write!(f, " from {}", self.host)
        }
    }
}

impl Quota {
    /// Returns the entity as the admin client takes it.
    pub fn to_entity(&self) -> QuotaEntity {
        let part = |kind: &str| {
            Some(
                self.entity
                    .get(kind)?
                    .clone()
                    .map_or(QuotaName::Default, QuotaName::Named),
            )
        };
        QuotaEntity {
            user: part("user"),
            client_id: part("client-id"),
            ip: part("ip"),
        }
    }
}

/// Returns one of Kafka's names as a file has it: `DESCRIBE_CONFIGS` as `describe-configs`.
fn word(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', "-")
}
