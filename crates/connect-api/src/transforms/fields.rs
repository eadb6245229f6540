//! Access to the fields of structs and maps, with Kafka's errors for values of another shape.

use crate::Error;
use crate::config::Config;
use crate::data::java_text::{class_cast, class_name};
use crate::data::{Field, Map, Schema, SchemaAndValue, Struct, Type, Value, validate};

/// How null fields are read: the setting `replace.null.with.default`.
#[derive(Clone, Copy)]
pub(super) struct Nulls {
    takes_default: bool,
}

impl Nulls {
    pub(super) const REPLACED: Self = Self {
        takes_default: true,
    };

    pub(super) fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            takes_default: config.get("replace.null.with.default")?,
        })
    }

    pub(super) fn get<'v>(self, value: &'v Struct, field: &str) -> &'v Value {
        if self.takes_default {
            value.get(field)
        } else {
            value.get_without_default(field)
        }
        .unwrap_or(&Value::Null)
    }

    /// Moves the fields into a struct of `schema` in their order, except those for which `change` returns
    /// `None`. Further fields of `schema` are null.
    pub(super) fn rebuild(
        self,
        old: Struct,
        schema: &Schema,
        change: impl Fn(&Field, Value) -> Result<Option<Value>, Error>,
    ) -> Result<Struct, Error> {
        let mut values = Vec::with_capacity(schema.fields().len());
        for (field, value) in old.schema().clone().fields().iter().zip(old.into_values()) {
            let default = if self.takes_default && value.is_null() {
                field.schema.default_value()
            } else {
                None
            };
            let Some(value) = change(field, default.cloned().unwrap_or(value))? else {
                continue;
            };

            let target = schema
                .fields()
                .get(values.len())
                .ok_or_else(|| Error::data("Struct schemas do not match."))?;
            validate(Some(&target.name), &target.schema, &value)?;
            values.push(value);
        }

        values.resize(schema.fields().len(), Value::Null);
        Ok(Struct::from_values(schema, values))
    }
}

/// Returns a required struct schema with the description of `old` and the fields that `change` makes of its
/// fields.
pub(super) fn rebuild_schema(
    old: &Schema,
    change: impl Fn(Field) -> Result<Option<Field>, Error>,
) -> Result<Schema, Error> {
    let mut schema = old.described_as(Type::Struct);
    for field in fields_of(old)? {
        if let Some(field) = change(field.clone())? {
            schema = schema.try_field(&field.name, field.schema)?;
        }
    }
    Ok(schema)
}

pub(super) fn fields_of(schema: &Schema) -> Result<&[Field], Error> {
    match schema.kind() {
        Type::Struct => Ok(schema.fields()),
        _ => Err(Error::data("Cannot list fields on non-struct type")),
    }
}

pub(super) fn into_map(value: Value, purpose: &str) -> Result<Map, Error> {
    if let Value::Map(map) = value {
        Ok(map)
    } else {
        Err(no_map(&value, purpose))
    }
}

pub(super) fn into_struct(value: Value, purpose: &str) -> Result<Struct, Error> {
    if let Value::Struct(value) = value {
        Ok(value)
    } else {
        Err(no_struct(&value, purpose))
    }
}

pub(super) fn no_map(value: &Value, purpose: &str) -> Error {
    Error::data(format!(
        "Only Map objects supported in absence of schema for [{purpose}], found: {}",
        class_name(value)
    ))
}

pub(super) fn no_struct(value: &Value, purpose: &str) -> Error {
    Error::data(format!(
        "Only Struct objects supported for [{purpose}], found: {}",
        class_name(value)
    ))
}

pub(super) fn key_name(key: &Value) -> Result<&str, Error> {
    key.as_str()
        .ok_or_else(|| class_cast(key, "java.lang.String"))
}

/// Edits a map. The result has the order of the copy that Kafka makes.
pub(super) fn edit_map(
    value: Value,
    purpose: &str,
    edit: impl FnOnce(&mut Map) -> Result<(), Error>,
) -> Result<SchemaAndValue, Error> {
    let mut map = into_map(value, purpose)?;
    let capacity = if map.is_empty() {
        16
    } else {
        map.len() * 4 / 3 + 1
    };
    edit(&mut map)?;
    Ok(SchemaAndValue::schemaless(map.in_hash_order(capacity)))
}

/// Replaces an entry. A missing one counts as null and is added.
pub(super) fn update(
    map: &mut Map,
    name: &str,
    change: impl FnOnce(Value) -> Result<Value, Error>,
) -> Result<(), Error> {
    let old = map.insert(name, Value::Null).unwrap_or_default();
    map.insert(name, change(old)?);
    Ok(())
}

/// Returns the type of a value that has no schema.
pub(super) fn inferred_type(value: &Value, transform: &str) -> Result<Type, Error> {
    let class = class_name(value);
    value.kind().ok_or_else(|| {
        Error::data(format!("{transform} transformation was passed a value of type class {class} which is not supported by Connect's data API"))
    })
}
