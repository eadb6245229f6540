//! Connect's data model: what connectors, converters and transforms hand to each other.
//!
//! A [`Value`] carries its data, a [`Schema`] says what the data means. Records without schemas have only
//! values. Logical types ([`Schema::timestamp`] and others) are schemas with well-known names over a
//! primitive type, and their values are of the variant with that name.

pub mod json;

mod calendar;
mod date_format;
mod decimal;
mod digits;
pub(crate) mod java_text;
pub(crate) mod label;
pub(crate) mod literal;
pub(crate) mod map;
pub(crate) mod numbers;
mod schema;
pub(crate) mod schema_cache;
mod structs;
mod validate;
mod value;

pub use calendar::{Civil, DAY_MS, civil_from_ms, ms_from_civil};
pub use date_format::DateFormat;
pub use decimal::Decimal;
pub use digits::Digits;
pub use map::Map;
pub use schema::{DATE, DECIMAL, Field, Schema, TIME, TIMESTAMP, Type};
pub(crate) use schema_cache::SchemaCache;
pub use structs::Struct;
pub use validate::validate;
pub use value::Value;

/// Levels of arrays and maps that parsed text may have. The parsers are recursive.
pub(crate) const DEPTH_MAX: usize = 128;

/// A value with the schema that describes it; `schema` is `None` for data without one.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct SchemaAndValue {
    /// The description of the value.
    pub schema: Option<Schema>,
    /// The data.
    pub value: Value,
}

impl SchemaAndValue {
    /// Returns a value with its schema.
    pub fn new(schema: Schema, value: impl Into<Value>) -> Self {
        Self {
            schema: Some(schema),
            value: value.into(),
        }
    }

    /// Returns a value without a schema.
    pub fn schemaless(value: impl Into<Value>) -> Self {
        Self {
            schema: None,
            value: value.into(),
        }
    }

    /// Returns neither schema nor value: the key of a record without one, or the value of a
    /// tombstone.
    pub fn null() -> Self {
        Self::default()
    }
}

impl From<Struct> for SchemaAndValue {
    fn from(value: Struct) -> Self {
        Self {
            schema: Some(value.schema().clone()),
            value: Value::Struct(value),
        }
    }
}

impl From<String> for SchemaAndValue {
    fn from(value: String) -> Self {
        Self::new(Schema::string(), value)
    }
}

impl From<&str> for SchemaAndValue {
    fn from(value: &str) -> Self {
        Self::new(Schema::string(), value)
    }
}
