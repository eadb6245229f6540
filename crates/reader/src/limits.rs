//! The bounds on the reader's time and memory.

/// The text of the schemas of Connect's envelopes that a decoder keeps parsed.
pub(crate) const ENVELOPE_SCHEMA_BYTES_MAX: usize = 1 << 20;
/// The bytes and the scale of a decimal. Converting them takes quadratic time.
pub(crate) const DECIMAL_DIGITS_MAX: usize = 2000;
/// Files that one `.proto` file imports, directly or not.
pub(crate) const IMPORTED_FILES_MAX: usize = 1000;
/// The search for the last records reads this many times more offsets in each further round.
pub(crate) const WINDOW_GROWTH: i64 = 4;
/// A topic's partitioner is detected from this many of the last offsets, in this many of its partitions.
pub(crate) const SAMPLED_OFFSETS: i64 = 16;
pub(crate) const SAMPLED_PARTITIONS_MAX: usize = 8;
/// The bytes of one partition after which that sample is cut short.
pub(crate) const SAMPLED_BYTES_MAX: usize = 1 << 20;
