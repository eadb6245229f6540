//! Manifest lists: the manifests of one snapshot.

use klamm_connect_api::Error;
use klamm_formats::avro::{Codec, Encode, FileWriter};

use super::avro::{self, Record, list, optional, record, required};
use super::metadata::Snapshot;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Manifest {
    pub(crate) path: String,
    pub(crate) length: i64,
    pub(crate) spec_id: i32,
    pub(crate) has_deletes: bool,
    pub(crate) sequence_number: i64,
    pub(crate) min_sequence_number: i64,
    pub(crate) snapshot_id: i64,
    /// By [`Status`](super::manifest::Status).
    pub(crate) files: [i64; 3],
    pub(crate) rows: [i64; 3],
    pub(crate) partitions: Vec<Range>,
    /// Whether the list is written without the ranges, so that readers open the manifest for every query.
    pub(crate) hides_ranges: bool,
    pub(crate) key_metadata: Option<Vec<u8>>,
}

/// The values of one partition field in a manifest.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Range {
    pub(crate) has_null: bool,
    pub(crate) has_nan: Option<bool>,
    pub(crate) lower: Option<Vec<u8>>,
    pub(crate) upper: Option<Vec<u8>>,
}

impl Manifest {
    pub(crate) fn live_files(&self) -> i64 {
        self.files[0] + self.files[1]
    }

    pub(crate) fn live_rows(&self) -> i64 {
        self.rows[0] + self.rows[1]
    }
}

/// Returns the Avro file of a snapshot's manifests. Their fields are written in the order of `schema`.
pub(crate) fn encode(snapshot: &Snapshot, manifests: &[Manifest]) -> Vec<u8> {
    let notes = [
        ("snapshot-id", snapshot.snapshot_id.to_string()),
        (
            "parent-snapshot-id",
            snapshot
                .parent_snapshot_id
                .map_or("null".to_owned(), |id| id.to_string()),
        ),
        ("sequence-number", snapshot.sequence_number.to_string()),
        ("format-version", "2".to_owned()),
    ];

    let mut file = FileWriter::new(&schema().to_string(), Codec::Null, &notes);
    for manifest in manifests {
        let out = file.next_record();
        out.put_bytes(manifest.path.as_bytes());
        out.put_long(manifest.length);
        out.put_long(manifest.spec_id.into());
        // This is the field `content`: 0 for data and 1 for deletes.
        out.put_long(manifest.has_deletes.into());
        out.put_long(manifest.sequence_number);
        out.put_long(manifest.min_sequence_number);
        out.put_long(manifest.snapshot_id);

        for [existing, added, deleted] in [manifest.files, manifest.rows] {
            for count in [added, existing, deleted] {
                out.put_long(count);
            }
        }
        let ranges = (!manifest.hides_ranges).then_some(&manifest.partitions);
        out.put_optional(ranges, |out, ranges| out.put_items(ranges, encode_range));
        out.put_optional(manifest.key_metadata.as_deref(), Encode::put_bytes);
    }
    file.finish()
}

fn encode_range(out: &mut Vec<u8>, range: &Range) {
    out.put_boolean(range.has_null);
    out.put_optional(range.has_nan, Encode::put_boolean);
    out.put_optional(range.lower.as_deref(), Encode::put_bytes);
    out.put_optional(range.upper.as_deref(), Encode::put_bytes);
}

fn schema() -> serde_json::Value {
    let range = vec![
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = vec![
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(507, "partitions", list(508, record("r508", range))),
        optional(519, "key_metadata", "bytes"),
    ];
    record("manifest_file", fields)
}

pub(crate) fn decode(file: &[u8]) -> Result<Vec<Manifest>, Error> {
    avro::read(file, |record| {
        // Older writers have `data_` in the names of the counts of files.
        let count = |status: &str, unit: &str| {
            let named = |infix: &str| record.number(&format!("{status}_{infix}{unit}_count"));
            named("").or_else(|| named("data_"))
        };
        let counts = |unit| {
            Some([
                count("existing", unit)?,
                count("added", unit)?,
                count("deleted", unit)?,
            ])
        };

        Some(Manifest {
            path: record.text("manifest_path")?.to_owned(),
            length: record.number("manifest_length")?,
            spec_id: record.number("partition_spec_id")?,
            // The content is 0 for data and 1 for deletes. Version 1 lacks it and the sequence numbers, which then
            // are 0.
            has_deletes: record.number("content") == Some(1),
            sequence_number: record.number("sequence_number").unwrap_or(0),
            min_sequence_number: record.number("min_sequence_number").unwrap_or(0),
            snapshot_id: record.number("added_snapshot_id")?,
            files: counts("files")?,
            rows: counts("rows")?,
            partitions: record.items("partitions", |range| decode_range(Record::of(range)?))?,
            // Each commit decides this again.
            hides_ranges: false,
            key_metadata: record.bytes("key_metadata"),
        })
    })
}

fn decode_range(record: Record<'_>) -> Option<Range> {
    let lower = record.bytes("lower_bound");
    let upper = record.bytes("upper_bound");
    Some(Range {
        has_null: record.truth("contains_null")?,
        has_nan: record.truth("contains_nan"),
        lower,
        upper,
    })
}
