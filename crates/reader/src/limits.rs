//! The bounds on the reader's time and memory.

/// The text of the schemas of Connect's envelopes that a decoder keeps parsed.
pub(crate) const ENVELOPE_SCHEMA_BYTES_MAX: usize = 1 << 20;
/// The bytes and the scale of a decimal. Converting them takes quadratic time.
pub(crate) const DECIMAL_DIGITS_MAX: usize = 2000;
/// Files that one `.proto` file imports, directly or not.
pub(crate) const IMPORTED_FILES_MAX: usize = 1000;
/// The search for the last records reads this many times more offsets in each further round.
pub(crate) const WINDOW_GROWTH: i64 = 4;
