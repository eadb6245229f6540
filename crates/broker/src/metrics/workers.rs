//! How busy the workers are. Each does the jobs of both Kafka's network threads and its request handlers.

use std::time::Duration;

use super::exposition::{Kind, Page};
use crate::metrics::Metrics;

pub(super) fn write(page: &mut Page, metrics: &Metrics) {
    let busy_times = metrics.node().environment().executors.busy_times();
    let help = "Time that each worker thread has spent working.";
    let mut family = page.family("klamm_worker_busy_seconds_total", Kind::Counter, help);
    for (worker, busy) in busy_times.iter().enumerate() {
        family.sample(&[("worker", &worker.to_string())], busy.as_secs_f64());
    }

    let total = busy_times.iter().sum::<Duration>().as_secs_f64();
    let [busy_workers] = metrics.worker_window.rates(metrics.uptime_ms(), [total]);
    let idle = (1.0 - busy_workers / busy_times.len().max(1) as f64).max(0.0);
    for name in [
        "kafka_network_socketserver_networkprocessoravgidle_percent",
        "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
    ] {
        page.gauge(
            name,
            "Fraction of time that the worker threads were recently idle, from 0 to 1.",
            idle,
        );
    }
}
