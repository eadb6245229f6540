//! `Flatten`: lifts nested fields to the top, with their paths as names. Arrays stay as they are.

use super::fields::{inferred_type, into_map, into_struct, key_name};
use super::{PartTransform, Rest};
use crate::Error;
use crate::config::{Config, ConfigDef, Setting};
use crate::data::java_text::class_name;
use crate::data::{Map, Schema, SchemaAndValue, SchemaCache, Struct, Type, Value};

const PURPOSE: &str = "flattening";

pub(super) struct Flatten {
    delimiter: String,
    schemas: SchemaCache,
}

impl PartTransform for Flatten {
    fn config() -> ConfigDef {
        ConfigDef::new().define(
            Setting::string("delimiter")
                .default(".")
                .doc("The delimiter between the field names in a path."),
        )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            delimiter: config.get("delimiter")?,
            schemas: SchemaCache::default(),
        })
    }

    fn apply(&self, part: SchemaAndValue, _: Rest<'_>) -> Result<SchemaAndValue, Error> {
        if part.value.is_null() {
            return Ok(part);
        }
        let Some(old) = &part.schema else {
            let mut pairs = Vec::new();
            self.lift_entries(into_map(part.value, PURPOSE)?, "", &mut pairs)?;
            return Ok(SchemaAndValue::schemaless(Map::merged(pairs)));
        };

        let nested = into_struct(part.value, PURPOSE)?;
        let mut flat = Struct::new(&self.schemas.get(old, || {
            self.lift_fields(old, "", old.described_as(Type::Struct))
        })?);
        self.lift_values(&nested, "", &mut flat)?;
        Ok(flat.into())
    }
}

impl Flatten {
    fn path(&self, prefix: &str, name: &str) -> String {
        if prefix.is_empty() {
            name.to_owned()
        } else {
            [prefix, &self.delimiter, name].concat()
        }
    }

    fn lift_entries(
        &self,
        map: Map,
        prefix: &str,
        pairs: &mut Vec<(Value, Value)>,
    ) -> Result<(), Error> {
        for (key, value) in map {
            let path = self.path(prefix, key_name(&key)?);
            match value {
                Value::Map(inner) => self.lift_entries(inner, &path, pairs)?,
                _ if value.is_null() || inferred_type(&value, "Flatten")? != Type::Struct => {
                    pairs.push((path.into(), value))
                }
                _ => {
                    return Err(unsupported(
                        &format!("class {}", class_name(&value)),
                        "without",
                        &path,
                    ));
                }
            }
        }
        Ok(())
    }

    /// A field inherits from its parent that it is optional, and its default.
    fn lift_fields(&self, parent: &Schema, prefix: &str, flat: Schema) -> Result<Schema, Error> {
        parent.fields().iter().try_fold(flat, |flat, field| {
            let path = self.path(prefix, &field.name);
            let mut schema = field
                .schema
                .clone()
                .set_optional(parent.is_optional() || field.schema.is_optional());
            let default = field
                .schema
                .default_value()
                .or_else(|| parent.default_value()?.field(&field.name));
            if let Some(default) = default.filter(|default| !default.is_null()) {
                schema = schema.with_default(default.clone());
            }

            match schema.kind() {
                Type::Struct => self.lift_fields(&schema, &path, flat),
                Type::Map => Err(unsupported("MAP", "with", &path)),
                _ => flat.try_field(&path, schema),
            }
        })
    }

    fn lift_values(&self, nested: &Struct, prefix: &str, flat: &mut Struct) -> Result<(), Error> {
        for (index, field) in nested.schema().fields().iter().enumerate() {
            let path = self.path(prefix, &field.name);
            match nested.value_at(index) {
                Value::Struct(inner) => self.lift_values(inner, &path, flat)?,
                Value::Null if field.schema.kind() == Type::Struct => {}
                value => flat.put(&path, value.clone())?,
            }
        }
        Ok(())
    }
}

fn unsupported(kind: &str, with: &str, path: &str) -> Error {
    Error::data(format!(
        "Flatten transformation does not support {kind} for record {with} schemas (for field {path})."
    ))
}
