//! This node's replica of the metadata log, and the quorum as it sees it.

use std::fmt::Display;
use std::sync::atomic::Ordering::Relaxed;

use super::exposition::{Kind, Page};
use crate::controller::ReplicaStatus;
use crate::metrics::Metrics;

/// The states of a replica of the metadata log.
const STATES: [&str; 7] = [
    "unattached",
    "prospective",
    "candidate",
    "leader",
    "follower",
    "resigned",
    "observer",
];

/// Confluent's exporter rules give Kafka's `raft-metrics` the first prefix, and Strimzi's the second.
const PREFIXES: [&str; 2] = ["kafka_server_raft_metrics", "kafka_server_raftmetrics"];

pub(super) fn write(page: &mut Page, metrics: &Metrics) {
    let controller = metrics.replicas().controller_client().handle();
    let status = controller.replica_status().borrow().clone();
    write_status(page, &status);

    let help = "1 while this controller has no vote, because the voter set still lists the directory id of its \
        replaced disk.";
    page.gauge(
        "klamm_voter_replaced",
        help,
        u8::from(is_replaced_voter(metrics)),
    );

    let activity = controller.status().activity();
    let totals = activity.totals();
    let totals = [
        totals.appended_records as f64,
        totals.fetched_records as f64,
        totals.commits as f64,
        totals.commit_latency.as_secs_f64() * 1000.0,
    ];
    let [appends, fetches, commits, latency_ms] =
        metrics.quorum_window.rates(metrics.uptime_ms(), totals);
    write_gauge(
        page,
        "append_records_rate",
        "Metadata records appended per second as the quorum leader.",
        appends,
    );
    write_gauge(
        page,
        "fetch_records_rate",
        "Metadata records fetched per second from the quorum leader.",
        fetches,
    );
    let latency_ms = if commits > 0.0 {
        latency_ms / commits
    } else {
        0.0
    };
    write_gauge(
        page,
        "commit_latency_avg",
        "Average time to commit a metadata record, in milliseconds.",
        latency_ms,
    );

    let channel = &activity.channel;
    for (name, help, counter) in [
        (
            "request",
            "Metadata quorum requests that this node has sent to other nodes.",
            &channel.requests,
        ),
        (
            "response",
            "Metadata quorum responses received.",
            &channel.responses,
        ),
        (
            "outgoing_byte",
            "Bytes of metadata quorum requests sent.",
            &channel.outgoing_bytes,
        ),
        (
            "incoming_byte",
            "Bytes of metadata quorum responses received.",
            &channel.incoming_bytes,
        ),
    ] {
        let name = format!("kafka_server_raftchannelmetrics_{name}_total");
        page.family(&name, Kind::Counter, help)
            .sample(&[], counter.load(Relaxed));
    }
}

/// Whether this controller's vote belongs to a disk that it no longer has.
pub(super) fn is_replaced_voter(metrics: &Metrics) -> bool {
    let controller = metrics.replicas().controller_client().handle();
    metrics.node().roles().controller && controller.replica_status().borrow().is_replaced_voter
}

/// Writes the replica's state and offsets.
fn write_status(page: &mut Page, status: &ReplicaStatus) {
    let help = "1 for this node's current role in the metadata quorum, and 0 for the other roles.";
    let mut states = page.family("kafka_server_raft_metrics_current_state", Kind::Gauge, help);
    for state in STATES {
        states.sample(&[("state", state)], u8::from(status.role == state));
    }
    let help = "Always 1; the label shows this node's role in the metadata quorum.";
    let mut state = page.family("kafka_server_raftmetrics_current_state", Kind::Gauge, help);
    state.sample(&[("current_state", status.role)], 1);

    let gauges = [
        (
            "current_leader",
            "The leader of the metadata quorum, -1 while unknown.",
            i64::from(status.leader_id),
        ),
        (
            "current_vote",
            "The candidate that this node voted for in the epoch, -1 for none.",
            i64::from(status.voted_id),
        ),
        (
            "current_epoch",
            "The epoch of the metadata quorum.",
            i64::from(status.epoch),
        ),
        (
            "high_watermark",
            "High watermark of the metadata log.",
            status.high_watermark,
        ),
        (
            "log_end_offset",
            "Log end offset of this node's metadata log.",
            status.end_offset,
        ),
        (
            "number_of_voters",
            "Voters of the metadata quorum.",
            status.voter_count as i64,
        ),
    ];
    for (name, help, value) in gauges {
        write_gauge(page, name, help, value);
    }
}

fn write_gauge(page: &mut Page, name: &str, help: &str, value: impl Display) {
    for prefix in PREFIXES {
        page.family(&format!("{prefix}_{name}"), Kind::Gauge, help)
            .sample(&[], &value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_state_is_the_present_one() {
        let mut page = Page::default();
        write_status(
            &mut page,
            &ReplicaStatus {
                role: "follower",
                leader_id: 2,
                ..ReplicaStatus::default()
            },
        );
        let text = page.into_string();
        let present: Vec<_> = text.lines().filter(|line| line.ends_with("} 1")).collect();
        assert_eq!(
            present,
            [
                "kafka_server_raft_metrics_current_state{state=\"follower\"} 1",
                "kafka_server_raftmetrics_current_state{current_state=\"follower\"} 1"
            ]
        );
        assert!(
            text.contains("kafka_server_raft_metrics_current_leader 2\n"),
            "{text}"
        );
    }
}
