//! The message browser: its results, and the rows of its live tail.
//!
//! The address holds the state of a search. `from` is set for one that reads forwards from a chosen start, and
//! `cursor` on every page but the first. `read` counts the records that were read so far. `shown` names the table's
//! columns, so that the rows which the page's script adds have the same ones. In `visit.link`, an empty value
//! removes its field.

use std::collections::{BTreeMap, BTreeSet};

use klamm_client::{Topic, TopicPartition};
use maud::{Html, html};

use super::hints;
use crate::address::path;
use crate::limits::PAGE_ROWS;
use crate::masks::Mask;
use crate::problem::Result;
use crate::records::{
    Layout, News, OPERATION, Picker, Row, SearchResult, UncommittedReason, search,
};
use crate::text::{count, list, plural};
use crate::view::content::Cell;
use crate::view::time::stamp;
use crate::view::{Tone, badge, empty};
use crate::visit::Visit;

/// Time, partition, offset and key.
const FIXED_COLUMNS: usize = 4;

/// The rows that are not committed, by partition and offset.
type States = BTreeMap<(i32, i64), UncommittedReason>;

/// Returns the list, and its rows.
pub(super) async fn results(visit: &Visit, topic: &Topic) -> Result<(Html, Vec<Row>)> {
    let mut found = search(visit, topic).await?;
    let fields = &visit.fields;
    let layout = Layout::of(fields, &found.rows)?;
    let shown = layout.shown();

    let is_committed = !fields.has("uncommitted");
    let states = if is_committed {
        States::new()
    } else {
        states(visit, &topic.name, &found.rows).await?
    };
    // Only the first page has hints. Doubts are likely mistakes in the search, which matter only if it finds
    // nothing.
    if !fields.has("cursor") {
        let open = hints::open_transactions(visit, topic).await;
        found.warnings.extend(open);
        if found.rows.is_empty() {
            found.warnings.append(&mut found.doubts);
        }
    }

    let is_filtered = found.is_filtered;
    // Only the page of the newest committed records has a live tail, which begins at the partitions' ends.
    let tail = (is_committed && !fields.has("from") && !fields.has("cursor"))
        .then(|| visit.link(&[("cursor", &found.ends), ("shown", &shown)]));
    let onward = match (is_filtered, fields.has("from")) {
        (true, _) => "Search further",
        (false, true) => "Newer records",
        (false, false) => "Older records",
    };
    let page_at = |cursor| visit.link(&[("cursor", cursor), ("read", ""), ("shown", "")]);

    let list = html! {
        (notices(&found))
        @if is_filtered { (progress(visit, &found, &shown)?) }
        div #records data-tail=[tail] {
            (table(&topic.name, &layout, &found.rows, &states))
            @if found.rows.is_empty() { (nothing(&found, &topic.name, is_filtered)) }
        }
        nav.pager aria-label="Pages" {
            span {}
            @if fields.has("cursor") { a.button href=(page_at("")) { "First page" } }
            @if !found.cursor.is_empty() { a.button rel="next" href=(page_at(&found.cursor)) { (onward) } }
        }
    };
    Ok((list, found.rows))
}

pub(crate) fn tail_rows(topic: &str, news: &News) -> Html {
    let gap = "Records were skipped here to keep up with the topic.";
    html! {
        @for note in news.oversize_note.as_deref().into_iter().chain(news.has_gap.then_some(gap)) {
            tr.gap { td colspan=(FIXED_COLUMNS + width(&news.layout)) { (note) } }
        }
        @for record in &news.rows { (row(topic, &news.layout, record, None)) }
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
pub(super) fn notices(found: &SearchResult) -> Html {
    let mut masks = std::iter::once(&found.mask).chain(found.rows.iter().map(|row| &row.mask));
    html! {
        div #notices.stack {
            @for warning in &found.warnings { p.notice.warning { (warning) } }
            @if let Some(mask) = masks.find(|mask| !mask.is_empty()) { (mask_notice(mask)) }
        }
    }
}

pub(super) fn mask_notice(mask: &Mask) -> Html {
    html! {
        p.notice.plain {
            "Some data is masked, also in searches and exports. Viewing it requires an ACL that allows ALTER on the "
            "topic name " code { (list(mask.resources())) } "."
        }
    }
}

/// The script follows `data-href` while the page has room, so the search goes on without a click.
fn progress(visit: &Visit, found: &SearchResult, shown: &str) -> Result<Html> {
    let total = found.offsets_total;
    let done = (found.offsets_total - found.offsets_left).max(0);
    let read = visit
        .fields
        .number::<usize>("read")?
        .unwrap_or(0)
        .saturating_add(found.records_read);

    // An empty cursor is the end of the search, and the bound is the form's “Read at most”.
    let goes_on = found.has_condition && !found.cursor.is_empty() && !found.is_at_bound;
    let next = goes_on.then(|| {
        visit.link(&[
            ("cursor", &found.cursor),
            ("read", &read.to_string()),
            ("shown", shown),
        ])
    });
    Ok(html! {
        div #progress role="status" data-href=[next] data-rows=(PAGE_ROWS) {
            // A search over no offsets shows a full bar.
            progress max=(total.max(1)) value=(if total == 0 { 1 } else { done }) aria-label="Searched" {}
            span {
                strong { (count(found.rows.len())) } " shown, "
                @if found.cursor.is_empty() {
                    "all " (plural(total as usize, "offset")) " searched"
                } @else {
                    (count(done)) " of " (plural(total as usize, "offset")) " searched"
                }
                @if found.is_at_bound && !found.cursor.is_empty() { "; paused at the “Read at most” limit" }
            }
            button.small type="button" hidden { "Stop" }
        }
    })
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

fn table(topic: &str, layout: &Layout, rows: &[Row], states: &States) -> Html {
    let has_numbers = |name: &str| {
        rows.iter()
            .any(|row| row.cell(name).is_some_and(Cell::is_number))
    };
    html! {
        div.card.scrolls { table.records {
            thead { tr {
                th scope="col" { "Time (UTC)" }
                th.number scope="col" { "Partition" }
                th.number scope="col" { "Offset" }
                th scope="col" { "Key" }
                @for name in layout.names() { th.number[has_numbers(name)] scope="col" { (label(name)) } }
                @match layout {
                    Layout::Whole => th scope="col" { "Value" },
                    Layout::Members(_) => th.action scope="col" { "Further fields" },
                    Layout::Chosen(_) => {}
                }
            } }
            tbody {
                @for record in rows { (row(topic, layout, record, states.get(&(record.partition, record.offset)))) }
            }
        } }
    }
}

fn label(name: &str) -> &str {
    if name == OPERATION { "Change" } else { name }
}

/// Returns the number of the columns for the value.
fn width(layout: &Layout) -> usize {
    layout.names().len() + usize::from(!matches!(layout, Layout::Chosen(_)))
}

fn row(topic: &str, layout: &Layout, row: &Row, state: Option<&UncommittedReason>) -> Html {
    html! {
        tr {
            td.short {
                (time_link(topic, row))
                @match state {
                    None => {}
                    Some(UncommittedReason::Aborted) => (badge(Tone::Bad, "Aborted")),
                    Some(UncommittedReason::Undecided) => (badge(Tone::Warning, "Not committed yet")),
                }
            }
            td.number.place data-label="Partition" { (row.partition) }
            td.number.place data-label="Offset" { (row.offset) }
            td.key data-label="Key" { div { (row.key) } }
            (value(layout, row))
        }
    }
}

/// A value that has none of the columns, such as a tombstone, takes the room of all of them.
fn value(layout: &Layout, row: &Row) -> Html {
    let names = layout.names();
    let filled = names.iter().filter(|name| row.cell(name).is_some()).count();
    let further = row.member_count.saturating_sub(filled);
    html! {
        @if filled == 0 {
            td.value.whole colspan=(width(layout)) { div { (row.value) } }
        } @else {
            @for name in names {
                @let cell = row.cell(name);
                td.value.(cell.map_or("", |cell| cell.kind)) data-label=(label(name)) {
                    div { @if let Some(cell) = cell { (cell.markup) } }
                }
            }
            @if let Layout::Members(_) = layout {
                td.further { @if further > 0 { "+" (plural(further, "field")) } }
            }
        }
    }
}

/// The script unfolds the record below its row; without it the link opens the record's page.
pub(super) fn time_link(topic: &str, row: &Row) -> Html {
    html! { a.record href=(record_address(topic, row.partition, row.offset)) { (stamp(row.timestamp_ms)) } }
}

fn nothing(found: &SearchResult, topic: &str, is_filtered: bool) -> Html {
    if !found.cursor.is_empty() {
        empty("No matches so far", "The search has not reached the end.")
    } else if is_filtered {
        empty("No matching records", "The search has reached the end.")
    } else {
        empty(
            "No records here",
            html! { a.changes href=(path(&["topics", topic, "produce"])) { "Produce one" } },
        )
    }
}
