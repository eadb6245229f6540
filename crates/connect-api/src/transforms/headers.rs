//! Transforms of headers: `DropHeaders`, `InsertHeader` and `HeaderFrom`.

use super::checks::{null_replacement, required_names};
use super::fields::{Nulls, edit_map, into_struct, rebuild_schema};
use super::{PartTransform, Rest};
use crate::config::{Config, ConfigDef, Importance, Setting};
use crate::data::{Field, SchemaAndValue, SchemaCache, Struct, literal};
use crate::{Error, Header, Record, Transform, TransformPlugin};

pub(super) struct DropHeaders(Vec<String>);

impl TransformPlugin for DropHeaders {
    fn config() -> ConfigDef {
        ConfigDef::new().define(required_names("headers").doc("Headers to drop."))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        config.get("headers").map(Self)
    }
}

impl Transform for DropHeaders {
    fn apply(&self, mut record: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        record
            .headers
            .retain(|header| !self.0.contains(&header.key));
        Ok(Some(record))
    }
}

pub(super) struct InsertHeader(Header);

impl TransformPlugin for InsertHeader {
    fn config() -> ConfigDef {
        let required = |name| {
            Setting::string(name)
                .importance(Importance::High)
                .check_any(|value| {
                    value
                        .map(drop)
                        .ok_or_else(|| "entry must be non null".to_owned())
                })
        };
        ConfigDef::new()
            .define(required("header").doc("Header to add."))
            .define(
                required("value.literal")
                    .doc("The header's value; its type is inferred from the text."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self(Header {
            key: config.get("header")?,
            value: literal::parse(&config.get::<String>("value.literal")?),
        }))
    }
}

impl Transform for InsertHeader {
    fn apply(&self, mut record: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        record.headers.push(self.0.clone());
        Ok(Some(record))
    }
}

pub(super) struct HeaderFrom {
    fields: Vec<String>,
    headers: Vec<String>,
    is_move: bool,
    /// Reads a struct's fields as `replace.null.with.default` says.
    nulls: Nulls,
    schemas: SchemaCache,
}

impl PartTransform for HeaderFrom {
    fn config() -> ConfigDef {
        let list = |name| {
            Setting::list(name)
                .importance(Importance::High)
                .check_any(|value| match value {
                    None | Some("") => Err("Empty list".to_owned()),
                    Some(_) => Ok(()),
                })
        };
        let operation = Setting::string("operation")
            .one_of(&["move", "copy"])
            .importance(Importance::High);

        ConfigDef::new()
            .define(list("fields").doc("Fields that become headers."))
            .define(list("headers").doc("One header name for each field."))
            .define(operation.doc("With move, the fields are removed. With copy, they are kept."))
            .define(null_replacement())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let fields: Vec<_> = config.get("fields")?;
        let headers: Vec<_> = config.get("headers")?;
        if fields.len() != headers.len() {
            return Err(Error::config(
                "'fields' config must have the same number of elements as 'headers' config.",
            ));
        }

        let is_move = config.get::<String>("operation")? == "move";
        Ok(Self {
            fields,
            headers,
            is_move,
            nulls: Nulls::new(config)?,
            schemas: SchemaCache::default(),
        })
    }

    /// `part` is the key or the value, and `rest` has the record that it was taken out of.
    fn apply(&self, part: SchemaAndValue, rest: Rest<'_>) -> Result<SchemaAndValue, Error> {
        // The error for a part that is no map or no struct quotes this.
        let purpose = if self.is_move {
            "header move"
        } else {
            "header copy"
        };
        let pairs = self.fields.iter().zip(self.headers.iter().cloned());

        if part.schema.is_none() {
            return edit_map(part.value, purpose, |map| {
                rest.record.headers.extend(pairs.map(|(field, key)| Header {
                    key,
                    value: SchemaAndValue::schemaless(map.get(field).cloned()),
                }));
                if self.is_move {
                    for field in &self.fields {
                        map.remove(field);
                    }
                }
                Ok(())
            });
        }

        let old = into_struct(part.value, purpose)?;
        for (field, key) in pairs {
            let schema = old
                .schema()
                .field_schema(field)
                .ok_or_else(|| unknown_field(field))?;
            rest.record.headers.push(Header {
                key,
                value: SchemaAndValue::new(schema.clone(), self.nulls.get(&old, field).clone()),
            });
        }

        Ok(if self.is_move {
            self.without_fields(old)?
        } else {
            old
        }
        .into())
    }
}

impl HeaderFrom {
    fn without_fields(&self, old: Struct) -> Result<Struct, Error> {
        let stays = |field: &Field| !self.fields.contains(&field.name);
        let schema = self.schemas.get(old.schema(), || {
            rebuild_schema(old.schema(), |field| Ok(Some(field).filter(stays)))
        })?;
        self.nulls.rebuild(old, &schema, |field, value| {
            Ok(stays(field).then_some(value))
        })
    }
}

/// Kafka's error does not name the field, so the cause does.
fn unknown_field(field: &str) -> Error {
    let message = "Cannot invoke \"org.apache.kafka.connect.data.Field.schema()\" because the return value of \
                   \"org.apache.kafka.connect.data.Schema.field(String)\" is null";
    Error::of_class("java.lang.NullPointerException", message)
        .caused_by(Error::data(format!("Field does not exist: {field}")))
}
