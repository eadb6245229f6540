//! Manifests: data or delete files with their partitions and statistics.
//!
//! An entry of another writer keeps all fields of version 2 when it is written again.

use klamm_connect_api::Error;
use klamm_formats::avro::{Codec, Datum, Encode, FileWriter};
use serde_json::{Value as Json, json};

use super::avro::{self, Record, list, optional, put_some, record, required};
use super::manifest_list::{Manifest, Range};
use super::partition::{Partition, Partitioner};
use super::row::{Cell, Cells, decimal_from_bytes};
use super::schema::{Primitive, Schema};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Status {
    Existing,
    Added,
    Deleted,
}

#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) enum Content {
    #[default]
    Data,
    PositionDeletes,
    EqualityDeletes,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Entry {
    pub(crate) status: Status,
    pub(crate) snapshot_id: i64,
    /// Of the data, and of the file. A new entry gets them from its commit.
    pub(crate) sequence_numbers: [Option<i64>; 2],
    pub(crate) file: DataFile,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct DataFile {
    pub(crate) content: Content,
    pub(crate) path: String,
    pub(crate) format: String,
    pub(crate) spec_id: i32,
    pub(crate) partition: Partition,
    pub(crate) rows: u64,
    pub(crate) bytes: u64,
    pub(crate) details: Box<Details>,
}

/// The fields that only queries need. The statistics are by the ids of columns.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Details {
    /// Bytes, values, nulls and NaNs.
    pub(crate) counts: [Vec<(i32, i64)>; 4],
    /// Lower and upper.
    pub(crate) bounds: [Vec<(i32, Vec<u8>)>; 2],
    pub(crate) split_offsets: Vec<i64>,
    key_metadata: Option<Vec<u8>>,
    equality_ids: Vec<i64>,
    sort_order_id: Option<i64>,
    referenced_data_file: Option<String>,
}

/// The id and the name of each map, and the id of its key. The id of its value is one higher.
const COUNTS: [(i32, &str, i32); 4] = [
    (108, "column_sizes", 117),
    (109, "value_counts", 119),
    (110, "null_value_counts", 121),
    (137, "nan_value_counts", 138),
];
const BOUNDS: [(i32, &str, i32); 2] = [(125, "lower_bounds", 126), (128, "upper_bounds", 129)];

/// Returns the file, and its row for a manifest list, without the path and the fields that a commit sets. The
/// entries have the partitioner's spec, and either all or none are data files.
pub(crate) fn encode(
    schema: &Schema,
    partitioner: &Partitioner,
    entries: &[Entry],
) -> (Vec<u8>, Manifest) {
    let mut manifest = Manifest {
        spec_id: partitioner.spec.spec_id,
        has_deletes: entries
            .iter()
            .any(|entry| entry.file.content != Content::Data),
        // The entries lower it. If all are new, the commit lowers it to its own sequence number.
        min_sequence_number: i64::MAX,
        partitions: partitioner
            .fields()
            .enumerate()
            .map(|(at, (_, of))| range(entries, at, of))
            .collect(),
        ..Manifest::default()
    };

    let notes = [
        ("schema", json!(schema).to_string()),
        ("schema-id", schema.schema_id.to_string()),
        ("partition-spec", json!(partitioner.spec.fields).to_string()),
        ("partition-spec-id", partitioner.spec.spec_id.to_string()),
        ("format-version", "2".to_owned()),
        (
            "content",
            if manifest.has_deletes {
                "deletes"
            } else {
                "data"
            }
            .to_owned(),
        ),
    ];

    let mut file = FileWriter::new(&entry_schema(partitioner).to_string(), Codec::Null, &notes);
    for entry in entries {
        let out = file.next_record();
        out.put_long(entry.status as i64);
        let [data_sequence, file_sequence] = entry.sequence_numbers;
        for number in [Some(entry.snapshot_id), data_sequence, file_sequence] {
            out.put_optional(number, Encode::put_long);
        }
        encode_file(out, partitioner, &entry.file);

        manifest.files[entry.status as usize] += 1;
        manifest.rows[entry.status as usize] += entry.file.rows as i64;
        if let Some(number) = data_sequence
            && entry.status != Status::Deleted
        {
            manifest.min_sequence_number = manifest.min_sequence_number.min(number);
        }
    }

    let file = file.finish();
    manifest.length = file.len() as i64;
    (file, manifest)
}

fn range(entries: &[Entry], at: usize, of: Primitive) -> Range {
    let cells = || {
        entries
            .iter()
            .filter_map(|entry| Cells(&entry.file.partition).nth(at))
    };
    let values = || cells().filter(|cell| *cell != Cell::Null && !cell.is_nan());
    let lower = values().min_by(|a, b| a.order(*b));
    let upper = values().max_by(|a, b| a.order(*b));
    Range {
        has_null: cells().any(|cell| cell == Cell::Null),
        has_nan: Some(cells().any(Cell::is_nan)),
        lower: lower.and_then(|cell| of.bound(cell)),
        upper: upper.and_then(|cell| of.bound(cell)),
    }
}

/// Writes the record `data_file`, in the order of `entry_schema`. `put_some` writes an empty list as null.
fn encode_file(out: &mut Vec<u8>, partitioner: &Partitioner, file: &DataFile) {
    out.put_long(file.content as i64);
    out.put_bytes(file.path.as_bytes());
    out.put_bytes(file.format.as_bytes());

    let mut cells = Cells(&file.partition);
    for (_, of) in partitioner.fields() {
        out.put_optional(
            cells.next().filter(|cell| *cell != Cell::Null),
            |out, cell| encode_cell(out, of, cell),
        );
    }

    out.put_long(file.rows as i64);
    out.put_long(file.bytes as i64);
    let details = &file.details;
    for counts in &details.counts {
        put_some(out, counts, |out, (id, count)| {
            out.put_long(i64::from(*id));
            out.put_long(*count);
        });
    }
    for bounds in &details.bounds {
        put_some(out, bounds, |out, (id, bound)| {
            out.put_long((*id).into());
            out.put_bytes(bound);
        });
    }

    out.put_optional(details.key_metadata.as_deref(), Encode::put_bytes);
    put_some(out, &details.split_offsets, |out, offset| {
        out.put_long(*offset)
    });
    put_some(out, &details.equality_ids, |out, id| out.put_long(*id));
    out.put_optional(details.sort_order_id, Encode::put_long);
    out.put_optional(
        details.referenced_data_file.as_deref().map(str::as_bytes),
        Encode::put_bytes,
    );
}

fn encode_cell(out: &mut Vec<u8>, of: Primitive, cell: Cell<'_>) {
    match (of, cell) {
        (_, Cell::Long(number)) => out.put_long(number),
        (Primitive::Decimal { precision, .. }, Cell::Decimal(number)) => {
            out.extend_from_slice(
                &number.to_be_bytes()[16 - Primitive::decimal_bytes(precision)..],
            );
        }
        (Primitive::Uuid | Primitive::Fixed(_), Cell::Bytes(bytes)) => out.extend_from_slice(bytes),
        (_, Cell::Bytes(bytes)) => out.put_bytes(bytes),
        // Avro has booleans and floats as bounds have them.
        _ => out.extend(of.bound(cell).unwrap_or_default()),
    }
}

/// Returns the Avro schema of a manifest. The numbers are the field ids of Iceberg's specification.
fn entry_schema(partitioner: &Partitioner) -> Json {
    let partition = partitioner.fields().map(|(field, of)| {
        // Avro allows few characters in names, and readers go by the ids.
        let plain = |c: char| {
            if c.is_ascii_alphanumeric() || c == '_' {
                c.into()
            } else {
                format!("_x{:X}", c as u32)
            }
        };
        let start = if field.name.starts_with(|c: char| c.is_ascii_digit()) {
            "_"
        } else {
            ""
        };
        let name = start.to_owned() + &field.name.chars().map(plain).collect::<String>();
        optional(field.field_id, &name, avro_type(field.field_id, of))
    });

    // Avro's maps have only strings as keys, so Iceberg stores a map by column ids as an array of pairs.
    let map = |(id, name, key): (i32, &str, i32), of: &str| {
        let pair = vec![required(key, "key", "int"), required(key + 1, "value", of)];
        let items = record(&format!("k{key}_v{}", key + 1), pair);
        optional(
            id,
            name,
            json!({ "type": "array", "items": items, "logicalType": "map" }),
        )
    };

    let mut file = vec![
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", partition.collect())),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
    ];
    file.extend(COUNTS.map(|ids| map(ids, "long")));
    file.extend(BOUNDS.map(|ids| map(ids, "bytes")));
    file.extend([
        optional(131, "key_metadata", "bytes"),
        optional(132, "split_offsets", list(133, "long")),
        optional(135, "equality_ids", list(136, "int")),
        optional(140, "sort_order_id", "int"),
        optional(143, "referenced_data_file", "string"),
    ]);

    let entry = vec![
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", file)),
    ];
    record("manifest_entry", entry)
}

fn avro_type(id: i32, of: Primitive) -> Json {
    let name = format!("fixed_{id}");
    match of {
        Primitive::Date => json!({ "type": "int", "logicalType": "date" }),
        Primitive::Time => json!({ "type": "long", "logicalType": "time-micros" }),
        Primitive::Timestamp | Primitive::Timestamptz => {
            json!({ "type": "long", "logicalType": "timestamp-micros", "adjust-to-utc": of == Primitive::Timestamptz })
        }
        Primitive::Uuid => {
            json!({ "type": "fixed", "name": name, "size": 16, "logicalType": "uuid" })
        }
        Primitive::Fixed(size) => json!({ "type": "fixed", "name": name, "size": size }),
        Primitive::Decimal { precision, scale } => {
            json!({ "type": "fixed", "name": name, "logicalType": "decimal",
            "size": Primitive::decimal_bytes(precision), "precision": precision, "scale": scale })
        }
        Primitive::Binary => json!("bytes"),
        _ => json!(of),
    }
}

/// Returns the entries with what they inherit from their manifest.
pub(crate) fn decode(file: &[u8], manifest: &Manifest) -> Result<Vec<Entry>, Error> {
    let entries = avro::read(file, |record| {
        let status = *[Status::Existing, Status::Added, Status::Deleted]
            .get(record.number::<usize>("status")?)?;
        let inherited = (status == Status::Added || manifest.sequence_number == 0)
            .then_some(manifest.sequence_number);
        Some(Entry {
            status,
            snapshot_id: record.number("snapshot_id").unwrap_or(manifest.snapshot_id),
            sequence_numbers: ["sequence_number", "file_sequence_number"]
                .map(|name| record.number(name).or(inherited)),
            file: decode_file(Record::of(record.get("data_file"))?, manifest.spec_id)?,
        })
    })?;

    // A file that is cut between two blocks is valid Avro, and the upkeep would remove the files that it lacks.
    if (entries.len() as i128) < manifest.files.into_iter().map(i128::from).sum() {
        return Err(Error::new(
            "the manifest file has fewer entries than its manifest list says",
        ));
    }
    Ok(entries)
}

/// `None` if a required field is missing or malformed.
fn decode_file(record: Record<'_>, spec_id: i32) -> Option<DataFile> {
    let mut details = Details {
        key_metadata: record.bytes("key_metadata"),
        split_offsets: record.items("split_offsets", avro::number)?,
        equality_ids: record.items("equality_ids", avro::number)?,
        sort_order_id: record.number("sort_order_id"),
        referenced_data_file: record.text("referenced_data_file").map(str::to_owned),
        ..Details::default()
    };

    for (counts, (_, name, _)) in details.counts.iter_mut().zip(COUNTS) {
        *counts = record.items(name, |pair| {
            Record::of(pair).and_then(|pair| pair.number("key").zip(pair.number("value")))
        })?;
    }
    for (bounds, (_, name, _)) in details.bounds.iter_mut().zip(BOUNDS) {
        *bounds = record.items(name, |pair| {
            Record::of(pair).and_then(|pair| pair.number("key").zip(pair.bytes("value")))
        })?;
    }

    let mut partition = Partition::new();
    let Record(partition_fields) = Record::of(record.get("partition"))?;
    for (_, value) in partition_fields {
        decode_cell(value)?.write(&mut partition);
    }

    let contents = [
        Content::Data,
        Content::PositionDeletes,
        Content::EqualityDeletes,
    ];
    Some(DataFile {
        // Version 1 lacks this field, and has only data files.
        content: *contents.get(record.number("content").unwrap_or(0_usize))?,
        path: record.text("file_path")?.to_owned(),
        format: record.text("file_format")?.to_owned(),
        spec_id,
        partition,
        rows: record.number("record_count")?,
        bytes: record.number("file_size_in_bytes")?,
        details: Box::new(details),
    })
}

fn decode_cell<'v>(value: &'v Datum<'v>) -> Option<Cell<'v>> {
    Some(match value {
        Datum::Null => Cell::Null,
        Datum::Boolean(truth) => Cell::Boolean(*truth),
        Datum::Long(number) => Cell::Long(*number),
        Datum::Float(number) => Cell::Double((*number).into()),
        Datum::Double(number) => Cell::Double(*number),
        Datum::Text(text) => Cell::Bytes(text.as_bytes()),
        Datum::Bytes(bytes) => Cell::Bytes(bytes),
        Datum::Uuid(bytes) => Cell::Bytes(bytes),
        Datum::Decimal(bytes) => Cell::Decimal(decimal_from_bytes(bytes)?),
        Datum::Array(_) | Datum::Map(_) | Datum::Record(_) => return None,
    })
}
