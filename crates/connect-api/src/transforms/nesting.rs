//! Transforms that wrap a value or take fields out of it: `HoistField`, `ExtractField` and `ValueToKey`.

use super::checks::{null_replacement, required_names};
use super::field_path::FieldPath;
use super::fields::{Nulls, no_map, no_struct};
use super::{PartTransform, Rest};
use crate::config::{Config, ConfigDef, Setting};
use crate::data::java_text::illegal_argument;
use crate::data::{Map, Schema, SchemaAndValue, SchemaCache, Struct, Value};
use crate::{Error, Record, Transform, TransformPlugin};

pub(super) struct HoistField {
    field: String,
    schemas: SchemaCache,
}

impl PartTransform for HoistField {
    fn config() -> ConfigDef {
        ConfigDef::new().define(Setting::string("field").doc(
            "Name of the field in the new struct or map that wraps the key or \
                value.",
        ))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            field: config.get("field")?,
            schemas: SchemaCache::default(),
        })
    }

    fn apply(&self, part: SchemaAndValue, _: Rest<'_>) -> Result<SchemaAndValue, Error> {
        let Some(inner) = &part.schema else {
            return Ok(SchemaAndValue::schemaless(Map::from([(
                self.field.as_str(),
                part.value,
            )])));
        };
        let schema = self.schemas.get(inner, || {
            Schema::structure().try_field(&self.field, inner.clone())
        })?;
        Ok(Struct::new(&schema).with(&self.field, part.value)?.into())
    }
}

pub(super) struct ExtractField {
    path: FieldPath,
    nulls: Nulls,
}

impl PartTransform for ExtractField {
    fn config() -> ConfigDef {
        let field = Setting::string("field")
            .doc("The field to extract, which replaces the whole key or value.");
        ConfigDef::new()
            .define(field)
            .define(null_replacement())
            .define(FieldPath::syntax())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            path: FieldPath::new(config.get("field")?, config)?,
            nulls: Nulls::new(config)?,
        })
    }

    fn apply(&self, part: SchemaAndValue, _: Rest<'_>) -> Result<SchemaAndValue, Error> {
        if !part.value.is_null() {
            require_fields(&part, "field extraction")?;
        }
        let unknown = || illegal_argument(format!("Unknown field: {}", self.path.text));
        let schema = part
            .schema
            .map(|outer| self.path.schema(&outer)?.ok_or_else(unknown))
            .transpose()?;
        Ok(SchemaAndValue {
            schema,
            value: self.path.value(&part.value, self.nulls)?,
        })
    }
}

pub(super) struct ValueToKey {
    paths: Vec<FieldPath>,
    nulls: Nulls,
    schemas: SchemaCache,
}

impl TransformPlugin for ValueToKey {
    fn config() -> ConfigDef {
        let fields = required_names("fields").doc("Fields of the value that make up the key.");
        ConfigDef::new()
            .define(fields)
            .define(null_replacement())
            .define(FieldPath::syntax())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let mut paths: Vec<FieldPath> = Vec::new();
        for field in config.get::<Vec<String>>("fields")? {
            if paths.iter().all(|path| path.text != field) {
                paths.push(FieldPath::new(field, config)?);
            }
        }
        Ok(Self {
            paths,
            nulls: Nulls::new(config)?,
            schemas: SchemaCache::default(),
        })
    }
}

impl Transform for ValueToKey {
    fn apply(&self, record: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        require_fields(&record.value, "copying fields from value to key")?;

        let read = |path: &FieldPath| path.value(&record.value.value, self.nulls);
        let key = if let Some(outer) = &record.value.schema {
            let empty = Struct::new(&self.schemas.get(outer, || self.key_schema(outer))?);
            self.paths
                .iter()
                .try_fold(empty, |key, path| key.with(&path.text, read(path)?))?
                .into()
        } else {
            let pairs = self
                .paths
                .iter()
                .map(|path| Ok((path.text.as_str().into(), read(path)?)));
            SchemaAndValue::schemaless(
                pairs
                    .collect::<Result<Map, Error>>()?
                    .in_hash_order(self.paths.len()),
            )
        };
        Ok(Some(Record { key, ..record }))
    }
}

impl ValueToKey {
    fn key_schema(&self, outer: &Schema) -> Result<Schema, Error> {
        self.paths
            .iter()
            .try_fold(Schema::structure(), |key, path| {
                let missing = || Error::data(format!("Field does not exist: {}", path.text));
                key.try_field(&path.text, path.schema(outer)?.ok_or_else(missing)?)
            })
    }
}

fn require_fields(part: &SchemaAndValue, purpose: &str) -> Result<(), Error> {
    match (&part.schema, &part.value) {
        (None, Value::Map(_)) | (Some(_), Value::Struct(_)) => Ok(()),
        (None, other) => Err(no_map(other, purpose)),
        (Some(_), other) => Err(no_struct(other, purpose)),
    }
}
