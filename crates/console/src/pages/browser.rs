//! The message browser: its form, its results, and the rows of its live tail.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Topic, TopicPartition};
use klamm_filter::Path;
use maud::{Markup, html};

use super::hints;
use crate::address::path;
use crate::limits::{COLUMNS_MAX, PAGE_ROWS};
use crate::masks::Mask;
use crate::problem::Result;
use crate::records::{Found, News, Picker, Row, Uncommitted, columns, search};
use crate::text::{count, list, plural};
use crate::view::time::stamp;
use crate::view::{Tone, badge, empty, form};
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
/// Time, partition, offset and key.
const FIXED_COLUMNS: usize = 4;

/// The rows that are not committed, by partition and offset.
type States = BTreeMap<(i32, i64), Uncommitted>;

pub(super) fn form(visit: &Visit) -> Markup {
    let fields = &visit.fields;
    html! {
        form.finder role="search" {
            div.row {
                (form::input(fields, "q", "Text", "In key, value or headers"))
                (form::input(fields, "filter", "Condition on fields", "amount > 100 and country = \"DE\""))
                button.primary { "Search" }
            }
            div.row {
                (form::input(fields, "key", "Key", "Exact key"))
                (form::input(fields, "partitions", "Partitions", "All, or 0, 4-7"))
                (form::select(fields, "from", "Start", STARTS))
                (form::input(fields, "at", "Offset, UTC time or age", "42, 2025-01-31, 15m"))
                (form::input(fields, "columns", "Columns", "amount, customer.country"))
                (form::select(fields, "max", "Read at most", BOUNDS))
                (form::checkbox(fields, "uncommitted", "Also aborted and open"))
            }
        }
    }
}

pub(super) async fn results(visit: &Visit, topic: &Topic) -> Result<Markup> {
    let mut found = search(visit, topic).await?;
    let fields = &visit.fields;
    let columns = columns(fields)?;

    let is_committed = !fields.has("uncommitted");
    let states = if is_committed {
        States::new()
    } else {
        states(visit, &topic.name, &found.rows).await?
    };
    if !fields.has("cursor") {
        found
            .warnings
            .extend(hints::of_search(visit, topic, found.rows.is_empty()).await);
    }

    let is_filtered = ["q", "key", "filter"]
        .into_iter()
        .any(|name| fields.has(name));
    let tail = (is_committed && !fields.has("from") && !fields.has("cursor"))
        .then(|| visit.link(&[("cursor", &found.ends)]));
    let onward = match (is_filtered, fields.has("from")) {
        (true, _) => "Search further",
        (false, true) => "Newer records",
        (false, false) => "Older records",
    };
    let page_at = |cursor| visit.link(&[("cursor", cursor), ("read", "")]);

    Ok(html! {
        (notices(&found))
        @if is_filtered { (progress(visit, &found)?) }
        div.tools { (column_choices(visit, &columns, &found.rows)) @if is_committed { (exports(visit, &topic.name)) } }
        div #records data-tail=[tail] {
            (table(&topic.name, &columns, &found.rows, &states))
            @if found.rows.is_empty() { (nothing(&found, &topic.name, is_filtered)) }
        }
        nav.pager aria-label="Pages" {
            span {}
            @if fields.has("cursor") { a.button href=(page_at("")) { "First page" } }
            @if !found.cursor.is_empty() { a.button rel="next" href=(page_at(&found.cursor)) { (onward) } }
        }
    })
}

pub(crate) fn tail_rows(topic: &str, news: &News) -> Markup {
    let labels = labels(&news.columns);
    let gap = "Records were skipped here to keep up with the topic.";
    html! {
        @for note in news.oversize_note.as_deref().into_iter().chain(news.has_gap.then_some(gap)) {
            tr.gap { td colspan=(FIXED_COLUMNS + labels.len()) { (note) } }
        }
        @for record in &news.rows { (row(topic, &labels, record, None)) }
    }
}

/// Returns the address of a partition's records: from an offset on, or the newest.
pub(super) fn address(name: &TopicPartition, offset: Option<i64>) -> String {
    let start = offset
        .map(|offset| format!("&from=offset&at={offset}"))
        .unwrap_or_default();
    format!(
        "{}?partitions={}{start}",
        path(&["topics", &name.topic]),
        name.partition
    )
}

pub(super) fn record_address(topic: &str, partition: i32, offset: i64) -> String {
    path(&[
        "topics",
        topic,
        "records",
        &partition.to_string(),
        &offset.to_string(),
    ])
}

/// Says why a search may be incomplete, and what is masked.
pub(super) fn notices(found: &Found) -> Markup {
    let mut masks = std::iter::once(&found.mask).chain(found.rows.iter().map(|row| &row.mask));
    html! {
        div #notices.stack {
            @for warning in &found.warnings { p.notice.warning { (warning) } }
            @if let Some(mask) = masks.find(|mask| !mask.is_empty()) { (mask_notice(mask)) }
        }
    }
}

pub(super) fn mask_notice(mask: &Mask) -> Markup {
    html! {
        p.notice.plain {
            "Some data is masked, also in searches and exports. Seeing it takes an ACL that allows ALTER on the "
            "topic name " code { (list(mask.resources())) } "."
        }
    }
}

/// The script follows `data-href` while the page has room, so the search goes on without a click.
fn progress(visit: &Visit, found: &Found) -> Result<Markup> {
    let total = found.offsets_total;
    let done = (found.offsets_total - found.offsets_left).max(0);
    let read = visit
        .fields
        .number::<usize>("read")?
        .unwrap_or(0)
        .saturating_add(found.records_read);

    let goes_on = visit.fields.has("filter") && !found.cursor.is_empty() && !found.is_at_bound;
    let next =
        goes_on.then(|| visit.link(&[("cursor", &found.cursor), ("read", &read.to_string())]));
    Ok(html! {
        div #progress role="status" data-href=[next] data-rows=(PAGE_ROWS) {
            progress max=(total.max(1)) value=(if total == 0 { 1 } else { done }) aria-label="Searched" {}
            span {
                strong { (count(found.rows.len())) } " shown, "
                @if found.cursor.is_empty() {
                    "all " (plural(total as usize, "offset")) " searched"
                } @else {
                    (count(done)) " of " (plural(total as usize, "offset")) " searched"
                }
                @if found.is_at_bound && !found.cursor.is_empty() { "; paused at “Read at most”" }
            }
            button.small type="button" hidden { "Stop" }
        }
    })
}

/// Offers the members of the shown values as columns. Each link adds or removes one.
fn column_choices(visit: &Visit, chosen: &[Path], rows: &[Row]) -> Markup {
    let mut offered: Vec<&Path> = Vec::new();
    for path in chosen
        .iter()
        .chain(rows.iter().flat_map(|row| &row.members))
    {
        if offered.len() < COLUMNS_MAX && !offered.contains(&path) {
            offered.push(path);
        }
    }

    let with = |paths: Vec<&Path>| {
        visit.link(&[(
            "columns",
            &Vec::from_iter(paths.iter().map(ToString::to_string)).join(", "),
        )])
    };
    html! {
        @if !offered.is_empty() {
            nav.chips aria-label="Columns" {
                a href=(with(Vec::new())) aria-current=[chosen.is_empty().then_some("true")] { "Whole value" }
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

fn exports(visit: &Visit, topic: &str) -> Markup {
    let query = visit.fields.query_with(&[("cursor", ""), ("read", "")]);
    html! {
        div.actions {
            @for (file, label) in [("export.jsonl", "Export JSON lines"), ("export.csv", "Export CSV")] {
                a.button.small href={ (path(&["topics", topic, file])) (query) } { (label) }
            }
        }
    }
}

async fn states(visit: &Visit, topic: &str, rows: &[Row]) -> Result<States> {
    let mut picker = Picker::new(visit, topic)?;
    let mut states = States::new();
    for (partition, offset) in
        BTreeSet::from_iter(rows.iter().map(|row| (row.partition, row.offset)))
    {
        if let Err(state) = picker.pick(partition, offset).await? {
            states.insert((partition, offset), state);
        }
    }
    Ok(states)
}

fn table(topic: &str, columns: &[Path], rows: &[Row], states: &States) -> Markup {
    let labels = labels(columns);
    let has_numbers = |index: usize| rows.iter().any(|row| row.cells[index].1);
    html! {
        div.card.scrolls { table.records.fields[!columns.is_empty()] {
            thead { tr {
                th scope="col" { "Time (UTC)" }
                th.number scope="col" { "Partition" }
                th.number scope="col" { "Offset" }
                th scope="col" { "Key" }
                @for (index, label) in labels.iter().enumerate() {
                    th.number[has_numbers(index)] scope="col" { (label) }
                }
            } }
            tbody {
                @for record in rows { (row(topic, &labels, record, states.get(&(record.partition, record.offset)))) }
            }
        } }
    }
}

fn labels(columns: &[Path]) -> Vec<String> {
    if columns.is_empty() {
        vec!["Value".to_owned()]
    } else {
        columns.iter().map(ToString::to_string).collect()
    }
}

fn row(topic: &str, labels: &[String], row: &Row, state: Option<&Uncommitted>) -> Markup {
    html! {
        tr {
            td.short {
                (time_link(topic, row))
                @match state {
                    None => {}
                    Some(Uncommitted::Aborted) => (badge(Tone::Bad, "Aborted")),
                    Some(Uncommitted::Undecided) => (badge(Tone::Warning, "Not committed yet")),
                }
            }
            td.number.place data-label="Partition" { (row.partition) }
            td.number.place data-label="Offset" { (row.offset) }
            td.key data-label="Key" { div { (row.key) } }
            @for (label, (cell, is_number)) in labels.iter().zip(&row.cells) {
                td.value.number[*is_number] data-label=(label) { div { (cell) } }
            }
        }
    }
}

/// The script unfolds the record below its row; without it the link opens the record's page.
pub(super) fn time_link(topic: &str, row: &Row) -> Markup {
    html! { a.record href=(record_address(topic, row.partition, row.offset)) { (stamp(row.timestamp_ms)) } }
}

fn nothing(found: &Found, topic: &str, is_filtered: bool) -> Markup {
    if !found.cursor.is_empty() {
        empty(
            "Nothing found so far",
            "The search has not reached the end.",
        )
    } else if is_filtered {
        empty("No record matches", "The search has reached the end.")
    } else {
        empty(
            "No records here",
            html! { a.changes href=(path(&["topics", topic, "produce"])) { "Produce one" } },
        )
    }
}
