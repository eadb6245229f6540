//! Produces one record from a form.

use klamm_client::{Header, Producer, ProducerConfig, ProducerRecord};
use klamm_registry::Serializer;
use maud::{Markup, html};
use serde_json::Value;

use super::done;
use crate::http::{Visit, path};
use crate::limits::{CALL_TIMEOUT, FORM_BYTES_MAX};
use crate::problem::{Problem, Result};
use crate::records::read_at;
use crate::view::form;

const FORMATS: [(&str, &str); 4] =
    [("", "Text"), ("hex", "Hex bytes"), ("null", "Null"), ("schema", "JSON to latest schema")];

pub(super) fn form(visit: &Visit, topic: &str) -> Markup {
    let fields = &visit.fields;
    let formats = || {
        FORMATS
            .into_iter()
            .filter(|(format, _)| *format != "schema" || visit.console.config.registry.is_some())
    };
    html! {
        form.card.padded.stack.narrow method="post" {
            h2 { "Produce a record" }
            (form::input(fields, "key", "Key", "None"))
            (form::area(fields, "value", "Value", "", 8))
            (form::area(fields, "headers", "Headers, one on each line", "name=value", 2))
            div.row {
                (form::select(fields, "key-format", "Key format", formats()))
                (form::select(fields, "value-format", "Value format", formats()))
                (form::input(fields, "partition", "Partition", "By key"))
            }
            div.actions { button.primary { "Produce" } a.button href=(path(&["topics", topic])) { "Cancel" } }
        }
    }
}

pub(super) async fn send(visit: &Visit, topic: &str) -> Result<String> {
    // A producer would create a missing topic.
    visit.cluster.topic(topic).await?;
    let key = if visit.fields.has("key") { encode(visit, topic, "key").await? } else { None };
    let value = encode(visit, topic, "value").await?;
    let headers: Vec<_> = (visit.fields.pairs("headers")?.into_iter())
        .map(|(name, value)| Header { key: name.as_bytes(), value: Some(value.as_bytes()) })
        .collect();
    let partition = visit.fields.number("partition")?;
    let record = ProducerRecord {
        topic,
        partition,
        timestamp_ms: None,
        key: key.as_deref(),
        value: value.as_deref(),
        headers: &headers,
    };
    let producer = Producer::new(ProducerConfig {
        client: visit.cluster.client.clone(),
        linger_ms: 0,
        max_block_ms: CALL_TIMEOUT.as_millis() as u64,
        delivery_timeout_ms: visit.cluster.client.request_timeout_ms as i64,
        max_request_size: FORM_BYTES_MAX,
        ..ProducerConfig::default()
    })?;
    let delivered = producer.send(record).await?.await?;
    let (partition, offset) = (delivered.partition.to_string(), delivered.offset.unwrap_or(-1).to_string());
    // A user who may write but not read must not take the next page's refusal for a failed write.
    Ok(match read_at(visit, topic, &partition, &offset).await {
        Ok(_) => done(&["topics", topic, "records", &partition, &offset], "produced"),
        Err(_) => done(&["topics", topic, "produce"], "produced"),
    })
}

/// `part` is `key` or `value`.
async fn encode(visit: &Visit, topic: &str, part: &str) -> Result<Option<Vec<u8>>> {
    // Browsers send every line break as CRLF.
    let text = visit.fields.get(part).replace("\r\n", "\n");
    match (visit.fields.get(&format!("{part}-format")), &visit.console.config.registry) {
        ("", _) => Ok(Some(text.into_bytes())),
        ("null", _) => Ok(None),
        ("hex", _) => from_hex(&text)
            .map(Some)
            .ok_or_else(|| Problem::invalid(format!("Write the {part} as pairs of hex digits: 00 ff."))),
        ("schema", Some(registry)) => {
            let json: Value = serde_json::from_str(&text)
                .map_err(|error| Problem::invalid(format!("The {part} is not JSON: {error}.")))?;
            let version = registry.latest(&format!("{topic}-{part}")).await?;
            Ok(Some(Serializer::new(registry, &version).await?.serialize(&json)?))
        }
        _ => Err(Problem::invalid(format!("Choose a format for the {part}."))),
    }
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let digits: Option<Vec<_>> =
        text.chars().filter(|c| !c.is_whitespace()).map(|c| c.to_digit(16)).collect();
    digits?.chunks(2).map(|pair| Some((pair[0] * 16 + pair.get(1)?) as u8)).collect()
}
