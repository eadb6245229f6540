//! Decides requests by a set of entries, the super users, and the default for resources without
//! entries.
//!
//! Entries are found by resource name and principal, so a decision costs about the same whether a
//! cluster has ten entries or a hundred thousand. Clones share their entries, so the same holds for
//! cloning an authorizer and changing one entry.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::index::TypeEntries;
use super::words::{Operation, PatternType, Permission, ResourceType};
use super::{Acl, WILDCARD, services};
use crate::{Groups, InvalidPrincipal, Principal};

/// Kafka's `StandardAuthorizer`, as of one set of entries.
#[derive(Clone, Debug, Default)]
pub struct Authorizer {
    super_users: BTreeSet<Principal>,
    allows_without_acls: bool,
    /// The setting [`services::TOPICS_ONLY`].
    is_wildcard_for_topics_only: bool,
    entries: BTreeMap<ResourceType, TypeEntries>,
}

/// An operation on a resource that is to be decided.
struct Question<'n> {
    operation: Operation,
    kind: ResourceType,
    name: &'n str,
    /// Whether an ALLOW on `*` counts. A DENY on `*` always does.
    accepts_wildcard: bool,
}

/// A decision and the rule that made it. An audit log needs both.
#[derive(Clone, Debug, PartialEq)]
pub struct Decision<'a> {
    /// Whether the operation is allowed.
    pub allowed: bool,
    /// The rule that decided.
    pub rule: Rule<'a>,
}

/// The reason of a decision.
#[derive(Clone, Debug, PartialEq)]
pub enum Rule<'a> {
    /// The principal is one of `super.users`.
    SuperUser,
    /// This entry.
    Entry(&'a Acl),
    /// The resource has entries, and none allows the operation.
    NoEntry,
    /// The resource has no entry at all: `allow.everyone.if.no.acl.found`.
    Default,
}

impl fmt::Display for Rule<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SuperUser => write!(f, "super.users"),
            Self::NoEntry => write!(f, "no ACL allows it"),
            Self::Default => write!(f, "no ACL names the resource"),
            Self::Entry(acl) => write!(
                f,
                "ACL {} {} host {} {} {} {} {}",
                acl.permission.name(),
                acl.principal,
                acl.host,
                acl.operation.name(),
                acl.resource_type.name(),
                acl.pattern_type.name(),
                acl.resource_name
            ),
        }
    }
}

/// Reads `super.users`: principals between semicolons.
fn super_users(text: &str) -> Result<BTreeSet<Principal>, InvalidPrincipal> {
    let parts = text
        .split(';')
        .map(str::trim)
        .filter(|part| !part.is_empty());
    parts.map(str::parse).collect()
}

impl Authorizer {
    /// Returns an authorizer without entries. The arguments are the settings `super.users` and
    /// `allow.everyone.if.no.acl.found`.
    pub fn new(
        super_users_text: &str,
        allows_without_acls: bool,
    ) -> Result<Self, InvalidPrincipal> {
        let super_users = super_users(super_users_text)?;
        Ok(Self {
            super_users,
            allows_without_acls,
            ..Self::default()
        })
    }

    /// Returns this authorizer with the setting [`services::TOPICS_ONLY`].
    pub fn with_wildcard_for_topics_only(self, is_wildcard_for_topics_only: bool) -> Self {
        Self {
            is_wildcard_for_topics_only,
            ..self
        }
    }

    /// Returns an authorizer with the same settings and other entries.
    pub fn with_entries(&self, entries: impl IntoIterator<Item = Acl>) -> Self {
        let mut next = Self {
            super_users: self.super_users.clone(),
            entries: BTreeMap::new(),
            ..*self
        };
        for acl in entries {
            next.insert(acl);
        }
        next
    }

    /// Adds an entry. Equal entries are kept separately, since each has its own id in the metadata.
    pub fn insert(&mut self, acl: Acl) {
        self.entries
            .entry(acl.resource_type)
            .or_default()
            .insert(acl);
    }

    /// Removes one entry that equals `acl`, if there is any.
    pub fn remove(&mut self, acl: &Acl) {
        if let Some(entries) = self.entries.get_mut(&acl.resource_type) {
            entries.remove(acl);
        }
    }

    /// Returns whether the principal is one of `super.users`.
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal)
    }

    /// Whether a resource that has no ACL is open to everyone.
    pub fn allows_without_acls(&self) -> bool {
        self.allows_without_acls
    }

    /// Decides whether `principal`, from `host`, may do `operation` to the resource.
    pub fn decide(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> Decision<'_> {
        self.decide_with_groups(principal, &Groups::default(), host, operation, kind, name)
    }

    /// Decides for a member of groups. An entry for one of its groups counts like an entry for
    /// itself.
    pub fn decide_with_groups(
        &self,
        principal: &Principal,
        groups: &Groups,
        host: IpAddr,
        operation: Operation,
        kind: ResourceType,
        name: &str,
    ) -> Decision<'_> {
        let question = Question {
            operation,
            kind,
            name,
            accepts_wildcard: !(self.is_wildcard_for_topics_only
                && services::is_resource(kind, name)),
        };
        self.answer(principal, groups, host, &question)
    }

    /// Returns whether an operation on a topic resource is allowed without any grant on `*`.
    pub fn allows_by_name(
        &self,
        principal: &Principal,
        groups: &Groups,
        host: IpAddr,
        operation: Operation,
        name: &str,
    ) -> bool {
        let question = Question {
            operation,
            kind: ResourceType::Topic,
            name,
            accepts_wildcard: false,
        };
        self.answer(principal, groups, host, &question).allowed
    }

    fn answer(
        &self,
        principal: &Principal,
        groups: &Groups,
        host: IpAddr,
        question: &Question<'_>,
    ) -> Decision<'_> {
        // `include` takes `Group:*` for any group, which must not make all members of groups super users.
        let has_super_group = || {
            self.super_users
                .iter()
                .any(|super_user| &*super_user.name != WILDCARD && groups.include(super_user))
        };
        if self.is_super_user(principal) || (!groups.is_empty() && has_super_group()) {
            return Decision {
                allowed: true,
                rule: Rule::SuperUser,
            };
        }

        // An ALLOW does not end the search, since any DENY overrides it.
        let mut has_entries = false;
        let mut allowing = None;
        let mut denying = None;
        let of_type = self.entries.get(&question.kind).into_iter();
        for pattern in of_type.flat_map(|entries| entries.matching(question.name)) {
            // A grant that does not count is still an entry. Otherwise ignoring it would open the
            // resource to everybody under `allow.everyone.if.no.acl.found`.
            has_entries = true;
            pattern.for_client(principal, groups, host, |acl| match acl.permission {
                _ if !covers(acl, question.operation) => {}
                Permission::Deny => denying = denying.or(Some(acl)),
                Permission::Allow
                    if !question.accepts_wildcard && *acl.resource_name == *WILDCARD => {}
                Permission::Allow => allowing = Some(acl),
            });
            if let Some(acl) = denying {
                return Decision {
                    allowed: false,
                    rule: Rule::Entry(acl),
                };
            }
        }

        match allowing {
            Some(acl) => Decision {
                allowed: true,
                rule: Rule::Entry(acl),
            },
            None if has_entries => Decision {
                allowed: false,
                rule: Rule::NoEntry,
            },
            None => Decision {
                allowed: self.allows_without_acls,
                rule: Rule::Default,
            },
        }
    }

    /// Returns whether `principal` may do `operation` to at least one resource of the type,
    /// whatever its name.
    pub fn allows_any(
        &self,
        principal: &Principal,
        host: IpAddr,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        self.allows_any_with_groups(principal, &Groups::default(), host, operation, kind)
    }

    /// Returns [`Authorizer::allows_any`] for a member of groups.
    pub fn allows_any_with_groups(
        &self,
        principal: &Principal,
        groups: &Groups,
        host: IpAddr,
        operation: Operation,
        kind: ResourceType,
    ) -> bool {
        // Kafka asks for this name too: it finds super users, and clusters that are open without ACLs.
        if self
            .decide_with_groups(principal, groups, host, operation, kind, "hardcode")
            .allowed
        {
            return true;
        }

        let Some(entries) = self.entries.get(&kind) else {
            return false;
        };
        // Only the operation itself and ALL count here, and no operation that implies it.
        let names = |pattern_type| {
            let mut allowed = BTreeSet::new();
            let mut denied = BTreeSet::new();
            entries.patterns(pattern_type).for_each(|pattern| {
                pattern.for_client(principal, groups, host, |acl| match acl.permission {
                    _ if acl.operation != operation && acl.operation != Operation::All => {}
                    Permission::Allow => _ = allowed.insert(&*acl.resource_name),
                    Permission::Deny => _ = denied.insert(&*acl.resource_name),
                });
            });
            (allowed, denied)
        };

        let (literal, denied) = names(PatternType::Literal);
        let (prefixed, denied_prefixes) = names(PatternType::Prefixed);
        if denied.contains(WILDCARD) {
            return false;
        }

        // A name is open if none of its prefixes is denied.
        let is_open = |name: &str| {
            let mut ends = name.char_indices().map(|(start, c)| start + c.len_utf8());
            !ends.any(|end| denied_prefixes.contains(&name[..end]))
        };
        literal.contains(WILDCARD)
            || literal
                .iter()
                .any(|name| !denied.contains(name) && is_open(name))
            || prefixed.iter().any(|name| is_open(name))
    }
}

/// Returns whether the entry is about this operation. Only ALLOW entries imply other operations: a
/// principal that may not read a topic may still describe it.
fn covers(acl: &Acl, operation: Operation) -> bool {
    match acl.permission {
        _ if acl.operation == Operation::All => true,
        Permission::Allow => acl.operation.implies(operation),
        Permission::Deny => acl.operation == operation,
    }
}
