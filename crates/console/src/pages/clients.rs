//! The busiest clients, and the quotas that bound them.
//!
//! In a `Listing`, `by` gives the column before it a sort key, `minor` hides that column on a phone, and `or`
//! renders the table, or its argument if there are no rows. `fields.selects` matches a name against the text of the
//! page's filter. The browser keeps the `live` part of a page up to date. `visit.record` adds a detail to the audit
//! line of a change.

use klamm_client::{AclOperation, QuotaEntity, QuotaName};
use klamm_operations::units::{QUOTAS, parse_quota};
use maud::{Html, html};

use super::done;
use super::facts::{gaps, pending};
use crate::address::Fields;
use crate::problem::{Problem, Result};
use crate::text::{self, compact, known, per_second};
use crate::view::listing::Listing;
use crate::view::table::Column::{Action, Long, Number};
use crate::view::{Page, empty, form, live};
use crate::visit::Visit;

/// The entity name for all who have no quota of their own, as in Kafka's tools.
const DEFAULT: &str = "<default>";

/// Shows the clients of the console's latest reading of the cluster, those with the most bytes first.
pub(super) async fn list(visit: &Visit) -> Result<Page> {
    visit.require(AclOperation::DescribeConfigs).await?;
    let sample = visit.cluster.sample().await;
    let fields = &visit.fields;
    let clients = sample
        .nodes
        .clients
        .iter()
        .filter(|((user, id), _)| fields.selects(user) || fields.selects(id));
    let mut rows: Vec<_> = clients
        .map(|((user, id), client)| (user, id, client.rates, &client.topics_written))
        .collect();
    let bytes = |rates: Option<[f64; 3]>| rates.map_or(0.0, |[into, out, _]| into + out);
    rows.sort_by(|(_, _, first, _), (_, _, second, _)| bytes(*second).total_cmp(&bytes(*first)));

    let table = Listing::new(visit, &rows)
        .column(
            Long("Client id"),
            |&(user, id, ..)| html! { (text::name(id)) small { (text::name(user)) } },
        )
        .by("client", |&(_, id, ..)| id)
        .column(Long("Writes to"), |&(.., topics)| text::list(topics))
        .minor()
        .column(Number("In"), |&(_, _, rates, _)| {
            known(rates, |[into, _, _]| per_second(into))
        })
        .by("in", |&(_, _, rates, _)| rates.map(|[into, _, _]| into))
        .column(Number("Out"), |&(_, _, rates, _)| {
            known(rates, |[_, out, _]| per_second(out))
        })
        .by("out", |&(_, _, rates, _)| rates.map(|[_, out, _]| out))
        .column(Number("Requests/s"), |&(_, _, rates, _)| {
            known(rates, |[_, _, requests]| compact(requests))
        })
        .by("requests", |&(_, _, rates, _)| {
            rates.map(|[_, _, requests]| requests)
        })
        .minor()
        .or(if sample.nodes.counters.is_empty() {
            pending()
        } else {
            empty(
                "No clients to show",
                "Klamm brokers report their busiest clients here.",
            )
        });

    // `counters` has each broker's answer, and is empty until they were asked. `gaps` names the brokers that gave
    // no figures.
    let filter = form::filter(fields, "Filter by user or client id", html! {});
    Ok(Page::new(
        "Clients",
        html! { (filter) (live("clients", html! { (gaps(&sample.nodes.counters)) (table) })) },
    ))
}

pub(super) async fn quotas(visit: &Visit) -> Result<Page> {
    let all = visit.cluster.admin.describe_client_quotas().await?;
    let fields = &visit.fields;
    let chosen = all
        .iter()
        .filter(|(entity, _)| fields.selects(&entity.to_string()));
    let rows = chosen.flat_map(|(entity, quotas)| {
        quotas
            .iter()
            .map(move |(name, value)| (entity, name, *value))
    });
    // The number gives each row's confirmation dialog an id of its own.
    let rows: Vec<_> = rows
        .enumerate()
        .map(|(number, (entity, name, value))| (entity, name, value, number))
        .collect();

    let table = Listing::new(visit, &rows)
        .column(Long("For"), |&(entity, ..)| text::name(&entity.to_string()))
        .by("entity", |&(entity, ..)| entity.to_string())
        .column(Long("Quota"), |&(_, name, ..)| name)
        .by("quota", |&(_, name, ..)| name)
        .column(Number("On each broker"), |&(_, name, value, _)| {
            if name.ends_with("byte_rate") {
                per_second(value)
            } else {
                value.to_string()
            }
        })
        .by("value", |&(_, _, value, _)| value)
        .column(Action, |&(entity, name, _, number)| {
            removal(entity, name, number)
        })
        .or(empty("No quotas yet", "Clients are not throttled."));

    let addition = html! {
        details.card.changes open[fields.has("quota")] {
            summary { "Set a quota" }
            form.stack method="post" {
                div.row {
                    @for (name, label) in [("user", "User"), ("client-id", "Client id"), ("ip", "IP address")] {
                        (form::input(fields, name, label, "A name, or <default>"))
                    }
                }
                div.row {
                    (form::select(fields, "quota", "Quota", QUOTAS.map(|quota| (quota, quota))))
                    (form::input(fields, "value", "Per second, on each broker", "10MB"))
                    button.primary { "Set quota" }
                }
            }
        }
    };
    Ok(Page::new(
        "Clients",
        html! { (addition) (form::filter(fields, "Filter by name", html! {})) (table) },
    ))
}

/// Sets or removes a quota, and returns the address of the next page.
pub(super) async fn change_quota(visit: &Visit) -> Result<String> {
    // A row's button posts its entity and quota packed into the one field `remove`; see `removal`.
    let removed = form::read_exact(&visit.fields, "remove");
    let fields = removed.as_ref().unwrap_or(&visit.fields);
    let entity = entity(fields, removed.is_some());
    let quota = fields.required("quota")?;
    if entity == QuotaEntity::default() {
        return Err(Problem::invalid(
            "Fill in a user, a client id or an IP address.",
        ));
    }

    let value = removed
        .is_none()
        .then(|| parse_quota(quota, fields.get("value").trim()))
        .transpose();
    let value = value.map_err(|reason| Problem::invalid(format!("Invalid value: {reason}.")))?;

    visit.record("entity", &entity);
    visit.record(
        "quota",
        format!(
            "{quota}={}",
            value.map_or("removed".to_owned(), |limit| limit.to_string())
        ),
    );
    visit
        .cluster
        .changes
        .alter_client_quotas(&entity, &[(quota, value)])
        .await?;
    Ok(done(&["quotas"], "saved"))
}

/// Reads a typed entity, or the exact one of a row, in which each name follows a `=`.
fn entity(fields: &Fields, is_exact: bool) -> QuotaEntity {
    let part = |kind: &str| match fields.get(kind) {
        text if is_exact && text.starts_with('=') => Some(QuotaName::Named(text[1..].to_owned())),
        text if text.trim().is_empty() => None,
        text if text.trim() == DEFAULT => Some(QuotaName::Default),
        // A quota for `User:alice` would be stored, and apply to nobody.
        text if kind == "user" => Some(QuotaName::Named(
            text.trim().trim_start_matches("User:").to_owned(),
        )),
        text => Some(QuotaName::Named(text.trim().to_owned())),
    };
    QuotaEntity {
        user: part("user"),
        client_id: part("client-id"),
        ip: part("ip"),
    }
}

fn removal(entity: &QuotaEntity, quota: &str, number: usize) -> Html {
    let parts: Vec<_> = entity
        .parts()
        .map(|(kind, name)| (kind, name.map_or(DEFAULT.into(), |name| format!("={name}"))))
        .collect();
    let fields: Vec<_> = parts
        .iter()
        .map(|(kind, name)| (*kind, &**name))
        .chain([("quota", quota)])
        .collect();
    let question = format!("Remove {quota} of {entity}?");
    form::confirm(
        &format!("remove-{number}"),
        "Remove",
        &question,
        form::exact("remove", &fields),
    )
}
