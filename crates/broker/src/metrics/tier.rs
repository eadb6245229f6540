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
        "Segment uploads to tiered storage that were started.",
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
        "Bytes read from tiered storage.",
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
        "Attempts by followers to initialise their log from tiered storage.",
    ),
    (
        Figure::FollowerErrors,
        kafka!("buildremotelogauxstateerrors_total"),
        "Failed attempts by followers to initialise their log from tiered storage.",
    ),
    (
        Figure::CopyLagBytes,
        kafka!("remotecopylagbytes"),
        "Bytes of closed segments not yet uploaded to tiered storage.",
    ),
    (
        Figure::CopyLagSegments,
        kafka!("remotecopylagsegments"),
        "Closed segments not yet uploaded to tiered storage.",
    ),
    (
        Figure::DeleteLagBytes,
        kafka!("remotedeletelagbytes"),
        "Bytes waiting to be deleted from tiered storage.",
    ),
    (
        Figure::DeleteLagSegments,
        kafka!("remotedeletelagsegments"),
        "Segments waiting to be deleted from tiered storage.",
    ),
    (
        Figure::SizeBytes,
        kafka!("remotelogsizebytes"),
        "Bytes in tiered storage for the partitions that this broker leads.",
    ),
    (
        Figure::Segments,
        kafka!("remotelogmetadatacount"),
        "Segments in tiered storage for the partitions that this broker leads.",
    ),
    (
        Figure::CopyThrottleMs,
        "klamm_remote_copy_throttle_ms_total",
        "Time for which uploads to tiered storage were throttled.",
    ),
    (
        Figure::FetchThrottleMs,
        "klamm_remote_fetch_throttle_ms_total",
        "Time for which reads from tiered storage were throttled.",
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
        "Reads from tiered storage that are running or queued.",
        tier.pending_reads(),
    );
    page.gauge(
        "klamm_remote_cache_bytes",
        "Memory used by the tiered storage read cache.",
        tier.cached_bytes(),
    );
}
