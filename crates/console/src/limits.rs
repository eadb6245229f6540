//! The bounds on the console's time and memory.

use std::time::Duration;

/// For a request's body and its page.
pub(crate) const STEP_TIMEOUT: Duration = Duration::from_secs(30);
/// A record of 1 MiB fits even if every byte is percent-encoded.
pub(crate) const FORM_BYTES_MAX: usize = 4 << 20;
pub(crate) const LOGIN_FORM_BYTES_MAX: usize = 64 << 10;
pub(crate) const FORM_FIELDS_MAX: usize = 2048;

/// Details in the audit line of a change, and bytes of each text there.
pub(crate) const AUDIT_DETAILS_MAX: usize = 100;
pub(crate) const AUDIT_TEXT_BYTES_MAX: usize = 256;

/// For the retries of a call to the cluster, and for a call to the registry or to Connect.
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// For a validation or a change in Connect.
pub(crate) const CONNECT_CHANGE_TIMEOUT: Duration = Duration::from_secs(25);
pub(crate) const CONNECT_ANSWER_BYTES_MAX: usize = 16 << 20;

pub(crate) const SESSIONS_MAX: usize = 4096;
pub(crate) const SESSIONS_OF_USER_MAX: usize = 16;
pub(crate) const SESSION_LIFE: Duration = Duration::from_secs(12 * 3600);
/// Logouts that are remembered, so that a copy of a sealed cookie does not open its session again.
pub(crate) const ENDED_SESSIONS_MAX: usize = 16_384;
/// Browsers keep cookies of up to 4,096 bytes with their name, and common proxies take headers of 8 KiB.
pub(crate) const COOKIE_BYTES_MAX: usize = 3800;
pub(crate) const COOKIES_OF_SESSION_MAX: usize = 2;
pub(crate) const SESSION_SECRET_BYTES_MIN: usize = 32;
/// Kafka keeps the connections of a deleted user open, so a session proves its password again this often.
pub(crate) const LOGIN_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Logins in flight. A refused one keeps its place for the pause, which slows guessing down.
pub(crate) const LOGINS_MAX: usize = 4;
pub(crate) const REFUSED_LOGIN_PAUSE: Duration = Duration::from_millis(500);

/// A visitor has this long to log in at the OpenID provider.
pub(crate) const LOGIN_TIME_MAX: Duration = Duration::from_secs(600);
/// The address to return to travels in a cookie. A longer one leads to the overview.
pub(crate) const LOGIN_NEXT_BYTES_MAX: usize = 2000;
pub(crate) const DISCOVERY_LIFE: Duration = Duration::from_secs(600);
pub(crate) const PROVIDER_ANSWER_BYTES_MAX: usize = 1 << 20;
/// Of a provider's description of an error, and of a claim that an error quotes.
pub(crate) const PROVIDER_TEXT_BYTES_MAX: usize = 600;
/// For a token whose provider names no end.
pub(crate) const TOKEN_LIFE_ASSUMED: Duration = Duration::from_secs(300);
pub(crate) const REFRESH_RETRY_PAUSE: Duration = Duration::from_secs(10);

/// Rows of a table, and records of a page.
pub(crate) const PAGE_ROWS: usize = 50;
/// Partitions in one ListOffsets call and in one reset of offsets.
pub(crate) const CALL_PARTITIONS_MAX: usize = 10_000;

/// The span of charts. Sampling ends this long after a user's last visit.
pub(crate) const HISTORY: Duration = Duration::from_secs(3600);
pub(crate) const SERIES_POINTS_MAX: usize = 120;
/// Topics with a history, and groups whose lag is sampled.
pub(crate) const SAMPLED_NAMES_MAX: usize = 1000;
/// Recently shown topics and groups, which are sampled before all others.
pub(crate) const SHOWN_NAMES_MAX: usize = 200;
/// Pauses between samples are this many times longer while no page is open.
pub(crate) const UNWATCHED_PAUSE_FACTOR: u32 = 8;
/// A sample that is older than this many pauses no longer shows that the cluster is healthy.
pub(crate) const FRESH_PAUSES_MAX: u32 = 3;

/// Partitions whose lag is measured as a time, in one sample and for one group. Each costs a fetch.
pub(crate) const AGES_OF_SAMPLE_MAX: usize = 512;
pub(crate) const AGES_OF_GROUP_MAX: usize = 32;

/// A page waits this long for a sample or a slow fact, and then shows the last one.
pub(crate) const SLOW_PATIENCE: Duration = Duration::from_millis(400);
pub(crate) const SLOW_TIME_MAX: Duration = Duration::from_secs(120);
/// The pause before a slow fact is found again is this many times the time that it took.
pub(crate) const SLOW_PAUSE_FACTOR: u32 = 9;
/// A slow fact that has been due for this long is not shown any more.
pub(crate) const SLOW_AGE_MAX: Duration = Duration::from_secs(60);

pub(crate) const MAP_TOPICS_MAX: usize = 30;
/// Writers on the map, and readers.
pub(crate) const MAP_NEIGHBOURS_MAX: usize = 60;
/// Connectors that are asked for their topics, in all and at once.
pub(crate) const MAPPED_CONNECTORS_MAX: usize = 500;
pub(crate) const CONNECT_CALLS_MAX: usize = 4;

/// Returns the pause between samples. It grows with the cluster, so the load per second stays bounded.
pub(crate) fn sample_pause(partitions: usize, groups: usize) -> Duration {
    Duration::from_millis((2000 + partitions / 4 + groups * 20) as u64)
}

/// Returns how long a list of all topics is reused; not at all below 10,000 partitions.
pub(crate) fn topic_list_life(partitions: usize) -> Duration {
    Duration::from_secs((partitions / 10_000) as u64)
}

/// Open pages that update themselves, in all and of one user. Each holds a connection, and the bounds of
/// `klamm-http` on those leave some for other requests.
pub(crate) const LIVE_PAGES_MAX: usize = 4000;
pub(crate) const LIVE_PAGES_OF_USER_MAX: usize = 1000;
/// Updates of live pages are at least this far apart, and this many times as far as they took to render. With many
/// open pages they come more rarely, and requests are still answered at once.
pub(crate) const UPDATE_PAUSE_MIN: Duration = Duration::from_millis(1);
pub(crate) const UPDATE_PAUSE_FACTOR: u32 = 3;

/// Threads that look through records for searches, tails and exports. A user has one of them at a time.
pub(crate) const SCAN_THREADS: usize = 2;
/// A scan gives its thread up after the record with which it has passed this time.
pub(crate) const SCAN_SLICE: Duration = Duration::from_millis(10);
/// Searches that run at once, in all and of one user; further ones wait.
pub(crate) const SEARCHES_MAX: usize = 8;
pub(crate) const SEARCHES_OF_USER_MAX: usize = 2;
pub(crate) const SEARCH_PARTITIONS_MAX: usize = 500;
/// After this time a search shows its matches and a link to go on.
pub(crate) const SEARCH_TIME: Duration = Duration::from_secs(5);
/// A search with a condition reports its progress this often, and an export sends what it has.
pub(crate) const FILTER_STEP: Duration = Duration::from_millis(700);
/// Records that a search with a condition reads in one go, and an export in all, unless the visitor allows more.
pub(crate) const READ_RECORDS_DEFAULT: usize = 1_000_000;
pub(crate) const COLUMNS_MAX: usize = 24;
pub(crate) const EXPORTS_MAX: usize = 8;
pub(crate) const EXPORTS_OF_USER_MAX: usize = 2;
pub(crate) const EXPORT_TIME: Duration = Duration::from_secs(30 * 60);
/// An export sends its lines once they are this long. Those of one batch may be longer, up to the second bound.
pub(crate) const EXPORT_PIECE_BYTES: usize = 256 << 10;
pub(crate) const EXPORT_BATCH_BYTES_MAX: usize = 64 << 20;
/// A live tail or an export asks this often whether its visitor may still see masked fields.
pub(crate) const RIGHTS_LIFE: Duration = Duration::from_secs(2);
/// JSON inside strings of JSON is masked field by field down to this depth, and whole below it.
pub(crate) const EMBEDDED_JSON_DEPTH_MAX: usize = 4;
/// A field with more names on its way is masked unseen.
pub(crate) const WAY_NAMES_MAX: usize = 64;
/// Schemas whose tags one search keeps, and subjects whose latest version is asked for the tags of one schema.
pub(crate) const MARKED_SCHEMAS_MAX: usize = 256;
pub(crate) const SUBJECTS_OF_SCHEMA_MAX: usize = 100;
/// Lines of a schema on its page, and pairs of lines that a diff compares.
pub(crate) const SCHEMA_LINES_MAX: usize = 5000;
pub(crate) const DIFF_PAIRS_MAX: usize = 2_000_000;
/// The values in the example of a schema, and their depth.
pub(crate) const EXAMPLE_VALUES_MAX: usize = 2000;
pub(crate) const EXAMPLE_DEPTH_MAX: usize = 24;
/// Calls to the registry that one page makes at a time.
pub(crate) const REGISTRY_CALLS_MAX: usize = 8;
pub(crate) const FETCH_BYTES_MAX: i32 = 4 << 20;
pub(crate) const TAILS_MAX: usize = 64;
pub(crate) const TAILS_OF_USER_MAX: usize = 8;
/// A live tail sends at most one page of records in this time, and reads at most this many bytes.
pub(crate) const TAIL_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const TAIL_BYTES_MAX: usize = 8 << 20;

/// Bytes of a key or value in a list, and on the record's own page.
pub(crate) const PREVIEW_BYTES: usize = 200;
pub(crate) const SHOWN_BYTES_MAX: usize = 128 << 10;
/// Larger Avro and Protobuf values are shown as bytes.
pub(crate) const DECODED_BYTES_MAX: usize = 2 << 20;
/// Memory for a decoded value, and for the schemas of one search.
pub(crate) const DECODED_MEMORY_MAX: usize = 32 << 20;
/// A compressed batch that would be larger is not shown. Each search and each live tail holds one.
pub(crate) const DECOMPRESSED_BYTES_MAX: usize = 16 << 20;
/// Headers on a record's page.
pub(crate) const HEADERS_MAX: usize = 10_000;
/// Binary values can look as if they named a schema. A page stops asking the registry after this
/// many unknown ids.
pub(crate) const UNKNOWN_SCHEMAS_MAX: usize = 32;
pub(crate) const DIAGRAM_NODES_MAX: usize = 300;

/// The page of an inbox lists its pending records only if their changelog is at most this large.
pub(crate) const SCHEDULE_LISTING_BYTES_MAX: usize = 256 << 20;

/// Dead letters that are listed and sent back at once, and the time for sending them.
pub(crate) const BULK_LETTERS_MAX: usize = 500;
pub(crate) const BULK_TIME: Duration = Duration::from_secs(15);
/// Dead letters of which the console remembers that they were sent back.
pub(crate) const RECEIPTS_MAX: usize = 50_000;
/// The topics, the newest records and the time within which a page looks for the copies of its dead
/// letters.
pub(crate) const COPY_SEARCH_TOPICS_MAX: usize = 16;
pub(crate) const COPY_SEARCH_RECORDS_MAX: i64 = 100_000;
pub(crate) const COPY_SEARCH_TIME: Duration = Duration::from_secs(1);

/// The points of the hour before a user's first sample. Each costs a ListOffsets call about at most
/// `PAST_PARTITIONS_MAX` partitions.
pub(crate) const PAST_STEPS: usize = 30;
pub(crate) const PAST_PARTITIONS_MAX: usize = 2000;
/// How often in a row that hour is asked for again. Searches by time must not burden a slow cluster for ever.
pub(crate) const PAST_RETRIES_MAX: usize = 5;

/// The flaws of replicas, and the waiting elections, that a page lists.
pub(crate) const DAMAGE_ROWS_MAX: usize = 200;
