//! Events: one log line with the reason for each fencing, election, change of ISRs, rebalance and reload.
//!
//! The node also keeps the latest of each kind in memory, so a storm of one kind does not push the others
//! out. The lines have the target `klamm::events`, which the default log level shows.

use std::collections::{BTreeMap, VecDeque};

use parking_lot::Mutex;

use crate::limits::{EVENT_BYTES_MAX, EVENT_LINES_PER_SECOND_MAX, EVENTS_OF_KIND_MAX};

const TARGET: &str = "klamm::events";

/// The kinds of events.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EventKind {
    Broker,
    Controller,
    Election,
    Isr,
    Rebalance,
    Reload,
    Condition,
    Balancer,
    Repair,
    Topic,
}

impl EventKind {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Broker => "broker",
            Self::Controller => "controller",
            Self::Election => "election",
            Self::Isr => "isr",
            Self::Rebalance => "rebalance",
            Self::Reload => "reload",
            Self::Condition => "condition",
            Self::Balancer => "balancer",
            Self::Repair => "repair",
            Self::Topic => "topic",
        }
    }
}

/// One event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) kind: EventKind,
    /// A broker's id, a group's id, a listener's name, or nothing.
    pub(crate) subject: String,
    pub(crate) is_warning: bool,
    pub(crate) text: String,
}

impl Event {
    pub(crate) fn new(kind: EventKind, subject: impl ToString, text: &str) -> Self {
        Self {
            kind,
            subject: printable(&subject.to_string()),
            is_warning: false,
            text: printable(text),
        }
    }

    pub(crate) fn warning_if(self, is_warning: bool) -> Self {
        Self { is_warning, ..self }
    }

    /// Writes the line. This waits for standard error, which may be a file on a sick disk.
    pub(crate) fn log(&self, skipped: u64) {
        if skipped > 0 {
            tracing::info!(target: TARGET, "{skipped} {} events came too fast to be logged", self.kind.name());
        }
        if self.is_warning {
            tracing::warn!(target: TARGET, "{}", self.text)
        } else {
            tracing::info!(target: TARGET, "{}", self.text)
        }
    }
}

/// Cuts a text, and escapes what could forge a line or move a terminal's cursor: clients choose names.
fn printable(text: &str) -> String {
    let mut shown = String::new();
    for sign in text[..text.floor_char_boundary(EVENT_BYTES_MAX)].chars() {
        match sign {
            '\'' | '"' | '\\' => shown.push(sign),
            _ => shown.extend(sign.escape_debug()),
        }
    }
    shown
}

/// The events that a node keeps.
#[derive(Default)]
pub(crate) struct Events(Mutex<BTreeMap<EventKind, EventHistory>>);

#[derive(Default)]
struct EventHistory {
    kept: VecDeque<(i64, Event)>,
    count: u64,
    second: i64,
    lines_in_second: u32,
    skipped: u64,
}

impl Events {
    /// Keeps an event and logs it.
    pub(crate) fn tell(&self, at_ms: i64, event: Event) {
        if let Some(skipped) = self.keep(at_ms, event.clone()) {
            event.log(skipped);
        }
    }

    /// Keeps an event. Returns the argument for [`Event::log`], or `None` if there are too many lines.
    pub(crate) fn keep(&self, at_ms: i64, event: Event) -> Option<u64> {
        let mut kinds = self.0.lock();
        let of_kind = kinds.entry(event.kind).or_default();
        if of_kind.kept.len() == EVENTS_OF_KIND_MAX {
            of_kind.kept.pop_front();
        }
        of_kind.kept.push_back((at_ms, event));
        of_kind.count += 1;

        let second = at_ms / 1000;
        if of_kind.second != second {
            of_kind.second = second;
            of_kind.lines_in_second = 0;
        }
        of_kind.lines_in_second += 1;
        if of_kind.lines_in_second > EVENT_LINES_PER_SECOND_MAX {
            of_kind.skipped += 1;
            return None;
        }
        Some(std::mem::take(&mut of_kind.skipped))
    }

    /// Returns the events with their times, oldest first.
    pub(crate) fn kept(&self) -> Vec<(i64, Event)> {
        let mut all: Vec<_> = self
            .0
            .lock()
            .values()
            .flat_map(|of_kind| of_kind.kept.clone())
            .collect();
        all.sort_by_key(|(at_ms, _)| *at_ms);
        all
    }

    /// Counts the events of a kind since the start.
    pub(crate) fn count(&self, kind: EventKind) -> u64 {
        self.0.lock().get(&kind).map_or(0, |of_kind| of_kind.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_storm_of_one_kind_is_bounded_and_leaves_the_others() {
        let events = Events::default();
        events.keep(1, Event::new(EventKind::Broker, 2, "fenced"));
        let rebalance = |at_ms| events.keep(at_ms, Event::new(EventKind::Rebalance, "g", "joined"));
        let lines = (0..2 * EVENTS_OF_KIND_MAX)
            .filter_map(|_| rebalance(5))
            .count();
        assert_eq!(lines, EVENT_LINES_PER_SECOND_MAX as usize);
        assert_eq!(
            rebalance(1005),
            Some((2 * EVENTS_OF_KIND_MAX - lines) as u64)
        );
        let kept = events.kept();
        assert_eq!(
            (kept.len(), &*kept[0].1.text),
            (EVENTS_OF_KIND_MAX + 1, "fenced")
        );
    }

    #[test]
    fn names_of_clients_forge_no_line() {
        assert_eq!(
            printable("it's a\nb\u{1b}[2J\u{202e}ü"),
            "it's a\\nb\\u{1b}[2J\\u{202e}ü"
        );
        assert_eq!(printable(&"x".repeat(40_000)).len(), EVENT_BYTES_MAX);
    }
}
