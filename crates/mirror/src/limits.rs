//! The bounds of a mirror.

use std::time::Duration;

/// Clusters in one file. Each pair of them may have a worker.
pub(crate) const CLUSTERS_MAX: usize = 1000;
/// The shortest interval of periodic work, which an interval of 0 seconds gets.
pub(crate) const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The longest interval of periodic work, so that deadlines don't overflow.
pub(crate) const INTERVAL_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
/// Failed periodic work and unreadable partitions are retried after this pause at the latest.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// A poll takes no further batch once it has this many bytes of keys, values and headers.
pub(crate) const POLL_BYTES: usize = 1 << 20;
/// Offset syncs of one partition that wait to be written. A further one replaces the newest.
pub(crate) const PENDING_SYNCS_MAX: usize = 32;
/// The pause between two writes of offset syncs.
pub(crate) const SYNC_PAUSE: Duration = Duration::from_millis(50);
/// Time for the last offset syncs of a task that stops.
pub(crate) const LAST_SYNCS_TIMEOUT: Duration = Duration::from_secs(2);
/// Gaps in the source's offsets are compared with its log start this often.
pub(crate) const GAP_INTERVAL: Duration = Duration::from_secs(1);
/// Requests in flight when each group needs its own.
pub(crate) const LOOKUPS_MAX: usize = 32;
/// Topics in one request about settings or ACLs.
pub(crate) const TOPICS_PER_REQUEST: usize = 100;
/// The status reads only this many of the newest offset syncs.
pub(crate) const STATUS_SYNCS_MAX: i64 = 200_000;
/// Time for each request of the status, which has to report a dead cluster soon.
pub(crate) const STATUS_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between two readings of the status for `/metrics`.
pub(crate) const STATUS_INTERVAL: Duration = Duration::from_secs(10);
