//! One access control entry.

use std::sync::Arc;

use klamm_protocol::messages::access_control_entry_record::AccessControlEntryRecord;
use thiserror::Error;

use super::host::HostPattern;
use super::words::{Operation, PatternType, Permission, ResourceType};
use crate::Principal;

/// An entry that allows or denies an operation on a resource to a principal from a host.
#[derive(Clone, Debug, PartialEq)]
pub struct Acl {
    /// The type of resource it is about.
    pub resource_type: ResourceType,
    /// The resource's name, a prefix of names, or `*`.
    pub resource_name: Arc<str>,
    /// Whether the name is literal or a prefix.
    pub pattern_type: PatternType,
    /// The principal; `User:*` for all.
    pub principal: Principal,
    /// An address, a range of addresses, or `*`.
    pub host: Arc<str>,
    /// The operation.
    pub operation: Operation,
    /// Whether it allows or denies.
    pub permission: Permission,
    pub(super) host_pattern: HostPattern,
}

/// An entry that this software cannot interpret. Ignoring it might let a denied client in.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{field} of an ACL is {value}, which this version does not support")]
pub struct InvalidAcl {
    /// The field's name.
    pub field: &'static str,
    /// What it holds.
    pub value: String,
}

impl Acl {
    /// Returns an entry. `resource` is the resource's type, the pattern type and the name.
    pub fn new(
        permission: Permission,
        principal: Principal,
        host: &str,
        operation: Operation,
        resource: (ResourceType, PatternType, &str),
    ) -> Self {
        let (resource_type, pattern_type, resource_name) = resource;
        Self {
            resource_type,
            pattern_type,
            resource_name: resource_name.into(),
            principal,
            host: host.into(),
            operation,
            permission,
            host_pattern: HostPattern::parse(host),
        }
    }

    /// Returns the entry that a metadata record holds.
    pub fn from_record(record: &AccessControlEntryRecord<'_>) -> Result<Self, InvalidAcl> {
        let unknown = |field, value: i8| {
            move || InvalidAcl {
                field,
                value: value.to_string(),
            }
        };

        let kind = ResourceType::from_code(record.resource_type)
            .ok_or_else(unknown("the resource type", record.resource_type))?;
        let pattern = PatternType::from_code(record.pattern_type)
            .ok_or_else(unknown("the pattern type", record.pattern_type))?;
        let operation = Operation::from_code(record.operation)
            .ok_or_else(unknown("the operation", record.operation))?;
        let permission = Permission::from_code(record.permission_type)
            .ok_or_else(unknown("the permission", record.permission_type))?;
        let principal = record.principal.parse().map_err(|_| InvalidAcl {
            field: "the principal",
            value: record.principal.to_string(),
        })?;

        Ok(Self::new(
            permission,
            principal,
            &record.host,
            operation,
            (kind, pattern, &record.resource_name),
        ))
    }
}
