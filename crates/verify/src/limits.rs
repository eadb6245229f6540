//! The bounds of a comparison.

use std::time::Duration;

/// The rows of one query. A short query holds no lock and no old snapshot for long.
pub(crate) const CHUNK_ROWS: usize = 20_000;
/// The keys of one query that looks rows up.
pub(crate) const LOOKUP_KEYS_MAX: usize = 500;
/// The keys of one table that are examined at once. With more, memory would grow with the table.
pub(crate) const SUSPECTS_MAX: usize = if cfg!(test) { 500 } else { 50_000 };
/// Up to this many suspects are looked up in the source again and again while the copy catches up.
pub(crate) const WATCHED_KEYS_MAX: usize = 1000;
/// The rows of one table that a report names, and the characters that it shows of a value.
pub(crate) const NAMED_ROWS_MAX: usize = 20;
pub(crate) const SHOWN_CHARS_MAX: usize = 60;
/// A repair of more rows than this reads the whole table.
pub(crate) const REPAIRED_KEYS_MAX: usize = 1000;

/// A row differs if the source has kept it for this many rounds, in each of which the copy has caught up.
pub(crate) const STEADY_ROUNDS: u32 = 2;
/// A row is in flight if the source has changed it in this many rounds.
pub(crate) const CHANGING_ROUNDS: u32 = 2;
/// A round has at least this many looks at the source, so that a row which flips between two values is noticed.
pub(crate) const LOOKS_MIN: u32 = 5;
/// The attempts for a table whose columns change during its comparison.
pub(crate) const ATTEMPTS_MAX: u32 = 3;

/// The temporary files of one side, and the size from which one of them is divided again.
pub(crate) const SPILL_FILES: usize = 32;
pub(crate) const SPILL_FILE_BYTES_MAX: u64 = 4 << 20;
/// The levels of JSON and of arrays that are taken apart. Deeper ones are compared as they are written.
pub(crate) const DEPTH_MAX: usize = 128;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// A database has this long for each thousand rows.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(300);
pub(crate) const READ_ROWS: usize = 1000;
