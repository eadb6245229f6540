//! Tiered storage, under Kafka's names. A node without it has none of these.

use super::exposition::{Kind, Page};
use crate::limits::METRICS_TOPICS_MAX;
use crate::metrics::Metrics;
use crate::tier::Tier;
use crate::tier::counters::Figure;

macro_rules! kafka {
    ($name:literal) => {
        concat!("kafka_server_brokertopicmetrics_", $name)
    };
}

const FIGURES: &[(Figure, &str, &str)] = &[
    (
        Figure::CopyRequests,
        kafka!("remotecopyrequests_total"),
        "Copies of segments that were begun.",
    ),
    (
        Figure::CopyErrors,
        kafka!("remotecopyerrors_total"),
        "Copies that failed.",
    ),
    (
        Figure::CopyBytes,
        kafka!("remotecopybytes_total"),
        "Bytes of copied segments.",
    ),
    (
        Figure::FetchRequests,
        kafka!("remotefetchrequests_total"),
        "Reads of remote records.",
    ),
    (
        Figure::FetchErrors,
        kafka!("remotefetcherrors_total"),
        "Reads that failed.",
    ),
    (
        Figure::FetchBytes,
        kafka!("remotefetchbytes_total"),
        "Bytes of remote records read.",
    ),
    (
        Figure::DeleteRequests,
        kafka!("remotedeleterequests_total"),
        "Removals of remote segments.",
    ),
    (
        Figure::DeleteErrors,
        kafka!("remotedeleteerrors_total"),
        "Removals that failed.",
    ),
    (
        Figure::FollowerStarts,
        kafka!("buildremotelogauxstaterequests_total"),
        "Followers' starts from the store.",
    ),
    (
        Figure::FollowerErrors,
        kafka!("buildremotelogauxstateerrors_total"),
        "Such starts that failed.",
    ),
    (
        Figure::CopyLagBytes,
        kafka!("remotecopylagbytes"),
        "Bytes of closed segments not copied yet.",
    ),
    (
        Figure::CopyLagSegments,
        kafka!("remotecopylagsegments"),
        "Closed segments not copied yet.",
    ),
    (
        Figure::DeleteLagBytes,
        kafka!("remotedeletelagbytes"),
        "Bytes that wait for their removal.",
    ),
    (
        Figure::DeleteLagSegments,
        kafka!("remotedeletelagsegments"),
        "Segments that wait for their removal.",
    ),
    (
        Figure::SizeBytes,
        kafka!("remotelogsizebytes"),
        "Bytes in the store of partitions led here.",
    ),
    (
        Figure::Segments,
        kafka!("remotelogmetadatacount"),
        "Segments in the store of partitions led here.",
    ),
    (
        Figure::CopyThrottleMs,
        "klamm_remote_copy_throttle_ms_total",
        "Time that uploads waited for the quota.",
    ),
    (
        Figure::FetchThrottleMs,
        "klamm_remote_fetch_throttle_ms_total",
        "Time that reads waited for the quota.",
    ),
];

pub(super) fn write(page: &mut Page, metrics: &Metrics) {
    let Some(tier) = metrics.tier.as_ref().map(Tier::state) else {
        return;
    };

    let mut figures = tier.figures(&metrics.replicas().hosted());
    for (figure, name, help) in FIGURES {
        let kind = if name.ends_with("_total") {
            Kind::Counter
        } else {
            Kind::Gauge
        };
        let mut family = page.family(name, kind, help);
        // Each figure has a value for each topic, and the broker's sum under the key `None`.
        let mut topics = figures.0.remove(figure).unwrap_or_default();
        family.sample(&[], topics.remove(&None).unwrap_or(0));
        for (topic, value) in topics.iter().take(METRICS_TOPICS_MAX) {
            family.sample(&[("topic", topic.as_deref().unwrap_or_default())], value);
        }
    }

    let name = "kafka_log_remote_remotestoragethreadpool_remotelogreadertaskqueuesize";
    page.gauge(
        name,
        "Reads from the store that run or wait.",
        tier.pending_reads(),
    );
    page.gauge(
        "klamm_remote_cache_bytes",
        "Memory of the cache of remote records.",
        tier.cached_bytes(),
    );
}
