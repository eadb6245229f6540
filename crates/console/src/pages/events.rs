//! The events that the brokers remember: elections, changes of the ISR, rebalances, and their reasons.

use klamm_operations::nodes::{self, Event};
use maud::{Markup, html};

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
        events.retain(|it| {
            (it.is_warning || !fields.has("warnings"))
                && (fields.selects(&it.text) || fields.selects(&it.kind))
        });
        html! { (gaps(&answers)) (table(visit, &events)) }
    });
    let filter = form::filter(
        fields,
        "Part of a text or kind",
        form::checkbox(fields, "warnings", "Only warnings"),
    );
    Ok(Page::new(
        "Events",
        html! { (filter) (live("events", content)) },
    ))
}

pub(super) fn table(visit: &Visit, events: &[Event]) -> Markup {
    Listing::new(visit, events.iter().rev())
        .named("events")
        .column(Short("When"), |it| html! { span title={ (date_time(it.at_ms)) " UTC" } { (ago(it.at_ms)) } })
        .by("time", |it| it.at_ms)
        .column(
            Short("Kind"),
            |it| html! { @if it.is_warning { (badge(Tone::Warning, &it.kind)) } @else { (it.kind) } },
        )
        .by("kind", |it| &it.kind)
        .minor()
        .column(Short("Node"), |it| broker_link(it.node))
        .by("node", |it| it.node)
        .minor()
        .column(Long("Event"), |it| cut(&it.text, 1000).into_owned())
        .first_by("time")
        .or(empty("No events", "A broker remembers its latest events since its start."))
}
