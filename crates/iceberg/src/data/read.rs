//! Reads the rows of any writer's Parquet file by the ids of its fields. One row group is in memory at a time.
//!
//! Parquet stores each primitive field, a leaf, as a column whose entries have two levels. The definition level
//! counts the optional and repeated fields on the leaf's path that are present. The repetition level is the depth of
//! the list that the entry continues, or 0 for a new row.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::{Buf, Bytes};
use klamm_connect_api::{Context, Error};
use klamm_parquet::{Column, Values};
use parquet::basic::{ConvertedType, LogicalType, Repetition, TimeUnit};
use parquet::column::reader::{ColumnReader, get_column_reader};
use parquet::errors::{ParquetError, Result as Parsed};
use parquet::file::metadata::{ColumnChunkMetaData, ParquetMetaData, ParquetMetaDataReader};
use parquet::file::reader::{ChunkReader, Length};
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::schema::types::Type as Stored;

use crate::files::Files;
use crate::format::manifest::DataFile;
use crate::format::row::{self, Cell, decimal_from_bytes};
use crate::limits::{GROUP_BYTES, METADATA_BYTES_MAX, READ_ROWS, TAIL_BYTES};

/// About this many bytes of rows are assembled at a time.
const STEP_BYTES: usize = GROUP_BYTES / 16;

/// Gets a row's position in its file, the memory that holds the row, and the row.
pub(crate) type Visit<'v> = &'v mut dyn FnMut(u64, &Bytes, &[u8]) -> Result<(), Error>;

/// Visits all rows. `ids` limits them to these top-level fields.
pub(crate) fn scan(
    files: &Files,
    file: &DataFile,
    ids: Option<&[i32]>,
    visit: Visit<'_>,
) -> Result<(), Error> {
    let failed = || format!("could not read {}", file.path);
    if !file.format.eq_ignore_ascii_case("parquet") {
        return Err(Error::new(format!(
            "{}: it is not a Parquet file",
            failed()
        )));
    }

    let (tail, metadata) = footer(files, file)?;
    let schema = metadata.file_metadata().schema_descr();
    // The root has the definition level 0, lies in no list, and begins with the first leaf.
    let mut nodes = Node::all(schema.root_schema().get_fields(), 0, 0, &mut 0).context(failed())?;
    nodes.retain(|node| ids.is_none_or(|ids| ids.contains(&node.id)));
    let leaves: Vec<usize> = nodes.iter().flat_map(|node| node.leaves.clone()).collect();

    let mut position = 0;
    for group in metadata.row_groups() {
        let ranges = leaves
            .iter()
            .map(|at| range(group.columns().get(*at)?, file));
        let ranges = ranges.collect::<Option<_>>();
        let ranges = ranges.ok_or_else(|| {
            Error::new(format!(
                "{}: a column chunk lies outside the file",
                failed()
            ))
        })?;

        // The cursors are indexed by leaf, and the leaves that are not wanted have none.
        let mut cursors: Vec<Option<Cursor>> = schema.columns().iter().map(|_| None).collect();
        let mut left = usize::try_from(group.num_rows()).unwrap_or(0);
        for (at, piece) in leaves.iter().zip(tail.or_fetch(files, file, ranges)?) {
            let page_locations = None;
            let pages =
                SerializedPageReader::new(Arc::new(piece), group.column(*at), left, page_locations)
                    .context(failed())?;
            let column = Column::new(schema.column(*at).physical_type()).context(failed())?;
            let reader = get_column_reader(schema.column(*at), Box::new(pages));
            cursors[*at] = Some(Cursor {
                reader,
                column,
                level: 0,
                value: 0,
            });
        }

        let row_bytes = usize::try_from(group.total_byte_size()).unwrap_or(0) / left.max(1);
        let step = (STEP_BYTES / row_bytes.max(1)).clamp(1, READ_ROWS);
        while left > 0 {
            let count = left.min(step);
            let (memory, ends) =
                guarded(|| assemble(&nodes, &mut cursors, count)).context(failed())?;
            for (start, end) in [0].iter().chain(&ends).zip(&ends) {
                visit(position, &memory, &memory[*start..*end])?;
                position += 1;
            }
            left -= count;
        }
    }

    if position != file.rows {
        return Err(Error::new(format!(
            "{}: it has {position} rows, and its manifest says {}",
            failed(),
            file.rows
        )));
    }
    Ok(())
}

fn range(column: &ColumnChunkMetaData, file: &DataFile) -> Option<Range<u64>> {
    let start = u64::try_from(
        column
            .dictionary_page_offset()
            .unwrap_or(column.data_page_offset()),
    )
    .ok()?;
    let end = start + u64::try_from(column.compressed_size()).ok()?;
    (end <= file.bytes).then_some(start..end)
}

/// The library panics on some damaged files. That would fail the whole task without the file's name.
fn guarded<T>(decode: impl FnOnce() -> Parsed<T>) -> Parsed<T> {
    let damaged = |_| Err(ParquetError::General("it is damaged".to_owned()));
    catch_unwind(AssertUnwindSafe(decode)).unwrap_or_else(damaged)
}

fn footer(files: &Files, file: &DataFile) -> Result<(Piece, ParquetMetaData), Error> {
    let fetch = |length: u64| {
        let start = file.bytes.saturating_sub(length);
        let bytes = files
            .read_ranges(&file.path, std::slice::from_ref(&(start..file.bytes)))?
            .concat()
            .into();
        Ok::<_, Error>(Piece { start, bytes })
    };

    let mut tail = fetch(TAIL_BYTES)?;
    // A Parquet file ends with the length of its footer and a magic number, of four bytes each.
    let length = tail
        .bytes
        .last_chunk::<8>()
        .map_or(0, |end| (&end[..]).get_u32_le() as usize + 8);
    if length > tail.bytes.len() && length <= METADATA_BYTES_MAX {
        tail = fetch(length as u64)?;
    }

    let metadata = guarded(|| ParquetMetaDataReader::new().parse_and_finish(&tail.bytes));
    Ok((
        tail,
        metadata.context(format!("could not read the footer of {}", file.path))?,
    ))
}

/// A part of a file.
#[derive(Clone)]
struct Piece {
    start: u64,
    bytes: Bytes,
}

impl Piece {
    /// Returns a piece for each range: this one, the file's tail, if it has all of them, or else fetched ones.
    fn or_fetch(
        &self,
        files: &Files,
        file: &DataFile,
        ranges: Vec<Range<u64>>,
    ) -> Result<Vec<Self>, Error> {
        if ranges.iter().all(|range| range.start >= self.start) {
            return Ok(vec![self.clone(); ranges.len()]);
        }
        let fetched = files.read_ranges(&file.path, &ranges)?;
        Ok(ranges
            .iter()
            .zip(fetched)
            .map(|(range, bytes)| Self {
                start: range.start,
                bytes,
            })
            .collect())
    }
}

impl Length for Piece {
    fn len(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }
}

impl ChunkReader for Piece {
    type T = <Bytes as ChunkReader>::T;

    fn get_read(&self, start: u64) -> Parsed<Self::T> {
        self.bytes.get_read(start.wrapping_sub(self.start))
    }

    fn get_bytes(&self, start: u64, length: usize) -> Parsed<Bytes> {
        self.bytes.get_bytes(start.wrapping_sub(self.start), length)
    }
}

struct Node {
    id: i32,
    /// The definition level from which the field is not null.
    present: i16,
    leaves: Range<usize>,
    kind: Kind,
    parts: Vec<Node>,
}

#[derive(Clone, Copy)]
enum Kind {
    Leaf {
        is_decimal: bool,
    },
    Struct,
    /// A list or a map, with the repetition level of its further items.
    Repeated(i16),
}

fn unsupported(field: &Stored, reason: &str) -> ParquetError {
    ParquetError::General(format!("its field {} {reason}", field.name()))
}

impl Node {
    fn all(
        fields: &[Arc<Stored>],
        definition: i16,
        lists: i16,
        next_leaf: &mut usize,
    ) -> Parsed<Vec<Self>> {
        fields
            .iter()
            .map(|field| Self::new(field, definition, lists, next_leaf))
            .collect()
    }

    /// `definition` is the level of the field's parent, and `lists` counts the lists and maps around the field.
    fn new(field: &Stored, definition: i16, lists: i16, next_leaf: &mut usize) -> Parsed<Self> {
        let info = field.get_basic_info();
        let first_leaf = *next_leaf;
        if !info.has_id() || info.repetition() == Repetition::REPEATED {
            return Err(unsupported(
                field,
                "has no id, or is a list in a legacy format",
            ));
        }

        let present = definition + i16::from(field.is_optional());
        let (kind, parts) = match (field.is_primitive(), info.converted_type()) {
            (true, converted) => {
                // Numbers are read without conversion, so times must be microseconds, and integers signed.
                let has_other_unit = matches!(
                    converted,
                    ConvertedType::TIME_MILLIS | ConvertedType::TIMESTAMP_MILLIS
                ) || matches!(
                    info.logical_type_ref(),
                    Some(LogicalType::Time(time) | LogicalType::Timestamp(time))
                        if time.unit != TimeUnit::MICROS
                );
                if has_other_unit
                    || matches!(converted, ConvertedType::UINT_32 | ConvertedType::UINT_64)
                {
                    return Err(unsupported(
                        field,
                        "has an unsupported type: an unsigned integer, or a time or timestamp not in microseconds",
                    ));
                }

                *next_leaf += 1;
                let is_decimal = converted == ConvertedType::DECIMAL
                    || matches!(info.logical_type_ref(), Some(LogicalType::Decimal(_)));
                (Kind::Leaf { is_decimal }, Vec::new())
            }
            (false, _) => match field.get_fields() {
                [] => return Err(unsupported(field, "has no fields")),
                // A list or a map is a group around one repeated group, which adds one to both levels.
                [only]
                    if only.is_group()
                        && only.get_basic_info().repetition() == Repetition::REPEATED =>
                {
                    (
                        Kind::Repeated(lists + 1),
                        Self::all(only.get_fields(), present + 1, lists + 1, next_leaf)?,
                    )
                }
                fields => (Kind::Struct, Self::all(fields, present, lists, next_leaf)?),
            },
        };

        Ok(Self {
            id: info.id(),
            present,
            leaves: first_leaf..*next_leaf,
            kind,
            parts,
        })
    }

    /// Writes the field's next value. `None` if the levels and the values of the columns disagree.
    fn write(&self, cursors: &mut [Option<Cursor>], out: &mut Vec<u8>) -> Option<()> {
        // All leaves of a field agree on whether it is null or empty, so the first one decides.
        let first = cursors.get_mut(self.leaves.start)?.as_mut()?;
        // A column that is never null has no levels.
        let definition = first
            .column
            .definitions
            .get(first.level)
            .copied()
            .unwrap_or(0);
        // A null or an empty list has one entry of levels in each leaf, and no value.
        let skip = |cursors: &mut [Option<Cursor>]| {
            for cursor in cursors[self.leaves.clone()].iter_mut().flatten() {
                cursor.level += 1;
            }
        };

        match self.kind {
            _ if definition < self.present => {
                skip(cursors);
                Cell::Null.write(out);
            }
            Kind::Leaf { is_decimal } => first.take(is_decimal)?.write(out),
            Kind::Struct => row::write_nested(row::STRUCT, out, |out| {
                write_fields(&self.parts, cursors, out).ok_or(())
            })
            .ok()?,
            // The list is empty, since an item would have a higher level.
            Kind::Repeated(_) if definition == self.present => {
                skip(cursors);
                Cell::List(row::Cells(&[])).write(out);
            }
            Kind::Repeated(level) => row::write_nested(row::LIST, out, |out| {
                self.write_items(level, cursors, out).ok_or(())
            })
            .ok()?,
        }
        Some(())
    }

    fn write_items(
        &self,
        level: i16,
        cursors: &mut [Option<Cursor>],
        out: &mut Vec<u8>,
    ) -> Option<()> {
        loop {
            for part in &self.parts {
                part.write(cursors, out)?;
            }
            let first = cursors[self.leaves.start].as_ref()?;
            if first.column.repetitions.get(first.level) != Some(&level) {
                return Some(());
            }
        }
    }
}

fn write_fields(nodes: &[Node], cursors: &mut [Option<Cursor>], out: &mut Vec<u8>) -> Option<()> {
    for node in nodes {
        row::begin_field(node.id, out);
        node.write(cursors, out)?;
    }
    Some(())
}

/// Returns the next rows, and where each ends.
fn assemble(
    nodes: &[Node],
    cursors: &mut [Option<Cursor>],
    count: usize,
) -> Parsed<(Bytes, Vec<usize>)> {
    let damaged = || ParquetError::General("its columns are inconsistent".to_owned());
    for cursor in cursors.iter_mut().flatten() {
        if cursor.read(count)? != count {
            return Err(damaged());
        }
    }

    let mut out = Vec::new();
    let ends = (0..count).map(|_| write_fields(nodes, cursors, &mut out).map(|()| out.len()));
    let ends = ends.collect::<Option<_>>().ok_or_else(damaged)?;
    out.shrink_to_fit();
    Ok((out.into(), ends))
}

struct Cursor {
    reader: ColumnReader,
    column: Column,
    /// The index of the next entry's levels.
    level: usize,
    /// The index of the next value. Nulls have none.
    value: usize,
}

impl Cursor {
    /// Replaces the column's entries with those of the next rows, and returns the number of rows
    /// read.
    fn read(&mut self, rows: usize) -> Parsed<usize> {
        self.column.clear();
        let Column {
            values,
            definitions,
            repetitions,
        } = &mut self.column;
        self.level = 0;
        self.value = 0;

        macro_rules! read_as {
            ($($values:ident $reader:ident),*) => {
                match (values, &mut self.reader) {
                    $((Values::$values(values), ColumnReader::$reader(reader)) => {
                        Ok(reader.read_records(rows, Some(definitions), Some(repetitions), values)?.0)
                    })*
                    _ => Err(klamm_parquet::wrong_type()),
                }
            };
        }
        read_as!(Boolean BoolColumnReader, Int32 Int32ColumnReader, Int64 Int64ColumnReader,
            Float FloatColumnReader, Double DoubleColumnReader, Bytes ByteArrayColumnReader,
            Fixed FixedLenByteArrayColumnReader)
    }

    fn take(&mut self, is_decimal: bool) -> Option<Cell<'_>> {
        let at = self.value;
        self.level += 1;
        self.value = at + 1;

        let cell = match &self.column.values {
            Values::Boolean(values) => Cell::Boolean(*values.get(at)?),
            Values::Int32(values) => Cell::Long((*values.get(at)?).into()),
            Values::Int64(values) => Cell::Long(*values.get(at)?),
            Values::Float(values) => Cell::Double((*values.get(at)?).into()),
            Values::Double(values) => Cell::Double(*values.get(at)?),
            Values::Bytes(values) => Cell::Bytes(values.get(at)?.data()),
            Values::Fixed(values) => Cell::Bytes(values.get(at)?.data()),
        };

        match cell {
            Cell::Long(number) if is_decimal => Some(Cell::Decimal(number.into())),
            Cell::Bytes(bytes) if is_decimal => decimal_from_bytes(bytes).map(Cell::Decimal),
            _ => Some(cell),
        }
    }
}
