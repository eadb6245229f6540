//! Input: the metadata of an Iceberg table, a manifest list or a manifest.

/// Returns whether it is one of the three.
pub fn run(input: &[u8]) -> bool {
    klamm_iceberg::unstable::examine_metadata(input)
}
