//! The copies of topics: in other clusters, in a remote store, and in tables.
//!
//! `slow.get` runs a look-up in the background and caches its result under a name, for at least the given time. It
//! returns `None` until it has a result. The browser keeps the `live` part of a page up to date. In a `Listing`,
//! `by` gives the column before it a sort key, `minor` hides that column on a phone, and `or` renders the table, or
//! its argument if there are no rows.

use std::sync::Arc;

use klamm_client::{OffsetSpec, Topic};
use klamm_operations::mirrors::{self, Exact};
use klamm_operations::policies::{self, Policies};
use maud::{Html, html};

use super::facts::{self, BRIEF, pending};
use crate::cluster::{TopicSample, View, led_partitions, list_offsets};
use crate::problem::Result;
use crate::text::{self, count, known, plural, size};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::time::{ago, duration, now_ms};
use crate::view::{Page, Tone, badge, empty, facts, link, live, section, state};
use crate::visit::Visit;

/// A tiered topic's offsets, by where their records are.
struct Tier {
    topic: Arc<str>,
    only_remote: Option<i64>,
    only_local: Option<i64>,
}

/// Shows the topics of exact mirrors, which keep their source's offsets, and the flows of MirrorMaker 2.
pub(super) async fn mirrors(visit: &Visit) -> Result<Page> {
    let cluster = visit.cluster.clone();
    let find = async move {
        let (topics, policies) = with_policies(&cluster).await?;
        let admin = &cluster.background;
        Ok((
            mirrors::exact(admin, &policies).await?,
            mirrors::flows(admin, &topics).await?,
            topics.len() - policies.len(),
        ))
    };

    let content = visit.cluster.slow.get("mirrors", BRIEF, find).await?.map_or_else(pending, |found| {
        let (exact, flows, unseen) = &*found;
        let topics = Listing::new(visit, exact)
            .column(Long("Topic"), |exact| html! { (link("topics", &exact.topic)) @if let Some(text) = &exact.problem { small { (text) } } })
            .by("name", |exact| &exact.topic)
            .column(Long("Other cluster"), |exact| text::name(&exact.peer))
            .by("peer", |exact| &exact.peer)
            .minor()
            .column(Short("Role"), role)
            .by("role", |exact| exact.role.name())
            .column(Number("Source last seen"), |exact| known(exact.seen_ms, ago))
            .minor()
            .column(Number("Lag"), |exact| known(exact.lag, count))
            .by("lag", |exact| exact.lag)
            .or(empty("No exact mirrors", html! { "Start one with " code { "klamm mirror --exact" } "." }));

        let flows = Listing::new(visit, flows)
            .named("flows")
            .column(Long("Source"), |flow| &flow.source)
            .by("source", |flow| &flow.source)
            .column(Number("Topics"), |flow| count(flow.topics))
            .minor()
            .column(Number("Last heartbeat"), |flow| known(flow.heartbeat_ms, ago))
            .column(Number("Last checkpoint"), |flow| known(flow.checkpoint_ms, ago))
            .or(empty("No flows into this cluster", "A MirrorMaker 2 flow appears here once its checkpoints topic \
                exists."));
        html! { (hidden(*unseen)) (section("Exact mirrors", topics)) (section("MirrorMaker 2", flows)) }
    });
    Ok(Page::new("Copies", live("mirrors", content)))
}

pub(super) async fn tiers(visit: &Visit) -> Result<Page> {
    let cluster = visit.cluster.clone();
    let find = async move {
        let (topics, policies) = with_policies(&cluster).await?;
        let tiered: Vec<_> = topics
            .iter()
            .filter(|topic| {
                policies
                    .get(&*topic.name)
                    .is_some_and(|policy| policy.is_tiered)
            })
            .collect();
        let partitions: Vec<_> = tiered
            .iter()
            .flat_map(|topic| led_partitions(topic))
            .collect();

        let list = |spec| list_offsets(&cluster.background, &partitions, spec);
        let starts = list(OffsetSpec::Earliest).await?;
        let local = list(OffsetSpec::EarliestLocal).await?;
        let copied = list(OffsetSpec::LatestTiered).await?;
        let ends = list(OffsetSpec::Latest).await?;

        let tiers = tiered.iter().map(|topic| {
            // The uncopied records begin after the last tiered offset, or at the log's start if that is later or
            // nothing is tiered.
            let uncopied = |name| {
                Some(
                    ends.get(&name)?
                        - copied
                            .get(&name)
                            .map_or(0, |last| last + 1)
                            .max(*starts.get(&name)?),
                )
            };
            // Only partitions with a leader count. If one of them lacks an offset, the sum is unknown.
            Tier {
                topic: topic.name.clone(),
                only_remote: led_partitions(topic)
                    .map(|name| Some(local.get(&name)? - starts.get(&name)?))
                    .sum(),
                only_local: led_partitions(topic).map(uncopied).sum(),
            }
        });
        Ok((tiers.collect::<Vec<_>>(), topics.len() - policies.len()))
    };

    let (found, sample) = tokio::join!(
        visit.cluster.slow.get("tiers", BRIEF, find),
        visit.cluster.sample()
    );
    let content = found?.map_or_else(pending, |found| {
        let local = |tier: &Tier| sample.topics.get(&tier.topic).and_then(TopicSample::bytes);
        let (tiers, unseen) = &*found;
        let table = Listing::new(visit, tiers)
            .column(Long("Topic"), |tier| link("topics", &tier.topic))
            .by("name", |tier| &*tier.topic)
            .column(Number("Local size"), |tier| known(local(tier), size))
            .by("size", local)
            .minor()
            .column(Number("Only remote"), |tier| known(tier.only_remote, count))
            .by("remote", |tier| tier.only_remote)
            .column(Number("Not yet copied"), |tier| known(tier.only_local, count))
            .by("local", |tier| tier.only_local)
            .or(empty("No tiered topics", html! { "A topic is tiered with " code { "remote.storage.enable=true" } "." }));
        html! {
            (hidden(*unseen)) (table)
            p.muted { "The counts are records. " code { "klamm topic describe" } " shows the sizes in the remote store." }
        }
    });
    Ok(Page::new("Copies", live("tiers", content)))
}

/// Shows a topic's Iceberg tables. Their errors can quote records, so they stay on the connector's page.
pub(super) async fn tables(visit: &Visit, topic: &str) -> Result<Html> {
    let content = facts::connectors(visit).await?.map_or_else(pending, |connectors| {
        let tables: Vec<_> = connectors.tables.iter().filter(|table| table.topic == topic).collect();
        html! {
            @if tables.is_empty() {
                (empty("No Iceberg table", html! { "Create one with " code { "klamm table create " (topic) } "." }))
            }
            @for table in tables {
                @if table.error.is_some() || !table.warnings.is_empty() {
                    p.notice.warning { "The table has an error or a warning. See " (link("connectors", &table.connector)) "." }
                }
                (section(if table.table.is_empty() { "Not reported yet" } else { &table.table }, facts(&[
                    ("State", &state(&table.state)),
                    ("Behind", &known(table.delay_ms(now_ms()), duration)),
                    ("Last commit", &known(table.commit_ms, ago)),
                    ("Rows", &known(table.rows, count)),
                    ("Files", &known(table.files, count)),
                    ("Size", &known(table.bytes, size)),
                    ("Mode", &table.mode),
                    ("Connector", &link("connectors", &table.connector)),
                ])))
            }
        }
    });
    Ok(live("tables", content))
}

/// Returns all topics, and the policies, a digest of the settings, of those whose settings the visitor may see.
async fn with_policies(cluster: &View) -> Result<(Arc<[Arc<Topic>]>, Policies)> {
    let topics = cluster.topics().await?;
    let names: Vec<_> = topics.iter().map(|topic| topic.name.to_string()).collect();
    Ok((
        topics,
        policies::of_topics(&cluster.background, &names).await?,
    ))
}

fn role(topic: &Exact) -> Html {
    match topic.problem {
        Some(_) => badge(Tone::Bad, "Failing"),
        None if topic.is_stopped(now_ms()) => badge(Tone::Bad, "Not copying"),
        None => html! { (topic.role.name()) },
    }
}

fn hidden(topics: usize) -> Html {
    html! { @if topics > 0 { p.notice.warning { "This list omits " (plural(topics, "topic")) " whose settings you are not authorized to view." } } }
}
