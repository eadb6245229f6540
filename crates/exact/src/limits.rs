//! The bounds and pauses of exact mirrors.

use std::time::Duration;

/// The first pause after a failure. It doubles with each further one.
pub(super) const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
pub(super) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);
/// Failures in a row before one is logged and shown: a few are normal when a leader moves.
pub(super) const QUIET_FAILURES: u32 = 4;
/// The least time between two surveys of the topics.
pub(super) const SURVEY_PAUSE_MIN: Duration = Duration::from_millis(100);
/// A cluster that does not answer for this long counts as unreachable.
pub(super) const API_TIMEOUT_MS_MAX: u64 = 10_000;

/// A lane's fetches begin with this size and grow while the link keeps up.
pub(super) const FETCH_BYTES_MIN: i32 = 16 << 10;
pub(super) const FETCH_BYTES_MAX: i32 = 4 << 20;
/// Fetches shrink when one takes longer than this, so that a slow link causes no timeouts.
pub(super) const FETCH_TIME_MAX: Duration = Duration::from_secs(2);
pub(super) const FETCH_WAIT_MS: i32 = 500;
/// The fetches of one round for a backlog, each on a connection of its own.
pub(super) const SPREAD_FETCHES_MAX: usize = 8;
/// A round is divided only into fetches of at least this size.
pub(super) const SPREAD_FETCH_BYTES_MIN: i32 = 256 << 10;
/// Such fetches of all lanes whose batches are not committed yet. This bounds their memory.
pub(super) const SPREAD_BUDGET_FETCHES: usize = 32;
/// Their connections are closed after this time without use, before a firewall would forget them.
pub(super) const SPARE_CONNECTION_IDLE: Duration = Duration::from_secs(30);
/// Rounds of a lane whose appends may wait for their commit.
pub(super) const APPENDS_IN_FLIGHT_MAX: usize = 4;
/// Partitions that are compared at once, and groups whose offsets are committed at once.
pub(super) const CONCURRENCY_MAX: usize = 32;
/// Offsets at the end of a copy that are compared with the source before copying resumes.
pub(super) const COMPARED_OFFSETS: i64 = 16;
/// Markers in one append of a promotion.
pub(super) const MARKERS_MAX: usize = 10_000;

/// How often the source's end offsets are recorded on the target.
pub(super) const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Characters of a problem in that record; `offset.metadata.max.bytes` is 4096 by default.
pub(super) const PROBLEM_CHARS_MAX: usize = 600;
/// The shortest pause between two copies of the share groups' states, each of which takes several requests.
pub(super) const SHARES_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Unchanged offsets are checked again after this time, because the target may have expired them.
pub(super) const OFFSETS_RECHECK: Duration = Duration::from_secs(60);

/// The keys of one partition that a comparison follows, at about 30 bytes each, to find those that were deleted.
pub(super) const LEFTOVER_KEYS_MAX: usize = 4_000_000;
/// A comparison waits for a copy that is behind while it advances within this time.
pub(super) const CATCH_UP_LOOK: Duration = Duration::from_millis(300);
/// After a failure at the replica in the mirror's rack, the leader is read for this long.
pub(super) const FOLLOWER_PAUSE: Duration = Duration::from_secs(30);
/// A follower's end may be outdated, so the leader is asked for its own after this time.
pub(super) const FOLLOWER_SESSION: Duration = Duration::from_secs(5);
/// A follower that has not answered this long after its session's end counts as failed.
pub(super) const FOLLOWER_GRACE: Duration = Duration::from_secs(3);
