//! Produces one record from a form. Bytes without a schema would stop the consumers of a topic that has one,
//! so the form writes them there only after the user has confirmed it.

use klamm_client::{Delivered, Header, Producer, ProducerConfig, ProducerRecord, Topic};
use klamm_reader::Placement;
use klamm_serdes::{Error, Serializer};
use maud::{Html, html};
use serde_json::value::RawValue;

use super::done;
use super::schemas::{self, Template};
use crate::address::{Fields, path};
use crate::limits::{CALL_TIMEOUT, DECOMPRESSED_BYTES_MAX};
use crate::problem::{Problem, Result};
use crate::records::read_at;
use crate::view::form;
use crate::visit::Visit;

const FORMATS: [(&str, &str); 4] = [
    ("", "Text"),
    ("hex", "Hex bytes"),
    ("null", "Null"),
    ("schema", "JSON to latest schema"),
];

/// The box that confirms a key or value without its schema.
const WITHOUT_SCHEMA: &str = "without-schema";

/// Whether the registry has the subject of a topic's keys or values.
#[derive(Clone, Copy, PartialEq)]
enum Subject {
    Missing,
    Registered,
    /// The registry did not say.
    Unknown,
}

/// Renders the form, with the topic's schemas beside it. After a refusal the fields have the visitor's input, which
/// neither the preselected format nor the example may replace.
pub(super) async fn form(visit: &Visit, topic: &str) -> Html {
    let fields = &visit.fields;
    let (key, value) = tokio::join!(subject(visit, topic, "key"), subject(visit, topic, "value"));
    let format = |name, label, subject| {
        let is_preselected = subject == Subject::Registered && !fields.contains(name);
        form::select_with(
            if is_preselected {
                "schema"
            } else {
                fields.get(name)
            },
            name,
            label,
            formats(visit),
        )
    };

    let (key_template, value_template) = tokio::join!(
        template(visit, topic, "key", key),
        template(visit, topic, "value", value)
    );
    let example = |template: &Option<Template>| template.as_ref()?.example.clone();
    let key_hint =
        example(&key_template).map_or("None".to_owned(), |key| format!("None, or {key}"));
    let value_example = if fields.contains("value") {
        None
    } else {
        example(&value_template)
    };
    // A text area takes its content from fields, so the example gets its own. `:#` indents the JSON.
    let with_example = value_example.map(|value| Fields::of(&[("value", &format!("{value:#}"))]));

    let no_hint = "";
    let value_rows = 8;
    let header_rows = 2;
    let form = html! {
        form.card.padded.stack.narrow method="post" {
            h2 { "Produce a record" }
            (form::input(fields, "key", "Key", &key_hint))
            @match &with_example {
                Some(example) => (form::area(example, "value", "Value (example from the schema)", no_hint, value_rows)),
                None => (form::area(fields, "value", "Value", no_hint, value_rows)),
            }
            (form::area(fields, "headers", "Headers, one per line", "name=value", header_rows))
            div.row {
                (format("key-format", "Key format", key))
                (format("value-format", "Value format", value))
                (form::input(fields, "partition", "Partition", "By key"))
            }
            @if [key, value] != [Subject::Missing; 2] {
                (without_schema_box(fields))
            }
            div.actions { button.primary { "Produce" } a.button href=(path(&["topics", topic])) { "Cancel" } }
        }
    };
    let templates = Vec::from_iter([value_template, key_template].into_iter().flatten());
    html! {
        div.beside-form {
            (form)
            @if !templates.is_empty() { section { @for template in templates { (template.schema) } } }
        }
    }
}

/// Returns the rendered schema of a key or value, with an example of it.
async fn template(visit: &Visit, topic: &str, part: &str, subject: Subject) -> Option<Template> {
    if subject != Subject::Registered {
        return None;
    }
    schemas::template(visit, &format!("{topic}-{part}")).await
}

pub(super) fn formats(visit: &Visit) -> impl Iterator<Item = (&'static str, &'static str)> + use<> {
    let has_registry = visit.registry().is_some();
    FORMATS
        .into_iter()
        .filter(move |(format, _)| *format != "schema" || has_registry)
}

pub(super) fn without_schema_box(fields: &Fields) -> Html {
    form::checkbox(
        fields,
        WITHOUT_SCHEMA,
        "Write text or bytes without the topic's schema",
    )
}

/// `part` is `key` or `value`.
pub(super) async fn has_schema(visit: &Visit, topic: &str, part: &str) -> bool {
    subject(visit, topic, part).await == Subject::Registered
}

pub(super) async fn send(visit: &Visit, topic: &str) -> Result<String> {
    // A producer would create a missing topic.
    let described = visit.cluster.topic(topic).await?;

    let key = if visit.fields.has("key") {
        encode(visit, topic, "key").await?
    } else {
        None
    };
    let value = encode(visit, topic, "value").await?;
    let headers: Vec<_> = (visit.fields.pairs("headers")?.into_iter())
        .map(|(name, value)| Header {
            key: name.as_bytes(),
            value: Some(value.as_bytes()),
        })
        .collect();
    let partition = match visit.fields.number("partition")? {
        Some(index) => Some(index),
        None => partition_of(visit, &described, key.as_deref()).await,
    };

    let record = ProducerRecord {
        topic,
        partition,
        timestamp_ms: None,
        key: key.as_deref(),
        value: value.as_deref(),
        headers: &headers,
    };
    let producer = producer(visit)?;
    let delivered = producer.send(record).await?.await?;
    Ok(address_of_written(visit, topic, delivered).await)
}

/// Returns the partition in which the topic's producers put a key. `None` leaves it to Java's partitioner, if the
/// topic does not show theirs.
pub(super) async fn partition_of(visit: &Visit, topic: &Topic, key: Option<&[u8]>) -> Option<i32> {
    let key = key?;
    let placement = Placement::sample(&visit.cluster.admin, topic).await.ok()?;
    Some(
        placement
            .partitioner()?
            .partition(key, topic.partitions.len() as i32),
    )
}

/// Returns the address of the page that shows a new record.
pub(super) async fn address_of_written(visit: &Visit, topic: &str, delivered: Delivered) -> String {
    let partition = delivered.partition.to_string();
    let offset = delivered.offset.unwrap_or(-1).to_string();
    // A user who may write but not read must not take the next page's refusal for a failed write.
    match read_at(visit, topic, &partition, &offset).await {
        Ok(_) => done(
            &["topics", topic, "records", &partition, &offset],
            "produced",
        ),
        Err(_) => done(&["topics", topic, "produce"], "produced"),
    }
}

/// Returns a producer with the visitor's login.
pub(super) fn producer(visit: &Visit) -> Result<Producer> {
    Ok(Producer::new(ProducerConfig {
        client: visit.cluster.client.clone(),
        linger_ms: 0,
        max_block_ms: CALL_TIMEOUT.as_millis() as u64,
        delivery_timeout_ms: visit.cluster.client.request_timeout_ms as i64,
        max_request_size: DECOMPRESSED_BYTES_MAX,
        ..ProducerConfig::default()
    })?)
}

async fn subject(visit: &Visit, topic: &str, part: &str) -> Subject {
    let Some(registry) = visit.registry() else {
        return Subject::Missing;
    };
    match tokio::time::timeout(
        CALL_TIMEOUT / 4,
        registry.versions(&format!("{topic}-{part}")),
    )
    .await
    {
        Ok(Ok(_)) => Subject::Registered,
        Ok(Err(Error::Refused { code: 40401, .. })) => Subject::Missing,
        _ => Subject::Unknown,
    }
}

async fn check_without_schema(visit: &Visit, topic: &str, part: &str) -> Result<()> {
    let reason = match subject(visit, topic, part).await {
        Subject::Missing => return Ok(()),
        Subject::Registered => {
            format!(
                "{topic}-{part} has a schema, and its consumers may fail on a {part} that does not use it."
            )
        }
        Subject::Unknown => {
            format!("The registry did not report whether {topic}-{part} has a schema.")
        }
    };
    Err(Problem::invalid(format!(
        "{reason} Choose “JSON to latest schema”, or select the checkbox to write without the schema."
    )))
}

/// `part` is `key` or `value`.
pub(super) async fn encode(visit: &Visit, topic: &str, part: &str) -> Result<Option<Vec<u8>>> {
    // Browsers send every line break as CRLF.
    let text = visit.fields.get(part).replace("\r\n", "\n");
    let format = visit.fields.get(&format!("{part}-format"));
    if matches!(format, "" | "hex") && !visit.fields.has(WITHOUT_SCHEMA) {
        check_without_schema(visit, topic, part).await?;
    }

    match (format, &visit.registry()) {
        ("", _) => Ok(Some(text.into_bytes())),
        ("null", _) => Ok(None),
        ("hex", _) => from_hex(&text).map(Some).ok_or_else(|| {
            Problem::invalid(format!("Write the {part} as pairs of hex digits: 00 ff."))
        }),
        ("schema", Some(registry)) => {
            let json: &RawValue = serde_json::from_str(&text)
                .map_err(|error| Problem::invalid(format!("The {part} is not JSON: {error}.")))?;
            let version = registry.latest(&format!("{topic}-{part}")).await?;
            Ok(Some(
                Serializer::new(registry, &version)
                    .await?
                    .serialize_json(json.get())?,
            ))
        }
        _ => Err(Problem::invalid(format!("Choose a format for the {part}."))),
    }
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits: Option<Vec<_>> = text
        .chars()
        .filter(|c| !c.is_whitespace())
        .map(|c| c.to_digit(16))
        .collect();
    digits?
        .chunks(2)
        .map(|pair| Some((pair[0] * 16 + pair.get(1)?) as u8))
        .collect()
}
