//! Values as Confluent's sinks write them into JSON: times are numbers, and a null is its field's default.

use klamm_connect_api::data::{DATE, DAY_MS, DECIMAL, Map, Schema, TIME, TIMESTAMP, Value};

use crate::change::Typed;
use crate::types::Kind;

/// The options in which those sinks differ.
#[derive(Clone, Copy)]
pub(crate) struct Plain {
    /// Otherwise a decimal is its unscaled bytes.
    pub(crate) has_numeric_decimals: bool,
    /// An entry of a map whose keys are no text is `{key, value}`, and otherwise `[key, value]`.
    pub(crate) has_named_entries: bool,
}

impl Plain {
    pub(crate) fn value(self, field: Typed<'_>) -> Value {
        match (field.value, field.fields()) {
            (Value::Null, _) => match field.schema.and_then(|schema| schema.default_value()) {
                Some(value) if !value.is_null() => self.value(Typed { value, ..field }),
                _ => Value::Null,
            },
            (_, Some(fields)) => Value::Map(
                fields
                    .into_iter()
                    .map(|(name, field)| (name.into(), self.value(field)))
                    .collect(),
            ),
            (Value::Array(items), _) => Value::Array(
                items
                    .iter()
                    .map(|item| self.value(field.item(item)))
                    .collect(),
            ),
            (Value::Map(map), _) => Value::Array(
                map.iter()
                    .map(|(key, value)| self.entry(key, field.item(value)))
                    .collect(),
            ),
            (Value::Decimal(number), _) if !self.has_numeric_decimals => number.to_bytes().into(),
            (Value::Date(ms), _) => ms.div_euclid(DAY_MS).into(),
            (Value::Time(ms) | Value::Timestamp(ms), _) => (*ms).into(),
            (value, _) => value.clone(),
        }
    }

    fn entry(self, key: &Value, value: Typed<'_>) -> Value {
        let key = self.value(Typed {
            schema: None,
            value: key,
        });
        let value = self.value(value);
        if self.has_named_entries {
            Map::from([("key", key), ("value", value)]).into()
        } else {
            vec![key, value].into()
        }
    }
}

/// Returns the kind of a field for a sink that knows only Connect's own logical types.
pub(crate) fn kind(schema: &Schema) -> Kind {
    match schema.name() {
        None | Some(DATE | TIME | TIMESTAMP | DECIMAL) => Kind::of_schema(schema),
        Some(_) => Kind::of_schema(&Schema::new(schema.kind())),
    }
}
