//! The message browser: its form, its results, and the rows of its live tail.

use klamm_client::{Topic, TopicPartition};
use maud::{Markup, html};

use crate::http::{Visit, path};
use crate::problem::Result;
use crate::records::{Found, News, Row, search};
use crate::view::table::Column::{self, Data, Number, Short};
use crate::view::table::{cells, row, table};
use crate::view::text::{count, plural};
use crate::view::time::date_time;
use crate::view::{empty, form};

const STARTS: [(&str, &str); 4] =
    [("", "Newest"), ("oldest", "Oldest"), ("offset", "Offset"), ("time", "Time")];
const COLUMNS: [Column; 5] =
    [Short("Time (UTC)"), Number("Partition"), Number("Offset"), Data("Key"), Data("Value")];

pub(super) fn form(visit: &Visit) -> Markup {
    let fields = &visit.fields;
    html! {
        form.row role="search" {
            (form::input(fields, "q", "Text", "In key, value or headers"))
            (form::input(fields, "key", "Key", "Exact key"))
            (form::input(fields, "partitions", "Partitions", "All, or 0, 4-7"))
            (form::select(fields, "from", "Start", STARTS))
            (form::input(fields, "at", "Offset, UTC time or age", "42, 2025-01-31, 15m"))
            (form::checkbox(fields, "committed", "Committed only"))
            button { "Search" }
        }
    }
}

pub(super) async fn results(visit: &Visit, topic: &Topic) -> Result<Markup> {
    let found = search(visit, topic).await?;
    let fields = &visit.fields;
    let is_filtered = fields.has("q") || fields.has("key");
    let tail = (!fields.has("from") && !fields.has("cursor")).then(|| visit.link(&[("cursor", &found.ends)]));
    let onward = match (is_filtered, fields.has("from")) {
        (true, _) => "Search further",
        (false, true) => "Newer records",
        (false, false) => "Older records",
    };
    Ok(html! {
        @for warning in &found.warnings { p.notice.warning { (warning) } }
        div #records data-tail=[tail] {
            (table(COLUMNS, found.rows.iter().map(|it| record_cells(&topic.name, it))))
            @if found.rows.is_empty() { (nothing(&found, &topic.name, is_filtered)) }
        }
        nav.pager aria-label="Pages" {
            span {
                @if is_filtered {
                    (count(found.rows.len())) " shown, " (plural(found.records_read, "record")) " searched"
                }
            }
            @if fields.has("cursor") { a.button href=(visit.link(&[("cursor", "")])) { "First page" } }
            @if !found.cursor.is_empty() {
                a.button rel="next" href=(visit.link(&[("cursor", &found.cursor)])) { (onward) }
            }
        }
    })
}

pub(crate) fn tail_rows(topic: &str, news: &News) -> Markup {
    html! {
        @if let Some(note) = &news.oversize_note { tr.gap { td colspan=(COLUMNS.len()) { (note) } } }
        @if news.has_gap {
            tr.gap { td colspan=(COLUMNS.len()) { "Records were skipped here to keep up with the topic." } }
        }
        @for record in &news.rows { (row(&COLUMNS, &record_cells(topic, record))) }
    }
}

/// Returns the address of a partition's records: from an offset on, or the newest.
pub(super) fn address(name: &TopicPartition, offset: Option<i64>) -> String {
    let start = offset.map(|offset| format!("&from=offset&at={offset}")).unwrap_or_default();
    format!("{}?partitions={}{start}", path(&["topics", &name.topic]), name.partition)
}

fn record_cells(topic: &str, row: &Row) -> [Markup; 5] {
    let address = path(&["topics", topic, "records", &row.partition.to_string(), &row.offset.to_string()]);
    cells![
        html! { a.record href=(address) { (date_time(row.timestamp_ms)) } },
        row.partition,
        row.offset,
        row.key,
        row.value
    ]
}

fn nothing(found: &Found, topic: &str, is_filtered: bool) -> Markup {
    if !found.cursor.is_empty() {
        empty("Nothing found so far", "The search paused before the end. Go on with the button below.")
    } else if is_filtered {
        empty("No record matches", "The search has reached the end.")
    } else {
        empty(
            "No records here",
            html! { a.changes href=(path(&["topics", topic, "produce"])) { "Produce one" } },
        )
    }
}
