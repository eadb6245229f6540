//! The bytes between racks, and the relay's requests to the store: as metrics, and as the fact that
//! `klamm cluster cost` reads. A broker without a rack has no such metrics.
//!
//! The *relay* replicates to other racks through an object store. A leader stores its new records at each *beat*. A
//! *fact* is a JSON document that DescribeNode returns.

use std::sync::Arc;

use klamm_config::Layers;
use serde_json::{Map, Value, json};

use super::exposition::{Kind, Page};
use crate::metrics::Metrics;
use crate::replicas::relay::StoreRequest;
use crate::replicas::traffic::{Route, TrafficSample};

/// Each route with the values of the labels `traffic` and `route`.
const ROUTES: [(Route, &str, &str); 9] = [
    (Route::ProducedInRack, "produced", "same_rack"),
    (Route::ProducedAcross, "produced", "other_rack"),
    (Route::ProducedUnknown, "produced", "unknown"),
    (Route::ConsumedInRack, "consumed", "same_rack"),
    (Route::ConsumedAcross, "consumed", "other_rack"),
    (Route::ConsumedUnknown, "consumed", "unknown"),
    (Route::ReplicatedAcross, "replicated", "other_rack"),
    (Route::ReplicatedUnknown, "replicated", "unknown"),
    (Route::Relayed, "replicated", "store"),
];

pub(super) fn write(page: &mut Page, metrics: &Metrics, topics: &[(Arc<str>, TrafficSample)]) {
    if metrics.node().rack().is_none() {
        return;
    }

    let help = "Bytes of record batches transferred, by route (for example, within a rack or across racks).";
    let mut family = page.family("klamm_rack_bytes_total", Kind::Counter, help);
    for (topic, sample) in topics {
        for (route, traffic, way) in ROUTES
            .into_iter()
            .filter(|(route, ..)| sample.on_route(*route) > 0)
        {
            family.sample(
                &[("topic", topic), ("traffic", traffic), ("route", way)],
                sample.on_route(route),
            );
        }
    }

    let Some(requests) = metrics.replicas().relay().map(|relay| relay.requests()) else {
        return;
    };
    let mut family = page.family(
        "klamm_relay_requests_total",
        Kind::Counter,
        "Object store requests made for relay replication.",
    );
    for request in StoreRequest::ALL {
        family.sample(&[("request", request.name())], requests.made(request));
    }

    let help = "Object store requests for relay replication that failed, timed out or returned corrupt data.";
    let mut family = page.family("klamm_relay_failures_total", Kind::Counter, help);
    for request in StoreRequest::ALL {
        family.sample(&[("request", request.name())], requests.failed(request));
    }
}

pub(super) fn fact(metrics: &Metrics) -> Value {
    let node = metrics.node();
    let replicas = metrics.replicas();
    let hosted = replicas.hosted();
    let (present, deleted) = replicas.topic_traffic().samples_and_deleted();
    let topics = present.into_iter().map(|(topic, sample)| {
        // The relay is a setting of the topic, so any partition tells it.
        let some_partition = hosted
            .by_name(&topic)
            .and_then(|topic| topic.partitions().next());
        let is_relayed = some_partition.is_some_and(|partition| partition.is_relayed());
        json!({ "topic": &*topic, "is_relayed": is_relayed, "bytes": bytes(&sample), "batches": sample.appends })
    });

    let made = |request| {
        replicas
            .relay()
            .map_or(0, |relay| relay.requests().made(request))
    };
    let requests =
        StoreRequest::ALL.map(|request| (request.name().to_owned(), made(request).into()));

    json!({
        "uptime_ms": node.environment().clock.monotonic_ms() - metrics.started_monotonic_ms,
        "since_ms": metrics.started_ms,
        "rack": node.rack(),
        "subnet_racks": subnet_racks(&node.layers()),
        "has_store": replicas.relay().is_some(),
        "selects_replicas_by_rack": node.config().selects_replicas_by_rack(),
        "beat_ms": crate::limits::RELAY_BEAT_MS,
        "busy_beat_ms": crate::limits::RELAY_BUSY_BEAT_MS,
        "busy_bytes_per_second": crate::limits::RELAY_BUSY_BYTES_PER_SECOND,
        "object_bytes_min": node.environment().bounds().relay_object_bytes_min,
        "requests": Map::from_iter(requests),
        "topics": Value::from_iter(topics),
        "deleted_topics": bytes(&deleted),
    })
}

fn bytes(sample: &TrafficSample) -> Value {
    let mut bytes = json!({});
    for (route, traffic, way) in ROUTES {
        bytes[traffic][way] = sample.on_route(route).into();
    }
    bytes
}

/// Returns the racks that `klamm.rack.subnets` names.
fn subnet_racks(layers: &Layers) -> Vec<String> {
    let text = layers.text("klamm.rack.subnets").unwrap_or_default();
    text.split(',')
        .filter_map(|entry| entry.split_once('='))
        .map(|(_, rack)| rack.trim().to_owned())
        .collect()
}
