//! A sink's newest dead letters. They are read from their topic with the visitor's own rights and masks.

use maud::{Markup, html};
use serde_json::json;

use super::Connector;
use crate::address::{Fields, path};
use crate::connect::{DEAD_LETTERS, text};
use crate::pages::browser;
use crate::problem::Result;
use crate::records::search;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{cells, table};
use crate::view::{empty, link};

const CONTEXT: &str = "errors.deadletterqueue.context.headers.enable";
const COLUMNS: &str = "@header.__connect.errors.topic, @header.__connect.errors.offset, \
                       @header.__connect.errors.exception.message, @value";

pub(super) async fn show(connector: &Connector<'_>) -> Result<Markup> {
    let name = text(&connector.config[DEAD_LETTERS]).trim();
    if name.is_empty() {
        let advice = html! {
            "To keep the records that the sink cannot take, set " code { "errors.tolerance=all" } ", "
            code { (DEAD_LETTERS) } " and " code { (CONTEXT) "=true" } "."
        };
        return Ok(empty("This connector has no topic for dead letters", advice));
    }
    // Connectors may share the topic. A letter without headers could be anybody's.
    let own = "@header.__connect.errors.connector.name";
    let filter = format!("{own} in ({}, null)", json!(connector.name));
    let mut visit = connector.visit.clone();
    visit.fields = Fields::of(&[("filter", &filter), ("columns", COLUMNS)]);
    let found = search(&visit, &*visit.cluster.topic(name).await?).await?;
    let rows = found.rows.iter().map(|row| {
        let send = browser::record_address(name, row.partition, row.offset) + "/send";
        let [topic, offset, error, value] = [0, 1, 2, 3].map(|index| &row.cells[index].0);
        cells![
            browser::time_link(name, row),
            topic,
            offset,
            html! { div.lines-3 { (error) } },
            html! { code.lines-3 { (value) } },
            html! { a.button.small.changes href=(send) { "Send back…" } },
        ]
    });
    let columns =
        [Short("Time (UTC)"), Long("From topic"), Number("Offset"), Long("Error"), Long("Value"), Short("")];
    let query = form_urlencoded::Serializer::new(String::new()).append_pair("filter", &filter).finish();
    Ok(html! {
        (browser::notices(&found))
        @if !text(&connector.config[CONTEXT]).trim().eq_ignore_ascii_case("true") {
            p.notice.warning { "Dead letters name their topic and their error only with " code { (CONTEXT) "=true" } "." }
        }
        div #records {
            (table(columns, rows))
            @if found.rows.is_empty() && found.cursor.is_empty() { (empty("No dead letters", "The topic has none of this connector.")) }
        }
        nav.pager {
            span { @if found.cursor.is_empty() { "All in " } @else { "Only the newest in " } (link("topics", name)) }
            a.button href={ (path(&["topics", name])) "?" (query) } { "Search and export" }
        }
    })
}
