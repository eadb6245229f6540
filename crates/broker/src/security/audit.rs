//! The audit log: the target `klamm::audit`, with refusals, failed logins and administrative changes at level
//! info and grants at level debug. Failed logins and changes are also counted, by address.
//!
//! Clients choose the names in these lines and how many lines there are. Names are therefore quoted
//! and cut, and all that fails is bounded for each second, so that no client forges a line or fills the disk.
//! A change without errors is always written.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::net::IpAddr;
use std::sync::Arc;

use klamm_protocol::{ApiKey, ErrorCode};
use klamm_security::Principal;
use klamm_security::acl::{Decision, Operation};
use parking_lot::Mutex;

use super::authorization::Resource;
use super::peer::Peer;
use crate::environment::Clock;
use crate::limits::{
    AUDIT_LINES_PER_SECOND_MAX, AUDIT_NAME_CHARS_MAX, AUDIT_SERIES_MAX, AUDIT_SUBJECTS_MAX,
};

const TARGET: &str = "klamm::audit";

/// One decision of the authorizer.
pub(super) struct AuditedDecision<'e> {
    pub(super) principal: &'e Principal,
    pub(super) host: IpAddr,
    pub(super) api: ApiKey,
    pub(super) operation: Operation,
    pub(super) resource: Resource<'e>,
    pub(super) decision: &'e Decision<'e>,
}

/// A request that changes the cluster.
pub(crate) struct Change {
    pub(crate) principal: Arc<Principal>,
    pub(crate) host: IpAddr,
    pub(crate) api: ApiKey,
    pub(crate) subjects: Subjects,
    /// Set if clients neither log in nor are authorized, so that such a node stays quiet by
    /// default.
    pub(crate) is_minor: bool,
}

/// The first of the things that a request changes, such as topics or users, and their number.
#[derive(Default)]
pub(crate) struct Subjects {
    names: Vec<String>,
    pub(crate) count: usize,
}

/// The audit log of a node.
pub(crate) struct AuditLog {
    clock: Arc<dyn Clock>,
    refusals: Mutex<Second>,
    logins: Mutex<Second>,
    flawed_changes: Mutex<Second>,
    /// By listener.
    pub(crate) failed_logins: Tally,
    /// By API.
    pub(crate) changes: Tally,
}

/// Counts by a name of the node's own and by the client's address. Addresses past the bound count as `None`.
#[derive(Default)]
pub(crate) struct Tally(Mutex<BTreeMap<(String, Option<IpAddr>), u64>>);

/// The last second in which something was refused.
#[derive(Default)]
struct Second {
    number: i64,
    refusals: u64,
}

impl AuditLog {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            clock,
            refusals: Mutex::default(),
            logins: Mutex::default(),
            flawed_changes: Mutex::default(),
            failed_logins: Tally::default(),
            changes: Tally::default(),
        }
    }

    pub(super) fn write(&self, entry: &AuditedDecision<'_>) {
        if entry.decision.allowed {
            tracing::debug!(target: TARGET, "allowed {entry}");
        } else if self.has_room(&self.refusals, "refusals") {
            tracing::info!(target: TARGET, "refused {entry}");
        }
    }

    /// Records a login, or a TLS handshake, that failed. `user` is who the client claimed to be.
    pub(crate) fn failed_login(
        &self,
        peer: &Peer,
        mechanism: &str,
        user: Option<&str>,
        reason: &dyn Display,
    ) {
        let host = peer.address.ip();
        let listener = &*peer.listener;
        self.failed_logins.add(listener, host);
        if self.has_room(&self.logins, "failed logins") {
            let user = cut(user.unwrap_or_default());
            let reason = cut(reason);
            tracing::info!(
                target: TARGET,
                "login failed user={user:?} host={host} listener={listener} mechanism={mechanism} reason={reason:?}"
            );
        }
    }

    /// Records a change with the errors of its answer; `None` if it got no answer.
    pub(crate) fn change(&self, change: &Change, errors: Option<&[ErrorCode]>) {
        self.changes.add(&change.api.to_string(), change.host);
        let result = match errors {
            None => "unknown".to_owned(),
            Some([]) => "done".to_owned(),
            Some(errors) => {
                let kinds: BTreeSet<_> = errors.iter().map(ToString::to_string).collect();
                format!(
                    "errors: {} ({})",
                    errors.len(),
                    Vec::from_iter(kinds).join(", ")
                )
            }
        };

        if change.is_minor {
            tracing::debug!(target: TARGET, "change {change} result={result:?}");
        } else if matches!(errors, Some([]))
            || self.has_room(&self.flawed_changes, "changes with errors")
        {
            tracing::info!(target: TARGET, "change {change} result={result:?}");
        }
    }

    fn has_room(&self, second: &Mutex<Second>, what: &str) -> bool {
        let Some(skipped) = second.lock().count(self.clock.monotonic_ms() / 1000) else {
            return false;
        };
        if skipped > 0 {
            tracing::info!(target: TARGET, "{skipped} more {what} came too fast to be logged");
        }
        true
    }
}

impl Tally {
    fn add(&self, name: &str, address: IpAddr) {
        let mut counts = self.0.lock();
        let mut key = (name.to_owned(), Some(address));
        if counts.len() >= AUDIT_SERIES_MAX && !counts.contains_key(&key) {
            key = (name.to_owned(), None);
        }
        *counts.entry(key).or_default() += 1;
    }

    pub(crate) fn counts(&self) -> BTreeMap<(String, Option<IpAddr>), u64> {
        self.0.lock().clone()
    }
}

impl<T: Display> FromIterator<T> for Subjects {
    fn from_iter<I: IntoIterator<Item = T>>(subjects: I) -> Self {
        let mut subjects = subjects.into_iter().fuse();
        let names: Vec<_> = subjects
            .by_ref()
            .take(AUDIT_SUBJECTS_MAX)
            .map(cut)
            .collect();
        Self {
            count: names.len() + subjects.count(),
            names,
        }
    }
}

impl Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            principal,
            host,
            api,
            subjects: Subjects { names, count },
            ..
        } = self;
        write!(
            f,
            "principal={:?} host={host} api={api} count={count} names={names:?}",
            cut(principal)
        )
    }
}

impl Second {
    /// Counts a refusal. Returns how many were skipped before it, or `None` if it is skipped itself.
    fn count(&mut self, number: i64) -> Option<u64> {
        if number > self.number {
            let before = std::mem::replace(
                self,
                Self {
                    number,
                    refusals: 1,
                },
            );
            return Some(before.refusals.saturating_sub(AUDIT_LINES_PER_SECOND_MAX));
        }
        self.refusals += 1;
        (self.refusals <= AUDIT_LINES_PER_SECOND_MAX).then_some(0)
    }
}

impl Display for AuditedDecision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            principal,
            host,
            api,
            operation,
            resource,
            decision,
        } = self;
        write!(f, "principal={:?} host={host} api={api} ", cut(principal))?;
        write!(
            f,
            "operation={} resource={} ",
            operation.name(),
            resource.kind().name()
        )?;
        write!(
            f,
            "name={:?} rule={:?}",
            cut(resource.name()),
            cut(&decision.rule)
        )
    }
}

fn cut(text: impl Display) -> String {
    format!("{:.AUDIT_NAME_CHARS_MAX$}", text.to_string())
}

#[cfg(test)]
mod tests {
    use klamm_security::acl::Rule;

    use super::*;

    #[test]
    fn a_name_cannot_forge_a_line() {
        let name = format!("a\"\nallowed{}", "x".repeat(30_000));
        let entry = AuditedDecision {
            principal: &Principal::user("eve\n"),
            host: [127, 0, 0, 1].into(),
            api: ApiKey::JoinGroup,
            operation: Operation::Read,
            resource: Resource::Group(&name),
            decision: &Decision {
                allowed: false,
                rule: Rule::NoEntry,
            },
        };
        let line = entry.to_string();
        assert!(
            line.contains(r#"name="a\"\nallowedxx"#) && !line.contains('\n') && line.len() < 500,
            "{line}"
        );
    }

    #[test]
    fn addresses_and_subjects_past_their_bounds_are_only_counted() {
        let tally = Tally::default();
        for number in (0..AUDIT_SERIES_MAX as u32 + 7).chain([0]) {
            tally.add("A", number.to_be_bytes().into());
        }
        let counts = tally.counts();
        let of = |address: Option<IpAddr>| counts[&("A".to_owned(), address)];
        assert_eq!(
            (counts.len(), of(None), of(Some([0_u8; 4].into()))),
            (AUDIT_SERIES_MAX + 1, 7, 2)
        );
        let subjects: Subjects = (0..1000).collect();
        assert_eq!(
            (subjects.names.len(), subjects.count),
            (AUDIT_SUBJECTS_MAX, 1000)
        );
    }

    #[test]
    fn a_flood_of_refusals_is_counted() {
        let mut second = Second::default();
        let written = (0..AUDIT_LINES_PER_SECOND_MAX + 7)
            .filter_map(|_| second.count(1))
            .count();
        assert_eq!(written as u64, AUDIT_LINES_PER_SECOND_MAX);
        assert_eq!([second.count(5), second.count(5)], [Some(7), Some(0)]);
    }
}
