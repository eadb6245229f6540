//! The bounds and pauses of backups and restores.

use std::time::Duration;

/// The size of a fetch, and so of an object of batches. A larger batch travels alone.
pub(crate) const FETCH_BYTES: usize = 8 << 20;
/// Fetches that are being received or uploaded, for all brokers together.
pub(crate) const FETCHES_IN_MEMORY_MAX: usize = 10;
/// A fetch lists partitions until it has this many, or they lack this many offsets.
pub(crate) const FETCH_PARTITIONS_MAX: usize = 1000;
pub(crate) const FETCH_OFFSETS_MAX: i64 = 100_000;
pub(crate) const FETCH_WAIT_MS: i32 = 500;
/// Objects that a restore or a check reads ahead.
pub(crate) const READS_AHEAD_MAX: usize = 5;
/// The same for a restore from a folder, which has no round trips to hide.
pub(crate) const FILES_AHEAD_MAX: usize = 2;
/// A restore ends a request with the batch that brings it to this size. A broker reuses its buffer only for
/// requests of up to 2 MiB, and checks and writes small ones while they are in the processor's cache.
pub(crate) const WRITE_BYTES: usize = 512 << 10;
/// Objects whose appends wait for their commit.
pub(crate) const APPENDS_IN_FLIGHT_MAX: usize = 4;
/// A broker serves a connection with one thread, so a restore spreads its partitions over this
/// many.
pub(crate) const CONNECTIONS_PER_LEADER: usize = 2;
/// Small requests at a time, to the cluster or the store.
pub(crate) const CONCURRENCY_MAX: usize = 16;
/// Topics in one request about their settings, and markers in one append.
pub(crate) const TOPICS_PER_REQUEST_MAX: usize = 100;
pub(crate) const MARKERS_MAX: usize = 10_000;

/// A round commits its progress after this time at first. The time doubles up to the second.
pub(crate) const SLICE_MIN: Duration = Duration::from_secs(1);
pub(crate) const SLICE_MAX: Duration = Duration::from_secs(30);
/// The extents of one catalog, which is read whole.
pub(crate) const CATALOG_EXTENTS_MAX: usize = 50_000;
/// This many catalogs of one level are merged into one.
pub(crate) const CATALOGS_MERGED: usize = 8;
/// The JSON of a manifest or a catalog.
pub(crate) const JSON_BYTES_MAX: u64 = 512 << 20;
/// The notices that a manifest keeps, and the sentences of one kind in a report.
pub(crate) const NOTICES_MAX: usize = 100;
pub(crate) const SENTENCES_MAX: usize = 20;
/// The topics that one sentence names.
pub(crate) const NAMED_TOPICS_MAX: usize = 20;

/// Retention runs this often, or eight times in its own span.
pub(crate) const SWEEP_INTERVAL_MS_MAX: i64 = 3_600_000;
/// The retention and the interval of a location that was given none.
pub(crate) const RETENTION_MS_DEFAULT: i64 = 7 * 86_400_000;
pub(crate) const INTERVAL_MS_DEFAULT: i64 = 60_000;
/// A longer time between two rounds counts as a jump of the clock, if it is also longer than the retention.
pub(crate) const JUMP_MS_MIN: i64 = 86_400_000;
/// A backup whose clock is further ahead of the brokers', or further behind its last point, makes no restore point.
pub(crate) const CLOCK_LEAD_MS_MAX: i64 = 3_600_000;
/// A continuous backup checks this often that its objects still exist.
pub(crate) const OBJECT_CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// A compacted partition is copied again once its copy has doubled, and grown by this much.
pub(crate) const REGROWTH_BYTES_MIN: u64 = 64 << 20;

/// The pause before a failed request is repeated doubles from the first to the second.
pub(crate) const RETRY_PAUSE_MIN: Duration = Duration::from_millis(50);
pub(crate) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);
/// A request to the store is repeated for this long after its first failure.
pub(crate) const STORE_PATIENCE: Duration = Duration::from_secs(30);
/// A round goes on without a partition that has failed for this long, which outlasts an election.
pub(crate) const LEADER_PATIENCE: Duration = Duration::from_secs(15);
/// The same for a leader that answers without records, as it does while it reads them from its tier.
pub(crate) const RECORDS_PATIENCE: Duration = Duration::from_secs(120);
/// A restore gives up after this long without progress.
pub(crate) const RESTORE_PATIENCE: Duration = Duration::from_secs(60);
/// A round looks for a moment between commits of transactions for this long, which outlasts the
/// time in which brokers refuse another hold. The second is for a backup that allows torn
/// transactions.
pub(crate) const SETTLING_PATIENCE: Duration = Duration::from_secs(6);
pub(crate) const SETTLING_PATIENCE_IF_ALLOWED: Duration = Duration::from_secs(1);
/// After `HOLD_AFTER` a round asks the brokers to hold their commits, for at most `HOLD_MAX`.
pub(crate) const HOLD_AFTER: Duration = Duration::from_millis(100);
pub(crate) const HOLD_MAX: Duration = Duration::from_millis(500);
/// The timeout of a request whose answer a round can do without.
pub(crate) const ANSWER_PATIENCE: Duration = Duration::from_secs(5);
/// Timestamps may be this far outside the time in which their records were written before a plan warns of them.
pub(crate) const TIMESTAMP_SLACK_MS: i64 = 5000;
/// The longest pause of a continuous backup after a failed round.
pub(crate) const FAILED_ROUND_PAUSE_MAX: Duration = Duration::from_secs(10);
/// A report to the cluster may hold a backup up for this long.
pub(crate) const REPORT_PATIENCE: Duration = Duration::from_secs(10);
/// The time that a broker may wait for its followers.
pub(crate) const COMMIT_TIMEOUT_MS: i32 = 15_000;
/// The replica in the backup's rack may send nothing for this long, before the leader is read
/// instead.
pub(crate) const FOLLOWER_PATIENCE: Duration = Duration::from_secs(2);
