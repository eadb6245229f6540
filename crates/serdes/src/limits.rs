//! Bounds on what an answer, a schema or a record may cost.

pub(crate) use klamm_formats::limits::{Budget, NESTING_MAX};

/// An answer of a registry.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;
/// Memory for a parsed request, and for a parsed schema with all that it refers to.
pub const PARSED_BYTES_MAX: usize = 64 << 20;
/// Comparisons of names and bytes that normalising a Protobuf schema may take: some seconds.
pub(crate) const NORMALIZING_STEPS_MAX: usize = 1 << 30;
/// Memory for a decoded value, unless its deserializer has a bound of its own: `DECODED_BYTES_MAX`,
/// and `DECODED_GROWTH_MAX` more for each byte of the input. Large values stay readable, and small
/// ones cannot stand for huge ones.
const DECODED_BYTES_MAX: usize = 256 << 20;
const DECODED_GROWTH_MAX: usize = 256;
/// Incompatibilities that one check reports.
pub(crate) const FAULTS_MAX: usize = 100;
/// Schemas that one schema refers to, directly or not.
pub const IMPORTS_MAX: usize = 1000;
/// Schemas that a deserializer keeps.
pub(crate) const CACHED_SCHEMAS_MAX: usize = 1000;
/// The memory that a deserializer with a bound assumes for a referenced schema.
pub(crate) const REFERENCE_BYTES: usize = 1 << 20;

/// Returns the memory, and with it the work, that a broker spends on checking a value of this size.
pub(crate) fn validated_bytes_max(encoded: usize) -> usize {
    encoded
        .saturating_mul(1024)
        .saturating_add(1 << 20)
        .min(DECODED_BYTES_MAX)
}

/// Returns the memory that a value of this encoded size may take once it is decoded.
pub fn decoded_bytes_max(encoded: usize) -> usize {
    encoded
        .saturating_mul(DECODED_GROWTH_MAX)
        .saturating_add(DECODED_BYTES_MAX)
}
