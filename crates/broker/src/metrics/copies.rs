//! The suspect copies of a broker, their repairs and its scrubs: as metrics, and as a fact for `klamm` and the console.
//!
//! Both are read from the logs themselves, so they hold also while the repairs are busy with another partition.
//!
//! A *copy* is a replica's log, and a *flaw* is a range of offsets that it lacks or doubts. The copy is *suspect* while
//! a flaw may still be repaired. A flaw becomes a *loss* when no replica has the records. A *scrub* reads all logs to
//! find flaws.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use klamm_log::{DamageKind, DamageList, DamagedRange};
use serde_json::{Value, json};

use super::Metrics;
use super::exposition::Page;
use crate::limits::COPIES_ENTRIES_MAX;
use crate::replicas::partition::Partition;
use crate::replicas::repair::scrub::ScrubStatus;

/// A replica with damaged ranges.
struct FlawedCopy {
    partition: Arc<Partition>,
    damage: DamageList,
}

impl FlawedCopy {
    /// Returns its ranges, without accepted losses.
    fn ranges(&self) -> impl Iterator<Item = &DamagedRange> {
        let is_listed = |range: &&DamagedRange| range.is_reported || range.kind != DamageKind::Lost;
        self.damage.iter().filter(is_listed)
    }
}

pub(super) fn write(page: &mut Page, metrics: &Metrics) {
    let copies = flawed_copies(metrics);
    let suspects = copies.iter().filter(|copy| copy.damage.is_suspect());
    let losses = copies
        .iter()
        .flat_map(FlawedCopy::ranges)
        .filter(|range| range.is_reported_loss());

    page.gauge(
        "klamm_suspect_replicas",
        "Replicas on this broker with missing or unverified records that are not repaired yet.",
        suspects.count(),
    );
    page.gauge(
        "klamm_lost_ranges",
        "Offset ranges that replicas on this broker could not repair, and whose loss no operator has accepted yet.",
        losses.count(),
    );
    page.gauge(
        "klamm_waiting_elections",
        "Partitions whose leader election is waiting for a broker that may have the most complete log.",
        waiting_elections(metrics).len(),
    );
    page.gauge(
        "klamm_unloadable_partitions",
        "Coordinator partitions led by this broker that cannot be loaded, because a record cannot be replayed.",
        load_failures(metrics).len(),
    );

    write_repairs(page, metrics);
    write_scrub(page, metrics);
}

fn write_repairs(page: &mut Page, metrics: &Metrics) {
    let counts = &metrics.replicas().repairs().counts;
    page.counter(
        "klamm_repair_findings_total",
        "Offset ranges that were found to be missing or damaged.",
        counts.findings.load(Relaxed),
    );
    page.counter(
        "klamm_repair_reindexed_segments_total",
        "Segments whose indexes were rebuilt after a failed read.",
        counts.reindexed_segments.load(Relaxed),
    );
    page.counter(
        "klamm_repair_fetched_offsets_total",
        "Records fetched from other replicas to repair damaged logs, counted in offsets.",
        counts.repaired_offsets.load(Relaxed),
    );
    page.counter(
        "klamm_repair_lost_offsets_total",
        "Records that could not be repaired and are lost, counted in offsets.",
        counts.lost_offsets.load(Relaxed),
    );
}

fn write_scrub(page: &mut Page, metrics: &Metrics) {
    let status = metrics.replicas().repairs().scrubs.status();
    page.gauge(
        "klamm_scrub_age_seconds",
        "Time since the last complete scrub (background check for log corruption), or since the broker first started.",
        scrub_age_ms(metrics, &status) / 1000,
    );
    page.gauge(
        "klamm_scrub_interval_seconds",
        "The setting klamm.scrub.interval.ms.",
        metrics.node().config().klamm_scrub_interval_ms / 1000,
    );
    page.counter(
        "klamm_scrub_read_bytes_total",
        "Bytes of log data that scrubs have checked for corruption.",
        status.scrubbed_bytes,
    );

    // Logs grow during a round, so it may read more than they had at its start.
    let running = status.round.filter(|round| round.is_running);
    page.gauge(
        "klamm_scrub_bytes_left",
        "Bytes of log data that the running scrub still has to check for corruption.",
        running.map_or(0, |round| {
            round.total_bytes.saturating_sub(round.done_bytes)
        }),
    );
}

pub(super) fn fact(metrics: &Metrics) -> Value {
    // A repair changes the flaws, then the counters, then this flag. With no flaw and no flag, the counters are final.
    let copies = flawed_copies(metrics);
    let is_repairing = metrics.replicas().repairs().is_repairing();
    let flaw_count: usize = copies.iter().map(|copy| copy.ranges().count()).sum();
    let flaws = copies.iter().flat_map(|copy| {
        let flaws = copy.ranges();
        flaws.map(move |flaw| flaw_row(metrics, copy, flaw))
    });

    let mut elections = waiting_elections(metrics);
    elections.truncate(COPIES_ENTRIES_MAX);
    let counts = &metrics.replicas().repairs().counts;
    json!({
        "at_ms": metrics.node().environment().clock.now_ms(),
        "flaws": Value::from_iter(flaws.take(COPIES_ENTRIES_MAX)),
        "flaw_count": flaw_count,
        "is_repairing": is_repairing,
        "repaired_offsets": counts.repaired_offsets.load(Relaxed),
        "elections": elections,
        "load_failures": load_failures(metrics),
        "scrub": scrub(metrics),
    })
}

fn flaw_row(metrics: &Metrics, copy: &FlawedCopy, flaw: &DamagedRange) -> Value {
    let partition = &copy.partition;
    let is_hole = flaw.kind == DamageKind::Missing;
    let awaited = if is_hole {
        metrics.replicas().repairs().awaited_by(partition)
    } else {
        Vec::new()
    };

    json!({
        "broker": metrics.node().node_id(),
        "topic": &**partition.topic(),
        "partition": partition.index(),
        "kind": copy.damage.status_of(flaw),
        "start_offset": flaw.offsets.start,
        "end_offset": flaw.offsets.end,
        "cause": flaw.cause,
        "awaited": awaited,
        "awaits_tier": is_hole && partition.repairs().missing_in_tier_until(flaw.offsets.start.max(partition.log_start_offset())).is_none(),
    })
}

fn scrub(metrics: &Metrics) -> Value {
    let status = metrics.replicas().repairs().scrubs.status();
    let round = status.round.as_ref().map(|round| {
        json!({
            "began_ms": round.began_ms,
            "is_running": round.is_running,
            "total_bytes": round.total_bytes,
            "done_bytes": round.done_bytes,
            "doubted_segments": round.doubted_segments,
        })
    });

    json!({
        "interval_ms": metrics.node().config().klamm_scrub_interval_ms,
        "finished_ms": status.finished_ms,
        "age_ms": scrub_age_ms(metrics, &status),
        "is_requested": status.requested_rate.is_some(),
        "round": round,
    })
}

/// Returns the time for which the logs have gone unchecked. It is 0 on a node that is only a controller.
fn scrub_age_ms(metrics: &Metrics, status: &ScrubStatus) -> i64 {
    let node = metrics.node();
    let since_ms = status.finished_ms.or(status.first_ms);
    match since_ms {
        Some(since_ms) if node.roles().broker => {
            (node.environment().clock.now_ms() - since_ms).max(0)
        }
        _ => 0,
    }
}

fn flawed_copies(metrics: &Metrics) -> Vec<FlawedCopy> {
    let hosted = metrics.replicas().hosted();
    let copies = hosted.partitions().filter_map(|partition| {
        let damage = partition.log().damage();
        (!damage.is_empty() && !partition.is_retired()).then(|| FlawedCopy {
            partition: partition.clone(),
            damage,
        })
    });
    copies.collect()
}

/// Returns a row for each partition whose coordinator serves nobody. Only internal topics have coordinators.
fn load_failures(metrics: &Metrics) -> Vec<Value> {
    let hosted = metrics.replicas().hosted();
    let internal = hosted.partitions_of_topics(|partition| partition.topic().starts_with("__"));
    let rows = internal.filter_map(|partition| {
        let cause = partition.repairs().load_failure()?;
        Some(json!({
            "broker": metrics.node().node_id(),
            "topic": &**partition.topic(),
            "partition": partition.index(),
            "cause": cause,
        }))
    });
    rows.collect()
}

/// Returns a row for each election that waits. Only the active controller has any.
fn waiting_elections(metrics: &Metrics) -> Vec<Value> {
    let controller = metrics.replicas().controller_client().handle();
    if controller.leader_id() != metrics.node().node_id() {
        return Vec::new();
    }

    // The list is some seconds old, so a partition may have a leader by now.
    let image = metrics.node().image();
    let awaited = controller.status().awaited_logs();
    let rows = awaited.into_iter().filter_map(|logs| {
        let topic = image.topics.by_id(logs.partition.topic_id)?;
        let index = logs.partition.partition;
        let is_waiting = !topic.partition(index)?.has_leader();
        is_waiting.then(
            || json!({ "topic": &*topic.name, "partition": index, "awaited": logs.broker_ids }),
        )
    });
    rows.collect()
}
