//! The cluster at a glance.

use std::cmp::Reverse;
use std::sync::Arc;

use klamm_client::{ClusterNode, Topic};
use maud::{Markup, html};

use super::health::Census;
use super::{groups, topics};
use crate::cluster::Sample;
use crate::http::Visit;
use crate::problem::Result;
use crate::view::chart::{COLLECTING, chart};
use crate::view::table::Column::{Long, Number, Short};
use crate::view::table::{Paged, cells, table};
use crate::view::text::{compact, count, known, size};
use crate::view::{Page, Tone, badge, broker_link, empty, facts, link, live, section};

const RANKED: usize = 5;

pub(super) async fn show(visit: &Visit) -> Result<Page> {
    let cluster = visit.cluster.admin.describe_cluster(true).await?;
    let topics = visit.cluster.topics().await?;
    let sample = visit.cluster.sample().await;
    let census = Census::new(&topics, &cluster.brokers, &sample);
    let stored = sample.log_dirs.values().flatten().map(|(_, bytes)| *bytes).reduce(i64::saturating_add);
    let content = html! {
        (census.verdict(&cluster.brokers, &sample))
        (facts(&[
            ("Brokers", &census.replicas.len()),
            ("Topics", &count(topics.len())),
            ("Partitions", &count(census.partitions)),
            ("Groups", &known(sample.group_count, count)),
            ("On disk", &known(stored, size)),
            ("Cluster id", &html! { code { (cluster.cluster_id) } }),
        ]))
        (charts(visit, &sample))
        div.columns {
            (section("Busiest topics", busiest(visit, &topics, &sample)))
            (section("Groups furthest behind", furthest_behind(visit, &sample)))
        }
        div #brokers { (section("Brokers", brokers(visit, &cluster.brokers, &census, &sample))) }
    };
    Ok(Page::new("Overview", live("overview", content)))
}

fn charts(visit: &Visit, sample: &Sample) -> Markup {
    let history = visit.cluster.history.lock();
    let is_denied = sample.group_count.is_some() && sample.log_dirs.is_empty();
    let no_sizes = if is_denied { "Sizes need DESCRIBE on the cluster." } else { COLLECTING };
    html! {
        div.columns {
            (chart("Records in per second", &history.records, compact, COLLECTING))
            (chart("Bytes in per second", &history.bytes, |bytes| size(bytes as i64), no_sizes))
            (chart("Consumer lag", &history.lag, compact, COLLECTING))
        }
    }
}

fn busiest(visit: &Visit, all: &[Arc<Topic>], sample: &Sample) -> Markup {
    let mut own: Vec<_> = all.iter().filter(|topic| !topics::is_internal(topic)).collect();
    if own.is_empty() {
        return topics::none_yet();
    }
    topics::sort(&mut own, "size", sample);
    topics::sort(&mut own, "rate", sample);
    let row =
        |topic: &Arc<Topic>| cells![link("topics", &topic.name), topics::rate(visit, sample, &topic.name)];
    table([Long("Topic"), Number("Records/s")], own.into_iter().take(RANKED).map(row))
}

fn furthest_behind(visit: &Visit, sample: &Sample) -> Markup {
    let mut lags: Vec<_> =
        sample.groups.keys().filter_map(|id| Some((Reverse(sample.lag(id)?), id))).collect();
    if lags.is_empty() {
        return empty("No lag to show", "A group appears here once its offsets were sampled.");
    }
    lags.sort();
    let rows =
        lags.iter().take(RANKED).map(|(_, id)| cells![link("groups", id), groups::lag(visit, sample, id)]);
    table([Long("Group"), Number("Lag")], rows)
}

/// Older clusters do not list a broker that is down, so the rows come from the replicas too.
fn brokers(visit: &Visit, nodes: &[ClusterNode], census: &Census, sample: &Sample) -> Markup {
    let columns = [
        Short("Broker"),
        Short("State"),
        Long("Address"),
        Short("Rack"),
        Number("Leaders"),
        Number("Replicas"),
        Number("On disk"),
        Number("Least free"),
    ];
    let all: Vec<_> = census.replicas.iter().collect();
    Paged::new(visit, &all).table(columns, html! {}, |&(id, replicas)| {
        let node = nodes.iter().find(|node| node.broker.id == *id);
        let dirs = || sample.log_dirs.get(id).into_iter().flatten();
        let state = match node.filter(|node| !node.is_fenced) {
            None => badge(Tone::Bad, "Down"),
            Some(_) if dirs().any(|(dir, _)| dir.state.is_err()) => badge(Tone::Bad, "Disk offline"),
            Some(_) => badge(Tone::Good, "Up"),
        };
        cells![
            broker_link(*id),
            state,
            known(node, |node| format!("{}:{}", node.broker.host, node.broker.port)),
            known(node.and_then(|node| node.broker.rack.as_ref()), String::clone),
            count(census.leaders.get(id).unwrap_or(&0)),
            count(replicas),
            known(dirs().map(|(_, bytes)| *bytes).reduce(i64::saturating_add), size),
            known(dirs().map(|(dir, _)| dir.usable_bytes).filter(|bytes| *bytes >= 0).min(), size),
        ]
    })
}
