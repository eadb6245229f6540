//! The traffic between racks, its cost in a month, and what would lower it.
//!
//! The page is a tab of the section Clients. `slow.get` runs a look-up in the background and caches its result
//! under a name, for at least the given time. It returns `None` until it has a result. The browser keeps the `live`
//! part of a page up to date.

use std::time::Duration;

use klamm_client::AclOperation;
use klamm_operations::cost::{self, Bill, Prices, Requests, TopicCost};
use maud::{Html, html};

use super::facts::{LASTING, pending};
use crate::address::Fields;
use crate::problem::{Problem, Result};
use crate::text::{self, per_second};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number};
use crate::view::{Page, empty, facts, form, link, live, section};
use crate::visit::Visit;

/// The time over which the page measures the traffic.
const MEASURED: Duration = Duration::from_secs(3);

pub(super) async fn show(visit: &Visit) -> Result<Page> {
    visit.require(AclOperation::DescribeConfigs).await?;
    let cluster = visit.cluster.clone();
    let fields = &visit.fields;
    let form = price_form(fields);
    let prices = match prices(fields) {
        Ok(prices) => prices,
        Err(problem) => {
            return Ok(Page {
                problem: Some(problem),
                ..Page::new("Clients", form)
            });
        }
    };

    // Only the measurement is cached, so other prices apply at once.
    let find = async move { Ok(cost::measure(&cluster.background, MEASURED).await?) };
    let content = match visit
        .cluster
        .slow
        .get("cost", LASTING, find)
        .await?
        .map(|measured| measured.bill(prices))
    {
        None => pending(),
        Some(Ok(bill)) => html! { (summary(&bill)) (topics(visit, &bill)) (advice(visit, &bill)) },
        Some(Err(reason)) => empty(
            "No traffic between racks to show",
            html! { "Reason: " (reason) "." },
        ),
    };
    Ok(Page::new(
        "Clients",
        html! { (form) (live("cost", content)) },
    ))
}

fn price_form(fields: &Fields) -> Html {
    let usual = Prices::default();
    html! {
        form.row method="get" {
            (form::input(fields, "gb", "Price per GB between racks", &usual.gigabyte.to_string()))
            (form::input(fields, "put", "Price per million PUTs", &usual.million_puts.to_string()))
            (form::input(fields, "get", "Price per million GETs", &usual.million_gets.to_string()))
            button { "Use these prices" }
        }
    }
}

fn prices(fields: &Fields) -> Result<Prices> {
    let mut prices = Prices::default();
    let named = [
        ("gb", &mut prices.gigabyte),
        ("put", &mut prices.million_puts),
        ("get", &mut prices.million_gets),
    ];
    for (name, price) in named
        .into_iter()
        .filter(|(name, _)| !fields.get(name).trim().is_empty())
    {
        let parsed = Prices::parse(fields.get(name));
        *price = parsed.map_err(|reason| Problem::invalid(format!("Invalid price: {reason}.")))?;
    }
    Ok(prices)
}

fn per_month(cost: &TopicCost) -> String {
    format!(
        "{}{:.2}",
        if cost.is_estimate() { "~" } else { "" },
        cost.per_month
    )
}

fn summary(bill: &Bill) -> Html {
    let Requests { put, get, list, .. } = bill.requests;
    html! {
        @for gap in bill.gaps.iter().take(5) {
            p.notice.warning { "Some traffic is missing: " (gap) "." }
        }
        (facts(&[
            ("A month", &per_month(&bill.total)),
            ("Producers", &bill.total.produced.shown()),
            ("Replication", &bill.total.replicated.shown()),
            ("Consumers", &bill.total.consumed.shown()),
            ("Object store requests", &format!("{:.1}/s, {:.2} a month", put + get + list, bill.requests_per_month)),
        ]))
        @if bill.total.is_estimate() {
            p.notice {
                "~ marks an estimate: clients and followers of unknown racks are assumed to be spread evenly over " (bill.racks) " racks. Set "
                code { "klamm.rack.subnets" } " to measure clients."
            }
        }
    }
}

fn topics(visit: &Visit, bill: &Bill) -> Html {
    Listing::new(visit, &bill.topics)
        .column(Long("Topic"), |cost| {
            if cost.is_sum() {
                html! { (cost.topic) }
            } else {
                link("topics", &cost.topic)
            }
        })
        .by("topic", |cost| &cost.topic)
        .column(Number("Producers"), |cost| cost.produced.shown())
        .by("producers", |cost| cost.produced.total())
        .minor()
        .column(Number("Replication"), |cost| cost.replicated.shown())
        .by("replication", |cost| cost.replicated.total())
        .column(Number("Consumers"), |cost| cost.consumed.shown())
        .by("consumers", |cost| cost.consumed.total())
        .minor()
        .column(Number("Through the store"), |cost| per_second(cost.relayed))
        .by("store", |cost| cost.relayed)
        .minor()
        .column(Number("A month"), per_month)
        .by("cost", |cost| cost.per_month)
        .or(empty(
            "No traffic",
            "No topic was written or read in the last few seconds.",
        ))
}

fn advice(visit: &Visit, bill: &Bill) -> Html {
    let table = Listing::new(visit, &bill.advice)
        .named("advice")
        .column(Long("Topic"), |advice| {
            text::name(advice.topic.as_deref().unwrap_or("(all)"))
        })
        .column(Number("Saves a month"), |advice| {
            format!("{:.2}", advice.saves_per_month)
        })
        .column(Long("Change"), |advice| &advice.text)
        .or(empty(
            "Nothing to save",
            "Neither relay replication (through the object store) nor client.rack would lower this bill.",
        ));
    section("Savings", table)
}
