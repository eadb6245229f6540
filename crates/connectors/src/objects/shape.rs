//! The schema of an Avro or Parquet file, merged from its records. Every field may be null.
//!
//! A record's shape comes from its schema, or else from its values. Along with it the values take their
//! stored form: structs become maps, dates days, times microseconds, and decimals bytes.

use klamm_connect_api::Error;
use klamm_connect_api::data::{DAY_MS, Schema, Type, Value};

use crate::change::Typed;
use crate::limits::MERGED_FIELDS_MAX;
use crate::types::Kind;

/// The digits of a decimal whose schema names none: the most that query engines read.
pub(super) const PRECISION: i32 = 38;

pub(super) enum Shape {
    /// Only nulls were seen. They are stored as text.
    Unknown,
    Scalar(Kind),
    List(Box<Shape>),
    Struct(Vec<(String, Shape)>),
}

impl Shape {
    /// Whether values of both shapes fit into one column.
    pub(super) fn admits(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Unknown, _) | (_, Self::Unknown) => true,
            // JSON writes the same field as 10 and as 10.5.
            (Self::Scalar(Kind::Int64 | Kind::Float64), Self::Scalar(Kind::Int64 | Kind::Float64)) => true,
            (Self::Scalar(ours), Self::Scalar(theirs)) => ours == theirs,
            (Self::List(ours), Self::List(theirs)) => ours.admits(theirs),
            (Self::Struct(ours), Self::Struct(theirs)) => theirs.iter().all(|(name, shape)| {
                ours.iter()
                    .find(|(known, _)| known == name)
                    .map_or(ours.len() < MERGED_FIELDS_MAX, |(_, ours)| ours.admits(shape))
            }),
            _ => false,
        }
    }

    /// Adds the fields of a shape that `self` admits.
    pub(super) fn merge(&mut self, other: Self) {
        match (self, other) {
            (unknown @ Self::Unknown, other) => *unknown = other,
            (Self::Scalar(ours), Self::Scalar(Kind::Float64)) => *ours = Kind::Float64,
            (Self::List(ours), Self::List(theirs)) => ours.merge(*theirs),
            (Self::Struct(ours), Self::Struct(theirs)) => {
                for (name, shape) in theirs {
                    match ours.iter_mut().find(|(known, _)| *known == name) {
                        Some((_, ours)) => ours.merge(shape),
                        None => ours.push((name, shape)),
                    }
                }
            }
            _ => {}
        }
    }

    /// A map with a schema has data for keys, so it is stored as JSON text.
    fn of_schema(schema: Option<&Schema>) -> Self {
        let Some(schema) = schema else { return Self::Unknown };
        match (schema.kind(), schema.fields()) {
            (Type::Array, _) => Self::List(Box::new(Self::of_schema(schema.value_schema()))),
            (_, []) => Self::Scalar(Kind::of_schema(schema)),
            (_, fields) => Self::Struct(
                fields
                    .iter()
                    .map(|field| (field.name.clone(), Self::of_schema(Some(&field.schema))))
                    .collect(),
            ),
        }
    }
}

pub(super) fn of_fields(fields: Vec<(&str, Typed<'_>)>) -> Result<(Shape, Value), Error> {
    let (mut shapes, mut values) = (Vec::new(), Vec::new());
    for (name, field) in fields {
        let (shape, value) =
            of_value(field).map_err(|error| Error::data(format!("field {name}: {error}")))?;
        shapes.push((name.to_owned(), shape));
        values.extend((!value.is_null()).then(|| (name.into(), value)));
    }
    Ok((Shape::Struct(shapes), Value::Map(values.into_iter().collect())))
}

fn of_value(field: Typed<'_>) -> Result<(Shape, Value), Error> {
    let Some(guessed) = Kind::of_value(field.value) else {
        return Ok((Shape::of_schema(field.schema), Value::Null));
    };
    match (field.value, field.fields()) {
        (Value::Array(items), _) => of_items(field, items),
        (_, Some(fields)) if !fields.is_empty() && field.schema.map(Schema::kind) != Some(Type::Map) => {
            of_fields(fields)
        }
        _ => {
            let kind = field.schema.map_or(guessed, Kind::of_schema);
            Ok((
                Shape::Scalar(kind),
                stored(kind, field).ok_or_else(|| Error::data(format!("the value is no {kind:?}")))?,
            ))
        }
    }
}

/// An array of mixed types is stored as JSON text.
fn of_items(array: Typed<'_>, items: &[Value]) -> Result<(Shape, Value), Error> {
    let (mut merged, mut values) =
        (Shape::of_schema(array.schema.and_then(Schema::value_schema)), Vec::new());
    for item in items {
        let (shape, value) = of_value(array.item(item))?;
        if !merged.admits(&shape) {
            return Ok((Shape::Scalar(Kind::Json), array.text().into()));
        }
        merged.merge(shape);
        values.push(value);
    }
    Ok((Shape::List(Box::new(merged)), values.into()))
}

fn stored(kind: Kind, field: Typed<'_>) -> Option<Value> {
    let value = field.value;
    Some(match kind {
        Kind::Boolean => value.as_bool()?.into(),
        Kind::Int16 | Kind::Int32 => Value::Int32(value.as_i64()?.try_into().ok()?),
        Kind::Int64 => value.as_i64()?.into(),
        Kind::Float32 => Value::Float32(value.as_f64()? as f32),
        Kind::Float64 => value.as_f64()?.into(),
        Kind::Text | Kind::Numeric | Kind::Json | Kind::Uuid => field.text().into(),
        Kind::Bytes => value.as_bytes()?.into(),
        Kind::Date => Value::Int32(kind.micros(value)?.div_euclid(DAY_MS * 1000) as i32),
        Kind::Time | Kind::Timestamp | Kind::Instant => kind.micros(value)?.into(),
        Kind::Decimal { precision, scale } => {
            let Value::Decimal(number) = value else { return None };
            let number = number.with_scale(scale)?;
            let fits =
                number.unscaled().magnitude().to_string().len() <= precision.unwrap_or(PRECISION) as usize;
            fits.then(|| number.to_bytes())?.into()
        }
    })
}
