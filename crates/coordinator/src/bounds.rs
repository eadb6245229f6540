//! The fixed bounds of this crate, each with its effect.

/// A new member whose JoinGroup waits longer than this is dropped with UNKNOWN_MEMBER_ID, because its
/// connection may be gone without a sign: it learns its member id only with the answer, so it cannot
/// heartbeat before.
pub(crate) const NEW_MEMBER_JOIN_TIMEOUT_MS: i64 = 5 * 60 * 1_000;

/// One slice of a background scan (expired offsets, deleted topics) stops after this many bytes of record
/// keys; the next slice goes on where it stopped. It keeps every append far below `max.message.bytes` and
/// every hold of the shard's lock short.
pub(crate) const SCAN_SLICE_BYTES_MAX: usize = 256 * 1024;

/// One slice of a background scan looks at no more than this many groups.
pub(crate) const SCAN_SLICE_GROUPS_MAX: usize = 256;

/// A background scan whose append failed goes on after this long.
pub(crate) const SCAN_RETRY_MS: i64 = 10_000;

/// A longer regular expression of a subscription is refused: it would not fit into the key of its record.
pub(crate) const PATTERN_LENGTH_MAX: usize = i16::MAX as usize;

/// Groups in a regular expression may be nested this deep; more is refused.
pub(crate) const PATTERN_NESTING_MAX: usize = 100;

/// A regular expression may have this many Unicode classes, and wide ranges whose case is ignored; more is
/// refused. Each takes up to a few milliseconds to compile.
pub(crate) const PATTERN_WIDE_CLASSES_MAX: usize = 32;

/// The largest count of a repetition in a regular expression, as in RE2; more is refused.
pub(crate) const PATTERN_REPEAT_MAX: u32 = 1_000;

/// Topics are matched with the regular expressions of a group this often at most.
pub(crate) const REGEX_REFRESH_MIN_INTERVAL_MS: i64 = 10_000;

/// A larger assignment runs outside the shard's lock, and reaches the member that caused it one
/// heartbeat later.
pub(crate) const INLINE_WORK_MAX: usize = 25_000;

/// The work that matching one topic with one regular expression counts for. It is rated high, since
/// the result is written in a later step anyway, so a job delays no member.
pub(crate) const REGEX_MATCH_WORK: usize = 10;

/// If the log refuses the removal of a member whose deadline has passed, the removal is tried again
/// after this long.
pub(crate) const FENCE_RETRY_MS: i64 = 500;

/// Markers that a partition's leader did not take, and completions that could not be written, are tried again
/// after this long.
pub(crate) const TRANSACTION_RETRY_MS: i64 = 100;

/// A transactional id has no more than this many records that are not committed. Each leader of a
/// transaction's partitions adds one; further leaders wait for a commit.
pub(crate) const UNCOMMITTED_CHANGES_MAX: usize = 32;

/// The markers of no more than this many transactions are handed out at a time.
pub(crate) const MARKERS_TAKEN_MAX: usize = 1_000;

/// A write of a timer to the state of transactions or share groups takes no further record once it has about
/// this many bytes. The next write goes on at once.
pub(crate) const TIMER_WRITE_BYTES_MAX: usize = 256 * 1024;

/// The estimated size of a record in such a write, excluding its names and lists.
pub(crate) const RECORD_OVERHEAD_BYTES: usize = 256;

/// The shortest time between two early looks for timed-out transactions, each of which reads all ids.
pub(crate) const TIMEOUT_CHECK_PAUSE_MS_MIN: i64 = 100;
