//! Finds out from a topic's first records, and from the registry, how its keys and values are written.

use std::time::Duration;

use clap::ValueEnum;
use klamm_client::{Consumer, Event, StartAt, TopicPartition};
use klamm_registry::SchemaType;
use serde_json::Value;

use crate::commands::registry::RegistryAddress;
use crate::connection::Connection;
use crate::terminal::failure::{Context, Failure};

const SAMPLE_RECORDS: usize = 100;
/// Tombstones add no value to the sample, so the number of records read has a limit of its own.
const READ_RECORDS_MAX: usize = 100 * SAMPLE_RECORDS;
const SAMPLE_WAIT: Duration = Duration::from_secs(10);
/// The fields of Debezium's envelope.
const ENVELOPE: [&str; 4] = ["before", "after", "source", "op"];

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum Format {
    Json,
    /// JSON with Connect's schema and payload
    Connect,
    Avro,
    Protobuf,
    JsonSchema,
    Text,
    Bytes,
}

/// Returns the keys and the values of the first records, without nulls.
pub(super) async fn sample(
    connection: &Connection,
    topic: &str,
    partitions: usize,
) -> Result<[Vec<Vec<u8>>; 2], Failure> {
    let failed = || format!("cannot read {topic}");
    let options = [
        ("isolation.level", "read_committed".to_owned()),
        ("enable.partition.eof", "true".to_owned()),
    ];
    let mut consumer = Consumer::new(connection.consumer_config(&options)?).context(failed)?;

    let all = (0..partitions as i32).map(|partition| {
        (
            TopicPartition {
                topic: topic.into(),
                partition,
            },
            StartAt::Earliest,
        )
    });
    consumer.assign(all).context(failed)?;

    let mut keys = Vec::new();
    let mut values = Vec::new();
    let mut ended = 0;
    let mut count = 0;
    while ended < partitions && values.len() < SAMPLE_RECORDS && count < READ_RECORDS_MAX {
        match tokio::time::timeout(SAMPLE_WAIT, consumer.next())
            .await
            .context(failed)?
            .context(failed)?
        {
            Event::Records(records) => {
                for record in (&records).into_iter().take(SAMPLE_RECORDS) {
                    let record = record.context(failed)?;
                    if let Some(key) = record.key
                        && keys.len() < SAMPLE_RECORDS
                    {
                        keys.push(Vec::from(key));
                    }
                    values.extend(record.value.map(Vec::from));
                    count += 1;
                }
            }
            Event::EndOfPartition { .. } => ended += 1,
            _ => {}
        }
    }
    Ok([keys, values])
}

/// Returns the format, and whether the records are change events. `None` if neither samples nor the
/// registry show it.
pub(super) async fn format(
    samples: &[Vec<u8>],
    registry: &RegistryAddress,
    subject: &str,
) -> Result<Option<(Format, bool)>, Failure> {
    // A few bad records must not decide for the topic.
    let is_majority = |count: usize| count * 2 > samples.len();
    let objects: Vec<Value> = samples
        .iter()
        .filter_map(|sample| serde_json::from_slice(sample).ok().filter(Value::is_object))
        .collect();
    if is_majority(objects.len()) {
        let has_schema = objects.iter().all(|object| {
            ["schema", "payload"]
                .iter()
                .all(|name| object.get(name).is_some())
        });
        let is_change = |object: &Value| {
            is_event(if has_schema {
                &object["payload"]
            } else {
                object
            })
        };
        return Ok(Some((
            if has_schema {
                Format::Connect
            } else {
                Format::Json
            },
            objects.iter().all(is_change),
        )));
    }

    let is_text = |bytes: &&Vec<u8>| {
        std::str::from_utf8(bytes)
            .is_ok_and(|text| text.chars().all(|c| !c.is_control() || c.is_whitespace()))
    };
    if is_majority(samples.iter().filter(is_text).count()) {
        return Ok(Some((Format::Text, false)));
    }

    let id = samples
        .iter()
        .find_map(|sample| klamm_registry::SchemaId::take(&mut &sample[..]));
    // Records without an id need no registry, so a cluster need not have one.
    let no_schema = (!samples.is_empty()).then_some((Format::Bytes, false));
    let registry = match (id, registry.client_if_known()?) {
        (_, Some(known)) => known,
        // This fails with advice, unless the default registry proves to be this cluster's.
        (Some(_), None) => registry.client()?,
        (None, None) => return Ok(no_schema),
    };
    // The topic's subject also serves an empty topic. The id finds a schema that is under another subject.
    let schema = match (registry.latest(subject).await, id) {
        (Ok(latest), _) => latest.schema,
        (_, None) => return Ok(no_schema),
        (_, Some(id)) => registry.schema(id).await.context(|| {
            format!(
                "the records of {subject} appear to contain a schema id; specify --registry, or --format \
                 or --key-format"
            )
        })?,
    };

    // Looking for the envelope's field names among the words of the text works for all three schema languages.
    let is_change = ENVELOPE.iter().all(|name| {
        schema
            .text
            .split(|c: char| !c.is_alphanumeric())
            .any(|word| word == *name)
    });
    Ok(Some(match schema.schema_type {
        SchemaType::Protobuf => (Format::Protobuf, is_change),
        SchemaType::Json => (Format::JsonSchema, is_change),
        _ => (Format::Avro, is_change),
    }))
}

/// Whether a value is a change event in Debezium's envelope. JSON may leave out the members that
/// are null.
fn is_event(value: &Value) -> bool {
    let has_row = ["before", "after"]
        .iter()
        .any(|name| value[name].is_object());
    let is_operation = matches!(value["op"].as_str(), Some("c" | "u" | "r" | "d"));

    let is_known = |name: &String| {
        ENVELOPE.contains(&&**name) || name.starts_with("ts_") || name == "transaction"
    };
    let has_no_others = value
        .as_object()
        .is_some_and(|members| members.keys().all(is_known));
    ENVELOPE.iter().all(|name| value.get(name).is_some())
        || (has_row && is_operation && has_no_others)
}

impl Format {
    pub(super) fn uses_registry(self) -> bool {
        matches!(self, Self::Avro | Self::Protobuf | Self::JsonSchema)
    }

    /// Returns the settings, without `key.` or `value.`, with which a sink gets the records unchanged.
    pub(super) fn settings(self) -> &'static [(&'static str, &'static str)] {
        const KEEPS_NULLS: (&str, &str) = ("converter.ignore.default.for.nullables", "true");
        // Times keep their microseconds, which Connect's own types lack.
        const FINE_TIMES: (&str, &str) = ("converter.klamm.fine.times", "true");
        match self {
            // The sink parses plain JSON itself.
            Self::Json => &[("converter", "ByteArrayConverter"), ("format", "json")],
            Self::Text | Self::Bytes => &[("converter", "ByteArrayConverter")],
            Self::Connect => &[
                ("converter", "org.apache.kafka.connect.json.JsonConverter"),
                ("converter.schemas.enable", "true"),
                ("converter.replace.null.with.default", "false"),
            ],
            Self::Avro => &[
                ("converter", "io.confluent.connect.avro.AvroConverter"),
                KEEPS_NULLS,
                FINE_TIMES,
                // The sink finds a renamed field's column by its aliases.
                ("converter.klamm.aliases", "true"),
            ],
            Self::Protobuf => &[
                (
                    "converter",
                    "io.confluent.connect.protobuf.ProtobufConverter",
                ),
                ("converter.optional.for.nullables", "true"),
                KEEPS_NULLS,
                FINE_TIMES,
            ],
            Self::JsonSchema => &[
                ("converter", "io.confluent.connect.json.JsonSchemaConverter"),
                KEEPS_NULLS,
            ],
        }
    }
}
