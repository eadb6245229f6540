//! The settings and bounds that a seed draws. Each list has Kafka's default, and values that reach rare paths sooner.

use klamm_broker::Bounds;

use crate::random::Dice;

/// With these, a follower needs many answers for a second's records.
pub(crate) const SMALL_FETCHES: &[&str] = &[
    "replica.fetch.max.bytes=2000",
    "replica.fetch.response.max.bytes=4000",
];

/// Each entry is drawn on its own, and all nodes get the same.
const CHOICES: &[&[&[&str]]] = &[
    &[
        &[
            "broker.session.timeout.ms=9000",
            "broker.heartbeat.interval.ms=2000",
        ],
        &[
            "broker.session.timeout.ms=3000",
            "broker.heartbeat.interval.ms=500",
        ],
    ],
    &[
        &["replica.lag.time.max.ms=30000"],
        &["replica.lag.time.max.ms=3000"],
        &["replica.lag.time.max.ms=1000"],
    ],
    &[&["num.replica.fetchers=1"], &["num.replica.fetchers=3"]],
    &[&[], SMALL_FETCHES],
    &[&[], &["replica.fetch.wait.max.ms=200"]],
    &[&[], &["max.incremental.fetch.session.cache.slots=2"]],
    &[&[], &["leader.imbalance.check.interval.seconds=2"]],
    &[
        &[],
        &["metadata.log.max.record.bytes.between.snapshots=2000"],
    ],
    &[&[], &["klamm.disk.timeout.ms=600"]],
    &[&[], &["klamm.cut.off.timeout.ms=1500"]],
    &[&[], &[], &[], &["klamm.step.down.enable=false"]],
    &[&[], &[], &[], &["klamm.dead.broker.detection.enable=false"]],
];

/// Returns the settings of a seed, `name=value`.
pub(crate) fn drawn(seed: u64) -> Vec<String> {
    let dice = Dice::new(seed, "settings");
    CHOICES
        .iter()
        .flat_map(|choices| *dice.pick(choices))
        .map(|setting| (*setting).to_owned())
        .collect()
}

/// Returns `min.insync.replicas`. Kafka's default of 1 needs a run in which no disk loses a committed record.
pub(crate) fn min_isr(seed: u64, is_lossless: bool) -> usize {
    if is_lossless && Dice::new(seed, "minimum").percent(50) {
        1
    } else {
        crate::shape::MIN_ISR
    }
}

/// Returns the bounds of all nodes. A swarm draws each on its own, from the real one and ones that a run reaches.
pub(crate) fn bounds(seed: u64, is_swarm: bool, is_crowded: bool) -> Bounds {
    let (dice, real) = (Dice::new(seed, "bounds"), Bounds::default());
    let draw = |real: usize, low: [usize; 2]| {
        if is_swarm {
            *dice.pick(&[real, real, low[0], low[1]])
        } else {
            real
        }
    };
    Bounds {
        requests_in_flight_max: draw(real.requests_in_flight_max, [2, 4]),
        unsent_bytes_max: draw(real.unsent_bytes_max, [1, 2000]),
        peer_connections_idle_max: draw(real.peer_connections_idle_max, [0, 1]),
        publications_waiting_max: draw(real.publications_waiting_max, [1, 2]),
        elections_per_step_max: draw(real.elections_per_step_max, [1, 3]),
        assignments_per_request_max: draw(real.assignments_per_request_max, [1, 3]),
        follower_flushes_max: draw(real.follower_flushes_max, [1, 2]),
        light_frame_bytes_max: draw(real.light_frame_bytes_max, [60, 150]),
        large_session_partitions: if is_crowded { 1 } else { usize::MAX },
        relay_object_bytes_min: draw(1, [300, 1000]),
        relay_object_bytes_max: draw(real.relay_object_bytes_max, [200, 2000]),
        // The producers' timestamps are behind every broker's clock, so all their records would be late.
        relay_late_ms: i64::MAX,
        relay_slot_ms: 2500,
        fetches_in_flight_max: draw(real.fetches_in_flight_max, [1, 5]),
        fetch_window_bytes_min: draw(real.fetch_window_bytes_min, [1, 1000]),
        fetch_budget_bytes: draw(real.fetch_budget_bytes, [0, 4000]),
        light_compressed_bytes_max: draw(real.light_compressed_bytes_max, [0, 200]),
        inline_metadata_entries_max: real.inline_metadata_entries_max,
    }
}
