//! Whether a value fits a schema, in the words of Kafka's errors.

use super::java_text::class_name;
use super::{DATE, DECIMAL, Schema, TIME, TIMESTAMP, Type, Value};
use crate::Error;

/// Fails if the value cannot be used with the schema. `field` is the name that the error mentions.
pub fn validate(field: Option<&str>, schema: &Schema, value: &Value) -> Result<(), Error> {
    validate_at(schema, value, &|| match field {
        Some(field) => format!("field: \"{field}\""),
        None => "value".to_owned(),
    })
}

/// `place` describes where the value is. It is a function, so that its text is built only for an error.
fn validate_at(schema: &Schema, value: &Value, place: &dyn Fn() -> String) -> Result<(), Error> {
    if value.is_null() {
        if schema.is_optional() {
            return Ok(());
        }
        let message = format!(
            "Invalid value: null used for required {}, schema type: {}",
            place(),
            schema.kind()
        );
        return Err(Error::data(message));
    }

    if !has_type(schema, value) {
        let name = schema
            .name()
            .map(|name| format!(" \"{name}\""))
            .unwrap_or_default();
        return Err(Error::data(format!(
            "Invalid Java object for schema{name} with type {}: class {} for {}",
            schema.kind(),
            class_name(value),
            place()
        )));
    }

    match value {
        // A struct carries its own schema. That must be the expected one, and its fields are checked against it.
        Value::Struct(value) if !schema.describes(value) => {
            Err(Error::data("Struct schemas do not match."))
        }
        Value::Struct(value) => value.validate(),
        Value::Array(items) => {
            let place = || format!("element of array {}", place());
            let schema = present(schema.value_schema(), &place)?;
            for item in items {
                validate_at(schema, item, &place)?;
            }
            Ok(())
        }
        Value::Map(map) => {
            let key_place = || format!("key of map {}", place());
            let value_place = || format!("value of map {}", place());
            let keys = present(schema.key_schema(), &key_place)?;
            let values = present(schema.value_schema(), &value_place)?;
            for (key, value) in map.iter() {
                validate_at(keys, key, &key_place)?;
                validate_at(values, value, &value_place)?;
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn present<'s>(
    schema: Option<&'s Schema>,
    place: &dyn Fn() -> String,
) -> Result<&'s Schema, Error> {
    schema.ok_or_else(|| Error::data(format!("No schema defined for {}", place())))
}

fn has_type(schema: &Schema, value: &Value) -> bool {
    match schema.name() {
        Some(DATE | TIME | TIMESTAMP) => {
            return matches!(value, Value::Date(_) | Value::Time(_) | Value::Timestamp(_));
        }
        Some(DECIMAL) => return matches!(value, Value::Decimal(_)),
        _ => {}
    }
    value.kind() == Some(schema.kind())
}

impl Value {
    /// Returns the physical type whose schema this value fits. `None` for null and for values of
    /// logical types.
    pub fn kind(&self) -> Option<Type> {
        Some(match self {
            Self::Boolean(_) => Type::Boolean,
            Self::Int8(_) => Type::Int8,
            Self::Int16(_) => Type::Int16,
            Self::Int32(_) => Type::Int32,
            Self::Int64(_) => Type::Int64,
            Self::Float32(_) => Type::Float32,
            Self::Float64(_) => Type::Float64,
            Self::String(_) => Type::String,
            Self::Bytes(_) => Type::Bytes,
            Self::Array(_) => Type::Array,
            Self::Map(_) => Type::Map,
            Self::Struct(_) => Type::Struct,
            Self::Null | Self::Decimal(_) | Self::Date(_) | Self::Time(_) | Self::Timestamp(_) => {
                return None;
            }
        })
    }
}
