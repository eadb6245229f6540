//! Input: a manifest or a catalog of a backup, as it is stored or as the JSON inside.

/// Returns whether it is one of the two.
pub fn run(input: &[u8]) -> bool {
    klamm_backup::unstable::examine_manifest(input)
}
