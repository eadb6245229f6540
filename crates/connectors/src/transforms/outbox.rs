//! The outbox `EventRouter`: turns each new row of an outbox table into the message that it describes.

use std::sync::Once;

use klamm_connect_api::config::{Config, ConfigDef, Setting};
use klamm_connect_api::data::{Schema, SchemaAndValue, Struct, TIMESTAMP, Value, json};
use klamm_connect_api::{Error, Header, Record, Transform, TransformPlugin};

use super::expand_json::Expansion;
use super::table_router::Replacement;
use super::{envelope, routing_text, text_of, warn_of_missing_schema, word, word_of};
use crate::adjustment::Adjustment;
use crate::types::Kind;

const PLACEMENT: &str = "table.fields.additional.placement";
/// The name of the setting, and then its older name.
const ON_UPDATE: [&str; 2] = ["table.op.invalid.behavior", "debezium.op.invalid.behavior"];

pub(super) struct EventRouter {
    id_column: String,
    key_column: String,
    payload_column: String,
    time_column: Option<String>,
    version_column: Option<String>,
    route_column: String,
    topic: Replacement,
    additions: Vec<Addition>,
    skips_missing: bool,
    sends_tombstones: bool,
    on_update: OnUpdate,
    expansion: Option<Expansion>,
    warned: Once,
}

/// A further column, and where the message has it.
struct Addition {
    column: String,
    place: Placement,
    alias: String,
}

#[derive(PartialEq)]
enum Placement {
    Header,
    Envelope,
    Partition,
}

enum OnUpdate {
    Warn,
    LogError,
    Fail,
}

impl TransformPlugin for EventRouter {
    fn config() -> ConfigDef {
        let text = |name, default| Setting::string(name).default(default);
        let optional = |name| Setting::string(name).optional();
        let flag = |name| Setting::boolean(name).default("false");
        let levels = &["warn", "error", "fatal"];
        let without_effect = [
            "table.field.event.type",
            "tracing.span.context.field",
            "tracing.operation.name",
            "tracing.with.context.field.only",
        ];
        [
            text("table.field.event.id", "id").doc("The outbox column that provides the id header."),
            optional("table.field.event.key")
                .doc("The outbox column that provides the record key; the default is aggregateid."),
            text("table.field.event.payload", "payload").doc("The outbox column that provides the record value."),
            optional("table.field.event.timestamp")
                .doc("The outbox column that provides the record timestamp; the default is the event's ts_ms."),
            optional("table.field.event.schema.version")
                .doc("The outbox column that provides the version of the value's schema."),
            Setting::list(PLACEMENT)
                .default("")
                .doc("Additional outbox columns and where to put them, as COLUMN:header|envelope|partition; append \
                    :NAME to rename one."),
            word("table.field.additional.missing", &["error", "ignore"])
                .doc("What to do if a column in table.fields.additional.placement is missing."),
            word(ON_UPDATE[0], levels)
                .doc("Whether an update of an outbox row is logged and skipped, or fails the task; the default is \
                    warn."),
            flag("table.expand.json.payload").doc("Whether a JSON text payload is expanded into a struct."),
            word(
                "table.json.payload.null.behavior",
                &["ignore", "optional_bytes"],
            )
            .doc("How nulls in the payload are represented."),
            word(
                "table.json.payload.empty.array.behavior",
                &["ignore", "optional_string"],
            )
            .doc("How empty arrays in the payload are represented."),
            Adjustment::setting("field.name.adjustment.mode"),
            text("route.by.field", "aggregatetype").doc("The outbox column that determines the topic."),
            text("route.topic.regex", "(?<routedByValue>.*)")
                .doc("A regular expression that is applied to the value of the route.by.field column."),
            text("route.topic.replacement", "outbox.event.${routedByValue}")
                .doc("The topic name; it may refer to capture groups of route.topic.regex."),
            flag("route.tombstone.on.empty.payload").doc("Whether an empty payload becomes a tombstone."),
            optional("table.field.event.payload.id").doc("Older name of table.field.event.key."),
            word(ON_UPDATE[1], levels).doc("Older name of table.op.invalid.behavior."),
            Setting::boolean("table.fields.additional.error.on.missing")
                .default("true")
                .doc("Older form of table.field.additional.missing."),
        ]
        .into_iter()
        .chain(without_effect.map(|name| optional(name).doc("Has no effect.")))
        .fold(ConfigDef::new(), ConfigDef::define)
    }

    fn new(config: &Config) -> Result<Self, Error> {
        let is =
            |name, value: &str| word_of(config, name).map(|word| word.as_deref() == Some(value));
        let key = text_of(config, "table.field.event.key")?
            .or(text_of(config, "table.field.event.payload.id")?);
        let expansion = Expansion {
            keeps_nulls: is("table.json.payload.null.behavior", "optional_bytes")?,
            keeps_empty_arrays: is("table.json.payload.empty.array.behavior", "optional_string")?,
            names: Adjustment::new(config, "field.name.adjustment.mode")?,
        };

        Ok(Self {
            id_column: config.get("table.field.event.id")?,
            key_column: key.unwrap_or_else(|| "aggregateid".to_owned()),
            payload_column: config.get("table.field.event.payload")?,
            time_column: text_of(config, "table.field.event.timestamp")?,
            version_column: text_of(config, "table.field.event.schema.version")?,
            route_column: config.get("route.by.field")?,
            topic: Replacement::new(config, "route.topic.regex", "route.topic.replacement")?,
            additions: config
                .get::<Vec<String>>(PLACEMENT)?
                .iter()
                .map(|placement| Addition::parse(placement))
                .collect::<Result<_, _>>()?,
            skips_missing: match word_of(config, "table.field.additional.missing")? {
                Some(word) => word == "ignore",
                None => !config.get::<bool>("table.fields.additional.error.on.missing")?,
            },
            sends_tombstones: config.get("route.tombstone.on.empty.payload")?,
            on_update: match word_of(config, ON_UPDATE[0])?
                .or(word_of(config, ON_UPDATE[1])?)
                .as_deref()
            {
                Some("fatal") => OnUpdate::Fail,
                Some("error") => OnUpdate::LogError,
                _ => OnUpdate::Warn,
            },
            expansion: config
                .get::<bool>("table.expand.json.payload")?
                .then_some(expansion),
            warned: Once::new(),
        })
    }
}

impl Addition {
    fn parse(item: &str) -> Result<Self, Error> {
        let wrong = || {
            Error::invalid_value(
                PLACEMENT,
                item,
                "write COLUMN:header|envelope|partition[:NAME]",
            )
        };
        let (column, place, alias) = match item.split(':').map(str::trim).collect::<Vec<_>>()[..] {
            [column, place] => (column, place, column),
            [column, place, alias] => (column, place, alias),
            _ => return Err(wrong()),
        };
        let place = match place.to_lowercase().as_str() {
            "header" => Placement::Header,
            "envelope" => Placement::Envelope,
            "partition" => Placement::Partition,
            _ => return Err(wrong()),
        };
        Ok(Self {
            column: column.to_owned(),
            place,
            alias: alias.to_owned(),
        })
    }
}

impl Transform for EventRouter {
    fn apply(&self, mut record: Record, _: Option<i64>) -> Result<Option<Record>, Error> {
        // Only new rows are messages, so tombstones, deletes (`d`) and truncates (`t`) are dropped.
        if record.value.value.is_null() {
            return Ok(None);
        }
        // The headers are taken out first, since `event` borrows the record.
        let mut headers = std::mem::take(&mut record.headers);
        // Other records than change events, such as heartbeats, pass. The warning is only for an event without its
        // schema.
        let Some(event) = envelope(&record) else {
            warn_of_missing_schema(&record, &self.warned);
            return Ok(Some(Record { headers, ..record }));
        };

        match event.get("op").and_then(Value::as_str) {
            Some("d" | "t") => return Ok(None),
            Some("u") => return self.skip_update(&record.topic).map(|()| None),
            _ => {}
        }

        let row = event.get("after").and_then(Value::as_struct);
        let row = row
            .ok_or_else(|| Error::data("the `after` field of the outbox event is not a struct"))?;
        let route = routing_text(row, &self.route_column)?;
        let route = route.ok_or_else(|| {
            Error::data(format!(
                "{} is null, so the event has no topic",
                self.route_column
            ))
        })?;

        headers.push(Header {
            key: "id".to_owned(),
            value: column(row, &self.id_column)?,
        });
        let mut partition = None;
        let mut fields = Vec::new();
        for Addition {
            column: name,
            place,
            alias,
        } in &self.additions
        {
            match place {
                _ if self.skips_missing && row.get(name).is_none() => {}
                Placement::Header => headers.push(Header {
                    key: alias.clone(),
                    value: column(row, name)?,
                }),
                Placement::Envelope => fields.push((alias.as_str(), column(row, name)?)),
                Placement::Partition => partition = int32(row, name)?,
            }
        }

        Ok(Some(Record {
            // A route that does not match `route.topic.regex` is itself the topic.
            topic: self.topic.apply(route)?.as_deref().unwrap_or(route).into(),
            partition,
            key: column(row, &self.key_column)?,
            value: self.value(row, route, fields)?,
            timestamp_ms: self.time_ms(row)?.or_else(|| event.get("ts_ms")?.as_i64()),
            headers,
        }))
    }
}

impl EventRouter {
    fn skip_update(&self, topic: &str) -> Result<(), Error> {
        let problem = format!(
            "a row of the outbox {topic} was updated, but only inserted rows become messages"
        );
        match self.on_update {
            OnUpdate::Warn => tracing::warn!("{problem}; the update is skipped"),
            OnUpdate::LogError => tracing::error!("{problem}; the update is skipped"),
            OnUpdate::Fail => {
                return Err(Error::data(format!(
                    "{problem}; {}=warn skips it",
                    ON_UPDATE[0]
                )));
            }
        }
        Ok(())
    }

    /// Returns the payload, inside a struct if further `fields` are placed beside it.
    fn value(
        &self,
        row: &Struct,
        route: &str,
        fields: Vec<(&str, SchemaAndValue)>,
    ) -> Result<SchemaAndValue, Error> {
        let mut payload = column(row, &self.payload_column)?;
        let is_empty = payload.value.is_null()
            || payload
                .value
                .as_str()
                .is_some_and(|text| text.trim().is_empty());
        if is_empty && self.sends_tombstones {
            return Ok(SchemaAndValue::null());
        }

        // With `table.expand.json.payload`, JSON text becomes a value with a schema.
        if let Some((expansion, text)) = self.expansion.as_ref().zip(payload.value.as_str()) {
            match expansion.expand(&self.payload_column, text) {
                Ok(expanded) => payload = expanded,
                Err(reason) => {
                    let id = row
                        .get(&self.id_column)
                        .map(json::to_unquoted)
                        .unwrap_or_default();
                    tracing::warn!(
                        "the payload of the outbox event {id} is kept as text instead of being expanded, because \
                         {reason}"
                    );
                }
            }
        }

        // The settings decide this instead of `fields`, so the payload is wrapped even if all further columns are
        // missing.
        if self
            .additions
            .iter()
            .all(|addition| addition.place != Placement::Envelope)
        {
            return Ok(payload);
        }
        let mut schema = Schema::structure().named(schema_name(row.schema(), route));
        let mut values = Vec::new();
        if let Some(version) = self
            .version_column
            .as_ref()
            .map(|name| int32(row, name))
            .transpose()?
            .flatten()
        {
            schema = schema.version(version);
        }
        for (name, field) in [("payload", payload)].into_iter().chain(fields) {
            schema = schema.try_field(name, field.schema.expect("columns have schemas"))?;
            values.push(field.value);
        }
        Ok(Struct::from_values(&schema, values).into())
    }

    fn time_ms(&self, row: &Struct) -> Result<Option<i64>, Error> {
        let Some(name) = &self.time_column else {
            return Ok(None);
        };
        let SchemaAndValue { schema, value } = column(row, name)?;
        let ms = match schema.as_ref().and_then(Schema::name) {
            _ if value.is_null() => return Ok(None),
            Some("io.debezium.time.Timestamp") => value.as_i64(),
            Some("io.debezium.time.MicroTimestamp") => value.as_i64().map(|us| us / 1000),
            Some("io.debezium.time.NanoTimestamp") => value.as_i64().map(|ns| ns / 1_000_000),
            Some("io.debezium.time.ZonedTimestamp" | TIMESTAMP) => {
                Kind::Instant.micros(&value).map(|us| us / 1000)
            }
            _ => None,
        };
        ms.map(Some).ok_or_else(|| {
            Error::data(format!(
                "the column {name} of the outbox is not a timestamp"
            ))
        })
    }
}

fn column(row: &Struct, name: &str) -> Result<SchemaAndValue, Error> {
    let found = row.schema().field_schema(name).zip(row.get(name));
    let (schema, value) =
        found.ok_or_else(|| Error::data(format!("the outbox has no column {name}")))?;
    Ok(SchemaAndValue::new(schema.clone(), value.clone()))
}

fn int32(row: &Struct, name: &str) -> Result<Option<i32>, Error> {
    let value = column(row, name)?.value;
    let number = value.as_i64().and_then(|number| i32::try_from(number).ok());
    if number.is_some() || value.is_null() {
        Ok(number)
    } else {
        Err(Error::data(format!(
            "the column {name} of the outbox does not hold a 32-bit integer"
        )))
    }
}

/// Puts the route before the last part of the row's schema name.
fn schema_name(row: &Schema, route: &str) -> String {
    match row.name().map(|name| (name, name.rsplit_once('.'))) {
        Some((_, Some((start, last)))) => format!("{start}.{route}.{last}"),
        Some((name, None)) => format!("{route}.{name}"),
        None => route.to_owned(),
    }
}
