//! The entry point for the fuzz target of manifests and catalogs. It may change in any release.
//!
//! A manifest describes a backed-up cluster at one time. A catalog lists packs, the objects with the batches, and
//! each pack consists of extents. Both are stored as JSON in a zstd frame.

use crate::format::{Catalog, Manifest, decode, encode};

/// The name of the object, which only error messages use.
const KEY: &str = "key";

/// Reads an object as a manifest and as a catalog, and checks that it stays the same when it is written again.
/// Returns whether it is one of the two.
///
/// An input that begins as JSON does is compressed first, because a fuzzer cannot get past the checksum.
pub fn examine_manifest(input: &[u8]) -> bool {
    let compressed = input
        .starts_with(b"{")
        .then(|| zstd::encode_all(input, zstd::DEFAULT_COMPRESSION_LEVEL).expect("memory"));
    let object = compressed.as_deref().unwrap_or(input);

    if let Ok(manifest) = decode::<Manifest>(KEY, object) {
        // These must not panic, whatever the manifest has.
        std::hint::black_box((manifest.lacks(), manifest.bytes(), manifest.newest_point()));
        let written = encode(&manifest).expect("what was read can be written");
        let reread: Manifest = decode(KEY, &written).expect("what was written can be read");
        assert_eq!(reread, manifest);
        return true;
    }

    let Ok(catalog) = decode::<Catalog>(KEY, object) else {
        return false;
    };
    for pack in &catalog.packs {
        let mut end = 0;
        for (extent, position) in pack.positions() {
            assert_eq!(
                position.start, end,
                "the extents of a pack follow each other"
            );
            end = position.end;
            // The error names the extent's offsets, and building it must not panic either.
            assert!(extent.check(KEY, b"no batch").is_err());
        }
        assert_eq!(end, pack.bytes());
    }
    true
}
