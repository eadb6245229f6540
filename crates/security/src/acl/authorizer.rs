//! Decides requests by a set of entries, the super users, and the default for resources without
//! entries.
//!
//! Entries are found by name, so a decision costs the same whether a cluster has ten entries or a
//! hundred thousand: one look-up for the name, one for the wildcard, and one for each length that a
//! prefixed entry of the type has.

use core::net::IpAddr;
use std::collections::{BTreeSet, HashMap};
use std::fmt;

use super::words::{Operation, PatternType, Permission, ResourceType};
use super::{Acl, WILDCARD, services};
use crate::{Groups, InvalidPrincipal, Principal};

/// The entries of one type of resource.
#[derive(Clone, Debug, Default)]
struct TypeEntries {
    literal: HashMap<Box<str>, Vec<Acl>>,
    prefixed: HashMap<Box<str>, Vec<Acl>>,
    /// Lengths in bytes of the names in `prefixed`.
    prefix_lengths: BTreeSet<usize>,
}

/// Kafka's `StandardAuthorizer`, as of one set of entries.
#[derive(Clone, Debug, Default)]
pub struct Authorizer {
    super_users: BTreeSet<Principal>,
    allows_without_acls: bool,
    /// The setting [`services::TOPICS_ONLY`].
    is_wildcard_for_topics_only: bool,
    entries: HashMap<ResourceType, TypeEntries>,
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
            entries: HashMap::new(),
            ..*self
        };
        for acl in entries {
            next.insert(acl);
        }
        next
    }

    /// Returns whether the principal is one of `super.users`.
    pub fn is_super_user(&self, principal: &Principal) -> bool {
        self.super_users.contains(principal)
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
        for acl in self.entries_for(question.kind, question.name) {
            // A grant that does not count is still an entry. Otherwise ignoring it would open the
            // resource to everybody under `allow.everyone.if.no.acl.found`.
            has_entries = true;
            if !concerns(acl, principal, groups, host) || !covers(acl, question.operation) {
                continue;
            }
            match acl.permission {
                Permission::Deny => {
                    return Decision {
                        allowed: false,
                        rule: Rule::Entry(acl),
                    };
                }
                Permission::Allow
                    if !question.accepts_wildcard && *acl.resource_name == *WILDCARD => {}
                Permission::Allow => allowing = Some(acl),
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
        let names = |from: &HashMap<Box<str>, Vec<Acl>>, permission| -> BTreeSet<Box<str>> {
            let concerned = |acl: &Acl| {
                acl.permission == permission
                    && concerns(acl, principal, groups, host)
                    && (acl.operation == operation || acl.operation == Operation::All)
            };
            from.iter()
                .filter(|(_, acls)| acls.iter().any(concerned))
                .map(|(name, _)| name.clone())
                .collect()
        };

        let denied = names(&entries.literal, Permission::Deny);
        let denied_prefixes = names(&entries.prefixed, Permission::Deny);
        if denied.contains(WILDCARD) {
            return false;
        }

        // A name is open if none of its prefixes is denied.
        let is_open = |name: &str| {
            let mut ends = name.char_indices().map(|(start, c)| start + c.len_utf8());
            !ends.any(|end| denied_prefixes.contains(&name[..end]))
        };
        let literal = names(&entries.literal, Permission::Allow);
        let prefixed = names(&entries.prefixed, Permission::Allow);
        literal.contains(WILDCARD)
            || literal
                .iter()
                .any(|name| !denied.contains(name) && is_open(name))
            || prefixed.iter().any(|name| is_open(name))
    }

    fn insert(&mut self, acl: Acl) {
        let entries = self.entries.entry(acl.resource_type).or_default();
        let by_name = match acl.pattern_type {
            PatternType::Literal => &mut entries.literal,
            PatternType::Prefixed => {
                entries.prefix_lengths.insert(acl.resource_name.len());
                &mut entries.prefixed
            }
        };
        by_name
            .entry(acl.resource_name.as_ref().into())
            .or_default()
            .push(acl);
    }

    /// Returns every entry whose pattern matches the name.
    fn entries_for<'a, 'n>(
        &'a self,
        kind: ResourceType,
        name: &'n str,
    ) -> impl Iterator<Item = &'a Acl> + use<'a, 'n> {
        self.entries
            .get(&kind)
            .into_iter()
            .flat_map(move |entries| {
                // In Kafka the wildcard does not cover names that begin with an asterisk themselves.
                let wildcard = if name.starts_with(WILDCARD) {
                    None
                } else {
                    entries.literal.get(WILDCARD)
                };
                let prefixes = entries.prefix_lengths.range(..=name.len());
                let prefixed =
                    prefixes.filter_map(|length| entries.prefixed.get(name.get(..*length)?));
                entries
                    .literal
                    .get(name)
                    .into_iter()
                    .chain(prefixed)
                    .chain(wildcard)
                    .flatten()
            })
    }
}

/// Returns whether the entry is about this client.
fn concerns(acl: &Acl, principal: &Principal, groups: &Groups, host: IpAddr) -> bool {
    let is_meant = acl.principal == *principal
        || (&*acl.principal.kind, &*acl.principal.name) == ("User", "*")
        || groups.include(&acl.principal);
    is_meant && acl.host_pattern.matches(host)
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
