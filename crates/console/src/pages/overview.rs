//! The cluster at a glance.
//!
//! A sample is the console's periodic reading of the cluster's offsets, sizes and lags. The browser keeps the
//! `live` part of a page up to date.

use std::cmp::Reverse;
use std::sync::Arc;

use klamm_client::Topic;
use maud::{Html, html};

use super::health::{Census, verdict};
use super::{broker, groups, topics};
use crate::cluster::{Sample, View};
use crate::problem::Result;
use crate::text::{compact, count, known, size};
use crate::view::chart::{COLLECTING, chart};
use crate::view::table::Column::{Long, Number};
use crate::view::table::{cells, table};
use crate::view::{Page, empty, facts, link, live, section};
use crate::visit::Visit;

const RANKED: usize = 5;

pub(super) async fn show(visit: &Visit) -> Result<Page> {
    let View { admin, .. } = &*visit.cluster;
    let with_fenced = true;
    let (cluster, topics, sample, connectors, registry_error) = tokio::join!(
        admin.describe_cluster(with_fenced),
        visit.cluster.topics(),
        visit.cluster.sample(),
        super::facts::connectors(visit),
        super::facts::registry_error(visit)
    );
    let cluster = cluster?;
    let topics = topics?;
    // The census counts each broker's replicas. It also has the brokers that are down.
    let census = Census::new(&topics, &cluster.brokers);
    let mut findings = census.findings(&cluster.brokers, &topics, &sample);
    findings.registry_error = registry_error;
    // Without any log directory the size is unknown, and not 0.
    let stored = sample
        .log_dirs
        .values()
        .flatten()
        .map(|(_, bytes)| *bytes)
        .reduce(i64::saturating_add);

    let content = html! {
        (verdict(findings, &sample, &connectors))
        (facts(&[
            ("Brokers", &census.replicas.len()),
            ("Topics", &regular_and_internal(&topics, |_| 1)),
            ("Partitions", &regular_and_internal(&topics, |topic| topic.partitions.len())),
            ("Groups", &known(sample.group_count, count)),
            ("On disk", &known(stored, size)),
            ("Cluster id", &html! { code { (cluster.cluster_id) } }),
        ]))
        (charts(visit, &sample))
        div.columns {
            (section("Busiest topics", busiest(visit, &topics, &sample)))
            (section("Groups furthest behind", furthest_behind(visit, &sample)))
        }
        div #brokers { (section("Brokers", broker::table_of(visit, &cluster.brokers, &census, &sample))) }
    };
    Ok(Page::new("Overview", live("overview", content)))
}

/// Counts as the list of topics does, which shows the internal ones only on request.
fn regular_and_internal(all: &[Arc<Topic>], figure: fn(&Topic) -> usize) -> Html {
    let sum = |is_internal| {
        let of_kind = all
            .iter()
            .filter(|topic| topics::is_internal(topic) == is_internal);
        of_kind.map(|topic| figure(topic)).sum::<usize>()
    };
    html! {
        (count(sum(false)))
        @if sum(true) > 0 { " " a.aside href="/topics?show=all" { "+" (count(sum(true))) " internal" } }
    }
}

fn charts(visit: &Visit, sample: &Sample) -> Html {
    let history = visit.cluster.history.lock();
    let span = history.span();
    let is_denied = sample.group_count.is_some() && sample.log_dirs.is_empty();
    let no_sizes = if is_denied {
        "Sizes require DESCRIBE on the cluster."
    } else {
        COLLECTING
    };
    html! {
        div.columns {
            (chart("Records in per second", &history.records, &span, compact, COLLECTING))
            (chart("Bytes in per second", &history.bytes, &span, |bytes| size(bytes as i64), no_sizes))
            (chart("Consumer lag", &history.lag, &span, compact, COLLECTING))
        }
    }
}

fn busiest(visit: &Visit, all: &[Arc<Topic>], sample: &Sample) -> Html {
    let mut own: Vec<_> = all
        .iter()
        .filter(|topic| !topics::is_internal(topic))
        .collect();
    if own.is_empty() {
        return topics::none_yet();
    }

    // The rate decides, and then the size. Floats are no sort keys, so the rate counts in thousandths.
    own.sort_by_cached_key(|topic| {
        Reverse(sample.topics.get(&topic.name).map(|sampled| {
            (
                sampled
                    .records_per_second
                    .map(|rate| (rate * 1000.0) as i64),
                sampled.bytes(),
            )
        }))
    });

    let row = |topic: &Arc<Topic>| {
        cells![
            link("topics", &topic.name),
            topics::rate(visit, sample, &topic.name)
        ]
    };
    table(
        [Long("Topic"), Number("Records/s")],
        own.into_iter().take(RANKED).map(row),
    )
}

fn furthest_behind(visit: &Visit, sample: &Sample) -> Html {
    let order = |id: &str| {
        Some(Reverse((
            sample.groups[id].behind().map(|(behind_ms, _)| behind_ms),
            sample.lag(id)?,
        )))
    };
    let mut lags: Vec<_> = sample
        .groups
        .keys()
        .filter(|id| !id.starts_with("__"))
        .filter_map(|id| Some((order(id)?, id)))
        .collect();
    if lags.is_empty() {
        return empty(
            "No lag to show",
            "A group appears here once its offsets have been sampled.",
        );
    }

    lags.sort();
    let rows = lags.iter().take(RANKED).map(|(_, id)| {
        cells![
            link("groups", id),
            groups::behind(sample, id),
            groups::lag(visit, sample, id)
        ]
    });
    table([Long("Group"), Number("Behind"), Number("Lag")], rows)
}
