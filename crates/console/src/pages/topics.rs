//! The list of topics, and the form for a new one.

use klamm_client::{NewTopic, Topic};
use maud::{Html, html};

use super::health::Health;
use super::{PROPAGATION_PAUSE, done, facts, settings};
use crate::cluster::{Sample, TopicSample};
use crate::limits::CALL_TIMEOUT;
use crate::problem::{Result, only};
use crate::text::{compact, count, known, size};
use crate::view::chart::sparkline;
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number};
use crate::view::time::duration;
use crate::view::{Page, Tone, badge, empty, form, link, live};
use crate::visit::Visit;

const EXAMPLE: &str = "retention.ms=7d\ncleanup.policy=compact";
const KINDS: [(&str, &str); 3] = [
    ("", "Regular"),
    ("all", "Include internal"),
    ("unhealthy", "Unhealthy"),
];

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    // The sample is the console's latest periodic reading of sizes and rates. The policies are the topics' settings
    // for retention, compaction, tiers and mirrors.
    let (all, sample, policies) = tokio::join!(
        visit.cluster.topics(),
        visit.cluster.sample(),
        facts::policies(visit)
    );
    let all = all?;
    let fields = &visit.fields;
    // Without the policies, the list only lacks the badges and the retention.
    let policies = policies.ok().flatten().unwrap_or_default();

    let (is_shown, nothing): (fn(&Topic, &Sample) -> bool, _) = match fields.get("show") {
        "all" => (|_, _| true, none_yet()),
        "unhealthy" => (
            |topic, sample| Health::of_topic(topic, sample) != Health::InSync,
            empty("No unhealthy topics", "All replicas are in sync."),
        ),
        _ => (|topic, _| !is_internal(topic), none_yet()),
    };

    let figures = |topic: &Topic| sample.topics.get(&topic.name);
    let policy = |topic: &Topic| policies.get(&*topic.name);
    let name = |topic: &Topic| {
        html! {
            (link("topics", &topic.name)) (Health::of_topic(topic, &sample))
            @if let Some(policy) = policy(topic) {
                @if policy.is_compacted { (badge(Tone::Plain, "compacted")) }
                @if policy.is_tiered { (badge(Tone::Plain, "tiered")) }
                @if let Some(mirror) = &policy.mirror { (badge(Tone::Plain, mirror.role.name())) }
            }
        }
    };

    // `by` makes the last column sortable, and `minor` hides it on a phone. `selects` applies the filter that the
    // visitor has typed.
    let table = Listing::new(
        visit,
        all.iter()
            .map(|topic| &**topic)
            .filter(|topic| is_shown(topic, &sample) && fields.selects(&topic.name)),
    )
    .column(Long("Topic"), name)
    .by("name", |topic| &*topic.name)
    .column(Number("Partitions"), |topic| count(topic.partitions.len()))
    .by("partitions", |topic| topic.partitions.len())
    .minor()
    .column(Number("Replicas"), replication_factor)
    .by("replicas", replication_factor)
    .minor()
    .column(Number("Retention"), |topic| {
        known(policy(topic), |policy| {
            policy.retention_ms.map_or("unlimited".into(), duration)
        })
    })
    .by("retention", |topic| {
        policy(topic).map(|policy| policy.retention_ms.unwrap_or(i64::MAX))
    })
    .minor()
    .column(Number("Records"), |topic| {
        known(figures(topic).and_then(TopicSample::records), count)
    })
    .by("records", |topic| figures(topic)?.records())
    .minor()
    .column(Number("Size"), |topic| {
        known(figures(topic).and_then(TopicSample::bytes), size)
    })
    .by("size", |topic| figures(topic)?.bytes())
    .column(Number("Records/s"), |topic| {
        rate(visit, &sample, &topic.name)
    })
    .by("rate", |topic| figures(topic)?.records_per_second)
    .first_by("name")
    .or(nothing);

    let choices = form::select(fields, "show", "Show", KINDS);
    let body = html! {
        (form::filter(fields, "Filter by name", choices))
        (live("topics", table))
        p.muted { "Record counts are derived from offsets, so they can be too high for transactional or compacted topics." }
    };
    Ok(Page::new("Topics", body)
        .actions(html! { a.button.primary.changes href="/new-topic" { "Create topic" } }))
}

pub(super) fn form(visit: &Visit) -> Page {
    let fields = &visit.fields;
    let body = html! {
        form.card.padded.stack.narrow method="post" {
            (form::input(fields, "name", "Name", "Letters, digits, dots, dashes and underscores"))
            div.row {
                (form::input(fields, "partitions", "Partitions", "The cluster's default"))
                (form::input(fields, "replicas", "Replicas", "The cluster's default"))
            }
            (form::area(fields, "settings", "Settings, one per line", EXAMPLE, 4))
            div.actions { button.primary { "Create topic" } a.button href="/topics" { "Cancel" } }
        }
    };
    Page::new("Create a topic", body)
}

pub(super) async fn create(visit: &Visit) -> Result<String> {
    let fields = &visit.fields;
    let name = visit.fields.required("name")?;
    visit.record("topic", name);

    let mut topic = NewTopic {
        partitions: fields.number("partitions")?,
        replication_factor: fields.number("replicas")?,
        ..NewTopic::new(name)
    };
    for (name, value) in fields.pairs("settings")? {
        topic
            .configs
            .insert(name.to_owned(), settings::without_unit(name, value));
    }
    only(visit.cluster.changes.create_topics(&[topic], false).await?)?;

    let appears = async {
        while visit.cluster.topic(name).await.is_err() {
            tokio::time::sleep(PROPAGATION_PAUSE).await;
        }
    };
    // CREATE does not include DESCRIBE, so the topic may never appear to this user.
    Ok(match tokio::time::timeout(CALL_TIMEOUT, appears).await {
        Ok(()) => done(&["topics", name], "created"),
        Err(_) => done(&["topics"], "created"),
    })
}

pub(super) fn rate(visit: &Visit, sample: &Sample, topic: &str) -> Html {
    let rate = sample
        .topics
        .get(topic)
        .and_then(|sampled| sampled.records_per_second);
    sparkline(
        &visit.cluster.history.lock().of_topic(topic),
        &known(rate, compact),
    )
}

/// By convention, tools begin the names of their own topics with an underscore. Connect's and
/// MirrorMaker's are known by their usual names.
pub(super) fn is_internal(topic: &Topic) -> bool {
    let is_connects = matches!(
        &*topic.name,
        "connect-configs" | "connect-offsets" | "connect-status" | "connect-statuses"
    );
    topic.is_internal
        || topic.name.starts_with('_')
        || topic.name.ends_with(".internal")
        || is_connects
}

pub(super) fn replication_factor(topic: &Topic) -> usize {
    topic
        .partitions
        .first()
        .map_or(0, |partition| partition.replicas.len())
}

pub(super) fn none_yet() -> Html {
    empty(
        "No topics yet",
        html! { "The cluster has no topics that you can access. " a.changes href="/new-topic" { "Create one" } },
    )
}
