//! A sink's own dead letters, in the topic that its settings name.

use klamm_client::AclOperation;
use maud::{Html, html};
use serde_json::json;

use super::Connector;
use crate::address::{Fields, path};
use crate::connect::{DEAD_LETTERS, text};
use crate::pages::letters::{self, OfConnector};
use crate::problem::{Need, Result};
use crate::view::{empty, link};

const CONTEXT: &str = "errors.deadletterqueue.context.headers.enable";

pub(super) async fn show(connector: &Connector<'_>) -> Result<Html> {
    let visit = connector.visit;
    let name = text(&connector.config[DEAD_LETTERS]).trim();
    if name.is_empty() {
        let advice = html! {
            "To keep records that the sink cannot process, set " code { "errors.tolerance=all" } ", "
            code { (DEAD_LETTERS) } " and " code { (CONTEXT) "=true" } "."
        };
        return Ok(empty("This connector has no dead-letter topic", advice));
    }

    // Connectors may share the topic. A letter without headers could be anybody's.
    let filter = format!(
        "@header.__connect.errors.connector.name in ({}, null)",
        json!(connector.name)
    );
    let own = OfConnector {
        name: connector.name,
        filter: &filter,
    };
    // The block catches the errors of both calls, so that a denial of either names the missing right.
    let list = async { letters::list(visit, &*visit.cluster.topic(name).await?, Some(own)).await };
    let list = list
        .await
        .map_err(|problem| problem.needing(&[Need::topic(AclOperation::Read, name)]))?;

    let search = path(&["topics", name]) + &Fields::default().query_with(&[("filter", &filter)]);
    Ok(html! {
        @if !text(&connector.config[CONTEXT]).trim().eq_ignore_ascii_case("true") {
            p.notice.warning { "Dead-letter records include their original topic and error only with " code { (CONTEXT) "=true" } "." }
        }
        (list)
        p.muted { "The dead-letter topic is " (link("topics", name)) ". " a href=(search) { "Search and export" } }
    })
}
