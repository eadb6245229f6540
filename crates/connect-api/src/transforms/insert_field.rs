//! `InsertField`: adds a record's topic, partition, offset or timestamp, or a fixed text, as fields.

use super::checks::null_replacement;
use super::fields::{Nulls, edit_map, into_struct, rebuild_schema};
use super::{PartTransform, Rest};
use crate::Error;
use crate::config::{Config, ConfigDef, Setting};
use crate::data::{Field, Schema, SchemaAndValue, SchemaCache, Value};

const PURPOSE: &str = "field insertion";

const SOURCES: [(&str, Source, &str); 5] = [
    ("topic.field", Source::Topic, "the topic"),
    ("partition.field", Source::Partition, "the partition"),
    ("offset.field", Source::Offset, "the offset, in sinks only"),
    ("timestamp.field", Source::Timestamp, "the timestamp"),
    ("static.field", Source::Static, "static.value"),
];

#[derive(Clone, Copy)]
enum Source {
    Topic,
    Partition,
    Offset,
    Timestamp,
    Static,
}

pub(super) struct InsertField {
    fields: Vec<(Field, Source)>,
    text: Option<String>,
    nulls: Nulls,
    schemas: SchemaCache,
}

impl PartTransform for InsertField {
    fn config() -> ConfigDef {
        let field = |(name, _, content)| {
            Setting::string(name).optional().doc(format!(
                "Name of the field that receives {content}. Append ! to the name to make the field required."
            ))
        };
        let fields = SOURCES
            .into_iter()
            .map(field)
            .fold(ConfigDef::new(), ConfigDef::define);
        fields
            .define(
                Setting::string("static.value")
                    .optional()
                    .doc("The text of static.field."),
            )
            .define(null_replacement())
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let mut fields = Vec::new();
        for (setting, source, _) in SOURCES {
            if let Some(spec) = config.get::<Option<String>>(setting)? {
                fields.push((source.field(&spec), source));
            }
        }

        let text: Option<String> = config.get("static.value")?;
        match fields.last() {
            None => Err(Error::config("No field insertion configured")),
            Some((field, Source::Static)) if text.is_none() => Err(Error::invalid_value(
                "static.value",
                "null",
                format!("No value specified for static field: {}", field.name),
            )),
            _ => Ok(Self {
                fields,
                text,
                nulls: Nulls::new(config)?,
                schemas: SchemaCache::default(),
            }),
        }
    }

    fn apply(&self, part: SchemaAndValue, rest: Rest<'_>) -> Result<SchemaAndValue, Error> {
        if part.value.is_null() {
            return Ok(part);
        }
        if part.schema.is_none() {
            return edit_map(part.value, PURPOSE, |map| {
                self.insert(&rest, |name, value| {
                    map.insert(name, value.as_ms().map_or(value, Value::Int64));
                    Ok(())
                })
            });
        }

        let old = into_struct(part.value, PURPOSE)?;
        let schema = self.schemas.get(old.schema(), || {
            let copy = rebuild_schema(old.schema(), |field| Ok(Some(field)))?;
            self.fields.iter().try_fold(copy, |schema, (field, _)| {
                schema.try_field(&field.name, field.schema.clone())
            })
        })?;

        let mut new = self
            .nulls
            .rebuild(old, &schema, |_, value| Ok(Some(value)))?;
        self.insert(&rest, |name, value| new.put(name, value))?;
        Ok(new.into())
    }
}

impl InsertField {
    fn insert(
        &self,
        rest: &Rest<'_>,
        mut put: impl FnMut(&str, Value) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let no_sink = || {
            Error::data(format!(
                "Only SinkRecord supported for [{PURPOSE}], found: org.apache.kafka.connect.source.SourceRecord"
            ))
        };

        for (field, source) in &self.fields {
            let value = match source {
                Source::Topic => Value::from(&*rest.record.topic),
                Source::Partition => rest.record.partition.into(),
                Source::Offset => rest.offset.ok_or_else(no_sink)?.into(),
                Source::Timestamp => rest.record.timestamp_ms.map(Value::Timestamp).into(),
                Source::Static => self.text.clone().into(),
            };
            if !value.is_null() {
                put(&field.name, value)?;
            }
        }
        Ok(())
    }
}

impl Source {
    fn field(self, spec: &str) -> Field {
        let schema = match self {
            Self::Topic | Self::Static => Schema::string(),
            Self::Partition => Schema::int32(),
            Self::Offset => Schema::int64(),
            Self::Timestamp => Schema::timestamp(),
        };
        Field {
            name: spec.strip_suffix(['!', '?']).unwrap_or(spec).to_owned(),
            schema: schema.set_optional(!spec.ends_with('!')),
        }
    }
}
