//! The suspect copies of a broker, their repairs and its scrubs, as a fact for `klamm` and the console.

use klamm_log::FlawKind;
use serde_json::{Value, json};

use super::Metrics;

/// The fact names no more flaws than this, and counts the rest.
const FLAWS_MAX: usize = 1000;

pub(super) fn fact(metrics: &Metrics) -> Value {
    let repairs = metrics.replicas().repairs();
    let mut flaws = Vec::new();
    for partition in repairs
        .watched()
        .iter()
        .filter(|partition| !partition.is_retired())
    {
        let open = partition.log().flaws().into_iter();
        for flaw in open.filter(|flaw| flaw.kind != FlawKind::Accepted) {
            flaws.push(json!({
                "topic": &**partition.topic(),
                "partition": partition.index(),
                "kind": flaw.kind.name(),
                "start_offset": flaw.offsets.start,
                "end_offset": flaw.offsets.end,
                "cause": flaw.cause,
                "awaited": repairs.awaited_by(partition),
            }));
        }
    }
    let flaw_count = flaws.len();
    flaws.truncate(FLAWS_MAX);

    let status = repairs.scrubs.status();
    let round = status.round.map(|round| {
        json!({
            "began_ms": round.began_ms,
            "is_running": round.is_running,
            "total_bytes": round.total_bytes,
            "done_bytes": round.done_bytes,
            "doubted_segments": round.doubted_segments,
        })
    });
    json!({
        "at_ms": metrics.node().environment().clock.now_ms(),
        "flaws": flaws,
        "flaw_count": flaw_count,
        "scrub": {
            "interval_ms": metrics.node().config().klamm_scrub_interval_ms,
            "finished_ms": status.finished_ms,
            "is_requested": status.requested_rate.is_some(),
            "round": round,
        },
    })
}
