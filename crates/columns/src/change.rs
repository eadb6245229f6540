//! A record as a change of one row, for sinks that keep the current state. Debezium's envelope is unwrapped.

use klamm_connect_api::data::{Schema, SchemaAndValue, Value, json};
use klamm_connect_api::{Error, Record};

pub use crate::logical::UNAVAILABLE;
pub use crate::types::Typed;
use crate::{logical, types};

pub enum Change<'r> {
    Put(Typed<'r>),
    /// A tombstone or a delete event.
    Delete,
    Truncate,
}

impl<'r> Change<'r> {
    pub fn of(record: &'r Record) -> Self {
        let whole = Typed::from(&record.value);
        let field = |name| whole.value.field(name);
        // Only a value with all three of these fields counts as Debezium's envelope.
        let after = field("before").and(field("source")).and(field("after"));

        match (after, field("op").and_then(Value::as_str)) {
            (Some(_), Some("d")) => Self::Delete,
            (Some(_), Some("t")) => Self::Truncate,
            (Some(value), Some("c" | "u" | "r")) => Self::Put(Typed {
                schema: whole.schema.and_then(|schema| schema.field_schema("after")),
                value,
            }),
            _ if whole.value.is_null() => Self::Delete,
            _ => Self::Put(whole),
        }
    }
}

impl<'r> From<&'r SchemaAndValue> for Typed<'r> {
    fn from(data: &'r SchemaAndValue) -> Self {
        Self {
            schema: data.schema.as_ref(),
            value: &data.value,
        }
    }
}

impl<'r> Typed<'r> {
    /// Returns the fields of a struct or of a map with text keys; `None` for other values.
    pub fn fields(self) -> Option<Vec<(&'r str, Self)>> {
        match self.value {
            Value::Struct(value) => {
                let fields = value.schema().fields().iter().zip(value.values());
                Some(
                    fields
                        .map(|(field, value)| {
                            (
                                field.name.as_str(),
                                Self {
                                    schema: Some(&field.schema),
                                    value,
                                },
                            )
                        })
                        .collect(),
                )
            }
            Value::Map(map) => map
                .iter()
                .map(|(key, value)| Some((key.as_str()?, self.item(value))))
                .collect(),
            _ => None,
        }
    }

    /// Returns the fields, or else the value as the only field, under `name`.
    pub fn fields_or(self, name: &'r str) -> Vec<(&'r str, Self)> {
        self.fields().unwrap_or_else(|| vec![(name, self)])
    }

    /// Follows a path such as `after.country`.
    pub fn at(self, path: &str) -> Option<Self> {
        path.split('.').try_fold(self, |outer, step| {
            outer
                .fields()?
                .into_iter()
                .find_map(|(name, inner)| (name == step).then_some(inner))
        })
    }

    /// Returns an item of this array, or a value of this map, with its schema.
    pub fn item(self, value: &'r Value) -> Self {
        Self {
            schema: self.schema.and_then(Schema::value_schema),
            value,
        }
    }

    /// Returns the value in a form that needs no schema: dates and times that are numbers become ISO 8601
    /// text, Debezium's types their text, and its placeholder [`UNAVAILABLE`] whatever the field's type is.
    pub fn readable(self) -> Value {
        self.unfolded(&|field| match logical::read(field) {
            _ if field.value.as_str().is_none() && field.is_unchanged() => Some(UNAVAILABLE.into()),
            Ok(Some(logical)) => Some(logical.readable()),
            // A malformed value stays as it is, which loses nothing.
            _ => None,
        })
    }

    /// Returns the value without its schema at any level. `replace` may give a part another form.
    fn unfolded(self, replace: &dyn Fn(Self) -> Option<Value>) -> Value {
        let Some(schema) = self.schema else {
            return self.value.clone();
        };
        replace(self).unwrap_or_else(|| match (self.value, self.fields()) {
            (_, Some(fields)) => Value::Map(
                fields
                    .into_iter()
                    .map(|(name, field)| (name.into(), field.unfolded(replace)))
                    .collect(),
            ),
            (Value::Array(items), _) => Value::Array(
                items
                    .iter()
                    .map(|item| self.item(item).unfolded(replace))
                    .collect(),
            ),
            (value, _) => {
                types::time_text(schema, value).map_or_else(|| value.clone(), Value::String)
            }
        })
    }

    /// Whether the value is [`UNAVAILABLE`] in the form of its type. A sink keeps the value that it has.
    pub fn is_unchanged(self) -> bool {
        logical::is_placeholder(self.value)
    }

    /// Returns a string as it is, and other values as JSON.
    pub fn text(self) -> String {
        json::to_unquoted(&self.readable())
    }
}

/// Returns the key as an id: its only field, or all fields as JSON. `None` if the record has no key.
pub fn key_text(record: &Record) -> Option<String> {
    let key = Some(Typed::from(&record.key)).filter(|key| !key.value.is_null())?;
    let id = match key.fields().as_deref() {
        Some([(_, only)]) => *only,
        _ => key,
    };
    // Stored ids contain the types of `logical.rs` unconverted. An id in another form would leave
    // the old entries behind.
    Some(json::to_unquoted(&id.unfolded(&|_| None)))
}

pub fn unsupported_truncate() -> Error {
    Error::data("this sink cannot apply a TRUNCATE; set skipped.operations=t in the source")
}
