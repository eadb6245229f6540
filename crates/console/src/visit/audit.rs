//! The console's lines in the audit log, which is the target `klamm::audit`.
//!
//! Brokers see only the console's address, and on a console without a login only one user. These lines add
//! the visitor's address, and what no broker sees: changes in Connect and in the registry, exports, and who has
//! seen through a mask.
//!
//! Visitors choose most texts in them, so these are quoted and cut. No line holds a password or a record.

use std::collections::{BTreeMap, BTreeSet};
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

/// The facts that one request collects for the audit log.
#[derive(Clone, Default)]
pub(crate) struct Details {
    /// Names and values that a change adds to its line.
    of_change: Arc<Mutex<Vec<(&'static str, String)>>>,
    /// For each topic, the masks that have a line already.
    unmasked: Arc<Mutex<BTreeMap<String, BTreeSet<String>>>>,
}

/// An export. It has a line before its first byte leaves, and one when it is dropped.
pub(crate) struct Export {
    pub(crate) visit: Visit,
    topic: String,
    /// The records that were handed to the connection.
    pub(crate) records: usize,
    result: String,
}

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
        let mut details = self.details.of_change.lock();
        if details.len() < AUDIT_DETAILS_MAX {
            details.push((name, value.to_string()));
        }
    }

    /// Writes that the visitor gets data of a topic without a mask that covers it. A request has one such line for
    /// each topic and mask, however many records it reads.
    pub(crate) fn record_unmasked(&self, topic: &str, mask: &str) {
        let mut written = self.details.unmasked.lock();
        if !written.get(topic).is_some_and(|masks| masks.contains(mask)) {
            written
                .entry(topic.to_owned())
                .or_default()
                .insert(mask.to_owned());
            let who = self.who();
            let place = self.place();
            tracing::info!(target: TARGET, "console unmasked {who} {place} topic={} mask={}", quoted(topic), quoted(mask));
        }
    }

    fn who(&self) -> String {
        let user = quoted(self.user.name.as_deref().unwrap_or_default());
        format!(
            "user={user} host={} cluster={}",
            self.peer,
            quoted(&self.console.label())
        )
    }

    /// The query is left out, since a search may name a person.
    fn place(&self) -> String {
        format!("path={}", quoted(&path(&self.segments())))
    }
}

impl Export {
    pub(crate) fn new(visit: &Visit, topic: &str) -> Self {
        Self {
            visit: visit.clone(),
            topic: topic.to_owned(),
            records: 0,
            result: "broken off".to_owned(),
        }
    }

    /// Writes the line for the download of a key or a value.
    pub(crate) fn of_one_record(visit: &Visit, topic: &str) {
        let mut export = Self::new(visit, topic);
        export.records = 1;
        export.end(None);
    }

    /// An export can take half an hour, and must have a line even if the process does not see its end.
    pub(crate) fn begin(&self) {
        self.write("begun");
    }

    pub(crate) fn end(&mut self, problem: Option<&Problem>) {
        self.result = problem.map_or("done".to_owned(), |problem| {
            format!("refused ({})", problem.status)
        });
    }

    fn write(&self, result: &str) {
        let who = self.visit.who();
        let place = self.visit.place();
        let topic = quoted(&self.topic);
        let records = self.records;
        tracing::info!(target: TARGET, "console export {who} {place} topic={topic} records={records} result={result:?}");
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        self.write(&self.result);
    }
}

impl<'v> Change<'v> {
    pub(crate) fn begin(visit: &'v Visit, action: &'static str) -> Self {
        Self {
            visit,
            action,
            result: "unknown".to_owned(),
        }
    }

    /// A problem's text can repeat what was posted, so the line has only its status.
    pub(crate) fn end(mut self, problem: Option<&Problem>) {
        self.result = match problem.map(|problem| problem.status) {
            None => "done".to_owned(),
            Some(status) if status.is_server_error() => format!("unknown ({status})"),
            Some(status) => format!("refused ({status})"),
        };
    }
}

impl Drop for Change<'_> {
    fn drop(&mut self) {
        let Self {
            visit,
            action,
            result,
        } = self;
        let mut line = format!(
            "console change {} action={action} {}",
            visit.who(),
            visit.place()
        );
        for (name, value) in &*visit.details.of_change.lock() {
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
    let user = quoted(user);
    let host = peer(request);
    let cluster = quoted(&console.label());
    let result = quoted(problem.map_or("done", |problem| &problem.text));
    tracing::info!(target: TARGET, "console {event} user={user} host={host} cluster={cluster} result={result}");
}

pub(crate) fn peer(request: &Parts) -> IpAddr {
    request
        .extensions
        .get()
        .map_or(Ipv4Addr::UNSPECIFIED.into(), SocketAddr::ip)
}

pub(crate) fn quoted(text: &str) -> String {
    format!("{:?}", cut(text, AUDIT_TEXT_BYTES_MAX))
}
