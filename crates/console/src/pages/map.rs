//! The map of the data: producers, connectors, Streams applications and groups around the busiest topics.
//!
//! A sample is the console's periodic reading of the cluster's offsets, sizes and lags. `fields.selects` matches a
//! name against the text of the page's filter. The browser keeps the `live` part of a page up to date.

use std::collections::{BTreeMap, BTreeSet};

use maud::html;

use super::facts::{self, Connector};
use super::{groups, topics};
use crate::address::{Fields, path};
use crate::cluster::Sample;
use crate::limits::{MAP_NEIGHBOURS_MAX, MAP_TOPICS_MAX};
use crate::problem::Result;
use crate::text::{compact, count, known, per_second};
use crate::view::flow::{self, Node};
use crate::view::{Page, Tone, empty, form, live};
use crate::visit::Visit;

/// A writer or reader, with the names of its topics and the records per second of each.
type Party<'a> = (Node, BTreeMap<&'a str, f64>);

pub(super) async fn show(visit: &Visit) -> Result<Page> {
    let (all, sample, connectors, used) = tokio::join!(
        visit.cluster.topics(),
        visit.cluster.sample(),
        facts::connectors(visit),
        facts::connector_topics(visit)
    );
    let all = all?;
    let fields = &visit.fields;
    // The map is drawn without connectors while Connect is being asked, or if that has failed.
    let connect_problem = connectors.as_ref().err().cloned();
    let connectors = connectors.ok().flatten().unwrap_or_default();
    let used = used.ok().flatten().unwrap_or_default();

    let writers = writers(&sample, &connectors.all, &used);
    let readers = readers(&sample, &connectors.all);
    let parties = || writers.iter().chain(&readers);
    let connected: BTreeSet<_> = parties()
        .flat_map(|(_, topics)| topics.keys())
        .copied()
        .collect();
    // The filter also finds a topic by the name of one of its writers or readers.
    let sought: BTreeSet<_> = parties()
        .filter(|(node, _)| fields.selects(&node.name))
        .flat_map(|(_, topics)| topics.keys())
        .copied()
        .collect();

    let is_shown = |name: &str| fields.selects(name) || sought.contains(name);
    let mut shown: Vec<_> = all
        .iter()
        .filter(|topic| !topics::is_internal(topic) && is_shown(&topic.name))
        .collect();
    // The sorts are stable. So the busiest topics are kept, and among equally busy ones those with a writer or
    // reader.
    shown.sort_by_key(|topic| !connected.contains(&*topic.name));
    shown.sort_by_key(|topic| rate(&sample, &topic.name) <= 0.0);
    let total = shown.len();
    if total > MAP_TOPICS_MAX {
        shown.sort_by_cached_key(|topic| {
            std::cmp::Reverse(rate(&sample, &topic.name).ceil() as u64)
        });
        shown.truncate(MAP_TOPICS_MAX);
    }
    // The order does not depend on the rates, so the boxes stay where they are.
    shown.sort_by_key(|topic| (!connected.contains(&*topic.name), topic.name.clone()));

    let names: Vec<&str> = shown.iter().map(|topic| &*topic.name).collect();
    let nodes = names.iter().map(|name| {
        let rate = sample
            .topics
            .get(*name)
            .and_then(|topic| topic.records_per_second);
        node(
            "",
            name,
            known(rate, |rate| format!("{}/s", compact(rate))),
            path(&["topics", name]),
        )
    });
    let (writers, more_writers) = around(writers, &names);
    let (readers, more_readers) = around(readers, &names);

    let content = html! {
        @if let Some(problem) = connect_problem { p.notice.warning { "Connectors are not shown. " (problem.text) } }
        @if !sample.exists() { p.notice.plain { "Querying the cluster… Producers and consumers are not shown yet." } }
        @if sample.group_count > Some(sample.groups.len()) {
            p.notice.plain { "Consumed topics are known for only " (count(sample.groups.len())) " of " (known(sample.group_count, count)) " groups." }
        }
        @if names.is_empty() {
            (empty("Nothing to show", "None of the topics that you can access match."))
        } @else {
            (flow::draw(&writers, &Vec::from_iter(nodes), &readers))
        }
        p.muted {
            @if total > names.len() { "These are the busiest " (names.len()) " of " (count(total)) " topics. " }
            @if more_writers + more_readers > 0 { (count(more_writers + more_readers)) " more producers and consumers are not shown. " }
            "Rates are in records per second. Producer rates are in bytes per second, and include all requests of that \
             client. "
            @if sample.nodes.clients.is_empty() { "Only Klamm brokers report producers, and only with DESCRIBE_CONFIGS on the cluster." }
        }
    };
    Ok(Page::new(
        "Map",
        html! { (form::filter(fields, "Filter by name", html! {})) (live("map", content)) },
    ))
}

/// Returns the source connectors, Streams applications and other producers. `used` pairs connectors with their
/// topics. An edge has the rate of its whole topic, since a client's rates are not known by topic.
fn writers<'a>(
    sample: &'a Sample,
    connectors: &[Connector],
    used: &'a [(String, String)],
) -> Vec<Party<'a>> {
    // The key joins all clients of a Streams application into one party.
    let mut parties: BTreeMap<(&str, &str), Party<'a>> = BTreeMap::new();
    let sources = || connectors.iter().filter(|connector| connector.is_source);
    for source in sources() {
        let topics = used
            .iter()
            .filter(|(name, _)| *name == source.name)
            .map(|(_, topic)| (&**topic, rate(sample, topic)));
        parties.insert(
            ("source", &source.name),
            (connector("Source", source), topics.collect()),
        );
    }

    let applications: Vec<_> = sample
        .groups
        .iter()
        .filter(|(_, group)| group.is_streams)
        .map(|(id, _)| id)
        .collect();
    for ((user, id), client) in &sample.nodes.clients {
        // A task's client id is `connector-producer-NAME-TASK`, and its connector is drawn already.
        let is_task = |source: &Connector| {
            let (without_task, _) = id.rsplit_once('-').unwrap_or_default();
            without_task.strip_prefix("connector-producer-") == Some(&source.name)
        };
        if client.topics_written.is_empty() || sources().any(is_task) {
            continue;
        }

        // The client ids of a Streams application begin with its id, unless it sets its own. The longest match
        // counts, since one application's id may begin with another's.
        let is_own = |name: &&&String| {
            id.strip_prefix(name.as_str())
                .is_some_and(|rest| rest.starts_with('-'))
        };
        let (key, node) = match applications
            .iter()
            .filter(is_own)
            .max_by_key(|name| name.len())
        {
            Some(name) => (
                ("streams", name.as_str()),
                node("Streams", name, "writes".into(), path(&["streams", name])),
            ),
            None => {
                let href = format!("/clients{}", Fields::default().query_with(&[("q", id)]));
                (
                    (user.as_str(), id.as_str()),
                    node(
                        "Producer",
                        id,
                        known(client.rates, |[bytes_in, ..]| per_second(bytes_in)),
                        href,
                    ),
                )
            }
        };

        let is_busy = client.rates.is_some_and(|[bytes_in, ..]| bytes_in > 0.0);
        let topics = client
            .topics_written
            .iter()
            .map(|topic| (&**topic, if is_busy { rate(sample, topic) } else { 0.0 }));
        let (_, written) = parties.entry(key).or_insert((node, BTreeMap::new()));
        written.extend(topics);
    }
    parties.into_values().collect()
}

/// Returns a party for each sampled group: a sink connector, a Streams application or a plain group.
fn readers<'a>(sample: &'a Sample, connectors: &[Connector]) -> Vec<Party<'a>> {
    // By convention, tools begin the names of their own groups with two underscores.
    let own = sample.groups.iter().filter(|(id, _)| !id.starts_with("__"));
    let parties = own.map(|(id, group)| {
        let sink = id
            .strip_prefix("connect-")
            .and_then(|name| connectors.iter().find(|connector| connector.name == name));
        let detail = format!(
            "{}/s · lag {}",
            compact(group.rates.values().sum()),
            known(sample.lag(id), |lag| compact(lag as f64))
        );

        let mut node = match sink {
            Some(sink) if sink.state == "RUNNING" => Node {
                detail,
                ..connector("Sink", sink)
            },
            // A sink that does not run shows its state instead of its figures.
            Some(sink) => connector("Sink", sink),
            None if group.is_streams => node("Streams", id, detail, path(&["streams", id])),
            None => node("Group", id, detail, path(&["groups", id])),
        };

        // A group in trouble gets a warning, unless its connector has the worse tone of a failure.
        node.tone = node
            .tone
            .max(groups::fault(sample, id).map_or(Tone::Plain, |_| Tone::Warning));
        (
            node,
            group
                .lags
                .keys()
                .map(|topic| (&**topic, group.rates.get(topic).copied().unwrap_or(0.0)))
                .collect(),
        )
    });
    parties.collect()
}

/// Returns the parties of these topics, and the number of those that find no room. Faults come first.
fn around(parties: Vec<Party<'_>>, topics: &[&str]) -> (Vec<Node>, usize) {
    let place = |(node, own): Party<'_>| {
        let edges = topics
            .iter()
            .enumerate()
            .filter_map(|(at, topic)| Some((at, *own.get(topic)?)));
        Some(Node {
            edges: edges.collect(),
            ..node
        })
        .filter(|node| !node.edges.is_empty())
    };

    let mut nodes: Vec<_> = parties.into_iter().filter_map(place).collect();
    nodes.sort_by_key(|node| std::cmp::Reverse(node.tone));
    let more = nodes.len().saturating_sub(MAP_NEIGHBOURS_MAX);
    nodes.truncate(MAP_NEIGHBOURS_MAX);
    (nodes, more)
}

fn connector(kind: &'static str, connector: &Connector) -> Node {
    let tone = if connector.state == "FAILED" {
        Tone::Bad
    } else {
        Tone::Plain
    };
    Node {
        tone,
        ..node(
            kind,
            &connector.name,
            connector.state.to_lowercase(),
            path(&["connectors", &connector.name]),
        )
    }
}

fn node(kind: &'static str, name: &str, detail: String, href: String) -> Node {
    Node {
        kind,
        name: name.to_owned(),
        detail,
        href,
        tone: Tone::Plain,
        edges: Vec::new(),
    }
}

fn rate(sample: &Sample, topic: &str) -> f64 {
    sample
        .topics
        .get(topic)
        .and_then(|sampled| sampled.records_per_second)
        .unwrap_or(0.0)
}
