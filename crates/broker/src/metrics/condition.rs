//! The node's condition, its events and its certificates.
//!
//! A node is *sick* while it has found a trouble of its own, such as a bad disk. It is *cut off* when it has lost
//! contact with its cluster.

use std::sync::atomic::Ordering::Relaxed;

use super::exposition::{Kind, Page};
use crate::condition::DiskState;
use crate::events::EventKind;
use crate::metrics::Metrics;

pub(super) fn write(page: &mut Page, metrics: &Metrics) {
    let node = metrics.node();
    let is_sick = node.is_cut_off() || !node.condition().troubles().is_empty();
    page.gauge(
        "klamm_node_giving_way",
        "1 while the node is degraded or partitioned from the cluster.",
        u8::from(is_sick),
    );

    let mut family = page.family(
        "klamm_log_directory_state",
        Kind::Gauge,
        "1 for the current health state of a log directory's disk, and 0 for the other states.",
    );
    for disk in node.condition().disks() {
        let path = disk.path.display().to_string();
        for state in DiskState::ALL {
            family.sample(
                &[("logDirectory", &path), ("state", state.name())],
                u8::from(state == disk.state),
            );
        }
    }

    let help = "1 while a service embedded in this node cannot start or has failed.";
    let mut family = page.family("klamm_service_failing", Kind::Gauge, help);
    for (service, failure) in node.condition().services() {
        family.sample(&[("service", service)], u8::from(failure.is_some()));
    }

    let help = "Rebalances of the groups that this broker coordinates.";
    page.counter(
        "klamm_group_rebalances_total",
        help,
        node.events().count(EventKind::Rebalance),
    );

    let elections = metrics
        .replicas()
        .controller_client()
        .handle()
        .status()
        .elections();
    let help = "Partition leader elections performed by this node as the active controller.";
    page.counter(
        "klamm_leader_elections_total",
        help,
        elections.all.load(Relaxed),
    );
    let name = "kafka_controller_controllerstats_uncleanleaderelections_total";
    page.counter(
        name,
        "Unclean leader elections performed by this node as the active controller.",
        elections.unclean.load(Relaxed),
    );

    let help = "Total time for which clients were throttled by quotas.";
    let mut family = page.family("klamm_quota_throttle_seconds_total", Kind::Counter, help);
    for (quota, throttled_ms) in metrics.security.throttled_ms() {
        family.sample(&[("quota", quota)], throttled_ms as f64 / 1000.0);
    }

    let help = "Earliest expiry time in a listener's certificate chain, in seconds since 1970.";
    let mut family = page.family("klamm_certificate_expiry_seconds", Kind::Gauge, help);
    for (listener, names) in metrics.security.transport().certificates() {
        family.sample(&[("listener", &listener)], names.expires_ms / 1000);
    }
}
