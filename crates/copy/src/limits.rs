//! The bounds on a copy's time and memory.

use std::time::Duration;

/// The newest offsets of each partition that show its partitioner, compression and schemas.
pub(crate) const SAMPLED_OFFSETS: i64 = 100;
/// The largest record that is copied. The target's own limit usually is far lower.
pub(crate) const RECORD_BYTES_MAX: usize = 128 << 20;
/// The records that wait for their turn while partitions are merged. Each partition gets an equal share.
pub(crate) const MERGE_BYTES: usize = 64 << 20;
/// The keys whose order can be verified, which take about 1 GiB.
pub(crate) const ORDERED_KEYS_MAX: usize = 28_000_000;
/// The ids that the source's registry lacks and that are remembered.
pub(crate) const UNKNOWN_IDS_MAX: usize = 100_000;
/// Between two checks that neither topic has been deleted.
pub(crate) const IDENTITY_INTERVAL: Duration = Duration::from_secs(2);
