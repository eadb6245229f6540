//! Request latency, split into Kafka's five phases.

use std::time::Duration;

use klamm_protocol::ApiKey;

use super::exposition::{Kind, Page};
use super::latency::{Latency, LatencySample};

/// The durations of one request's phases, in the order of [`PHASES`].
pub(crate) type PhaseTimes = [Duration; PHASES.len()];

const PHASES: [(&str, &str); 5] = [
    (
        "kafka_network_requestmetrics_requestqueuetimems",
        "Milliseconds that a sampled request waits before it is handled.",
    ),
    (
        "kafka_network_requestmetrics_localtimems",
        "Milliseconds that a sampled request is processed locally.",
    ),
    (
        "kafka_network_requestmetrics_remotetimems",
        "Milliseconds that a sampled request waits for replicas, new records or a background thread.",
    ),
    (
        "kafka_network_requestmetrics_responsequeuetimems",
        "Milliseconds that the response to a sampled request waits behind earlier responses.",
    ),
    (
        "kafka_network_requestmetrics_responsesendtimems",
        "Milliseconds needed to write the response to a sampled request to the socket.",
    ),
];

/// Each has 120 series, so the rarer APIs share the last.
const REQUESTS: [&str; 6] = [
    "Produce",
    "FetchConsumer",
    "FetchFollower",
    "Metadata",
    "OffsetCommit",
    "Other",
];

/// Histograms by request and phase. Few requests are sampled, so all threads share them.
#[derive(Default)]
pub(super) struct Phases([[Latency; PHASES.len()]; REQUESTS.len()]);

impl Phases {
    pub(super) fn record(&self, api: ApiKey, is_follower: bool, times: PhaseTimes) {
        let request = match api {
            ApiKey::Produce => 0,
            ApiKey::Fetch if is_follower => 2,
            ApiKey::Fetch => 1,
            ApiKey::Metadata => 3,
            ApiKey::OffsetCommit => 4,
            _ => 5,
        };
        for (histogram, time) in self.0[request].iter().zip(times) {
            histogram.record(time);
        }
    }

    pub(super) fn write(&self, page: &mut Page) {
        for (phase, (name, help)) in PHASES.into_iter().enumerate() {
            let mut family = page.family(name, Kind::Histogram, help);
            for (request, histograms) in REQUESTS.into_iter().zip(&self.0) {
                LatencySample::of([&histograms[phase]]).write(&mut family, ("request", request));
            }
        }
    }
}
