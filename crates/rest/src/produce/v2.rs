//! Version 2: a list of records in the format that the media type names.
//!
//! All records are encoded before the first is sent, so a request with a bad one sends none.
//!
//! The parameters of the path are the topic and, optionally, the partition for records that name none.

use std::sync::Arc;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use klamm_text::subject::SubjectStrategy;
use serde::Deserialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::schemas::invalid;
use super::waves::{self, OutgoingRecord};
use super::{reach, respelled};
use crate::call::{Call, V2, no_partition, reply};
use crate::format::Format;
use crate::limits::RECORDS_MAX;
use crate::numbers;
use crate::problem::{FORBIDDEN, KAFKA_ERROR, Problem, RETRIABLE, Result, UNAUTHENTICATED};
use crate::serializers::{ResolvedSchema, SchemaRequest, SchemaSelector};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request<'b> {
    #[serde(borrow)]
    records: Vec<Record<'b>>,
    key_schema: Option<String>,
    #[serde(default, deserialize_with = "numbers::optional")]
    key_schema_id: Option<i32>,
    value_schema: Option<String>,
    #[serde(default, deserialize_with = "numbers::optional")]
    value_schema_id: Option<i32>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'b> {
    #[serde(borrow)]
    key: Option<&'b RawValue>,
    #[serde(borrow)]
    value: Option<&'b RawValue>,
    #[serde(default, deserialize_with = "numbers::optional")]
    partition: Option<i32>,
}

pub(crate) async fn produce(call: Call, body: Body) -> Result<Response> {
    let format = Format::named_in(&call.media_type())
        .pop()
        .ok_or(StatusCode::UNSUPPORTED_MEDIA_TYPE)?;
    let named = call
        .parameters
        .get(1)
        .map(|index| index.parse::<i32>().map_err(|_| no_partition()))
        .transpose()?;

    // Large bodies take turns, which bounds their memory. This one keeps its turn until the request is answered.
    let (bytes, _turn) = call
        .bytes(body, call.proxy.config.request_bytes_max)
        .await?;
    let request: Request<'_> = serde_json::from_slice(&bytes)?;
    if !(1..=RECORDS_MAX).contains(&request.records.len()) {
        return Err(Problem::new(
            422,
            format!("A request must contain 1 to {RECORDS_MAX} records"),
        ));
    }

    let keys = schema(
        &call,
        format,
        /* is_key */ true,
        request.key_schema_id,
        request.key_schema,
    )
    .await?;
    let values = schema(
        &call,
        format,
        /* is_key */ false,
        request.value_schema_id,
        request.value_schema,
    )
    .await?;

    let mut encoded = Vec::with_capacity(request.records.len());
    for (index, record) in request.records.iter().enumerate() {
        let placed = |problem: Problem| {
            Problem::new(
                problem.code,
                format!("{} (record {index})", problem.message),
            )
        };
        // A JSON key may be rewritten to the bytes that Confluent's proxy gives it, since they decide its partition.
        let respelled = respelled(&call, format, record.key).map_err(placed)?;
        let key = encode(
            format,
            keys.as_deref(),
            respelled.as_deref().or(record.key),
            true,
        )
        .map_err(placed)?;
        let value = encode(format, values.as_deref(), record.value, false).map_err(placed)?;
        encoded.push(OutgoingRecord {
            partition: record.partition.or(named),
            key,
            value,
            ..OutgoingRecord::default()
        });
        // Encoding never waits, so a long list would otherwise keep other tasks from running.
        tokio::task::consume_budget().await;
    }

    // An unknown topic or partition fails the whole request. `reach` checks that a partition exists and that the
    // producer knows it. Partitions have no gaps, so the lowest and the highest suffice.
    let topic = &call.parameters[0];
    call.user.producer(&call.proxy.config)?.topic(topic).await?;
    let indexes = || encoded.iter().filter_map(|record| record.partition);
    for index in [indexes().min(), indexes().max()].into_iter().flatten() {
        reach(&call, topic, index).await?;
    }

    // Each record has its own result. Only a refused login or a missing right changes the response's status.
    let mut offsets = Vec::with_capacity(encoded.len());
    let mut status = StatusCode::OK;
    for result in waves::write(&call, topic, &encoded).await {
        offsets.push(match result {
            Ok(delivered) => {
                json!({"partition": delivered.partition, "offset": delivered.offset, "error_code": null, "error": null})
            }
            Err(problem) => {
                let is_denied = matches!(problem.code, UNAUTHENTICATED | FORBIDDEN);
                status = if is_denied { problem.status() } else { status };
                let code = if is_denied || problem.code == RETRIABLE { problem.code } else { KAFKA_ERROR };
                json!({"partition": null, "offset": null, "error_code": code, "error": problem.message})
            }
        });
    }

    let [key_id, value_id] = [keys, values].map(|found| found.map(|found| found.id));
    let answer = json!({"offsets": offsets, "key_schema_id": key_id, "value_schema_id": value_id});
    Ok(reply(status, V2, answer.to_string()))
}

/// Returns the schema of the keys or the values; `None` if the request names none. An id overrides a text.
async fn schema(
    call: &Call,
    format: Format,
    is_key: bool,
    id: Option<i32>,
    text: Option<String>,
) -> Result<Option<Arc<ResolvedSchema>>> {
    let Some(schema) = id
        .map(SchemaSelector::Id)
        .or(text.map(|text| SchemaSelector::Text(format, text)))
    else {
        return Ok(None);
    };
    if format.schema_type().is_none() {
        return Err(Problem::new(
            422,
            format!(
                "The embedded format {} does not use schemas; remove the schema from the request, or change the \
                 Content-Type",
                format.name()
            ),
        ));
    }

    let topic = call.parameters[0].clone();
    let strategy = SubjectStrategy::TopicName;
    let wanted = SchemaRequest {
        topic,
        is_key,
        subject: None,
        strategy,
        schema,
    };
    let found = wanted.find(call).await?;
    if found.format != format {
        return Err(invalid(&format!(
            "schema {} has the format {}",
            found.id,
            found.format.name()
        )));
    }
    Ok(Some(found))
}

fn encode(
    format: Format,
    schema: Option<&ResolvedSchema>,
    data: Option<&RawValue>,
    is_key: bool,
) -> Result<Option<Vec<u8>>> {
    let Some(data) = data else { return Ok(None) };
    match schema {
        Some(schema) => schema.encode(data).map(Some),
        None if format.schema_type().is_none() => format.encode(data).map(Some),
        None if is_key => Err(Problem::new(
            42201,
            "Request includes keys but does not include key schema",
        )),
        None => Err(Problem::new(
            42202,
            "Request includes values but does not include value schema",
        )),
    }
}
