//! The bounds of a worker.

use std::time::Duration;

/// Size of a REST request's body. A connector's settings have to fit into one record.
pub(crate) const BODY_BYTES_MAX: usize = 4 << 20;
/// Time for a REST request, and for reading an internal topic to its end.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(90);
/// Time for a connector's check of the other system, which is a part of a REST request.
pub(crate) const CHECK_TIMEOUT: Duration = Duration::from_secs(25);
/// A task that was restarted after a failure shows that failure until it has run for this long.
pub(crate) const PROBATION: Duration = Duration::from_secs(10);
/// Loggers that the REST API may create.
pub(crate) const LOGGERS_MAX: usize = 1000;
/// Tasks of one connector.
pub(crate) const TASKS_MAX: usize = 10_000;
/// Length of the trace in a status or a dead letter; errors may quote whole records.
pub(crate) const TRACE_BYTES_MAX: usize = 32 << 10;
/// A source task with this many unacknowledged records is not polled.
pub(crate) const IN_FLIGHT_RECORDS_MAX: usize = 16_000;
/// A transaction with this many records is committed before its interval is over.
pub(crate) const TRANSACTION_RECORDS_MAX: usize = 100_000;
/// A sink's `put` gets no further batch once it has this many bytes.
pub(crate) const PUT_BYTES: usize = 256 << 10;
/// A record of a compressed batch counts towards those as at least this many.
pub(crate) const COMPRESSED_RECORD_BYTES_MIN: usize = 128;
/// An idle sink's `put` is called this often.
pub(crate) const IDLE_PUT_INTERVAL: Duration = Duration::from_millis(500);
/// A sink with `topics.regex` looks for new topics this often.
pub(crate) const TOPIC_DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);
/// The interval starts at this and doubles, because a sink is often created along with the source of its topics.
pub(crate) const FIRST_TOPIC_DISCOVERY_INTERVAL: Duration = Duration::from_millis(250);
/// A sink asks for the ids of its topics before a `put` if it has not done so for this long.
pub(crate) const TOPIC_ID_INTERVAL: Duration = Duration::from_secs(1);
/// The worker looks this often at the ids of a capture's topics, and at the stored gaps of one without a task.
pub(crate) const GAP_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The stored gaps that a status names while no task runs.
pub(crate) const STORED_GAPS_SHOWN_MAX: usize = 20;
/// A sweep keeps this much in memory for the keys of a topic. It reads a topic with more keys
/// several times.
pub(crate) const SWEEP_BYTES_MAX: usize = 128 << 20;
/// The deletes of a sweep that are in flight, or in one transaction.
pub(crate) const SWEEP_BATCH_RECORDS: usize = 10_000;
pub(crate) const SWEEP_BATCH_BYTES: usize = 8 << 20;
/// The deleted rows that one round of a comparison keeps in memory.
pub(crate) const COMPARISON_ROUND_ROWS: usize = 1_000_000;
/// The slots of a comparison's first hash table, at 32 bytes of a temporary file each.
pub(crate) const COMPARISON_SLOTS_MIN: u64 = 1 << 10;
pub(crate) const COMPARISON_SLOTS_MAX: u64 = 1 << 23;
/// Each change of a task's facts is a record of the status topic, so the time in them moves in steps.
pub(crate) const FACTS_TIME_STEP_MS: i64 = 5000;
/// The leader looks for orphaned statuses and an expired session key this often.
pub(crate) const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(10);
/// The first pause before something is retried.
pub(crate) const RETRY_PAUSE: Duration = Duration::from_millis(300);
/// The longest pause before a retry, unless a setting says otherwise.
pub(crate) const RETRY_PAUSE_MAX: Duration = Duration::from_secs(10);
/// Members of one JSON object in a request.
pub(crate) const SETTINGS_MAX: usize = 10_000;
/// Transforms of one connector, and its predicates.
pub(crate) const ALIASES_MAX: usize = 1000;
/// Items of one JSON list in a request.
pub(crate) const ITEMS_MAX: usize = 100_000;
/// Resources that one connector's settings may need rights on.
pub(crate) const DEMANDS_MAX: usize = 10_000;
/// Missing rights that a refusal names.
pub(crate) const NAMED_LACKS_MAX: usize = 10;
/// The part of a record's key that an error shows.
pub(crate) const KEY_SHOWN_BYTES_MAX: usize = 100;
