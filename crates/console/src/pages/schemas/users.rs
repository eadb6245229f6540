//! The users of a subject: topics, the groups and connectors that read them, and other schemas.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};
use klamm_client::AclOperation;
use maud::{Html, html};
use reqwest::Method;
use serde_json::Value;

use super::subject::Subject;
use super::version_link;
use crate::connect::{items, named_topics, text};
use crate::limits::{PAGE_ROWS, REGISTRY_CALLS_MAX};
use crate::problem::Result;
use crate::text::UNKNOWN;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{cells, table};
use crate::view::{empty, link, section};
use crate::visit::Visit;

pub(super) async fn show(subject: &Subject<'_>) -> Result<Html> {
    let topics = topics(subject).await?;
    // The sample is the console's latest periodic reading of the cluster. A group reads a topic if it has a lag on
    // it there.
    let sample = subject.visit.cluster.sample().await;
    let connectors = connectors(subject.visit).await;

    let rows = topics.iter().take(PAGE_ROWS).map(|(topic, part)| {
        let groups = sample
            .groups
            .iter()
            .filter(|(_, group)| group.lags.contains_key(topic.as_str()));
        let own = connectors
            .iter()
            .flatten()
            .filter(|(_, topics)| topics.contains(topic));
        cells![
            link("topics", topic),
            part,
            links("groups", groups.map(|(id, _)| &**id).collect()),
            if connectors.is_some() {
                links("connectors", own.map(|(name, _)| &**name).collect())
            } else {
                html! { (UNKNOWN) }
            },
        ]
    });

    let columns = [
        Long("Topic"),
        Short("As"),
        Long("Read by groups"),
        Long("Connectors"),
    ];
    let no_topic = "A topic is listed here if the subject is named TOPIC-key, TOPIC-value or TOPIC-RECORD, or if the \
        registry has an association between the two.";

    let (referrers, is_complete) = referrers(subject).await?;
    let referring = referrers
        .iter()
        .map(|(own, other, version)| cells![version_link(other, version), own]);
    Ok(html! {
        (section("Topics", if topics.is_empty() { empty("No topic found", no_topic) } else { table(columns, rows) }))
        @if topics.len() > PAGE_ROWS { p.notice.warning { "Only the first " (PAGE_ROWS) " topics are shown." } }
        (section("Schemas that refer to it", if referrers.is_empty() { empty("No schema refers to it", "") } else { table([Long("Schema"), Number("Uses version")], referring) }))
        @if !is_complete {
            p.notice.warning { "Only the latest " (PAGE_ROWS) " versions and referring schemas were checked." }
        }
    })
}

/// Returns the topics that the serializers' naming rules or an association tie to the subject, with the part.
async fn topics(subject: &Subject<'_>) -> Result<BTreeMap<String, String>> {
    // A subject in a context is `:.CONTEXT:NAME`. The naming rules apply to the name alone.
    let name = subject
        .name
        .strip_prefix(":.")
        .and_then(|rest| rest.split_once(':'))
        .map_or(subject.name, |(_context, name)| name);

    let mut found = BTreeMap::new();
    for topic in subject.visit.cluster.topics().await?.iter() {
        let part = match name
            .strip_prefix(&*topic.name)
            .and_then(|rest| rest.strip_prefix('-'))
        {
            Some(part @ ("key" | "value")) => part,
            // A record's full name has a dot and no dash. This keeps `orders-eu-value` from counting for the topic
            // `orders`.
            Some(record) if record.contains('.') && !record.contains('-') => "record",
            _ => continue,
        };
        found.insert(topic.name.to_string(), part.to_owned());
    }

    // Older registries have no associations, and refuse the call in several ways.
    let associations = subject
        .registry
        .get(&["associations", "subjects", subject.name], "")
        .await;
    for association in items(&associations.unwrap_or_default()) {
        found.insert(
            text(&association["resourceName"]).to_owned(),
            text(&association["associationType"]).to_owned(),
        );
    }
    Ok(found)
}

/// Returns the topics that each connector's settings name; `None` if the visitor cannot know them.
async fn connectors(visit: &Visit) -> Option<Vec<(String, Vec<String>)>> {
    let connect = visit.connect(AclOperation::DescribeConfigs).await.ok()?;
    let all = connect
        .call(Method::GET, &["connectors"], Some("expand=info"))
        .await
        .ok()?;

    let topics = |config: &Value| {
        ["topics", "topic", "kafka.topic"]
            .map(|name| named_topics(config, name))
            .concat()
    };
    Some(
        all.as_object()?
            .iter()
            .map(|(name, connector)| (name.clone(), topics(&connector["info"]["config"])))
            .collect(),
    )
}

/// Returns each own version with a subject and version that refer to it, and whether these are all.
async fn referrers(subject: &Subject<'_>) -> Result<(BTreeSet<(i64, String, i64)>, bool)> {
    let Subject {
        registry,
        name,
        versions,
        ..
    } = subject;
    let ids_of = |own: i64| async move {
        let ids = registry
            .get(
                &[
                    "subjects",
                    name,
                    "versions",
                    &own.to_string(),
                    "referencedby",
                ],
                "",
            )
            .await?;
        Result::<_>::Ok(Vec::from_iter(
            items(&ids).iter().map(|id| (own, id.to_string())),
        ))
    };

    let calls: Vec<_> = versions
        .iter()
        .rev()
        .take(PAGE_ROWS)
        .map(|own| ids_of(*own))
        .collect();
    let ids: Vec<_> = stream::iter(calls)
        .buffered(REGISTRY_CALLS_MAX)
        .try_concat()
        .await?;

    // Ids are unique only within a context. The parameter `subject` tells the registry where to look.
    let query = form_urlencoded::Serializer::new(String::new())
        .append_pair("subject", name)
        .finish();
    let mut found = BTreeSet::new();
    for (own, id) in ids.iter().take(PAGE_ROWS) {
        for referrer in items(
            &registry
                .get(&["schemas", "ids", id, "versions"], &query)
                .await?,
        ) {
            found.insert((
                *own,
                text(&referrer["subject"]).to_owned(),
                referrer["version"].as_i64().unwrap_or_default(),
            ));
        }
    }
    Ok((found, versions.len().max(ids.len()) <= PAGE_ROWS))
}

fn links(section: &str, names: Vec<&str>) -> Html {
    html! {
        @if names.is_empty() { span.muted { "none" } }
        @for (index, name) in names.iter().enumerate().take(PAGE_ROWS) { @if index > 0 { ", " } (link(section, name)) }
        @if names.len() > PAGE_ROWS { " and " (names.len() - PAGE_ROWS) " more" }
    }
}
