//! The brokers, and one broker's traffic, log directories, partitions and settings.
//!
//! A sample is the console's periodic reading of the cluster's offsets, sizes and lags. The browser keeps the
//! `live` part of a page up to date. In a `Listing`, `by` gives the column before it a sort key, `minor` hides that
//! column on a phone, and `or` renders the table, or its argument if there are no rows.

use klamm_client::{AclOperation, ClusterNode, ConfigResource, LogDir, TopicPartition};
use maud::{Html, html};

use super::health::{Census, Health};
use super::{damage, settings};
use crate::cluster::Sample;
use crate::problem::{Need, Problem, Result};
use crate::text::{count, known, per_second, size};
use crate::view::chart::{COLLECTING, chart};
use crate::view::listing::Listing;
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{cells, table};
use crate::view::{Page, Tone, alert, badge, broker_link, empty, link, live, section};
use crate::visit::Visit;

pub(super) async fn list(visit: &Visit) -> Result<Page> {
    let (cluster, topics, sample) = tokio::join!(
        visit.cluster.admin.describe_cluster(true),
        visit.cluster.topics(),
        visit.cluster.sample()
    );
    let nodes = cluster?.brokers;
    let census = Census::new(&topics?, &nodes);
    let content = html! {
        (table_of(visit, &nodes, &census, &sample))
        (damage::sections(&sample.nodes.copies, &sample.nodes.flaw_counts, None))
    };
    Ok(Page::new("Brokers", live("brokers", content)))
}

pub(super) async fn show(visit: &Visit, id: &str) -> Result<Page> {
    let with_fenced = false;
    let brokers = visit
        .cluster
        .admin
        .describe_cluster(with_fenced)
        .await?
        .brokers;
    let found = brokers
        .iter()
        .map(|node| node.broker.id)
        .find(|known| id.parse() == Ok(*known));
    let id = found.ok_or_else(|| {
        Problem::missing(format!("Broker {id} is down, or not part of the cluster."))
    })?;

    let sample = visit.cluster.sample().await;
    let head = html! {
        nav.tabs aria-label="Broker" {
            @for (tab, label) in [("", "Disks and settings"), ("partitions", "Partitions")] {
                a href={ "/brokers/" (id) @if !tab.is_empty() { "?tab=" (tab) } }
                    aria-current=[(visit.fields.get("tab") == tab).then_some("page")] { (label) }
            }
        }
    };

    let body = if visit.fields.get("tab") == "partitions" {
        live("partitions", partitions(visit, id, &sample).await?)
    } else {
        let settings = settings::list(visit, ConfigResource::broker(Some(id))).await;
        // A refusal names the missing right, and replaces only the settings on the page.
        let settings = settings
            .map_err(|problem| problem.needing(&[Need::cluster(AclOperation::DescribeConfigs)]));
        html! { (live("broker", condition(visit, id, &sample))) (section("Settings", settings.unwrap_or_else(|problem| alert(&problem)))) }
    };
    Ok(Page {
        head,
        ..Page::new(&format!("Broker {id}"), body)
    })
}

/// Returns the table of the brokers. Older clusters do not list a broker that is down, so the rows come from
/// `census`, which counts the leaders and replicas of every broker that is listed or has a replica.
pub(super) fn table_of(
    visit: &Visit,
    nodes: &[ClusterNode],
    census: &Census,
    sample: &Sample,
) -> Html {
    let node = |id: &i32| nodes.iter().find(|node| node.broker.id == *id);
    let dirs = |id: &i32| sample.log_dirs.get(id).into_iter().flatten();
    let stored = |id: &i32| {
        dirs(id)
            .map(|(_, bytes)| *bytes)
            .reduce(i64::saturating_add)
    };
    // A directory whose free space is unknown reports -1.
    let free = |id: &i32| {
        dirs(id)
            .map(|(dir, _)| dir.usable_bytes)
            .filter(|bytes| *bytes >= 0)
            .min()
    };
    let bytes_in = |id: &i32| sample.nodes.traffic.get(id).map(|[into, _]| *into);
    let bytes_out = |id: &i32| sample.nodes.traffic.get(id).map(|[_, out]| *out);
    let leaders = |id: &i32| census.leaders.get(id).copied().unwrap_or(0);
    let state = |id: &i32| match node(id).filter(|node| !node.is_fenced) {
        None => badge(Tone::Bad, "Down"),
        Some(_) if dirs(id).any(|(dir, _)| dir.state.is_err()) => badge(Tone::Bad, "Disk offline"),
        Some(_) if !troubles(sample, *id).is_empty() => badge(Tone::Warning, "Degraded"),
        Some(_) if has_flaws(sample, *id) => badge(Tone::Warning, "Damaged replicas"),
        Some(_) => html! {},
    };

    // Numbers sort downwards and texts upwards, so the id sorts as a padded text.
    Listing::new(visit, census.replicas.keys())
        .column(Long("Broker"), |id| html! {
            (broker_link(*id)) (state(id))
            @if let Some(ClusterNode { broker, .. }) = node(id) {
                small { (broker.host) ":" (broker.port) @if let Some(rack) = &broker.rack { " · " (rack) } }
            }
        })
        .by("id", |id| format!("{id:010}"))
        .column(Number("Leaders"), |id| count(leaders(id)))
        .by("leaders", leaders)
        .column(Number("Replicas"), |id| count(census.replicas[id]))
        .by("replicas", |id| census.replicas[id])
        .minor()
        .column(Number("In"), |id| known(bytes_in(id), per_second))
        .by("in", bytes_in)
        .minor()
        .column(Number("Out"), |id| known(bytes_out(id), per_second))
        .by("out", bytes_out)
        .minor()
        .column(Number("On disk"), |id| known(stored(id), size))
        .by("size", stored)
        .minor()
        .column(Number("Least free"), |id| known(free(id), size))
        .by("free", free)
        .first_by("id")
        .or(html! {})
}

fn has_flaws(sample: &Sample, id: i32) -> bool {
    let copies = &sample.nodes.copies;
    let mut flaws = copies.suspects.iter().chain(&copies.losses);
    flaws.any(|flaw| flaw.broker == id)
}

fn troubles(sample: &Sample, id: i32) -> &[String] {
    sample
        .nodes
        .conditions
        .get(&id)
        .and_then(|answer| answer.known())
        .map_or(&[], |condition| &condition.troubles)
}

/// Renders a broker's troubles, traffic, log directories and damaged replicas.
fn condition(visit: &Visit, id: i32, sample: &Sample) -> Html {
    let [into, out] = visit
        .cluster
        .history
        .lock()
        .brokers
        .get(&id)
        .cloned()
        .unwrap_or_default();
    // All charts cover this time. One that lacks points shows the text `COLLECTING`.
    let span = visit.cluster.history.lock().span();

    let columns = [
        Long("Path"),
        Short("State"),
        Number("Replicas' size"),
        Number("Free"),
        Number("Volume"),
    ];
    html! {
        @for trouble in troubles(sample, id) { p.notice.warning { (trouble) } }
        // A broker that does not report its condition, such as Apache Kafka's, reports no traffic either.
        @if sample.nodes.conditions.get(&id).is_some_and(|answer| answer.known().is_some()) {
            div.columns {
                (chart("Bytes from producers", &into, &span, per_second, COLLECTING))
                (chart("Bytes to consumers", &out, &span, per_second, COLLECTING))
            }
        }
        @if let Some(dirs) = sample.log_dirs.get(&id) {
            (section("Log directories", table(columns, dirs.iter().map(log_dir))))
        }
        (damage::sections(&sample.nodes.copies, &sample.nodes.flaw_counts, Some(id)))
    }
}

async fn partitions(visit: &Visit, id: i32, sample: &Sample) -> Result<Html> {
    let topics = visit.cluster.topics().await?;
    let all = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(move |partition| (topic, partition))
    });
    let own = all.filter(|(_, partition)| partition.replicas.contains(&id));
    let mut rows: Vec<_> = own
        .map(|(topic, partition)| (topic, partition, Health::of(topic, partition, sample)))
        .collect();
    // The partitions with the worst faults come first.
    rows.sort_by_key(|(_, _, health)| std::cmp::Reverse(*health));

    let bytes = |topic: &str, index| sample.partition(&TopicPartition::new(topic, index)).bytes;
    Ok(Listing::new(visit, &rows)
        .column(Long("Partition"), |(topic, partition, health)| {
            html! { (link("topics", &topic.name)) " " (partition.index) (health) }
        })
        .by("name", |(topic, ..)| &*topic.name)
        .column(Short("Role"), |(_, partition, _)| {
            if partition.leader == Some(id) {
                "Leader"
            } else {
                "Follower"
            }
        })
        .by("role", |(_, partition, _)| {
            i32::from(partition.leader == Some(id))
        })
        .column(Number("Size"), |(topic, partition, _)| {
            known(bytes(&topic.name, partition.index), size)
        })
        .by("size", |(topic, partition, _)| {
            bytes(&topic.name, partition.index)
        })
        .or(empty(
            "No partitions",
            "The broker has no replicas that you can access.",
        )))
}

fn log_dir((dir, bytes): &(LogDir, i64)) -> [Html; 5] {
    let state = match &dir.state {
        Err(refusal) => badge(Tone::Bad, &refusal.to_string()),
        Ok(()) if dir.is_cordoned => badge(Tone::Plain, "Cordoned"),
        Ok(()) => badge(Tone::Good, "Online"),
    };
    let [free, total] =
        [dir.usable_bytes, dir.total_bytes].map(|bytes| known((bytes >= 0).then_some(bytes), size));
    cells![dir.path, state, size(*bytes), free, total]
}
