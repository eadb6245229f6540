//! Settings of topics and brokers. A topic's settings can be changed one at a time.

use klamm_backlog::time::parse_duration;
use klamm_client::{
    AlterConfig, ConfigChange, ConfigEntry, ConfigResource, ConfigSource, ResourceType,
};
use klamm_config::setting::Scope;
use maud::{Html, html};

use super::done;
use crate::connect::HIDDEN;
use crate::problem::{Result, only};
use crate::text::{cut, size};
use crate::view::listing::Listing;
use crate::view::table::Column::{Action, Long, Short};
use crate::view::time::duration;
use crate::view::{Tone, badge, form};
use crate::visit::Visit;

/// Settings that come first in the list, after those that the topic sets.
const EVERYDAY: [&str; 4] = [
    "cleanup.policy",
    "max.message.bytes",
    "retention.bytes",
    "retention.ms",
];

pub(super) async fn list(visit: &Visit, resource: ConfigResource) -> Result<Html> {
    let scope = if resource.kind == ResourceType::Topic {
        Scope::Topic
    } else {
        Scope::Broker
    };
    let include_documentation = false;
    let mut entries = only(
        visit
            .cluster
            .admin
            .describe_configs(&[resource], include_documentation)
            .await?,
    )?;
    entries.retain(|entry| visit.fields.selects(&entry.name));
    // The topic's own settings come first, then the everyday ones, then others that are set.
    entries.sort_by_cached_key(|entry| {
        (
            entry.source != ConfigSource::DynamicTopic,
            !EVERYDAY.contains(&&*entry.name),
            !entry.is_set(),
            entry.name.clone(),
        )
    });

    let meaning = |entry: &ConfigEntry| {
        klamm_config::table::find(scope, &entry.name).map(|setting| setting.doc.replace('`', ""))
    };
    let table = Listing::new(visit, &entries)
        .column(Long("Setting"), |entry| html! { span title=[meaning(entry)] { (entry.name) } })
        .by("name", |entry| &entry.name)
        .column(Long("Value"), value)
        .column(Short("Source"), source)
        .by("source", |entry| {
            let (_tone, name) = source_name(entry);
            name
        })
        .column(Action, |entry| {
            html! { @if scope == Scope::Topic && !entry.is_read_only { (editor(entry, meaning(entry).as_deref())) } }
        })
        .or(html! {});
    Ok(
        html! { div.stack { (form::filter(&visit.fields, "Filter by setting name", html! {})) (table) } },
    )
}

pub(super) async fn change(visit: &Visit, topic: &str) -> Result<String> {
    let name = visit.fields.required("name")?.to_owned();
    let change = if visit.fields.has("unset") {
        ConfigChange::Delete
    } else {
        ConfigChange::Set(without_unit(&name, visit.fields.get("value").trim()))
    };
    visit.record("setting", format!("{name}: {change:?}"));
    let changes = [(
        ConfigResource::topic(topic),
        vec![AlterConfig { name, change }],
    )];
    only(visit.cluster.changes.alter_configs(&changes, false).await?)?;
    Ok(done(&["topics", topic, "settings"], "saved"))
}

/// Returns `7d` of a setting in milliseconds as `604800000`, and any other value as it is.
pub(super) fn without_unit(name: &str, value: &str) -> String {
    match parse_duration(value) {
        Ok(ms) if name.ends_with(".ms") => ms.to_string(),
        _ => value.to_owned(),
    }
}

fn value(entry: &ConfigEntry) -> Html {
    let text = if entry.is_sensitive {
        HIDDEN
    } else {
        entry.value.as_deref().unwrap_or("null")
    };
    let readable = match (entry.name.rsplit('.').next(), text.parse()) {
        (_, Ok(i64::MAX)) => Some("unlimited".to_owned()),
        (Some("ms"), Ok(ms @ 1000..)) => Some(duration(ms)),
        (Some("bytes"), Ok(bytes @ 1000..)) => Some(size(bytes)),
        _ => None,
    };
    html! { code { (cut(text, 1000)) } @if let Some(readable) = readable { span.muted { " · " (readable) } } }
}

fn source(entry: &ConfigEntry) -> Html {
    match source_name(entry) {
        (Some(tone), name) => badge(tone, name),
        (None, name) => html! { span.muted { (name) } },
    }
}

fn source_name(entry: &ConfigEntry) -> (Option<Tone>, &'static str) {
    match entry.source {
        ConfigSource::DynamicTopic => (Some(Tone::Good), "This topic"),
        ConfigSource::DynamicBroker => (Some(Tone::Plain), "Broker"),
        ConfigSource::DynamicDefaultBroker => (Some(Tone::Plain), "Cluster"),
        ConfigSource::StaticBroker => (Some(Tone::Plain), "Broker config file"),
        _ => (None, "Default"),
    }
}

fn editor(entry: &ConfigEntry, meaning: Option<&str>) -> Html {
    let name = &entry.name;
    html! {
        button.changes popovertarget=(name) aria-label={ "Edit " (name) } { "Edit" }
        div.card.padded id=(name) popover role="dialog" aria-label=(name) {
            form.stack method="post" {
                (form::hidden("name", name))
                label { (name) input name="value" value=[&entry.value] autocomplete="off"; }
                p.muted {
                    (meaning.unwrap_or_default()) @if name.ends_with(".ms") { " Units work too: 12h, 7d." }
                }
                div.actions {
                    button.primary { "Save" }
                    @if entry.source == ConfigSource::DynamicTopic {
                        button name="unset" value="on" { "Use the default" }
                    }
                    button type="button" popovertarget=(name) popovertargetaction="hide" { "Cancel" }
                }
            }
        }
    }
}
