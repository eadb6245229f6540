//! `MaskField`: replaces fields by the zero of their type, or by a given value.

use super::checks::{null_replacement, required_names};
use super::fields::{Nulls, edit_map, into_struct, update};
use super::{PartTransform, Rest};
use crate::Error;
use crate::config::{Config, ConfigDef, Importance, Setting};
use crate::data::java_text::{class_name, number_format};
use crate::data::{Decimal, Field, Map, SchemaAndValue, Value, numbers};

const PURPOSE: &str = "mask fields";

pub(super) struct MaskField {
    fields: Vec<String>,
    replacement: Option<String>,
    nulls: Nulls,
}

impl PartTransform for MaskField {
    fn config() -> ConfigDef {
        let replacement = Setting::string("replacement")
            .optional()
            .non_empty()
            .importance(Importance::Low);
        ConfigDef::new()
            .define(required_names("fields").doc("Fields whose values are hidden."))
            .define(replacement.doc(
                "Replacement for masked numbers and strings, instead of 0 and the empty string.",
            ))
            .define(null_replacement())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            fields: config.get("fields")?,
            replacement: config.get("replacement")?,
            nulls: Nulls::new(config)?,
        })
    }

    fn apply(&self, part: SchemaAndValue, _: Rest<'_>) -> Result<SchemaAndValue, Error> {
        let mask = |value: Value| match &self.replacement {
            _ if value.is_null() => Ok(value),
            Some(text) => replaced(&value, text),
            None => zero(&value),
        };
        let Some(schema) = &part.schema else {
            return edit_map(part.value, PURPOSE, |map| {
                for name in &self.fields {
                    update(map, name, mask)?;
                }
                Ok(())
            });
        };

        let change = |field: &Field, value| {
            Ok(Some(if self.fields.contains(&field.name) {
                mask(value)?
            } else {
                value
            }))
        };
        Ok(self
            .nulls
            .rebuild(into_struct(part.value, PURPOSE)?, schema, change)?
            .into())
    }
}

fn zero(value: &Value) -> Result<Value, Error> {
    Ok(match value {
        Value::Boolean(_) => false.into(),
        Value::String(_) => "".into(),
        Value::Array(_) => Value::Array(Vec::new()),
        Value::Map(_) => Map::new().into(),
        Value::Date(_) => Value::Date(0),
        Value::Time(_) => Value::Time(0),
        Value::Timestamp(_) => Value::Timestamp(0),
        Value::Bytes(_) | Value::Struct(_) => {
            return Err(Error::data(format!(
                "Cannot mask value of type: class {}",
                class_name(value)
            )));
        }
        _ => replaced(value, "0")?,
    })
}

fn replaced(value: &Value, text: &str) -> Result<Value, Error> {
    let number = |noun| {
        let failed = |_| {
            Error::data(format!(
                "Unable to convert {text} (class java.lang.String) to {noun}"
            ))
            .caused_by(number_format(text))
        };
        text.parse::<Decimal>().map(Value::Decimal).map_err(failed)
    };

    match (value, value.kind()) {
        (Value::String(_), _) => Ok(text.into()),
        (Value::Decimal(_), _) => number("number"),
        (_, Some(kind)) if value.as_f64().is_some() => {
            Ok(numbers::convert(&number("a number")?, kind).into())
        }
        _ => Err(Error::data(format!(
            "Cannot mask value of type class {} with custom replacement.",
            class_name(value)
        ))),
    }
}
