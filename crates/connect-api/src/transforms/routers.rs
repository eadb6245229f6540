//! Transforms that decide where a record goes: `RegexRouter`, `TimestampRouter`, and `Filter`, which drops
//! it.

use crate::config::{Config, ConfigDef, Importance, Pattern, Setting, patterns};
use crate::data::java_text::schema_text;
use crate::data::{DateFormat, Value};
use crate::{Error, Header, Record, Transform, TransformPlugin};

pub(super) struct Filter;

impl TransformPlugin for Filter {
    fn config() -> ConfigDef {
        ConfigDef::new()
    }

    fn new(_: &Config) -> Result<Self, Error> {
        Ok(Self)
    }
}

impl Transform for Filter {
    fn apply(&self, _: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        Ok(None)
    }
}

pub(super) struct RegexRouter {
    pattern: Pattern,
    replacement: String,
}

impl TransformPlugin for RegexRouter {
    fn config() -> ConfigDef {
        let replacement = Setting::string("replacement")
            .doc("The new topic name; $1 stands for the first capture group.");
        ConfigDef::new()
            .define(patterns::setting("regex").importance(Importance::High))
            .define(replacement.importance(Importance::High))
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let pattern: String = config.get("regex")?;
        Ok(Self {
            pattern: Pattern::new(&pattern)?,
            replacement: config.get("replacement")?,
        })
    }
}

impl Transform for RegexRouter {
    fn apply(&self, mut record: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        if self.pattern.matches(&record.topic)? {
            // Kafka replaces the first match, which may be shorter than the whole name.
            record.topic = self
                .pattern
                .replace_first(&record.topic, &self.replacement)?
                .into();
        }
        Ok(Some(record))
    }
}

pub(super) struct TimestampRouter {
    template: String,
    /// As in Kafka, a wrong pattern fails the first record, not the configuration.
    format: Result<DateFormat, Error>,
}

impl TransformPlugin for TimestampRouter {
    fn config() -> ConfigDef {
        let setting = |name, default| {
            Setting::string(name)
                .default(default)
                .importance(Importance::High)
        };
        ConfigDef::new()
            .define(
                setting("topic.format", "${topic}-${timestamp}")
                    .doc("Template of the new topic name."),
            )
            .define(
                setting("timestamp.format", "yyyyMMdd")
                    .doc("SimpleDateFormat pattern for ${timestamp}, in UTC."),
            )
    }

    fn new(config: &Config) -> Result<Self, Error> {
        Ok(Self {
            template: config.get("topic.format")?,
            format: DateFormat::new(&config.get::<String>("timestamp.format")?),
        })
    }
}

impl Transform for TimestampRouter {
    fn apply(&self, record: Record, offset: Option<i64>) -> Result<Option<Record>, Error> {
        let ms = record
            .timestamp_ms
            .ok_or_else(|| no_timestamp(&record, offset))?;
        let time = self.format.as_ref().map_err(Error::clone)?.format(ms);
        let topic = self
            .template
            .replace("${topic}", &record.topic)
            .replace("${timestamp}", &time);
        Ok(Some(Record {
            topic: topic.into(),
            ..record
        }))
    }
}

/// Returns Kafka's error, which quotes the record as Java's `toString` does. Only a sink's record has an `offset`.
fn no_timestamp(
    Record {
        topic,
        partition,
        key,
        value,
        headers,
        ..
    }: &Record,
    offset: Option<i64>,
) -> Error {
    // As a `Value`, a missing partition prints as `null`.
    let partition = Value::from(*partition);
    let origin = match offset {
        Some(offset) => format!(
            "SinkRecord{{kafkaOffset={offset}, timestampType=CreateTime, originalTopic={topic}, \
             originalKafkaPartition={partition}, originalKafkaOffset={offset}}}"
        ),
        None => "SourceRecord".to_owned(),
    };

    let header = |Header { key, value }: &Header| {
        format!(
            "ConnectHeader(key={key}, value={}, schema={})",
            value.value,
            schema_text(value.schema.as_ref())
        )
    };
    let headers: Vec<_> = headers.iter().map(header).collect();

    Error::data(format!(
        "Timestamp missing on record: {origin} ConnectRecord{{topic='{topic}', kafkaPartition={partition}, key={}, \
         keySchema={}, value={}, valueSchema={}, timestamp=null, headers=ConnectHeaders(headers={})}}",
        key.value,
        schema_text(key.schema.as_ref()),
        value.value,
        schema_text(value.schema.as_ref()),
        if headers.is_empty() {
            String::new()
        } else {
            format!("[{}]", headers.join(", "))
        },
    ))
}
