//! The balancer's plan, and the moves under way.
//!
//! In a `Listing`, `by` gives the column before it a sort key, `minor` hides that column on a phone, and `or`
//! renders the table, or its argument if there are no rows. `slow.get` runs a look-up in the background and caches
//! its result under a name, for at least the given time. It returns `None` until it has a result. The browser keeps
//! the `live` part of a page up to date.

use klamm_client::AclOperation;
use klamm_operations::balance::{Measure, Options, Plan};
use klamm_operations::moves;
use maud::{Html, html};

use super::facts::{BRIEF, LASTING, pending};
use crate::problem::Result;
use crate::text::{count, list, size};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::{Page, broker_link, empty, link, live, section};
use crate::visit::Visit;

pub(super) async fn plan(visit: &Visit) -> Result<Page> {
    visit.require(AclOperation::Describe).await?;
    let admin = visit.cluster.background.clone();
    let find = async move {
        Ok(Plan::make(&admin, &Options::default().with_settings_of(&admin).await?).await?)
    };
    let plan = visit.cluster.slow.get("balance", LASTING, find).await?;
    Ok(Page::new(
        "Balance",
        live(
            "plan",
            plan.map_or_else(pending, |plan| shown(visit, &plan)),
        ),
    ))
}

pub(super) async fn moves(visit: &Visit) -> Result<Page> {
    visit.require(AclOperation::Describe).await?;
    let admin = visit.cluster.background.clone();
    // A standing is the progress of one partition's reassignment.
    let found = visit
        .cluster
        .slow
        .get(
            "moves",
            BRIEF,
            async move { Ok(moves::standing(&admin).await?) },
        )
        .await?;

    let content = found.map_or_else(pending, |all| {
        Listing::new(visit, &*all)
            .column(
                Long("Partition"),
                |standing| html! { (link("topics", &standing.partition.topic)) " " (standing.partition.partition) },
            )
            .by("topic", |standing| &*standing.partition.topic)
            .column(Short("Replicas"), |standing| {
                change(list(&standing.replicas.before), list(&standing.replicas.after))
            })
            .column(
                Number("Copied"),
                |standing| html! { progress value=(standing.copied_bytes) max=(standing.bytes.max(1)) {} },
            )
            .minor()
            .column(Number("Left"), |standing| {
                size((standing.bytes - standing.copied_bytes) as i64)
            })
            .by("left", |standing| standing.bytes - standing.copied_bytes)
            .or(empty(
                "No reassignments in progress",
                "Partitions appear here while their replicas are copied to other brokers.",
            ))
    });
    Ok(Page::new("Balance", live("moves", content)))
}

/// Renders a plan. Its skew is the largest distance of a broker's load from the even one, in percent.
fn shown(visit: &Visit, plan: &Plan) -> Html {
    // `named` lets this table be paged and sorted apart from the other. Numbers sort downwards, so the id is
    // negated.
    let brokers = Listing::new(visit, &plan.brokers)
        .named("brokers")
        .column(Short("Broker"), |broker| broker_link(broker.id))
        .by("id", |broker| -broker.id)
        .column(Short("State"), |broker| broker.state.to_string())
        .minor()
        .column(Number("Replicas"), |broker| {
            change(count(broker.before.replicas), count(broker.after.replicas))
        })
        .by("replicas", |broker| broker.before.replicas)
        .column(Number("Leaders"), |broker| {
            change(count(broker.before.leaders), count(broker.after.leaders))
        })
        .by("leaders", |broker| broker.before.leaders)
        .minor()
        .column(Number("On disk"), |broker| {
            change(
                size(broker.before.bytes as i64),
                size(broker.after.bytes as i64),
            )
        })
        .by("size", |broker| broker.before.bytes)
        .or(html! {});

    let steps = Listing::new(visit, &plan.steps)
        .column(
            Long("Partition"),
            |step| html! { (link("topics", &step.partition.topic)) " " (step.partition.partition) },
        )
        .by("topic", |step| &*step.partition.topic)
        .column(Short("Replicas"), |step| {
            change(list(&step.before), list(&step.after))
        })
        .column(Long("Reason"), |step| step.reason.to_string())
        .minor()
        .column(Number("Size"), |step| size(step.bytes as i64))
        .by("size", |step| step.bytes)
        .or(html! {});

    html! {
        @if plan.steps.is_empty() {
            p.notice.verdict.good { strong { "Nothing to move" } span { "No reassignment would improve the balance." } }
        } @else {
            p.notice.verdict.warning {
                strong { "A plan is ready" }
                span { "It would " (plan.summary()) ". Run it with " code { "klamm cluster balance --execute" } "." }
            }
        }
        @for note in plan.notes.iter().take(10) { p.notice.plain { (note) } }
        dl.card.facts {
            @for measure in [Measure::Replicas, Measure::Leaders, Measure::Bytes] {
                @let skew = plan.skew(measure);
                div { dt { "Skew of " (measure) } dd { (change(format!("{:.0}\u{a0}%", skew.before), format!("{:.0}\u{a0}%", skew.after))) } }
            }
        }
        (section("Brokers before and after", brokers))
        @if !plan.steps.is_empty() { (section("Steps", steps)) }
    }
}

fn change(before: String, after: String) -> Html {
    html! { @if before != after { span.muted { (before) " → " } } (after) }
}
