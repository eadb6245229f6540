//! The audit log: the target `klamm::audit`, with refusals at level info and grants at level debug.
//!
//! Clients choose the names in these lines and how many lines there are. Names are therefore quoted
//! and cut, and refusals are bounded for each second, so that no client forges a line or fills the disk.

use std::fmt::{self, Display};
use std::net::IpAddr;

use klamm_protocol::ApiKey;
use klamm_security::Principal;
use klamm_security::acl::{Decision, Operation};
use parking_lot::Mutex;

use super::authorization::Resource;
use crate::environment::Clock;
use crate::limits::{AUDIT_LINES_PER_SECOND_MAX, AUDIT_NAME_CHARS_MAX};

const TARGET: &str = "klamm::audit";

/// One decision of the authorizer.
pub(super) struct Entry<'e> {
    pub(super) principal: &'e Principal,
    pub(super) host: IpAddr,
    pub(super) api: ApiKey,
    pub(super) operation: Operation,
    pub(super) resource: Resource<'e>,
    pub(super) decision: &'e Decision<'e>,
}

/// The audit log of a node.
#[derive(Default)]
pub(super) struct AuditLog(Mutex<Second>);

/// The last second in which something was refused.
#[derive(Default)]
struct Second {
    number: i64,
    refusals: u64,
}

impl AuditLog {
    pub(super) fn write(&self, entry: &Entry<'_>, clock: &dyn Clock) {
        if entry.decision.allowed {
            return tracing::debug!(target: TARGET, "allowed {entry}");
        }
        let Some(skipped) = self.0.lock().count(clock.monotonic_ms() / 1000) else { return };
        if skipped > 0 {
            tracing::info!(target: TARGET, "{skipped} more refusals came too fast to be logged");
        }
        tracing::info!(target: TARGET, "refused {entry}");
    }
}

impl Second {
    /// Counts a refusal. Returns how many were skipped before it, or `None` if it is skipped itself.
    fn count(&mut self, number: i64) -> Option<u64> {
        if number > self.number {
            let before = std::mem::replace(self, Self { number, refusals: 1 });
            return Some(before.refusals.saturating_sub(AUDIT_LINES_PER_SECOND_MAX));
        }
        self.refusals += 1;
        (self.refusals <= AUDIT_LINES_PER_SECOND_MAX).then_some(0)
    }
}

impl Display for Entry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { principal, host, api, operation, resource, decision } = self;
        write!(f, "principal={:?} host={host} api={api} ", cut(principal))?;
        write!(f, "operation={} resource={} ", operation.name(), resource.kind().name())?;
        write!(f, "name={:?} rule={:?}", cut(resource.name()), cut(&decision.rule))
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
        let entry = Entry {
            principal: &Principal::user("eve\n"),
            host: [127, 0, 0, 1].into(),
            api: ApiKey::JoinGroup,
            operation: Operation::Read,
            resource: Resource::Group(&name),
            decision: &Decision { allowed: false, rule: Rule::NoEntry },
        };
        let line = entry.to_string();
        assert!(
            line.contains(r#"name="a\"\nallowedxx"#) && !line.contains('\n') && line.len() < 500,
            "{line}"
        );
    }

    #[test]
    fn a_flood_of_refusals_is_counted() {
        let mut second = Second::default();
        let written = (0..AUDIT_LINES_PER_SECOND_MAX + 7).filter_map(|_| second.count(1)).count();
        assert_eq!(written as u64, AUDIT_LINES_PER_SECOND_MAX);
        assert_eq!([second.count(5), second.count(5)], [Some(7), Some(0)]);
    }
}
