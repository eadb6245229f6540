//! `response.http.headers.config`: headers that the operator adds to every response (KIP-577).

use axum::http::{HeaderMap, HeaderName, HeaderValue};
use jiff::Timestamp;
use jiff::fmt::rfc2822::DateTimePrinter;

use crate::Error;
use crate::config::Config;
use crate::time::now_ms;

#[derive(Default)]
pub(super) struct ResponseHeaders(Vec<Rule>);

struct Rule {
    replaces: bool,
    name: HeaderName,
    value: HeaderValue,
    /// If set, the value is the date this many milliseconds from now.
    after_ms: Option<i64>,
}

impl ResponseHeaders {
    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        const NAME: &str = "response.http.headers.config";
        let text: String = config.get(NAME)?;

        // A comma within quotes does not end an entry.
        let mut is_quoted = false;
        let entries = text.split(|c| {
            is_quoted ^= c == '"';
            c == ',' && !is_quoted
        });

        let parse = |entry| {
            rule(entry).ok_or_else(|| {
                Error::invalid_value(NAME, entry, "write 'set|add|setDate|addDate NAME: VALUE'")
            })
        };
        entries
            .map(|entry| entry.trim_matches([' ', '"']))
            .filter(|entry| !entry.is_empty())
            .map(parse)
            .collect::<Result<_, _>>()
            .map(Self)
    }

    pub(super) fn apply(&self, headers: &mut HeaderMap) {
        for rule in &self.0 {
            if rule.replaces {
                headers.remove(&rule.name);
            }
            headers.append(
                &rule.name,
                rule.after_ms
                    .and_then(date)
                    .unwrap_or_else(|| rule.value.clone()),
            );
        }
    }
}

fn rule(entry: &str) -> Option<Rule> {
    let (action, header) = entry.split_once(' ')?;
    let (name, value) = header.split_once(':')?;
    let action = action.to_lowercase();
    let after_ms = match action.as_str() {
        "set" | "add" => None,
        "setdate" | "adddate" => Some(value.trim().parse().ok()?),
        _ => return None,
    };
    Some(Rule {
        replaces: action.starts_with("set"),
        name: name.trim().parse().ok()?,
        value: value.trim().parse().ok()?,
        after_ms,
    })
}

fn date(after_ms: i64) -> Option<HeaderValue> {
    let then = Timestamp::from_millisecond(now_ms().checked_add(after_ms)?).ok()?;
    DateTimePrinter::new()
        .timestamp_to_rfc9110_string(&then)
        .ok()?
        .parse()
        .ok()
}
