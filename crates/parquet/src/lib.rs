//! Parquet's columns in memory, and the writing of a row group.
//!
//! Each leaf of a schema is a column. For each entry, the definition level says how many steps of the leaf's
//! path are present, and the repetition level says in which list the entry is a further item.
//!
//! This is a crate of its own, so that builds without Parquet sinks do not compile `parquet`. Its items
//! may change in any release.

#![allow(missing_docs)]

use std::borrow::Borrow;
use std::io::Write;
use std::sync::Arc;

use parquet::basic::{LogicalType, Repetition, Type as Physical};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::errors::{ParquetError, Result};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::{GroupTypeBuilder, Type};

/// The values of a column that are not null.
pub enum Values {
    Boolean(Vec<bool>),
    Int32(Vec<i32>),
    Int64(Vec<i64>),
    Float(Vec<f32>),
    Double(Vec<f64>),
    Bytes(Vec<ByteArray>),
    Fixed(Vec<FixedLenByteArray>),
}

pub struct Column {
    pub values: Values,
    pub definitions: Vec<i16>,
    pub repetitions: Vec<i16>,
}

impl Column {
    pub fn new(physical: Physical) -> Result<Self> {
        let values = match physical {
            Physical::BOOLEAN => Values::Boolean(Vec::new()),
            Physical::INT32 => Values::Int32(Vec::new()),
            Physical::INT64 => Values::Int64(Vec::new()),
            Physical::FLOAT => Values::Float(Vec::new()),
            Physical::DOUBLE => Values::Double(Vec::new()),
            Physical::BYTE_ARRAY => Values::Bytes(Vec::new()),
            Physical::FIXED_LEN_BYTE_ARRAY => Values::Fixed(Vec::new()),
            Physical::INT96 => {
                return Err(ParquetError::General("INT96 is not supported".to_owned()));
            }
        };
        Ok(Self {
            values,
            definitions: Vec::new(),
            repetitions: Vec::new(),
        })
    }

    /// Adds an entry. Its value, unless it is null, is added to [`Column::values`].
    #[inline]
    pub fn push_levels(&mut self, definition: i16, repetition: i16) {
        self.definitions.push(definition);
        self.repetitions.push(repetition);
    }

    /// Removes all entries, and keeps their memory.
    pub fn clear(&mut self) {
        self.definitions.clear();
        self.repetitions.clear();
        match &mut self.values {
            Values::Boolean(values) => values.clear(),
            Values::Int32(values) => values.clear(),
            Values::Int64(values) => values.clear(),
            Values::Float(values) => values.clear(),
            Values::Double(values) => values.clear(),
            Values::Bytes(values) => values.clear(),
            Values::Fixed(values) => values.clear(),
        }
    }

    fn write(&self, writer: &mut ColumnWriter<'_>) -> Result<usize> {
        let definitions = Some(&self.definitions[..]);
        let repetitions = Some(&self.repetitions[..]);
        macro_rules! write_as {
            ($($values:ident $writer:ident),*) => {
                match (&self.values, writer) {
                    $((Values::$values(values), ColumnWriter::$writer(writer)) => {
                        writer.write_batch(values, definitions, repetitions)
                    })*
                    _ => Err(wrong_type()),
                }
            };
        }

        write_as!(Boolean BoolColumnWriter, Int32 Int32ColumnWriter, Int64 Int64ColumnWriter,
            Float FloatColumnWriter, Double DoubleColumnWriter, Bytes ByteArrayColumnWriter,
            Fixed FixedLenByteArrayColumnWriter)
    }
}

pub fn wrong_type() -> ParquetError {
    ParquetError::General("a value does not have the type of its column".to_owned())
}

/// Writes a row group from the columns of all leaves, in their order.
pub fn write_group<W: Write + Send, C: Borrow<Column>>(
    file: &mut SerializedFileWriter<W>,
    columns: &mut dyn Iterator<Item = Result<C>>,
) -> Result<()> {
    let mut group = file.next_row_group()?;
    for column in columns {
        let mut writer = group
            .next_column()?
            .expect("the schema has a column for each leaf");
        column?.borrow().write(writer.untyped())?;
        writer.close()?;
    }
    group.close().map(drop)
}

/// Makes a group a list of this element.
pub fn list(group: GroupTypeBuilder<'_>, element: Arc<Type>) -> Result<Type> {
    repeated(
        group.with_logical_type(Some(LogicalType::List)),
        "list",
        vec![element],
    )
}

/// Makes a group a map of these keys and values.
pub fn map(group: GroupTypeBuilder<'_>, key: Arc<Type>, value: Arc<Type>) -> Result<Type> {
    repeated(
        group.with_logical_type(Some(LogicalType::Map)),
        "key_value",
        vec![key, value],
    )
}

fn repeated(group: GroupTypeBuilder<'_>, name: &str, fields: Vec<Arc<Type>>) -> Result<Type> {
    let inner = Type::group_type_builder(name)
        .with_repetition(Repetition::REPEATED)
        .with_fields(fields);
    group.with_fields(vec![Arc::new(inner.build()?)]).build()
}
