//! The node's facts as JSON documents, which DescribeNode returns.
//! `nodes.rs` of `klamm-operations` reads them. Fields may be added, and never renamed.

use klamm_protocol::extensions::facts;
use serde_json::{Value, json};

use crate::dropped_lines::DroppedLines;
use crate::limits::CONDITION_ENTRIES_MAX;
use crate::metrics::Metrics;
use crate::replicas::traffic::TrafficSample;

/// A fact's name, and the function that takes it.
pub(crate) type Fact = (&'static str, fn(&Metrics) -> Value);

/// Taking a fact takes time for each partition or connection.
pub(crate) const FACTS: [Fact; 8] = [
    (facts::EVENTS, events),
    (facts::TOPICS, topics),
    (facts::PARTITIONS, partitions),
    (facts::CLIENTS, clients),
    (facts::RACKS, super::racks::fact),
    (facts::CONDITION, condition),
    (facts::BALANCER, super::balancer::fact),
    (facts::COPIES, super::copies::fact),
];

fn events(metrics: &Metrics) -> Value {
    let node = metrics.node();
    let events = node.events().kept().into_iter().map(|(at_ms, event)| {
        json!({
            "at_ms": at_ms,
            "node": node.node_id(),
            "kind": event.kind.name(),
            "subject": event.subject,
            "is_warning": event.is_warning,
            "text": event.text,
        })
    });
    events.collect()
}

fn counters(metrics: &Metrics, rows: impl Iterator<Item = Value>) -> Value {
    let mut counters = json!({ "at_ms": metrics.node().environment().clock.now_ms(), "since_ms": metrics.started_ms });
    counters["rows"] = rows.collect();
    counters
}

fn traffic(topic: &str, partition: Option<i32>, sample: TrafficSample) -> Value {
    let TrafficSample {
        messages_in,
        bytes_in,
        bytes_out,
        ..
    } = sample;
    json!({ "topic": topic, "partition": partition, "bytes_in": bytes_in, "bytes_out": bytes_out, "records_in": messages_in })
}

fn topics(metrics: &Metrics) -> Value {
    let topics = metrics.replicas().topic_traffic().samples();
    counters(
        metrics,
        topics
            .iter()
            .map(|(topic, sample)| traffic(topic, None, *sample)),
    )
}

fn partitions(metrics: &Metrics) -> Value {
    let hosted = metrics.replicas().hosted();
    let rows = hosted.partitions().filter_map(|partition| {
        let sample = TrafficSample::of([&**partition.traffic()]);
        (sample != TrafficSample::default())
            .then(|| traffic(partition.topic(), Some(partition.index()), sample))
    });
    counters(metrics, rows)
}

fn clients(metrics: &Metrics) -> Value {
    let rows = metrics.node().open_connections().busiest().into_iter().map(|((user, client_id), traffic)| {
        json!({
            "user": user,
            "client_id": client_id,
            "bytes_in": traffic.bytes_in,
            "bytes_out": traffic.bytes_out,
            "requests": traffic.requests,
            "topics_written": Vec::from_iter(traffic.topics_written.iter().map(|topic| &**topic)),
        })
    });
    counters(metrics, rows)
}

/// Returns the node's health: its troubles as sentences, its disks, its certificates, and what holds up its work.
fn condition(metrics: &Metrics) -> Value {
    let node = metrics.node();
    let mut troubles = node.condition().troubles();
    troubles.extend(super::health::offline_directories(metrics));
    if node.is_cut_off() {
        troubles.push("this broker has lost contact with the cluster".to_owned());
    }

    let offline = metrics
        .replicas()
        .log_dirs()
        .directories()
        .iter()
        .filter(|directory| !directory.is_online());
    // A row has a disk's path, state, space and growth. The growth is the room that it has lost, and in how many
    // milliseconds. An offline disk has no figures.
    let offline = offline.map(|directory| (directory.path().to_owned(), "offline", None, (0, 0)));
    let online = node
        .condition()
        .disks()
        .into_iter()
        .map(|disk| (disk.path, disk.state.name(), disk.space, disk.growth));
    let disks = online
        .chain(offline)
        .map(|(path, state, space, (growth_bytes, growth_ms))| {
            json!({
                "path": path.to_string_lossy(),
                "state": state,
                "total_bytes": space.map_or(0, |space| space.total_bytes),
                "usable_bytes": space.map_or(0, |space| space.usable_bytes),
                "growth_bytes": growth_bytes,
                "growth_ms": growth_ms,
            })
        });

    let certificates = metrics.security.transport().certificates().into_iter().map(|(listener, names)| {
        json!({ "listener": listener, "subject": names.subject, "expires_ms": names.expires_ms })
    });
    let dropped = DroppedLines::total();
    let service_failures = node
        .condition()
        .services()
        .into_iter()
        .filter_map(|(service, failure)| Some((service.to_owned(), Value::from(failure?))));
    json!({
        "at_ms": node.environment().clock.now_ms(),
        "troubles": troubles,
        "disks": Value::from_iter(disks),
        "certificates": Value::from_iter(certificates),
        "producer_ids": producer_ids(metrics),
        "relay_troubles": metrics.replicas().relay().map(|relay| relay.requests().troubles()).unwrap_or_default(),
        "tier_trouble": metrics.tier.as_ref().and_then(|tier| tier.state().trouble()),
        "look_up_troubles": Value::from_iter(klamm_net::resolver::troubles().into_iter().take(CONDITION_ENTRIES_MAX)),
        "listener_troubles": Value::from_iter(metrics.security.transport().troubles().into_iter().take(CONDITION_ENTRIES_MAX)),
        "losses": Value::from_iter(metrics.replicas().log_dirs().losses().into_iter().take(CONDITION_ENTRIES_MAX)),
        "uncleanable": uncleanable(metrics),
        "held_compactions": held_compactions(metrics),
        "formats_itself": node.condition().formats_itself(),
        "dropped_audit_records": dropped.audit,
        "dropped_log_lines": dropped.other,
        "connections_used": metrics.connections.limited(),
        "connections_max": metrics.connections_max(),
        "service_failures": Value::Object(service_failures.collect()),
        "logins": super::logins::fact(metrics),
    })
}

fn producer_ids(metrics: &Metrics) -> Value {
    let now_ms = metrics.node().environment().clock.monotonic_ms();
    let takers = metrics
        .coordinators
        .producer_id_takers()
        .greediest(CONDITION_ENTRIES_MAX, now_ms)
        .into_iter();
    takers
        .map(|taker| json!({ "user": taker.user, "client_id": taker.client_id, "per_hour": taker.per_hour, "refused": taker.refused }))
        .collect()
}

fn uncleanable(metrics: &Metrics) -> Value {
    let hosted = metrics.replicas().hosted();
    let compacted = hosted.partitions_of_topics(|partition| partition.log().config().compact);
    let damaged = compacted
        .filter(|partition| partition.log().cleaner().is_uncleanable())
        .take(CONDITION_ENTRIES_MAX);
    damaged
        .map(|partition| partition.log().dir().to_string_lossy().into_owned())
        .collect()
}

/// Lists the followers for which compaction keeps the most offsets.
fn held_compactions(metrics: &Metrics) -> Value {
    if !metrics.node().config().klamm_log_cleaner_wait_for_replicas {
        return json!([]);
    }
    let hosted = metrics.replicas().hosted();
    let compacted = hosted.partitions_of_topics(|partition| partition.log().config().compact);
    let held = compacted.flat_map(|led| {
        led.tombstones()
            .held_back_offsets()
            .into_iter()
            .map(move |held| (led, held))
    });

    let mut held: Vec<_> = held.filter(|(_, (_, offsets))| *offsets > 0).collect();
    held.sort_by_key(|(_, (_, offsets))| std::cmp::Reverse(*offsets));
    let rows = held.into_iter().take(CONDITION_ENTRIES_MAX).map(|(led, (replica, offsets))| {
        json!({ "topic": &**led.topic(), "partition": led.index(), "replica": replica, "offsets": offsets })
    });
    rows.collect()
}
