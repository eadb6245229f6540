//! Writes rows as a Parquet file. At most one row group is in memory.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use klamm_connect_api::{Context, Error};
use klamm_parquet::{Column, write_group};
use parquet::basic::{Compression, GzipLevel, LogicalType, ZstdLevel};
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{SchemaDescriptor, Type as Stored};
use tempfile::SpooledTempFile;

use super::metrics::{Metrics, Mode};
use super::shred::{Node, Shredder, stored_schema};
use crate::format::manifest::DataFile;
use crate::format::metadata::Metadata;
use crate::format::row::{Cell, Fields};
use crate::format::schema::{Field, Primitive, STAMP_ID, STAMP_NAME, Schema};
use crate::limits::{GROUP_BYTES, GROUP_ROWS, PART_BYTES};

const FAILED: &str = "could not write a Parquet file";
/// A column with more distinct values than fit here is stored without a dictionary.
const DICTIONARY_BYTES: usize = 64 << 10;

/// The columns and the settings that many files share.
pub(crate) struct Layout {
    root: Node,
    stored: Arc<Stored>,
    properties: Arc<WriterProperties>,
    metrics: HashMap<i32, Metrics>,
    scratch: PathBuf,
}

impl Layout {
    pub(crate) fn of_data(table: &Metadata, scratch: &Path) -> Result<Self, Error> {
        let default = table
            .property("write.metadata.metrics.default")?
            .unwrap_or(Mode::Bounds(16));
        let mode = |name: &str| {
            Ok(table
                .property(&format!("write.metadata.metrics.column.{name}"))?
                .unwrap_or(default))
        };

        let schema = table.schema();
        // A column of that name would make the files invalid. Only another writer can have made it.
        if schema.identifier_field_ids.is_empty()
            || schema.fields.iter().any(|field| field.name == STAMP_NAME)
        {
            return Self::new(table, schema, &mode, scratch);
        }
        let mut layout = Self::new(table, &with_stamp(schema.fields.clone()), &mode, scratch)?;
        layout.metrics.remove(&STAMP_ID);
        Ok(layout)
    }

    /// Returns the layout of files that have only keys and their stamps.
    pub(crate) fn of_keys(table: &Metadata, scratch: &Path) -> Result<Self, Error> {
        let schema = table.schema();
        let keys = schema
            .fields
            .iter()
            .filter(|field| schema.identifier_field_ids.contains(&field.id));
        let optional = keys.map(|field| Field {
            required: false,
            ..field.clone()
        });
        Self::new(
            table,
            &with_stamp(optional.collect()),
            &|_| Ok(Mode::None),
            scratch,
        )
    }

    /// `mode` says which statistics the column of a name gets. `scratch` is the folder for files that outgrow memory.
    pub(super) fn new(
        table: &Metadata,
        schema: &Schema,
        mode: &dyn Fn(&str) -> Result<Mode, Error>,
        scratch: &Path,
    ) -> Result<Self, Error> {
        let compression = match table
            .property::<String>("write.parquet.compression-codec")?
            .as_deref()
        {
            None | Some("zstd") => Compression::ZSTD(ZstdLevel::default()),
            Some("snappy") => Compression::SNAPPY,
            Some("gzip") => Compression::GZIP(GzipLevel::default()),
            Some("uncompressed") => Compression::UNCOMPRESSED,
            Some(other) => {
                let advice =
                    "set write.parquet.compression-codec to zstd, snappy, gzip or uncompressed";
                return Err(Error::new(format!(
                    "files cannot be compressed with {other}; {advice}"
                )));
            }
        };

        let stored = stored_schema(&schema.fields).context(FAILED)?;
        let mut properties = WriterProperties::builder().set_compression(compression);
        // Java compares UUIDs with a sign, so by these statistics it would skip row groups that have the UUID.
        for leaf in SchemaDescriptor::new(Arc::clone(&stored)).columns() {
            if matches!(
                leaf.get_basic_info().logical_type_ref(),
                Some(LogicalType::Uuid)
            ) {
                properties = properties
                    .set_column_statistics_enabled(leaf.path().clone(), EnabledStatistics::None);
            }
        }

        // These statistics are for the manifest. Only primitive fields outside of lists and maps have them.
        let metrics = schema.scalars().into_iter().map(|scalar| {
            Ok((
                scalar.id,
                Metrics::new(scalar.id, scalar.of, mode(&scalar.name)?),
            ))
        });
        Ok(Self {
            root: Node::root(&schema.fields),
            stored,
            properties: Arc::new(
                properties
                    .set_dictionary_page_size_limit(DICTIONARY_BYTES)
                    .build(),
            ),
            metrics: metrics.collect::<Result<_, Error>>()?,
            scratch: scratch.to_owned(),
        })
    }
}

fn with_stamp(mut fields: Vec<Field>) -> Schema {
    fields.push(Field {
        id: STAMP_ID,
        ..Field::optional(STAMP_NAME, Primitive::Long)
    });
    Schema {
        fields,
        ..Schema::default()
    }
}

pub(crate) struct FileWriter<'l> {
    layout: &'l Layout,
    file: SerializedFileWriter<SpooledTempFile>,
    /// By leaf. The next row group reuses their memory.
    columns: Vec<Column>,
    metrics: Vec<Option<Metrics>>,
    group_bytes: usize,
    group_rows: usize,
    rows: u64,
}

/// A file that is not in its store yet. Its description lacks the path and the partition.
pub(crate) struct WrittenFile {
    pub(crate) file: DataFile,
    pub(crate) content: SpooledTempFile,
}

impl<'l> FileWriter<'l> {
    pub(crate) fn new(layout: &'l Layout) -> Result<Self, Error> {
        let content = tempfile::spooled_tempfile_in(PART_BYTES, &layout.scratch);
        let file = SerializedFileWriter::new(
            content,
            Arc::clone(&layout.stored),
            Arc::clone(&layout.properties),
        );
        let file = file.context(FAILED)?;

        let ids = file
            .schema_descr()
            .columns()
            .iter()
            .map(|leaf| leaf.get_basic_info().id());
        let metrics = ids.map(|id| layout.metrics.get(&id).cloned()).collect();
        Ok(Self {
            layout,
            file,
            columns: Vec::new(),
            metrics,
            group_bytes: 0,
            group_rows: 0,
            rows: 0,
        })
    }

    /// Adds a row whose bytes lie in `memory`.
    pub(crate) fn add(&mut self, memory: &Bytes, row: &[u8]) -> Result<(), Error> {
        let root = &self.layout.root;
        self.shredder(memory)?
            .add(root, Cell::Struct(Fields(row)), 0, 0)
            .context(FAILED)?;
        self.count_row(row.len())
    }

    /// Adds a row from one cell for each field. Rows can share the bytes in `memory` this way.
    pub(super) fn add_cells(&mut self, memory: &Bytes, cells: &[Cell<'_>]) -> Result<(), Error> {
        let fields = self.layout.root.parts.iter().zip(cells);
        let mut shredder = self.shredder(memory)?;
        for (field, cell) in fields {
            shredder.add(field, *cell, 0, 0).context(FAILED)?;
        }
        self.count_row(0)
    }

    #[inline]
    fn shredder<'s>(&'s mut self, memory: &'s Bytes) -> Result<Shredder<'s>, Error> {
        if self.columns.is_empty() {
            let leaves = self.file.schema_descr().columns().iter();
            self.columns = leaves
                .map(|leaf| Column::new(leaf.physical_type()))
                .collect::<Result<_, _>>()
                .context(FAILED)?;
        }
        Ok(Shredder {
            columns: &mut self.columns,
            memory,
        })
    }

    #[inline]
    fn count_row(&mut self, bytes: usize) -> Result<(), Error> {
        // A null takes no room in the row, and its levels in each column.
        self.group_bytes += bytes + 4 * self.layout.root.leaves.len();
        self.group_rows += 1;
        self.rows += 1;
        if self.group_bytes >= GROUP_BYTES || self.group_rows >= GROUP_ROWS {
            self.end_group()
        } else {
            Ok(())
        }
    }

    fn end_group(&mut self) -> Result<(), Error> {
        for (column, metrics) in self.columns.iter().zip(&mut self.metrics) {
            if let Some(metrics) = metrics {
                metrics.add(column);
            }
        }

        self.group_bytes = 0;
        self.group_rows = 0;
        write_group(&mut self.file, &mut self.columns.iter().map(Ok)).context(FAILED)?;
        for column in &mut self.columns {
            column.clear();
        }
        Ok(())
    }

    pub(crate) fn finish(mut self) -> Result<WrittenFile, Error> {
        if self.group_rows > 0 {
            self.end_group()?;
        }

        let mut file = DataFile {
            format: "PARQUET".to_owned(),
            rows: self.rows,
            ..DataFile::default()
        };
        let groups = self.file.flushed_row_groups();
        for (at, metrics) in self.metrics.iter().enumerate() {
            let bytes = groups
                .iter()
                .map(|group| group.column(at).compressed_size())
                .sum();
            if let Some(metrics) = metrics {
                metrics.describe(self.rows as i64, bytes, &mut file.details);
            }
        }
        file.details.split_offsets = groups
            .iter()
            .map(|group| group.column(0).byte_range().0 as i64)
            .collect();

        let mut content = self.file.into_inner().context(FAILED)?;
        file.bytes = std::io::Seek::stream_position(&mut content)?;
        Ok(WrittenFile { file, content })
    }
}
