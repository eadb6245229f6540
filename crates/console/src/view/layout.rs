//! The frame around every page.

use axum::http::StatusCode;
use axum::response;
use maud::{DOCTYPE, Html, html};

use super::{Page, alert, assets};
use crate::text::without_controls;
use crate::visit::{Console, Visit};

/// An entry of the menu: the first segment of its path, its label, and the outline of its icon.
type Section = (&'static str, &'static str, &'static str);

const MENU: &[(&str, &[Section])] = &[
    (
        "",
        &[
            ("", "Overview", "M1 9h3l2-6 4 10 2-4h3"),
            (
                "map",
                "Map",
                "M1 6h4v4H1zM11 2h4v4h-4zM11 10h4v4h-4zM5 8h3M11 4H8v8h3",
            ),
        ],
    ),
    (
        "Data",
        &[
            ("topics", "Topics", "M2 4h12M2 8h8M2 12h10"),
            ("groups", "Groups", "M2 8h12M6 8V3h8M6 8v5h8"),
            (
                "schemas",
                "Schemas",
                "M6 2Q4 2 4 4v2L2 8l2 2v2q0 2 2 2M10 2q2 0 2 2v2l2 2-2 2v2q0 2-2 2",
            ),
            (
                "connectors",
                "Connectors",
                "M6 1v4M10 1v4M4 5h8v3a4 4 0 0 1-8 0zM8 12v3",
            ),
            (
                "databases",
                "Databases",
                "M3 4c0-3 10-3 10 0S3 7 3 4v8c0 3 10 3 10 0V4M3 8c0 3 10 3 10 0",
            ),
            (
                "streams",
                "Streams",
                "M1 4h3c4 0 3 4 7 4h4M1 12h3c4 0 3-4 7-4",
            ),
            (
                "queues",
                "Queues",
                "M1 5h3v6H1zM6 5h3v6H6zM11 8h4M13 6l2 2-2 2",
            ),
            (
                "schedules",
                "Schedules",
                "M2 3h12v11H2zM2 6h12M5 1v3M11 1v3M8 8v2.5h2",
            ),
            (
                "transactions",
                "Transactions",
                "M4 2H2v12h2M12 2h2v12h-2M5.5 8l2 2 3-4",
            ),
        ],
    ),
    (
        "Operations",
        &[
            ("doctor", "Doctor", "M6 2h4v4h4v4h-4v4H6v-4H2V6h4z"),
            (
                "events",
                "Events",
                "M8 2a6 6 0 0 0 0 12A6 6 0 0 0 8 2M8 5v3l2 2",
            ),
            (
                "brokers",
                "Brokers",
                "M2 2h12v5H2zM2 9h12v5H2zM5 4.5v0M5 11.5v0",
            ),
            ("clients", "Clients", "M3 14V9M8 14V2M13 14V6"),
            ("balance", "Balance", "M2 5h11l-3-3M14 11H3l3 3"),
            ("mirrors", "Copies", "M6 6h8v8H6zM3 10H2V2h8v1"),
        ],
    ),
    (
        "Access",
        &[
            (
                "my-access",
                "My access",
                "M5 7a3 3 0 1 0 0 6 3 3 0 0 0 0-6M7 8l6-6M11 4l2 2",
            ),
            ("acls", "ACLs", "M3 7h10v7H3zM5 7V5a3 3 0 0 1 6 0v2"),
            (
                "users",
                "Users",
                "M8 2a3 3 0 0 0 0 6 3 3 0 0 0 0-6M2 14c2-4 10-4 12 0",
            ),
        ],
    ),
];

/// Pages that share an entry of the menu, as tabs. The first one's address is the entry's.
const TABS: &[&[(&str, &str)]] = &[
    &[("schemas", "Subjects"), ("schema-settings", "Settings")],
    &[("brokers", "Brokers"), ("quorum", "Quorum")],
    &[
        ("clients", "Busiest"),
        ("quotas", "Quotas"),
        ("cost", "Cost"),
    ],
    &[("balance", "Plan"), ("moves", "Reassignments")],
    &[
        ("mirrors", "Mirrors"),
        ("tiers", "Tiers"),
        ("backups", "Backups"),
    ],
];

/// An address names its confirmation by a key, so a link cannot put other words on a page.
const CONFIRMATIONS: &[(&str, &str)] = &[
    ("created", "The topic was created."),
    ("saved", "The change was saved."),
    ("deleted", "It was deleted."),
    ("produced", "The record was written."),
    ("sent", "The dead-letter records were redriven."),
    ("registered", "The schema is registered."),
    ("reset", "The offsets were reset."),
    (
        "aborted",
        "The producer was fenced, and its open transaction aborted.",
    ),
    ("cancelled", "The record is cancelled."),
    (
        "cancelling",
        "The request to cancel the delayed record is in the scheduler's inbox topic. No scheduler has confirmed it \
         yet.",
    ),
    ("requested", "Connect accepted the request."),
];

pub(crate) fn full(visit: &Visit, page: &Page) -> response::Html<String> {
    let first = visit.path.first().map_or("", String::as_str);
    let tabs = TABS
        .iter()
        .find(|tabs| tabs.iter().any(|(segment, _)| *segment == first));
    // The form for a new topic lies at `/new-topic`, and belongs to `/topics`.
    let list = first.strip_prefix("new-").map(|noun| format!("{noun}s"));
    // This is the segment of the menu's entry, which for a tab is that of the first tab.
    let current = tabs
        .map(|tabs| tabs[0].0)
        .or(list.as_deref())
        .unwrap_or(first);
    let section = MENU
        .iter()
        .flat_map(|(_, sections)| *sections)
        .find(|(segment, ..)| *segment == current);
    let is_below = visit.path.len() > 1 || list.is_some();
    let parent = if is_below { section } else { None };

    let done = CONFIRMATIONS
        .iter()
        .find(|(key, _)| *key == visit.fields.get("done"));
    // Closed sections are those that the visitor may not use. The current tab is shown even then.
    let closed = visit.cluster.closed_sections.lock().clone();
    let is_open = |segment: &str| segment == first || !closed.contains(&segment);

    // The page's script fills and reveals `#live` and `#stale`. The class `read-only` hides the controls that
    // change something.
    let body = html! {
        body.console.read-only[visit.console.config.is_read_only] {
            a.skip href="#main" { "Skip to the content" }
            (navigation(visit, section.map(|(segment, ..)| *segment), &closed))
            main #main.stack {
                header.title {
                    div {
                        @if let Some((segment, label, _)) = parent {
                            a.parent href={ "/" (segment) } { (label) }
                        }
                        h1 { (page.title) }
                    }
                    div.actions {
                        button #live type="button" title="Pause or resume updates" hidden {} (page.actions)
                    }
                }
                @if let (Some(tabs), false) = (tabs, is_below) {
                    nav.tabs aria-label="Pages of this section" {
                        @for (segment, label) in tabs.iter().filter(|(segment, _)| is_open(segment)) {
                            a href={ "/" (segment) } aria-current=[(*segment == first).then_some("page")] { (label) }
                        }
                    }
                }
                (page.head)
                p #stale.notice.warning role="status" hidden {}
                @if let Some(problem) = &page.problem {
                    (alert(problem))
                    @if problem.status == StatusCode::FORBIDDEN && first != "my-access" {
                        p.muted { a href="/my-access" { "My access" } " lists your permissions." }
                    }
                } @else if let Some((_, text)) = done {
                    p.notice.good role="status" { (text) }
                }
                (page.body)
            }
        }
    };

    let cluster = visit.console.name.as_ref().map(|name| format!(" · {name}"));
    document(
        &format!("{}{}", page.title, cluster.unwrap_or_default()),
        body,
    )
}

/// A page without navigation, which tells nothing about the cluster.
pub(crate) fn bare(title: &str, content: Html) -> response::Html<String> {
    document(
        title,
        html! { body.bare { main.card.padded.stack { (brand()) h1 { (title) } (content) } } },
    )
}

/// Lets the visitor go to the same section of another cluster.
pub(crate) fn clusters(console: &Console, section: &str) -> Html {
    html! {
        @if let Some(own) = &console.name {
            details.clusters {
                summary title="Choose a cluster" { span { (own) } }
                nav.card aria-label="Clusters" {
                    @for name in console.names.iter() {
                        a href={ "/clusters/" (name) "/" (section) } aria-current=[(name == own).then_some("true")] { (name) }
                    }
                }
            }
        }
    }
}

/// On a phone the menu is a popover, which needs no script. Wide screens always show it.
fn navigation(visit: &Visit, current: Option<&str>, closed: &[&str]) -> Html {
    html! {
        header.side {
            (brand())
            (clusters(&visit.console, current.unwrap_or_default()))
            button.opener type="button" popovertarget="menu" {
                svg viewBox="0 0 16 16" aria-hidden="true" { path d="M2 4h12M2 8h12M2 12h12" {} } "Menu"
            }
            div #menu popover {
                nav aria-label="Sections" {
                    @for (heading, sections) in MENU {
                        div {
                            @if !heading.is_empty() { span { (heading) } }
                            @for &(segment, label, icon) in sections.iter().filter(|(segment, ..)| !closed.contains(segment)) {
                                a href={ "/" (segment) } aria-current=[(Some(segment) == current).then_some("page")] {
                                    svg viewBox="0 0 16 16" aria-hidden="true" { path d=(icon) {} }
                                    (label)
                                }
                            }
                        }
                    }
                }
                (identity(visit))
            }
        }
    }
}

fn identity(visit: &Visit) -> Html {
    html! {
        div.identity {
            @if let Some((host, port)) = visit.cluster.client.bootstrap_servers.first() { span { (host) ":" (port) } }
            @if visit.console.config.is_read_only { span { "Read-only" } }
            button #zone.small type="button" title="Show times in UTC or in your local time zone" hidden {}
            @if let Some(user) = &visit.user.name {
                form method="post" action="/logout" { strong { (user) } button.small { "Log out" } }
            }
        }
    }
}

fn brand() -> Html {
    html! { a.brand href="/" { img src=(assets::address("/icon.svg")) alt="" width="24" height="24"; "Klamm" } }
}

fn document(title: &str, body: Html) -> response::Html<String> {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Klamm" }
                link rel="icon" href=(assets::address("/icon.svg"));
                (assets::links())
            }
            (body)
        }
    };
    response::Html(without_controls(&page.into_string()))
}
