//! Debezium's transforms under their class names, with the results of Debezium 3 and its older names of
//! settings. `docs/reference/transforms.md` lists the differences.

mod expand_json;
mod metadata;
mod new_record_state;
mod outbox;
mod table_router;
mod timezone;

use std::sync::Once;

use klamm_connect_api::config::{Config, Setting};
use klamm_connect_api::data::{Schema, Struct, Value};
use klamm_connect_api::{Error, Plugin, Record, TransformPlugin};

pub(crate) fn plugins() -> [Plugin; 5] {
    [
        plugin::<new_record_state::NewRecordState>("ExtractNewRecordState")
            .alias("io.debezium.transforms.UnwrapFromEnvelope"),
        plugin::<table_router::TableRouter<true>>("ByLogicalTableRouter"),
        plugin::<table_router::TableRouter<false>>("ToLogicalTopicRouter"),
        plugin::<outbox::EventRouter>("outbox.EventRouter"),
        plugin::<timezone::TimezoneConverter>("TimezoneConverter"),
    ]
}

fn plugin<T: TransformPlugin>(name: &str) -> Plugin {
    Plugin::transform::<T>(&format!("io.debezium.transforms.{name}")).strict(&[])
}

/// Returns the value if it is a change event. Heartbeats and schema changes are none.
fn envelope(record: &Record) -> Option<&Struct> {
    record
        .value
        .schema
        .as_ref()?
        .name()
        .filter(|name| name.ends_with(".Envelope"))?;
    record.value.value.as_struct()
}

/// Logs once that change events pass unchanged because their converter kept no schema.
fn warn_of_missing_schema(record: &Record, once: &Once) {
    if record.value.schema.is_none()
        && ["op", "source"]
            .iter()
            .all(|name| record.value.value.field(name).is_some())
    {
        once.call_once(|| {
            tracing::warn!(
                "the change events in {} have no schemas, so Debezium's transforms leave them as they are; apply the \
                 transform in the source, or use a converter that keeps schemas",
                record.topic
            );
        });
    }
}

/// Returns the schema as an optional one without a default.
fn nullable(schema: &Schema) -> Schema {
    if schema.kind().is_primitive() {
        schema.described_as(schema.kind())
    } else {
        schema.clone()
    }
    .optional()
}

/// Returns the text of a field that names a topic; `None` if it is null.
fn routing_text<'r>(row: &'r Struct, field: &str) -> Result<Option<&'r str>, Error> {
    match row.get(field) {
        None => Err(Error::data(format!(
            "route.by.field names {field}, which the row does not have"
        ))),
        Some(Value::Null) => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(Error::data(format!(
            "route.by.field names {field}, which is not a string"
        ))),
    }
}

/// Returns an optional setting that has one of these words, in any case.
fn word(name: &str, words: &'static [&'static str]) -> Setting {
    Setting::string(name)
        .optional()
        .recommended(words.iter().copied())
        .check(|text| {
            if words.iter().any(|word| word.eq_ignore_ascii_case(text)) {
                Ok(())
            } else {
                Err(format!(
                    "String must be one of (case insensitive): {}",
                    words.join(", ")
                ))
            }
        })
}

/// Reads a [`word`].
fn word_of(config: &Config, name: &str) -> Result<Option<String>, Error> {
    Ok(text_of(config, name)?.map(|text| text.to_lowercase()))
}

/// Reads a setting for which an empty text means none.
fn text_of(config: &Config, name: &str) -> Result<Option<String>, Error> {
    Ok(config
        .get::<Option<String>>(name)?
        .filter(|text| !text.is_empty()))
}
