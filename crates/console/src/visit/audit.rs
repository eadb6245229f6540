//! The console's lines in the audit log, which is the target `klamm::audit`.
//!
//! Brokers see only the console's address, and on a console without a login only one user. These lines add
//! the visitor's address, and the changes that no broker sees: those in Connect and in the registry.
//! Visitors choose most texts in them, so these are quoted and cut. No line holds a password or a record.

use std::fmt::{Display, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;

use axum::http::request::Parts;
use parking_lot::Mutex;

use super::{Console, Visit};
use crate::address::path;
use crate::limits::{AUDIT_DETAILS_MAX, AUDIT_TEXT_BYTES_MAX};
use crate::problem::Problem;
use crate::text::cut;

pub(crate) const TARGET: &str = "klamm::audit";

/// Names and values that a change adds to its line.
#[derive(Clone, Default)]
pub(crate) struct Details(Arc<Mutex<Vec<(&'static str, String)>>>);

/// A change under way. Dropping it writes the line, so a change that is given up has one too.
pub(crate) struct Change<'v> {
    visit: &'v Visit,
    action: &'static str,
    result: String,
}

impl Visit {
    /// Adds a detail to the audit line of this change. Call it before the change is made, and never with a
    /// secret.
    pub(crate) fn record(&self, name: &'static str, value: impl Display) {
        let mut details = self.details.0.lock();
        if details.len() < AUDIT_DETAILS_MAX {
            details.push((name, value.to_string()));
        }
    }
}

impl<'v> Change<'v> {
    pub(crate) fn begin(visit: &'v Visit, action: &'static str) -> Self {
        Self { visit, action, result: "unknown".to_owned() }
    }

    /// A problem's text can repeat what was posted, so the line has only its status.
    pub(crate) fn end(mut self, problem: Option<&Problem>) {
        self.result = match problem.map(|it| it.status) {
            None => "done".to_owned(),
            Some(status) if status.is_server_error() => format!("unknown ({status})"),
            Some(status) => format!("refused ({status})"),
        };
    }
}

impl Drop for Change<'_> {
    fn drop(&mut self) {
        let Self { visit, action, result } = self;
        let mut line = format!(
            "console change user={} host={} cluster={} action={action} path={}",
            quoted(visit.user.name.as_deref().unwrap_or_default()),
            visit.peer,
            quoted(&visit.console.label()),
            quoted(&path(&visit.segments())),
        );
        for (name, value) in &*visit.details.0.lock() {
            let _ = write!(line, " {name}={}", quoted(value));
        }
        tracing::info!(target: TARGET, "{line} result={result:?}");
    }
}

/// Records a login or a logout.
pub(crate) fn session(
    console: &Console,
    request: &Parts,
    event: &str,
    user: &str,
    problem: Option<&Problem>,
) {
    let (user, host, cluster) = (quoted(user), peer(request), quoted(&console.label()));
    let result = quoted(problem.map_or("done", |it| &it.text));
    tracing::info!(target: TARGET, "console {event} user={user} host={host} cluster={cluster} result={result}");
}

pub(crate) fn peer(request: &Parts) -> IpAddr {
    request.extensions.get().map_or(Ipv4Addr::UNSPECIFIED.into(), SocketAddr::ip)
}

pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", cut(text, AUDIT_TEXT_BYTES_MAX))
}
