//! The margins and bounds of the balancer.

use std::time::Duration;

/// A load is even within this share of the mean.
pub(super) const TOLERANCE: f64 = 0.10;
/// A difference of bytes below this is even, however small the mean is.
pub(super) const BYTES_TOLERANCE_MIN: f64 = 4.0 * MIB;
/// The same for traffic, in bytes per second.
pub(super) const TRAFFIC_TOLERANCE_MIN: f64 = MIB;
/// A step closes at most this share of the gap between two loads. A larger one would nearly trade their
/// places, and a little noise would then reverse it.
pub(super) const GAP_SHARE_MAX: f64 = 0.85;
/// A step shifts at least this share of an average replica's load, or it is not worth a copy.
pub(super) const AVERAGE_SHARE_MIN: f64 = 0.05;
/// An exchange of two replicas shifts at least this share of their joint load.
pub(super) const EXCHANGE_SHARE_MIN: f64 = 0.05;
/// The replicas of a broker that are weighed for one step. They are spread over all sizes.
pub(super) const CANDIDATES_MAX: usize = 24;
/// How many times a detour looks for a further shift.
pub(super) const DETOUR_SHIFTS_MAX: usize = 24;
/// The first shifts that are tried for the detour of a broker.
pub(super) const DETOUR_BEGINNINGS_MAX: usize = 24;
/// The replicas of a broker that a detour chooses from.
pub(super) const DETOUR_ITEMS_MAX: usize = 64;
/// The search for detours ends when this many of the most uneven brokers have none.
pub(super) const DETOUR_FAILURES_MAX: usize = 3;
/// The weight of the excess that a detour is to remove. Every other excess has the weight 1.
pub(super) const DETOUR_STRESS_FIRST: f64 = 100.0;
/// Multiplies the weight of an excess that no shift of a detour lowers.
pub(super) const DETOUR_STRESS_FACTOR: f64 = 3.0;
/// Passes over all measures. Plans settle within a few; this bounds the time of one that does not.
pub(super) const PASSES_MAX: usize = 40;

/// The default of `klamm.balance.disk.max.percent`.
pub(super) const DISK_PERCENT_MAX: u64 = 85;
/// A full disk is relieved to this many points below the limit, and no disk is filled further than that.
pub(super) const DISK_MARGIN_PERCENT: u64 = 5;
/// No move fills a disk beyond this, whatever the others hold. A broker steps down at 95 %.
pub(super) const DISK_PERCENT_LAST: u64 = 94;
/// Moving a smaller replica does not relieve a disk.
pub(super) const RELIEF_BYTES_MIN: u64 = 64 * 1024;

/// A broker that does not describe its log directories within this time counts as silent.
pub(super) const ANSWER_TIME_MAX: Duration = Duration::from_secs(15);
/// Traffic is averaged over about this time.
pub(super) const TRAFFIC_MEMORY: Duration = Duration::from_secs(30 * 60);

/// The most steps in a wave. It keeps a topic's list of throttled replicas within a setting's size.
pub(super) const WAVE_STEPS_MAX: usize = 500;
/// The most replicas that a broker sends or receives in a wave.
pub(super) const WAVE_COPIES_MAX: usize = 50;
/// A broker's share of a wave takes about this long at the throttle, unless one replica takes longer.
pub(super) const WAVE_SECONDS: u64 = 60;
/// The time between two looks at a wave.
pub(super) const LOOK: Duration = Duration::from_millis(500);
/// Looks between two counts of bytes, which make brokers walk all they hold.
pub(super) const LOOKS_PER_COUNT: u32 = 4;
/// A wave that gets no nearer to its end for this long is cancelled.
pub(super) const STALL_TIME_MAX: Duration = Duration::from_secs(10 * 60);
/// The continuous mode evens out traffic only after it has watched it for this long.
pub(super) const TRAFFIC_WATCH_MIN: Duration = Duration::from_secs(10 * 60);
/// A partition that a user has moved is not evened out for this long.
pub(super) const PLACED_BY_HAND_TIME: Duration = Duration::from_secs(24 * 60 * 60);

/// A drain without a throttle sizes its waves as if it had this one.
pub(super) const DRAIN_THROTTLE: u64 = 200 << 20;
/// A drain fails when it could move nothing for this long, and has nothing to wait for.
pub(super) const DRAIN_OBSTACLE_TIME: Duration = Duration::from_secs(5);
/// The time between two looks at a drain, for the cluster's balancer and for a command that watches
/// it.
pub(super) const DRAIN_LOOK: Duration = Duration::from_secs(2);
/// How long a broker may take to show a drain or a maintenance that the controller has stored.
pub(super) const MODE_SHOWN_WITHIN: Duration = Duration::from_secs(30);

const MIB: f64 = 1024.0 * 1024.0;
