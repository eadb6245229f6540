//! Writes Parquet files of one row group. Each leaf of the shape is a column.

use std::sync::Arc;

use klamm_connect_api::data::Value;
use klamm_parquet::{Column, Values, list, write_group, wrong_type};
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;

use super::format::Draft;
use super::shape::{PRECISION, Shape};
use crate::types::Kind;

/// Returns the file for a draft's rows. The draft's shape is the tree of their types.
pub(super) fn encode(draft: &Draft, compression: Compression) -> Result<Vec<u8>> {
    // `field` makes an optional group. The root has no repetition, so it takes only the fields of that group.
    let root = Type::group_type_builder("schema")
        .with_fields(field("", &draft.shape)?.get_fields().to_vec())
        .build()?;
    let properties = WriterProperties::builder()
        .set_compression(compression)
        .build();
    let mut file = SerializedFileWriter::new(Vec::new(), Arc::new(root), Arc::new(properties))?;

    let physical: Vec<_> = file
        .schema_descr()
        .columns()
        .iter()
        .map(|leaf| leaf.physical_type())
        .collect();
    let mut columns = leaves(&draft.shape)
        .into_iter()
        .zip(physical)
        .map(|(path, physical)| {
            let mut column = Column::new(physical)?;
            // `add` counts a level for each value that is present. The row itself has none, so the count begins at
            // -1.
            let root = Levels {
                definition: -1,
                repetition: 0,
                lists: 0,
            };
            for value in &draft.values {
                add(&mut column, &path, value, root)?;
            }
            Ok(column)
        });
    write_group(&mut file, &mut columns)?;
    file.into_inner()
}

fn field(name: &str, shape: &Shape) -> Result<Arc<Type>> {
    let group = Type::group_type_builder(name).with_repetition(Repetition::OPTIONAL);
    Ok(Arc::new(match shape {
        Shape::Unknown => primitive(name, Kind::Text)?,
        Shape::LargeInteger => primitive(name, Kind::Int64)?,
        Shape::Scalar(kind) => primitive(name, *kind)?,
        Shape::Struct(fields) => group
            .with_fields(
                fields
                    .iter()
                    .map(|(name, shape)| field(name, shape))
                    .collect::<Result<_>>()?,
            )
            .build()?,
        Shape::List(items) => list(group, field("element", items)?)?,
    }))
}

fn primitive(name: &str, kind: Kind) -> Result<Type> {
    let of =
        |physical, logical| Type::primitive_type_builder(name, physical).with_logical_type(logical);
    let builder = match kind {
        Kind::Boolean => of(Physical::BOOLEAN, None),
        Kind::Int16 | Kind::Int32 => of(Physical::INT32, None),
        Kind::Int64 => of(Physical::INT64, None),
        Kind::Float32 => of(Physical::FLOAT, None),
        Kind::Float64 => of(Physical::DOUBLE, None),
        // `Numeric` has no fixed scale, which a decimal of Parquet needs.
        Kind::Text | Kind::Numeric | Kind::Json | Kind::Uuid => {
            of(Physical::BYTE_ARRAY, Some(LogicalType::String))
        }
        Kind::Bytes => of(Physical::BYTE_ARRAY, None),
        Kind::Date => of(Physical::INT32, Some(LogicalType::Date)),
        // The first argument of `time` and `timestamp` is `isAdjustedToUTC`, which holds only for an `Instant`.
        Kind::Time => of(
            Physical::INT64,
            Some(LogicalType::time(false, TimeUnit::MICROS)),
        ),
        Kind::Timestamp | Kind::Instant => of(
            Physical::INT64,
            Some(LogicalType::timestamp(
                kind == Kind::Instant,
                TimeUnit::MICROS,
            )),
        ),
        Kind::Decimal { precision, scale } => {
            let precision = precision.unwrap_or(PRECISION);
            of(
                Physical::BYTE_ARRAY,
                Some(LogicalType::decimal(scale, precision)),
            )
            .with_precision(precision)
            .with_scale(scale)
        }
    };
    builder.with_repetition(Repetition::OPTIONAL).build()
}

#[derive(Clone, Copy)]
enum Step<'s> {
    Field(&'s str),
    Items,
}

fn leaves(shape: &Shape) -> Vec<Vec<Step<'_>>> {
    let below = |step, inner| {
        leaves(inner)
            .into_iter()
            .map(move |path| [vec![step], path].concat())
    };
    match shape {
        Shape::Struct(fields) => fields
            .iter()
            .flat_map(|(name, inner)| below(Step::Field(name), inner))
            .collect(),
        Shape::List(items) => below(Step::Items, items).collect(),
        _ => vec![Vec::new()],
    }
}

#[derive(Clone, Copy)]
struct Levels {
    definition: i16,
    repetition: i16,
    /// Lists around the current value.
    lists: i16,
}

fn add(column: &mut Column, path: &[Step<'_>], value: &Value, mut levels: Levels) -> Result<()> {
    levels.definition += i16::from(!value.is_null());
    match (path, value) {
        ([Step::Field(name), rest @ ..], Value::Map(map)) => {
            add(column, rest, map.get(name).unwrap_or(&Value::Null), levels)?;
        }
        ([Step::Items, rest @ ..], Value::Array(items)) if !items.is_empty() => {
            levels.definition += 1;
            levels.lists += 1;
            for item in items {
                add(column, rest, item, levels)?;
                levels.repetition = levels.lists;
            }
        }
        _ => {
            column.push_levels(levels.definition, levels.repetition);
            if path.is_empty() && !value.is_null() {
                push(&mut column.values, value).ok_or_else(wrong_type)?;
            }
        }
    }
    Ok(())
}

fn push(values: &mut Values, value: &Value) -> Option<()> {
    match values {
        Values::Boolean(values) => values.push(value.as_bool()?),
        Values::Int32(values) => values.push(value.as_i64()? as i32),
        Values::Int64(values) => values.push(value.as_i64()?),
        Values::Float(values) => values.push(value.as_f64()? as f32),
        Values::Double(values) => values.push(value.as_f64()?),
        Values::Bytes(values) => values.push(value.as_bytes()?.to_vec().into()),
        Values::Fixed(_) => return None,
    }
    Some(())
}
