//! The bounds on filters.

pub(crate) const FILTER_BYTES_MAX: usize = 4096;
/// Parentheses and `not` inside each other.
pub(crate) const FILTER_DEPTH_MAX: usize = 32;
/// Regular expressions, each of which may take some megabytes once it is compiled.
pub(crate) const PATTERNS_MAX: usize = 4;
/// The records whose fields are collected for advice on a misspelt one, the fields, and their depth.
pub(crate) const CENSUS_RECORDS_MAX: u64 = 50;
pub(crate) const CENSUS_FIELDS_MAX: usize = 200;
pub(crate) const CENSUS_DEPTH_MAX: usize = 3;
