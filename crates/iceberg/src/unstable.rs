//! The entry points for `klamm table`, and for the fuzz target of a table's files. They may change in any release.

use std::hint::black_box;

use crate::format::metadata::Metadata;
use crate::format::{manifest, manifest_list};
pub use crate::procedures::{
    Answer, ConnectApi, DEFAULT_TABLE, Error, Progress, Rebuild, RebuildOptions, Removal,
    RemovedTable, Sink, Sinks, cleanup_policy, create_connector, delete_connector, has_lost_start,
    partition_count,
};
pub use crate::reading::{Reader, Stored};
use crate::records::names::Names;

/// Reads a file as a table's metadata, as a manifest list and as a manifest. Returns whether it is one of these.
pub fn examine_metadata(file: &[u8]) -> bool {
    if let Some(metadata) = str::from_utf8(file)
        .ok()
        .and_then(|json| Metadata::parse(json).ok())
    {
        black_box((metadata.schema().scalars(), metadata.next_schema_id()));
        black_box(metadata.partitioner(metadata.default_spec_id).is_ok());
        black_box(
            Names::of(&metadata)
                .map(|names| names.mapping(metadata.schema()))
                .is_ok(),
        );
        for snapshot in &metadata.snapshots {
            assert!(
                metadata.ancestry(Some(snapshot.snapshot_id)).len() <= metadata.snapshots.len()
            );
            black_box(snapshot.summary());
        }
        return true;
    }

    if let Ok(manifests) = manifest_list::decode(file) {
        for listed in &manifests {
            black_box((listed.live_files(), listed.live_rows()));
        }
        return true;
    }
    manifest::decode(file, &manifest_list::Manifest::default()).is_ok()
}
