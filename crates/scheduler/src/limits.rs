//! The scheduler's bounds and intervals that are not settings.

use std::time::Duration;

/// The longest key and id together. Both are a key of a store, which takes up to 65,000 bytes.
pub(crate) const ID_KEY_BYTES_MAX: usize = 60_000;
/// A reason quotes at most this many characters of a header.
pub(crate) const QUOTED_CHARS_MAX: usize = 80;
/// A task delivers this many records, or this many bytes, before the next task has its turn.
pub(crate) const TURN_RECORDS_MAX: usize = 1024;
pub(crate) const TURN_BYTES_MAX: usize = 1 << 20;
/// The pause between two turns of a task.
pub(crate) const TURN_INTERVAL: Duration = Duration::from_millis(1);
/// The pause between two turns while the rate, a refusal or the target holds deliveries back.
pub(crate) const HELD_TURN_INTERVAL: Duration = Duration::from_millis(10);
/// How often a task copies the scheduler's problem into its totals.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The totals keep this many outcomes of cancellations, for this long.
pub(crate) const RECEIPTS_MAX: usize = 64;
pub(crate) const RECEIPT_LIFE_MS: i64 = 15_000;

/// The shortest time between two ticks of a partition. It adds to a record's lateness.
pub(crate) const TICK_INTERVAL: Duration = Duration::from_millis(50);
/// The shortest time between two ticks while the last one has not come back, or has not helped.
pub(crate) const SLOW_TICK_INTERVAL: Duration = Duration::from_millis(300);
/// The wall clock may be set meanwhile, so it is read at least this often while a record is pending.
pub(crate) const CLOCK_INTERVAL: Duration = Duration::from_millis(500);
/// A tick that is not written within this time is given up.
pub(crate) const TICK_TIMEOUT_MS: i64 = 5000;
/// Clocks that differ by more are reported. A tick may take [`TICK_TIMEOUT_MS`] to its broker.
pub(crate) const CLOCK_DIFFERENCE_MS_MAX: i64 = 10_000;

/// A cancellation in another partition wins if it was appended this long before its record's due time.
pub(crate) const CANCELLATION_LEAD: Duration = Duration::from_secs(2);
/// The pause between two checks that all partitions have been read, and between two looks of one check.
pub(crate) const BARRIER_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const BARRIER_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The others stop waiting for a partition that is not read for this long. The inbox is `late` by then.
pub(crate) const BARRIER_PATIENCE: Duration = Duration::from_secs(10);
/// Within this time, all schedulers see that a partition takes writes again, and send what they owe it.
pub(crate) const REOPENING_PAUSE: Duration = Duration::from_secs(6);

/// How often the scheduler's topics and the rights on them are looked up. A growth of the inbox waits for one look-up.
pub(crate) const TARGET_INTERVAL: Duration = Duration::from_secs(2);
/// How often the batch of a record is looked at, until a compressed one is found.
pub(crate) const CODEC_INTERVAL: Duration = Duration::from_secs(1);
/// Deliveries pause for this long after a refusal that is no record's fault.
pub(crate) const REFUSAL_PAUSE: Duration = Duration::from_secs(2);
/// A problem that is not confirmed within this time is over.
pub(crate) const PROBLEM_LIFE: Duration = Duration::from_secs(15);
/// How often the inbox's old records are deleted.
pub(crate) const PURGE_INTERVAL: Duration = Duration::from_secs(60);
/// The pause before Streams is started again after it has failed.
pub(crate) const RESTART_PAUSE: Duration = Duration::from_secs(2);
/// How long a scheduler that stops waits for the brokers.
pub(crate) const CLOSE_PATIENCE: Duration = Duration::from_secs(10);
/// How long a scrape waits for the brokers.
pub(crate) const SCRAPE_PATIENCE: Duration = Duration::from_secs(5);

/// How long a scheduler that stops waits for the others to take over its partitions.
pub(crate) const HAND_OVER_PATIENCE: Duration = Duration::from_secs(10);
/// A scheduler that has run checks its topics this many times before it ends, since they may just
/// be getting more partitions.
pub(crate) const CHECKS_MAX: u32 = 10;
/// A scheduler is ready when no copy of its state has been further behind than this, in this many
/// checks in a row.
pub(crate) const READY_LAG_MAX: i64 = 10_000;
pub(crate) const READY_LOOKS: u32 = 6;
pub(crate) const READY_LOOK_INTERVAL: Duration = Duration::from_millis(500);

/// A search for refused records that takes longer is reported as a problem.
pub(crate) const SEARCH_TIME_MAX: Duration = Duration::from_secs(8);
