//! Version 3: the body is one record or a stream of them, and the answer has a result for each, in their order.
//!
//! As in Confluent's proxy the status is 200, and each result has its own `error_code`. A record that fails does
//! not end the stream; a body that cannot be cut into records does.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::{Stream, StreamExt, stream};
use klamm_client::{Delivery, Header, Producer, ProducerRecord};
use klamm_config::SubjectStrategy;
use klamm_http::limits::{IDLE_TIMEOUT, SMALL_BODY_BYTES_MAX, STEP_TIMEOUT};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::objects::Objects;
use super::{delivered, reach};
use crate::call::{Call, V3, reply};
use crate::format::{Format, from_base64};
use crate::limits::{STREAMED_RECORD_BYTES_MAX, STREAMED_RECORDS_MAX};
use crate::problem::{Problem, Result};
use crate::serializers::{Named, Wanted};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'b> {
    partition_id: Option<i32>,
    headers: Option<Vec<NamedValue>>,
    #[serde(borrow)]
    key: Option<Data<'b>>,
    #[serde(borrow)]
    value: Option<Data<'b>>,
    timestamp: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NamedValue {
    name: String,
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Data<'b> {
    r#type: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema_id: Option<i32>,
    schema_version: Option<i32>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'b RawValue>,
}

/// A record that the producer has, with what its result says of key and value.
type Sent = Result<(Delivery, [Value; 2])>;

pub(crate) async fn produce(call: Call, body: Body) -> Result<Response> {
    if call.media_type() != V3 {
        return Err(StatusCode::UNSUPPORTED_MEDIA_TYPE.into());
    }
    call.check_cluster().await?;
    let is_small = body.size_hint().upper().is_some_and(|size| size <= SMALL_BODY_BYTES_MAX as u64);
    let place = (!is_small)
        .then(|| call.proxy.streams.enter(&call.user, call.proxy.config.streams_max))
        .transpose()?;
    // Reading before answering sends `100 Continue` to a client that waits for it.
    let mut body = body.into_data_stream();
    let first = timeout(STEP_TIMEOUT, body.next()).await.map_err(|_| StatusCode::REQUEST_TIMEOUT)?;
    let first = first.ok_or_else(|| Problem::new(400, "Null input provided. Data is required."))?;
    let (sender, receiver) = mpsc::channel(STREAMED_RECORDS_MAX);
    let context = (call.user.clone(), call.parameters.clone());
    tokio::spawn(async move {
        let _place = place;
        let problem = tokio::select! {
            read = send_all(&call, stream::iter([first]).chain(body), &sender) => read.err(),
            () = sender.closed() => None,
        };
        if let Some(problem) = problem {
            let _ = sender.send(Err(problem)).await;
        }
    });
    let results = stream::unfold((receiver, context), |(mut receiver, (user, names))| async move {
        let (delivery, parts) = match receiver.recv().await? {
            Ok((delivery, parts)) => (Ok(delivery), parts),
            Err(problem) => (Err(problem), [Value::Null, Value::Null]),
        };
        let result = delivered(&user, delivery).await.map_or_else(
            |problem| problem.to_json(),
            |delivered| {
                let timestamp = jiff::Timestamp::from_millisecond(delivered.timestamp_ms).ok();
                let mut result = json!({
                    "error_code": 200, "cluster_id": names[0], "topic_name": names[1],
                    "partition_id": delivered.partition, "offset": delivered.offset,
                    "timestamp": timestamp.map(|it| format!("{it:.3}")),
                });
                for (name, part) in
                    ["key", "value"].into_iter().zip(parts).filter(|(_, part)| !part.is_null())
                {
                    result[name] = part;
                }
                result
            },
        );
        Some((Ok::<_, Infallible>(format!("{result}\r\n")), (receiver, (user, names))))
    });
    Ok(reply(StatusCode::OK, V3, Body::from_stream(results)))
}

async fn send_all(
    call: &Call,
    body: impl Stream<Item = std::result::Result<Bytes, axum::Error>>,
    results: &mpsc::Sender<Sent>,
) -> Result<()> {
    let (mut body, mut objects) = (pin!(body), Objects::default());
    // One producer for the whole stream keeps its records in order.
    let mut producer = call.user.producer(&call.proxy.config)?;
    while let Some(piece) =
        timeout(IDLE_TIMEOUT, body.next()).await.map_err(|_| StatusCode::REQUEST_TIMEOUT)?
    {
        let piece = piece.map_err(|_| Problem::new(400, "The body has broken off"))?;
        call.proxy.users.confirm(&call.user).await?;
        let mut input = &piece[..];
        while let Some(object) = objects.take(&mut input, STREAMED_RECORD_BYTES_MAX)? {
            let Ok(slot) = results.reserve().await else { return Ok(()) };
            slot.send(send(call, &mut producer, &object).await);
        }
        let pause = call.proxy.rates.count_bytes(&call.user.account, piece.len());
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
    objects.finish()
}

async fn send(call: &Call, producer: &mut Arc<Producer>, object: &[u8]) -> Sent {
    let bad = |message: String| Problem::new(400, message);
    let record: Record<'_> =
        serde_json::from_slice(object).map_err(|it| bad(format!("Error processing JSON: {it}")))?;
    let timestamp = record.timestamp.map(|text| {
        let time = text.parse::<jiff::Timestamp>().ok().filter(|it| it.as_millisecond() >= 0);
        time.ok_or_else(|| bad(format!("{text:.100} is not a time since 1970, such as 2030-01-02T03:04:05Z")))
    });
    let timestamp_ms = timestamp.transpose()?.map(jiff::Timestamp::as_millisecond);
    if let Some(index) = record.partition_id {
        reach(call, producer, &call.parameters[1], index).await?;
    }
    let mut values = Vec::new();
    for NamedValue { name, value } in record.headers.unwrap_or_default() {
        let value =
            value.map(|it| from_base64(&it).ok_or_else(|| bad(format!("Header {name:.100} is not base64"))));
        values.push((value.transpose()?, name));
    }
    let headers: Vec<_> =
        values.iter().map(|(value, name)| Header { key: name.as_bytes(), value: value.as_deref() }).collect();
    let (key, of_key) = encode(call, record.key, true).await?;
    let (value, of_value) = encode(call, record.value, false).await?;
    let (topic, partition, key, value) =
        (&*call.parameters[1], record.partition_id, key.as_deref(), value.as_deref());
    let record = ProducerRecord { topic, partition, timestamp_ms, key, value, headers: &headers };
    Ok((producer.send(record).await?, [of_key, of_value]))
}

/// Returns the bytes of a key or value, and what the result says of them.
async fn encode(call: &Call, data: Option<Data<'_>>, is_key: bool) -> Result<(Option<Vec<u8>>, Value)> {
    let Some(data) = data else { return Ok((None, Value::Null)) };
    let bad = |message: &str| Problem::new(400, message);
    let format = data.r#type.as_deref().map(str::parse::<Format>).transpose().map_err(|it| bad(&it))?;
    let size = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    let names_subject = data.subject.is_some() || data.subject_name_strategy.is_some();
    let schema = match (format, data.schema_id, data.schema_version, data.schema) {
        (Some(format), None, None, None) if format.schema_type().is_none() && !names_subject => {
            let bytes = data.data.map(|data| format.encode(data)).transpose()?;
            let shown = json!({"type": format.name(), "size": size(&bytes)});
            return Ok((bytes, shown));
        }
        (Some(format), None, None, Some(text)) if format.schema_type().is_some() => Named::Text(format, text),
        (Some(_), ..) => {
            return Err(bad("A type with a schema goes with 'schema' alone, and others with none"));
        }
        (None, Some(id), None, None) => Named::Id(id),
        (None, None, Some(number), None) => Named::Version(number),
        (None, None, None, None) => Named::Latest,
        (None, None, None, Some(_)) => return Err(bad("'schema' needs 'type'.")),
        _ => return Err(bad("Only one of 'schema_id', 'schema_version' or 'schema' can be used.")),
    };
    let strategy = match (&data.subject, data.subject_name_strategy.as_deref()) {
        (Some(_), Some(_)) => {
            return Err(bad("Only one of 'subject_name_strategy' or 'subject' can be used."));
        }
        (_, None | Some("TOPIC_NAME")) => SubjectStrategy::TopicName,
        (_, Some("RECORD_NAME")) => SubjectStrategy::RecordName,
        (_, Some("TOPIC_RECORD_NAME")) => SubjectStrategy::TopicRecordName,
        _ => {
            return Err(bad("'subject_name_strategy' is one of TOPIC_NAME, RECORD_NAME, TOPIC_RECORD_NAME."));
        }
    };
    let wanted =
        Wanted { topic: call.parameters[1].clone(), is_key, subject: data.subject, strategy, schema };
    let found = wanted.find(call).await?;
    let bytes = data.data.map(|data| found.encode(data)).transpose()?;
    let shown = json!({
        "type": found.format.name(), "subject": found.subject, "schema_id": found.id,
        "schema_version": found.version, "size": size(&bytes),
    });
    Ok((bytes, shown))
}
