//! The events that the brokers remember: elections, changes of the ISR, rebalances, and their reasons.

use klamm_operations::nodes::{self, Event};
use maud::{Html, html};

use super::facts::{self, gaps, pending};
use crate::problem::Result;
use crate::text::cut;
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Short};
use crate::view::time::{ago, date_time};
use crate::view::{Page, Tone, badge, broker_link, empty, form, live};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    let fields = &visit.fields;
    let content = facts::events(visit).await?.map_or_else(pending, |answers| {
        let mut events = nodes::in_order(&answers);
        events.retain(|event| {
            (event.is_warning || !fields.has("warnings"))
                && (fields.selects(&event.text) || fields.selects(&event.kind))
        });
        html! { (gaps(&answers)) (table(visit, &events)) }
    });

    let filter = form::filter(
        fields,
        "Filter by text or kind",
        form::checkbox(fields, "warnings", "Only warnings"),
    );
    Ok(Page::new(
        "Events",
        html! { (filter) (live("events", content)) },
    ))
}

pub(super) fn table(visit: &Visit, events: &[Event]) -> Html {
    Listing::new(visit, events.iter().rev())
        .named("events")
        .column(Short("When"), |event| html! { span title={ (date_time(event.at_ms)) " UTC" } { (ago(event.at_ms)) } })
        .by("time", |event| event.at_ms)
        .column(
            Short("Kind"),
            |event| html! { @if event.is_warning { (badge(Tone::Warning, &event.kind)) } @else { (event.kind) } },
        )
        .by("kind", |event| &event.kind)
        .minor()
        .column(Short("Node"), |event| broker_link(event.node))
        .by("node", |event| event.node)
        .minor()
        .column(Long("Event"), |event| cut(&event.text, 1000).into_owned())
        .first_by("time")
        .or(empty("No events", "Each broker keeps its most recent events since startup."))
}
