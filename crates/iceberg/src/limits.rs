//! The bounds of tables.

use std::time::Duration;

/// Levels of structs, lists and maps in a record.
pub(crate) const DEPTH_MAX: usize = 64;
/// Fields of a table at all levels. JSON that has data as its keys would add columns without end.
pub(crate) const FIELDS_MAX: usize = 5000;
/// The digits of Iceberg's decimals.
pub(crate) const PRECISION_MAX: u32 = 38;
/// Records from which the columns of a new table are inferred.
pub(crate) const SAMPLE_RECORDS: usize = 1000;
/// Bad records of a topic that are remembered until their commit, so that they go to the dead-letter queue once.
pub(crate) const REJECTED_MAX: usize = 100_000;
/// The refused keys that a database copy's table remembers. Each commit writes all of them into the table's metadata.
pub(crate) const REFUSED_KEYS_MAX: usize = 1000;
/// Rebuilt tables whose rows a worker replaces at the same time. Each needs the memory of a few row groups.
pub(crate) const REPLACEMENTS_MAX: usize = 4;

/// The rows of one row group, in their form in memory.
pub(crate) const GROUP_BYTES: usize = 16 << 20;
/// The rows of one row group, however small they are.
pub(crate) const GROUP_ROWS: usize = 128 << 10;
/// Rows that are read from a file at a time.
pub(crate) const READ_ROWS: usize = 1024;
/// A file up to this size stays in memory. A larger one is uploaded from a temporary file in parts of this size.
pub(crate) const PART_BYTES: usize = 8 << 20;
/// Requests to a store that run at the same time.
pub(crate) const REQUESTS_AT_ONCE: usize = 16;
/// The end of a Parquet file that is fetched first. It is all of a small file.
pub(crate) const TAIL_BYTES: u64 = 256 << 10;
/// A manifest, a manifest list, a Parquet footer, or an answer of a catalog.
pub(crate) const METADATA_BYTES_MAX: usize = 256 << 20;
/// The files in one manifest.
pub(crate) const MANIFEST_FILES: usize = 1000;
/// Files that wait for their commit. More of them end the interval early.
pub(crate) const STAGED_FILES_MAX: usize = 4000;

/// Entries of the index of keys that are sorted in memory; each has 32 bytes.
pub(crate) const INDEX_BUFFER_ENTRIES: usize = 256 << 10;
/// Entries that a merge of the index reads from a run at a time.
pub(crate) const INDEX_MERGE_ENTRIES: usize = 2048;
/// Entries that the index reads to find a key. It keeps 16 bytes in memory for each such block.
pub(crate) const INDEX_BLOCK_ENTRIES: usize = 128;
/// The Bloom filter of one run of the index. A run of more than 11 million keys is read more often.
pub(crate) const INDEX_FILTER_BYTES_MAX: usize = 16 << 20;

/// A deleted key is remembered this long, against older records in other partitions. It is Kafka's default for
/// `delete.retention.ms`.
pub(crate) const TOMBSTONE_AGE: Duration = Duration::from_secs(86_400);
/// Files of deleted keys are merged up to this many rows.
pub(crate) const TOMBSTONE_FILE_ROWS: u64 = 1 << 20;
/// The last record that a table has is read again only if at most this many offsets follow it.
pub(crate) const WITNESS_DISTANCE_MAX: i64 = 10_000;
/// A task that was not called for this long was paused. For as long again it does not trust the log's known end.
pub(crate) const PAUSE_MIN: Duration = Duration::from_secs(3);
/// A commit that is dated this far ahead of this machine's clock gets a warning.
pub(crate) const CLOCK_SKEW_MAX: Duration = Duration::from_secs(600);

pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// A commit that loses against other writers for this long is given up, and its records are read again.
pub(crate) const COMMIT_TIME_MAX: Duration = Duration::from_secs(120);
/// The longest pause after a catalog or a store has failed.
pub(crate) const BACKOFF_MAX: Duration = Duration::from_secs(10);
/// `put` waits this long for room in the buffer, and then pauses the partitions.
pub(crate) const ROOM_WAIT: Duration = Duration::from_secs(1);
/// A task's first commit comes after this time, if the interval is longer.
pub(crate) const FIRST_COMMIT: Duration = Duration::from_secs(5);
/// An idle task looks at its table this often.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// A task's figures change in its status at most this often.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Tables in the status of one task, and the length of an error there.
pub(crate) const REPORTED_TABLES_MAX: usize = 500;
pub(crate) const REPORTED_COPIED_TABLES_MAX: usize = 2000;
pub(crate) const REPORTED_ERROR_BYTES: usize = 1000;

/// This many files of a similar size in one partition are merged; the same holds for delete files
/// and manifests.
pub(crate) const MERGE_FILES_MIN: usize = 8;
/// A file with this share of deleted rows is written again.
pub(crate) const DELETED_PERCENT_MAX: u64 = 30;
/// One commit of the upkeep reads at most this many bytes and files.
pub(crate) const UPKEEP_BYTES: u64 = 512 << 20;
pub(crate) const UPKEEP_FILES: usize = 4000;
/// A task tries this often to create or change its table while others do the same.
pub(crate) const SCHEMA_ATTEMPTS: usize = 10;
/// One round of upkeep tries this often to commit an expiry.
pub(crate) const EXPIRY_ATTEMPTS: usize = 20;
/// A new table keeps its snapshots for this many commit intervals, and for a time within these
/// bounds. Each commit writes all of them into a new metadata file.
pub(crate) const KEPT_INTERVALS: u32 = 60;
pub(crate) const SNAPSHOT_AGE_MIN: Duration = Duration::from_secs(60);
pub(crate) const SNAPSHOT_AGE_MAX: Duration = Duration::from_secs(3600);
/// Older metadata files that a folder catalog keeps.
pub(crate) const OLD_VERSIONS: u64 = 10;
/// The characters of a record's key in an error.
pub(crate) const KEY_SHOWN_CHARS_MAX: usize = 100;
