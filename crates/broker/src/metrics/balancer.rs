//! The balancer beside this broker, and the brokers that are being drained or are in maintenance.
//!
//! The balancer carries out the steps of its plan in groups, the *waves*.

use klamm_metadata::broker_modes::{DRAINING, MAINTENANCE, brokers_in};
use serde_json::{Value, json};

use super::exposition::{Kind, Page};
use crate::metrics::Metrics;

pub(super) fn write(page: &mut Page, metrics: &Metrics) {
    let node = metrics.node();
    // A node without a balancer shows zeros.
    let status = node.balancer().lock().clone().unwrap_or_default();
    page.gauge(
        "klamm_balancer_steps_left",
        "Steps remaining in the partition balancer's current plan.",
        status.steps_left,
    );
    page.gauge(
        "klamm_balancer_bytes_left",
        "Bytes that the balancer still has to copy for its current plan.",
        status.bytes_left,
    );
    page.counter(
        "klamm_balancer_steps_total",
        "Plan steps that the partition balancer has completed, counted when their batch of reassignments finishes.",
        status.steps_total,
    );

    let help = "1 if the balancer's most recent check of the cluster failed.";
    page.gauge(
        "klamm_balancer_failing",
        help,
        u8::from(!status.failure.is_empty()),
    );

    let mut family = page.family(
        "klamm_broker_mode",
        Kind::Gauge,
        "1 while this broker is in the mode shown in the label (draining or maintenance).",
    );
    for (mode, list) in [("draining", DRAINING), ("maintenance", MAINTENANCE)] {
        family.sample(
            &[("mode", mode)],
            u8::from(brokers_in(&node.image(), list).contains(&node.node_id())),
        );
    }
}

pub(super) fn fact(metrics: &Metrics) -> Value {
    let Some(status) = metrics.node().balancer().lock().clone() else {
        return Value::Null;
    };
    let controller_id = metrics.replicas().controller_client().handle().leader_id();
    json!({
        "is_in_charge": metrics.node().is_in_charge_of_balance(controller_id),
        "plan": status.plan,
        "steps_left": status.steps_left,
        "bytes_left": status.bytes_left,
        "steps_total": status.steps_total,
        "failure": status.failure,
        "notes": status.notes,
        "looked_at_ms": status.looked_at_ms,
    })
}
