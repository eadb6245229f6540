//! The lines of an HTTP port in the audit log, in the form of a broker's.
//!
//! Callers choose the names in these lines, and how many lines there are. So names are quoted and
//! cut, and the number of failures logged in each second is bounded. A change that succeeds is
//! always written.

use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::limits::{AUDIT_CHARS_MAX, AUDIT_FAILURES_PER_SECOND_MAX};

const TARGET: &str = "klamm::audit";

/// The audit log of one port.
pub struct Audit {
    port: &'static str,
    failures: Mutex<Failures>,
}

/// The last second in which something failed.
struct Failures {
    since: Instant,
    count: u64,
}

impl Failures {
    fn none() -> Self {
        Self {
            since: Instant::now(),
            count: 0,
        }
    }
}

/// A request, and who sent it.
pub struct Deed<'d> {
    /// `None` on a port without logins.
    pub user: Option<&'d str>,
    /// The sender's address.
    pub host: IpAddr,
    /// The HTTP method.
    pub method: &'d str,
    /// The path and the query.
    pub target: &'d str,
    /// Whether the sender says that it is another node, which has written a line too.
    pub is_forwarded: bool,
}

impl Audit {
    /// Returns the audit log of the port with this name.
    pub fn new(port: &'static str) -> Self {
        Self {
            port,
            failures: Mutex::new(Failures::none()),
        }
    }

    pub(crate) fn failed_login(&self, user: Option<&str>, host: IpAddr, reason: &str) {
        if self.has_room() {
            let user = cut(user.unwrap_or_default());
            let reason = cut(reason);
            let port = self.port;
            tracing::info!(target: TARGET, "login failed user={user:?} host={host} listener={port} reason={reason:?}");
        }
    }

    /// Notes a request that lacked a right.
    pub fn refused(&self, deed: &Deed<'_>, answer: &str) {
        if self.has_room() {
            tracing::info!(target: TARGET, "refused {} answer={:?}", self.shown(deed), cut(answer));
        }
    }

    /// Notes a change. A port without a login stays quiet by default, as such a broker does.
    pub fn change(&self, deed: &Deed<'_>, status: u16) {
        let result = if status < 300 {
            "done".to_owned()
        } else {
            format!("status {status}")
        };
        if deed.user.is_none() {
            tracing::debug!(target: TARGET, "change {} result={result:?}", self.shown(deed));
        } else if status < 300 || self.has_room() {
            tracing::info!(target: TARGET, "change {} result={result:?}", self.shown(deed));
        }
    }

    fn shown(
        &self,
        Deed {
            user,
            host,
            method,
            target,
            is_forwarded,
        }: &Deed<'_>,
    ) -> String {
        let principal = cut(&format!("User:{}", user.unwrap_or("ANONYMOUS")));
        let request = cut(&format!("{method} {target}"));
        let port = self.port;
        let forwarded = if *is_forwarded { " forwarded=true" } else { "" };
        format!("principal={principal:?} host={host} api={port} request={request:?}{forwarded}")
    }

    /// Counts a failure. Returns whether it may still be logged in this second.
    fn has_room(&self) -> bool {
        let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
        if failures.since.elapsed() >= Duration::from_secs(1) {
            let skipped = failures.count.saturating_sub(AUDIT_FAILURES_PER_SECOND_MAX);
            if skipped > 0 {
                tracing::info!(target: TARGET, "{skipped} more failed or denied requests at the {} port came too \
                    fast to be logged", self.port);
            }
            *failures = Failures::none();
        }

        failures.count += 1;
        failures.count <= AUDIT_FAILURES_PER_SECOND_MAX
    }
}

fn cut(text: &str) -> String {
    format!("{text:.AUDIT_CHARS_MAX$}")
}
