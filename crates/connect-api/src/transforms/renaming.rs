//! Transforms of names: `ReplaceField` filters and renames fields, `SetSchemaMetadata` renames the schema.
//!
//! Both build each new schema once, and keep it in a `SchemaCache` under the old one. `Nulls::rebuild` moves a
//! struct's fields to the new schema. It applies `replace.null.with.default`, and drops the fields for which its
//! closure returns `None`.

use std::collections::BTreeMap;

use super::checks::{colon_parts, items, names, null_replacement};
use super::fields::{Nulls, fields_of, into_map, into_struct, key_name, rebuild_schema};
use super::{PartTransform, Rest};
use crate::Error;
use crate::config::{Config, ConfigDef, Importance, Setting};
use crate::data::{Field, Map, SchemaAndValue, SchemaCache, Value};

pub(super) struct ReplaceField {
    excluded: Vec<String>,
    included: Vec<String>,
    renames: BTreeMap<String, String>,
    nulls: Nulls,
    schemas: SchemaCache,
}

impl PartTransform for ReplaceField {
    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                names("exclude")
                    .default("")
                    .doc("Fields to drop, even if they are included."),
            )
            .define(
                names("include")
                    .default("")
                    .doc("Fields to keep; all if the list is empty."),
            )
            .define(
                Setting::list("renames")
                    .default("")
                    .check(|list| renames(list).map(drop))
                    .doc("Fields to rename, as old:new pairs."),
            )
            .define(null_replacement())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            excluded: config.get("exclude")?,
            included: config.get("include")?,
            renames: renames(&config.get::<String>("renames")?).map_err(Error::config)?,
            nulls: Nulls::new(config)?,
            schemas: SchemaCache::default(),
        })
    }

    fn apply(&self, part: SchemaAndValue, _: Rest<'_>) -> Result<SchemaAndValue, Error> {
        const PURPOSE: &str = "field replacement";
        if part.value.is_null() {
            return Ok(part);
        }

        if part.schema.is_none() {
            let old = into_map(part.value, PURPOSE)?;
            let capacity = old.len();
            let mut pairs = Vec::new();
            for (key, value) in old {
                if let Some(name) = self.new_name(key_name(&key)?) {
                    pairs.push((name.into(), value));
                }
            }
            // Of two fields with one new name, the last value wins. The order is that of a Java `HashMap` with this
            // capacity, so that converters write the same bytes as in Kafka.
            return Ok(SchemaAndValue::schemaless(
                Map::merged(pairs).in_hash_order(capacity),
            ));
        }

        let old = into_struct(part.value, PURPOSE)?;
        let rename = |Field { name, schema }| {
            Ok(self.new_name(&name).map(|name| Field {
                name: name.to_owned(),
                schema,
            }))
        };
        let schema = self
            .schemas
            .get(old.schema(), || rebuild_schema(old.schema(), rename))?;

        Ok(self
            .nulls
            .rebuild(old, &schema, |field, value| {
                Ok(self.new_name(&field.name).map(|_| value))
            })?
            .into())
    }
}

impl ReplaceField {
    /// `None` if the field is dropped.
    fn new_name<'n>(&'n self, name: &'n str) -> Option<&'n str> {
        let is_in = |list: &[String]| list.iter().any(|listed| listed == name);
        let stays = !is_in(&self.excluded) && (self.included.is_empty() || is_in(&self.included));
        stays.then(|| self.renames.get(name).map_or(name, String::as_str))
    }
}

fn renames(list: &str) -> Result<BTreeMap<String, String>, String> {
    let pair = |item| match colon_parts(item)[..] {
        [old, new] => Ok((old.to_owned(), new.to_owned())),
        _ => Err(format!("Invalid rename mapping: {item}")),
    };
    items(list).map(pair).collect()
}

pub(super) struct SetSchemaMetadata {
    name: Option<String>,
    version: Option<i32>,
    nulls: Nulls,
    schemas: SchemaCache,
}

impl PartTransform for SetSchemaMetadata {
    fn config() -> ConfigDef {
        ConfigDef::new()
            .define(
                Setting::string("schema.name")
                    .optional()
                    .importance(Importance::High)
                    .doc("The new name."),
            )
            .define(
                Setting::int("schema.version")
                    .optional()
                    .importance(Importance::High)
                    .doc("The new version."),
            )
            .define(null_replacement())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        match (config.get("schema.name")?, config.get("schema.version")?) {
            (None, None) => Err(Error::config("Neither schema name nor version configured")),
            (name, version) => Ok(Self {
                name,
                version,
                nulls: Nulls::new(config)?,
                schemas: SchemaCache::default(),
            }),
        }
    }

    fn apply(&self, part: SchemaAndValue, _: Rest<'_>) -> Result<SchemaAndValue, Error> {
        let old = match &part.schema {
            Some(old) => old,
            None if part.value.is_null() => return Ok(part),
            None => {
                return Err(Error::data(
                    "Schema required for [updating schema metadata]",
                ));
            }
        };

        let schema = self.schemas.get(old, || {
            // This only refuses a schema that is no struct's.
            fields_of(old)?;
            let mut new = old.clone();
            if let Some(name) = &self.name {
                new = new.named(name);
            }
            Ok(if let Some(version) = self.version {
                new.version(version)
            } else {
                new
            })
        })?;

        // A struct carries its own schema, so it has to be built again.
        match part.value {
            Value::Struct(old) => Ok(self
                .nulls
                .rebuild(old, &schema, |_, value| Ok(Some(value)))?
                .into()),
            other => Ok(SchemaAndValue::new(schema, other)),
        }
    }
}
