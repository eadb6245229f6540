//! The search line above a topic's records, with its options and the exports.

use klamm_filter::Path;
use maud::{Html, html};

use crate::address::{Fields, path};
use crate::limits::COLUMNS_MAX;
use crate::records::{Row, columns};
use crate::text::cut;
use crate::view::form;
use crate::visit::Visit;

const STARTS: [(&str, &str); 4] = [
    ("", "Newest"),
    ("oldest", "Oldest"),
    ("offset", "Offset"),
    ("time", "Time"),
];
/// The empty choice is [`READ_RECORDS_DEFAULT`](crate::limits::READ_RECORDS_DEFAULT).
const BOUNDS: [(&str, &str); 4] = [
    ("10000", "10,000"),
    ("", "1 million"),
    ("10000000", "10 million"),
    ("100000000", "100 million"),
];
/// The fields of the folded options, each with the words that stand before its value while it is set.
const OPTIONS: [(&str, &str); 8] = [
    ("q", "Text"),
    ("key", "Key"),
    ("partitions", "Partitions"),
    ("from", "From"),
    ("columns", "Columns"),
    ("max", "Read at most"),
    ("whole", "Show full values"),
    ("uncommitted", "Include uncommitted"),
];
const OPTION_BYTES_MAX: usize = 60;

/// `rows` are the results, whose fields are offered as columns.
pub(super) fn form(visit: &Visit, topic: &str, rows: &[Row]) -> Html {
    let fields = &visit.fields;
    let line = fields.get(if fields.has("find") { "find" } else { "filter" });
    html! {
        form.finder role="search" {
            input name="find" value=(line) aria-label="Text, or a condition on fields" autocomplete="off"
                placeholder="Text, or amount > 100" autocapitalize="none" spellcheck="false";
            button.primary { "Search" }
            details name="finder" {
                summary.button { "Options" }
                div.card.stack {
                    (options(fields))
                    (column_choices(visit, rows))
                    div.actions { button.primary { "Apply" } }
                }
            }
            @if !fields.has("uncommitted") { (exports(visit, topic)) }
        }
        (options_in_force(visit))
    }
}

fn options(fields: &Fields) -> Html {
    html! {
        div.row {
            (form::input(fields, "q", "Text", "In addition to a condition"))
            (form::input(fields, "key", "Key", "Exact key"))
            (form::input(fields, "partitions", "Partitions", "All, or 0, 4-7"))
        }
        div.row {
            (form::select(fields, "from", "Start", STARTS))
            (form::input(fields, "at", "Offset, UTC time or age", "42, 2025-01-31, 15m"))
            (form::select(fields, "max", "Read at most", BOUNDS))
            (form::checkbox(fields, "uncommitted", "Include uncommitted"))
        }
        div.row {
            (form::input(fields, "columns", "Columns", "amount, customer.country"))
            (form::checkbox(fields, "whole", "Show full values"))
        }
    }
}

/// A folded option must not narrow a search unseen. Each link takes one away.
fn options_in_force(visit: &Visit) -> Html {
    let fields = &visit.fields;
    let set: Vec<_> = OPTIONS
        .iter()
        .filter(|(name, _)| fields.has(name))
        .collect();
    let value = |name| match (name, fields.get(name)) {
        ("whole" | "uncommitted", _) => String::new(),
        ("from", start @ ("offset" | "time")) => format!(" {start} {}", fields.get("at")),
        (_, value) => format!(" {value}"),
    };

    html! {
        @if !set.is_empty() {
            nav.chips.in-force aria-label="Active options" {
                @for &(name, label) in set {
                    a href=(anew(visit, &[(name, "")])) title="Remove this option" {
                        (label) (cut(&value(name), OPTION_BYTES_MAX))
                    }
                }
            }
        }
    }
}

/// Offers the members of the shown values as columns. Each link adds or removes one.
fn column_choices(visit: &Visit, rows: &[Row]) -> Html {
    let chosen = columns(&visit.fields).unwrap_or_default();
    let mut offered: Vec<&Path> = Vec::new();
    for path in chosen
        .iter()
        .chain(rows.iter().flat_map(|row| &row.offered))
    {
        if offered.len() < COLUMNS_MAX && !offered.contains(&path) {
            offered.push(path);
        }
    }

    let with = |paths: Vec<&Path>| {
        let list = Vec::from_iter(paths.iter().map(ToString::to_string)).join(", ");
        anew(visit, &[("columns", &list), ("whole", "")])
    };
    html! {
        @if !offered.is_empty() {
            nav.chips aria-label="Columns" {
                a href=(with(offered.clone())) { "All fields" }
                @for &path in &offered {
                    @let others = chosen.iter().filter(|other| *other != path);
                    @let is_chosen = chosen.contains(path);
                    a.field href=(with(others.chain((!is_chosen).then_some(path)).collect()))
                        aria-current=[is_chosen.then_some("true")] { (path) }
                }
            }
        }
    }
}

fn exports(visit: &Visit, topic: &str) -> Html {
    let query = visit
        .fields
        .query_with(&[("cursor", ""), ("read", ""), ("shown", "")]);
    html! {
        details name="finder" {
            summary.button { "Export" }
            div.card.files {
                @for (file, label) in [("export.jsonl", "Export JSON lines"), ("export.csv", "Export CSV")] {
                    a href={ (path(&["topics", topic, file])) (query) } { (label) }
                }
            }
        }
    }
}

/// Returns the address of the first page of this search, with some fields changed.
fn anew(visit: &Visit, changes: &[(&str, &str)]) -> String {
    visit.link(&[changes, &[("cursor", ""), ("read", ""), ("shown", "")]].concat())
}
