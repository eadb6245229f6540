//! Every bound of the log, with what happens at it.

/// Bytes of one batch in a file. A longer one is taken for damage.
pub const BATCH_BYTES_MAX: u64 = i32::MAX as u64;

/// Bytes that a walk over headers reads at a time: a few small batches, or the front of a large one.
pub const SCAN_BYTES: usize = 4096;

/// The latest bytes of a log that stay in memory. A reader that is further behind reads the file.
pub(crate) const TAIL_BYTES_MAX: usize = 64 << 10;
/// A larger write is not kept, since it is sent straight from the page cache.
pub(crate) const TAIL_WRITE_BYTES_MAX: usize = 16 << 10;
/// The tails of all logs together. Beyond it, the logs whose tail would have to grow are read from their files.
pub(crate) const TAILS_BYTES_MAX: usize = 32 << 20;

/// Bytes that recovery reads at a time, unless a batch is larger.
pub const RECOVERY_READ_BYTES: u64 = 1 << 20;

/// Index entries of a segment that wait in memory before they are written in one go.
pub const INDEX_ENTRIES_PENDING_MAX: usize = 32;

/// Bytes of a checkpoint file or another small text file. A larger one is refused as damaged.
pub const CHECKPOINT_BYTES_MAX: u64 = 256 << 20;

/// From this many logs on, a directory saves work on each: a clean stop writes their summaries, new folders
/// are synced together, and neither a deletion nor unchanged high watermarks rewrite a checkpoint.
pub const MANY_LOGS: usize = 256;

/// From this many logs on, one sync of their volume costs less than a sync of each.
pub(crate) const VOLUME_SYNC_LOGS_MIN: usize = 16;

/// A segment of this size or more has disk blocks reserved ahead of its end: an eighth of its size.
pub(crate) const RESERVING_SEGMENT_BYTES_MIN: u64 = 2 << 20;

/// The most bytes that are reserved ahead of a segment's end.
pub(crate) const RESERVED_BYTES_MAX: u64 = 8 << 20;

/// Blocks are reserved ahead only on a disk that has so many times their size free.
pub(crate) const RESERVING_SPACE_FACTOR: u64 = 16;

/// Producers in a log's summary. A log with more is opened from its files.
pub(crate) const SUMMARY_PRODUCERS_MAX: usize = 256;

/// Bytes of a directory's summaries. Larger ones are neither written nor read.
pub(crate) const SUMMARIES_BYTES_MAX: u64 = 1 << 30;

/// Bytes of a producer snapshot. A larger one is refused as damaged and the state rebuilt from the log.
pub const SNAPSHOT_BYTES_MAX: u64 = 1 << 30;

/// Aborted transactions that a read of one range collects. More leave the rest to the next read.
pub const INDEX_READ_BYTES: u64 = 64 << 20;

/// Batches of a producer that are remembered for finding repeated ones.
pub const PRODUCER_BATCHES_KEPT: usize = 5;

/// Bytes of compacted batches that wait in memory before they are written in one go.
pub const COMPACTION_WRITE_BYTES: usize = 1 << 20;

/// Bytes that a round of compaction reads and writes before it asks its throttle.
pub(crate) const COMPACTION_PACE_BYTES: u64 = 64 << 10;

/// Keys that compaction hashes before it looks their slots up together.
pub(crate) const COMPACTION_KEYS_AT_A_TIME: usize = 64;

/// Bytes that a truncation of committed records copies at a time.
pub(crate) const SHORTENING_COPY_BYTES: u64 = 1 << 20;

/// Room that a disk must have for what a start writes: votes, checkpoints, the first records of the metadata
/// log. Below it indexes are not written by a recovery, and those that are there may be removed.
pub const ROOM_BYTES_MIN: u64 = 1 << 20;

/// Entries of a transaction index that a fetch reads at a time.
pub(crate) const TRANSACTIONS_READ_MAX: u64 = 128;

/// Bytes of a remote segment's batches that one request reads.
pub const REMOTE_BLOCK_BYTES: u64 = 1 << 20;

/// Bytes of a remote segment's other files that one request reads.
pub const REMOTE_INDEX_BLOCK_BYTES: u64 = 256 << 10;

/// Blocks that the reader of a remote segment holds.
pub const REMOTE_BLOCKS_HELD_MAX: usize = 6;

/// How long a log is left alone after compaction met damage that is still there.
pub(crate) const UNCLEANABLE_RETRY_MS: u64 = 600_000;

/// Bytes of each of a journal's two files. While both are in use, logs are flushed by themselves.
pub const JOURNAL_FILE_BYTES: u64 = 16 << 20;

/// A log with more new bytes is flushed by itself, so that large batches are written once.
pub(crate) const JOURNAL_RANGE_BYTES_MAX: u64 = 256 << 10;

/// A journal is created only on a disk with room for so many of its files.
pub(crate) const JOURNAL_ROOM_FACTOR: u64 = 16;

/// Flushes between two attempts to create a journal.
pub(crate) const JOURNAL_FLUSHES_BETWEEN_ATTEMPTS: u32 = 10_000;

/// Bytes of a journal's file that a replay reads. The last write may exceed the file's size; a larger file is damaged.
pub(crate) const JOURNAL_READ_BYTES_MAX: u64 = 16 * JOURNAL_FILE_BYTES;

/// The stretches of a segment that are remembered as checked. Each reader of a backlog makes one grow.
pub(crate) const CHECKED_RANGES_MAX: usize = 32;

/// The bytes that a thread which must not wait checks for one request. So few take less time than a hand-over to
/// another thread, and readers at the tail meet them whenever a segment is closed.
pub(crate) const CHECKED_WITHOUT_WAITING_BYTES_MAX: u64 = 256 << 10;

/// The bytes that a check of CRCs reads at a time. They stay in the processor's cache between the read and the sum.
pub(crate) const CHECK_READ_BYTES: usize = 128 << 10;

/// The bytes that a stored batch may decompress to on any thread. A larger one waits for its turn.
pub(crate) const UNPACKED_FREELY_BYTES_MAX: usize = 8 << 20;

/// The least that a device loses at once.
pub const SECTOR_BYTES: usize = 512;

/// How often a block is read again before its records count as missing.
pub(crate) const UNREADABLE_ATTEMPTS: u32 = 3;

/// The bytes that are copied at a time on a disk without hard links.
pub(crate) const LINK_COPY_BYTES: usize = 1 << 20;

/// The time between two attempts to remove a folder from the trash.
pub(crate) const REMOVAL_RETRY_MS: i64 = 60_000;

/// The bytes of the file that says why a folder is in the trash. A larger one is not shown.
pub(crate) const REASON_BYTES_MAX: u64 = 4096;

/// The replicas that do not exist yet and have a preferred directory.
pub(crate) const PREFERRED_DIRECTORIES_MAX: usize = 100_000;

/// A batch header has 31 bits for the distance between its first and last offset.
pub(crate) const BATCH_OFFSETS_MAX: i64 = i32::MAX as i64;

/// The segment count from which opening a log lists its directory to find the segments without
/// aborts. In a smaller log, the first `read_committed` fetch looks up each transaction index.
pub const ABORT_SURVEY_SEGMENTS_MIN: usize = 512;
