//! Copies of databases, and the state of each of their tables.
//!
//! The list needs the rights of the list of connectors. The reasons of a copy's tables may quote keys and values, so
//! its own page needs the rights of a connector's errors, and masks them as it does those.
//!
//! A copy is a set of connectors that keeps a database's tables up to date in a target. The browser keeps the
//! `live` part of a page up to date.

use klamm_backlog::tables::QUERY;
use klamm_client::AclOperation;
use klamm_operations::databases::{DatabaseCopy, Role, Status, Table, TableState};
use maud::{Html, html};
use reqwest::Method;

use crate::connect::Connect;
use crate::masks::MASKED;
use crate::problem::{Problem, Result};
use crate::records::Sight;
use crate::text::{count, known};
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{PageOfRows, cells};
use crate::view::time::{duration, now_ms};
use crate::view::{Page, Tone, badge, empty, facts, link, live, section};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    let mut all = Vec::new();
    if visit.console.connect.is_some() {
        all = copies(&visit.connect(AclOperation::Describe).await?).await?;
    }

    let nothing = empty(
        "No database copies",
        html! { "Create one with " code { "klamm database copy NAME --from URL --to URL" } "." },
    );
    let columns = [
        Long("Copy"),
        Short("State"),
        Number("Tables"),
        Number("Current"),
        Number("Waiting"),
        Number("Delay"),
    ];
    let table = PageOfRows::new(visit, &all).table(columns, nothing, |copy| {
        let status = copy.status(now_ms());
        cells![
            link("databases", &copy.name),
            state(status.state),
            status.tables.len() - status.count(TableState::Dropped),
            status.count(TableState::Current),
            status.count(TableState::Waiting),
            known(status.lag_ms, duration)
        ]
    });
    Ok(Page::new("Databases", live("databases", table)))
}

pub(super) async fn show(visit: &Visit, name: &str) -> Result<Page> {
    let connect = visit
        .connector(AclOperation::DescribeConfigs, &Role::Source.connector(name))
        .await?;
    let copy = copies(&connect)
        .await?
        .into_iter()
        .find(|copy| copy.name == name);
    let copy = copy.ok_or_else(|| Problem::missing("There is no such database copy."))?;
    let status = copy.status(now_ms());

    let connectors = html! { @for (_, connector) in copy.connectors() { (link("connectors", &connector.name)) " " } };
    let body = html! {
        @if !status.problems.is_empty() { p.notice.bad { "A connector has failed. See its page for the error." } }
        @if !status.warnings.is_empty() { p.notice.plain { "A connector has warnings. See its page for details." } }
        (facts(&[
            ("State", &state(status.state)),
            ("Delay", &known(status.lag_ms, duration)),
            ("From", &copy.source_url().unwrap_or_default()),
            ("To", &copy.target_urls().join(", ")),
            ("Connectors", &connectors),
        ]))
        (section("Tables", tables(visit, &status).await?))
    };
    Ok(Page::new(name, live("database", body)))
}

async fn copies(connect: &Connect) -> Result<Vec<DatabaseCopy>> {
    let answer = connect
        .call(Method::GET, &["connectors"], Some(QUERY))
        .await?;
    Ok(DatabaseCopy::all(&answer))
}

async fn tables(visit: &Visit, status: &Status) -> Result<Html> {
    let page = PageOfRows::new(visit, &status.tables);
    // `hidden` has the masking rules that apply to this visitor. Any of them hides all reasons, whatever its topics
    // are.
    let sight = Sight::of(visit).await?;
    let is_masked = !sight.hidden().is_empty();
    if !is_masked && page.items.iter().any(|table| table.reason.is_some()) {
        // The audit log notes that the visitor may have seen data that is masked for others.
        let any_topic = None;
        sight.record_seeing(any_topic);
    }

    let reason = |table: &Table| match &table.reason {
        Some(_) if is_masked => MASKED.to_owned(),
        reason => reason.clone().unwrap_or_default(),
    };
    let columns = [
        Long("Table"),
        Short("State"),
        Number("Rows read"),
        Number("Of about"),
        Number("Lag"),
        Long("Note"),
    ];
    let nothing = empty("No tables", "The source has not reported any tables yet.");
    Ok(page.table(columns, nothing, |table| {
        cells![
            table.name(),
            state(table.state.word()),
            known(table.rows_read, count),
            known(table.rows_estimated, count),
            known(table.lag, count),
            reason(table)
        ]
    }))
}

fn state(word: &str) -> Html {
    let tone = match word {
        "current" => Tone::Good,
        "failed" | "waiting" => Tone::Bad,
        _ => Tone::Plain,
    };
    badge(tone, word)
}
