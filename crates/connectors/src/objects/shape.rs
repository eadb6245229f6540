//! The schema of an Avro or Parquet file, merged from its records. Every field may be null.
//!
//! A record's shape comes from its schema, or else from its values. Along with it the values take their
//! stored form: structs become maps, dates days, times microseconds, and decimals bytes.

use klamm_connect_api::Error;
use klamm_connect_api::data::{DAY_MS, Schema, Type, Value};
use serde::{Deserialize, Serialize};

use crate::change::Typed;
use crate::limits::MERGED_FIELDS_MAX;
use crate::logical::{self, Form, finer_digits};
use crate::plain;
use crate::types::Kind;

/// The digits of a decimal whose schema names none: the most that query engines read.
pub(super) const PRECISION: i32 = 38;

/// Debezium's number for an infinite timestamp.
const INFINITE_US: u64 = 9_223_372_036_825_200_000;

#[derive(Clone, PartialEq)]
pub(super) enum Shape {
    /// Only nulls were seen. They are stored as text.
    Unknown,
    Scalar(Kind),
    /// Integers of 64 bits, of which a double would change at least one.
    LargeInteger,
    List(Box<Shape>),
    Struct(Vec<(String, Shape)>),
}

/// The logical types that become types of the file.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Types {
    All,
    /// Debezium's stay the numbers, texts and structs that they are made of, as in Confluent's sink.
    OfConnect,
}

/// A shape without its parts, as it is stored. A struct has the count of its fields.
#[derive(Serialize, Deserialize)]
enum Node {
    Unknown,
    Scalar(Kind),
    LargeInteger,
    List,
    Struct(usize),
}

impl Shape {
    /// Whether values of both shapes fit into one column.
    pub(super) fn admits(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Unknown, _) | (_, Self::Unknown) => true,
            // JSON writes the same field as 10 and as 10.5.
            (
                Self::Scalar(Kind::Int64 | Kind::Float64),
                Self::Scalar(Kind::Int64 | Kind::Float64),
            ) => true,
            (Self::Scalar(ours), Self::Scalar(theirs)) => ours == theirs,
            (
                Self::LargeInteger | Self::Scalar(Kind::Int64),
                Self::LargeInteger | Self::Scalar(Kind::Int64),
            ) => true,
            (Self::List(ours), Self::List(theirs)) => ours.admits(theirs),
            (Self::Struct(ours), Self::Struct(theirs)) => theirs.iter().all(|(name, shape)| {
                ours.iter()
                    .find(|(known, _)| known == name)
                    .map_or(ours.len() < MERGED_FIELDS_MAX, |(_, ours)| {
                        ours.admits(shape)
                    })
            }),
            _ => false,
        }
    }

    /// Adds the fields of a shape that `self` admits.
    pub(super) fn merge(&mut self, other: Self) {
        match (self, other) {
            (ours @ Self::Unknown, other) | (ours, other @ Self::LargeInteger) => *ours = other,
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

    /// Returns the path of a field that is stored with another type in `merged`, a merge of this shape.
    pub(super) fn first_widened(&self, merged: &Self) -> Option<String> {
        match (self, merged) {
            (Self::Scalar(Kind::Int64), Self::Scalar(Kind::Float64)) => Some(String::new()),
            (
                Self::Unknown,
                Self::Unknown | Self::Scalar(Kind::Text | Kind::Numeric | Kind::Json | Kind::Uuid),
            ) => None,
            (Self::Unknown, _) => Some(String::new()),
            (Self::List(ours), Self::List(theirs)) => ours.first_widened(theirs),
            (Self::Struct(ours), Self::Struct(theirs)) => {
                ours.iter()
                    .zip(theirs)
                    .find_map(|((name, ours), (_, theirs))| {
                        Some(format!(".{name}{}", ours.first_widened(theirs)?))
                    })
            }
            _ => None,
        }
    }

    /// Returns the shape as a JSON list in which each struct and list precedes its parts. It is flat, since
    /// records may be nested deeper than a JSON parser follows.
    pub(super) fn to_stored(&self) -> serde_json::Result<Vec<u8>> {
        let mut nodes = Vec::new();
        let mut rest = vec![("", self)];
        while let Some((name, shape)) = rest.pop() {
            let node = match shape {
                Self::Unknown => Node::Unknown,
                Self::Scalar(kind) => Node::Scalar(*kind),
                Self::LargeInteger => Node::LargeInteger,
                Self::List(items) => {
                    rest.push(("", items));
                    Node::List
                }
                Self::Struct(fields) => {
                    rest.extend(
                        fields
                            .iter()
                            .rev()
                            .map(|(name, shape)| (name.as_str(), shape)),
                    );
                    Node::Struct(fields.len())
                }
            };
            nodes.push((name, node));
        }
        serde_json::to_vec(&nodes)
    }

    pub(super) fn from_stored(bytes: &[u8]) -> Option<Self> {
        let mut done: Vec<(String, Self)> = Vec::new();
        for (name, node) in serde_json::from_slice::<Vec<(String, Node)>>(bytes)
            .ok()?
            .into_iter()
            .rev()
        {
            let shape = match node {
                Node::Unknown => Self::Unknown,
                Node::Scalar(kind) => Self::Scalar(kind),
                Node::LargeInteger => Self::LargeInteger,
                Node::List => Self::List(Box::new(done.pop()?.1)),
                Node::Struct(count) => {
                    Self::Struct(done.drain(done.len().checked_sub(count)?..).rev().collect())
                }
            };
            done.push((name, shape));
        }
        let (_, shape) = done.pop()?;
        done.is_empty().then_some(shape)
    }

    /// A map with a schema has data for keys, so it is stored as JSON text.
    fn of_schema(schema: Option<&Schema>, types: Types) -> Self {
        let Some(schema) = schema else {
            return Self::Unknown;
        };
        if let Ok(Some((kind, _))) = types.logical(Typed {
            schema: Some(schema),
            value: &Value::Null,
        }) {
            return Self::Scalar(kind);
        }

        match (schema.kind(), schema.fields()) {
            (Type::Array, _) => Self::List(Box::new(Self::of_schema(schema.value_schema(), types))),
            (_, []) => Self::Scalar(types.kind(schema)),
            (_, fields) => Self::Struct(
                fields
                    .iter()
                    .map(|field| {
                        (
                            field.name.clone(),
                            Self::of_schema(Some(&field.schema), types),
                        )
                    })
                    .collect(),
            ),
        }
    }
}

impl Types {
    fn kind(self, schema: &Schema) -> Kind {
        if self == Self::All {
            Kind::of_schema(schema)
        } else {
            plain::kind(schema)
        }
    }

    /// Returns the kind and the stored form of one of Debezium's further types. A time that may have
    /// nanoseconds is text.
    fn logical(self, field: Typed<'_>) -> Result<Option<(Kind, Value)>, Error> {
        let logical = if self == Self::All {
            logical::read(field)?
        } else {
            None
        };
        Ok(logical.map(|logical| {
            (
                if matches!(logical.form, Form::Nanos | Form::Iso) {
                    Kind::Text
                } else {
                    logical.kind
                },
                logical.value,
            )
        }))
    }
}

pub(super) fn of_fields(
    fields: Vec<(&str, Typed<'_>)>,
    types: Types,
) -> Result<(Shape, Value), Error> {
    let mut shapes = Vec::new();
    let mut values = Vec::new();
    for (name, field) in fields {
        let (shape, value) = of_value(field, types)
            .map_err(|error| Error::data(format!("field {name}: {error}")))?;
        shapes.push((name.to_owned(), shape));
        if !value.is_null() {
            values.push((name.into(), value));
        }
    }
    Ok((
        Shape::Struct(shapes),
        Value::Map(values.into_iter().collect()),
    ))
}

/// Returns the shape of a field, and its value in the stored form.
fn of_value(field: Typed<'_>, types: Types) -> Result<(Shape, Value), Error> {
    if let Some((kind, value)) = types.logical(field)? {
        let stored = if value.is_null() {
            Some(value)
        } else {
            stored(
                kind,
                Typed {
                    // The value is converted already, and the field's schema no longer describes it.
                    schema: None,
                    value: &value,
                },
            )
        };
        return Ok((Shape::Scalar(kind), stored.ok_or_else(|| misfit(kind))?));
    }

    // Only a null has no kind, so its shape comes from the schema alone.
    let Some(guessed) = Kind::of_value(field.value) else {
        return Ok((Shape::of_schema(field.schema, types), Value::Null));
    };
    match (field.value, field.fields()) {
        (Value::Array(items), _) => of_items(field, items, types),
        (_, Some(fields))
            if !fields.is_empty() && field.schema.map(Schema::kind) != Some(Type::Map) =>
        {
            of_fields(fields, types)
        }
        // This is a scalar, or becomes JSON text: an empty struct has no column, and a map with a schema has data
        // for keys.
        _ => {
            let kind = field.schema.map_or(guessed, |schema| types.kind(schema));
            let is_large = |number: i64| number as f64 as i128 != i128::from(number);
            Ok((
                if kind == Kind::Int64 && field.value.as_i64().is_some_and(is_large) {
                    Shape::LargeInteger
                } else {
                    Shape::Scalar(kind)
                },
                stored(kind, field).ok_or_else(|| misfit(kind))?,
            ))
        }
    }
}

/// An array of mixed types is stored as JSON text.
fn of_items(array: Typed<'_>, items: &[Value], types: Types) -> Result<(Shape, Value), Error> {
    let mut merged = Shape::of_schema(array.schema.and_then(Schema::value_schema), types);
    let mut values = Vec::new();
    for item in items {
        let (shape, value) = of_value(array.item(item), types)?;
        if !merged.admits(&shape) {
            return Ok((Shape::Scalar(Kind::Json), array.text().into()));
        }
        merged.merge(shape);
        values.push(value);
    }
    Ok((Shape::List(Box::new(merged)), values.into()))
}

fn misfit(kind: Kind) -> Error {
    Error::data(format!(
        "the value is not a {kind:?} that Avro and Parquet can hold"
    ))
}

/// Returns a scalar in its stored form; `None` if a column of this kind cannot hold it.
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
        // Query engines take the largest integer and its negative for the infinite dates and timestamps. An integer
        // date is in days already, and only `i32::MIN` has to change.
        Kind::Date if matches!(value, Value::Int32(_)) => {
            Value::Int32(value.as_i64()?.max((-i32::MAX).into()) as i32)
        }
        Kind::Date => Value::Int32(kind.micros(value)?.div_euclid(DAY_MS * 1000) as i32),
        // MySQL's times may be negative or span days, and one such value makes readers refuse the whole file.
        Kind::Time => kind
            .micros(value)
            .filter(|us| (0..=DAY_MS * 1000).contains(us))?
            .into(),
        Kind::Timestamp | Kind::Instant => {
            match kind.micros(value)? {
                // A time with digits below a microsecond is refused instead of being cut.
                _ if !finer_digits(value).is_empty() => return None,
                us if us.unsigned_abs() >= INFINITE_US => (us.signum() * i64::MAX).into(),
                us => us.into(),
            }
        }
        Kind::Decimal { precision, scale } => {
            let Value::Decimal(number) = value else {
                return None;
            };
            let number = number.with_scale(scale)?;
            let fits = number.unscaled().magnitude().to_string().len()
                <= precision.unwrap_or(PRECISION) as usize;
            fits.then(|| number.to_bytes())?.into()
        }
    })
}
