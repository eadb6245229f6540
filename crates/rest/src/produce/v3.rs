//! Version 3: the body is one record or a stream of them, and the answer has a result for each, in their order.
//!
//! As in Confluent's proxy the status is 200, and each result has its own `error_code`. A record that fails does
//! not end the stream; a body that cannot be cut into records does.
//!
//! The parameters of the path are the cluster's id and the topic.

use std::convert::Infallible;
use std::pin::pin;

use axum::body::{Body, Bytes, HttpBody};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::{Stream, StreamExt, stream};
use klamm_client::Delivered;
use klamm_http::limits::{IDLE_TIMEOUT, SMALL_BODY_BYTES_MAX, STEP_TIMEOUT};
use klamm_text::subject::SubjectStrategy;
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};
use tokio::time::{sleep, timeout};

use super::objects::Objects;
use super::waves::{self, OutgoingRecord};
use super::{reach, respelled};
use crate::call::{Call, V3, reply};
use crate::config::STREAMS;
use crate::format::{Format, from_base64};
use crate::limits::{STREAMED_BYTES_MAX, STREAMED_RECORD_BYTES_MAX, STREAMED_RECORDS_MAX};
use crate::numbers;
use crate::problem::{Problem, Result};
use crate::serializers::{SchemaRequest, SchemaSelector};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Record<'b> {
    #[serde(default, deserialize_with = "numbers::optional")]
    partition_id: Option<i32>,
    headers: Option<Vec<NamedValue>>,
    #[serde(borrow)]
    key: Option<Data<'b>>,
    #[serde(borrow)]
    value: Option<Data<'b>>,
    #[serde(default, deserialize_with = "numbers::time")]
    timestamp: Option<jiff::Timestamp>,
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
    #[serde(default, deserialize_with = "numbers::optional")]
    schema_id: Option<i32>,
    #[serde(default, deserialize_with = "numbers::optional")]
    schema_version: Option<i32>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'b RawValue>,
}

/// A record that is ready to be sent, with what its result says of key and value.
type EncodeResult = Result<(OutgoingRecord, [Value; 2])>;

/// A record between the reader and the writer of a stream, with the room that it takes there.
type QueuedRecord<'r> = (EncodeResult, Option<SemaphorePermit<'r>>);

pub(crate) async fn produce(call: Call, body: Body) -> Result<Response> {
    if call.media_type() != V3 {
        return Err(StatusCode::UNSUPPORTED_MEDIA_TYPE.into());
    }
    call.check_cluster().await?;

    // Only a body that is large or of unknown length counts against `klamm.streams.max`.
    let is_small = body
        .size_hint()
        .upper()
        .is_some_and(|size| size <= SMALL_BODY_BYTES_MAX as u64);
    let share = if is_small {
        None
    } else {
        Some(call.user.take(&call.proxy.streams, STREAMS)?)
    };

    // Reading before answering sends `100 Continue` to a client that waits for it.
    let mut body = body.into_data_stream();
    let first = timeout(STEP_TIMEOUT, body.next())
        .await
        .map_err(|_| StatusCode::REQUEST_TIMEOUT)?;
    let first = first.ok_or_else(|| Problem::new(400, "Null input provided. Data is required."))?;

    let (sender, receiver) = mpsc::channel(STREAMED_RECORDS_MAX);
    tokio::spawn(async move {
        let _share = share;
        // `room` bounds the bytes between the reader and the writer, and the channel bounds the records.
        let room = Semaphore::new(STREAMED_BYTES_MAX);
        let (queue, waiting) = mpsc::channel(STREAMED_RECORDS_MAX);
        let reading = async {
            // The block owns the sender, so the writer sees the end of the queue when reading ends.
            let queue = queue;
            let problem = tokio::select! {
                read = read_all(&call, stream::iter([first]).chain(body), &queue, &room) => read.err(),
                // The client has hung up.
                () = sender.closed() => None,
            };
            if let Some(problem) = problem {
                let _ = queue.send((Err(problem), None)).await;
            }
        };
        tokio::join!(reading, write_all(&call, waiting, &sender));
    });

    let results = stream::unfold(receiver, |mut receiver| async move {
        let result: Value = receiver.recv().await?;
        Some((Ok::<_, Infallible>(format!("{result}\r\n")), receiver))
    });
    Ok(reply(StatusCode::OK, V3, Body::from_stream(results)))
}

async fn read_all<'r>(
    call: &Call,
    body: impl Stream<Item = std::result::Result<Bytes, axum::Error>>,
    queue: &mpsc::Sender<QueuedRecord<'r>>,
    room: &'r Semaphore,
) -> Result<()> {
    let mut body = pin!(body);
    let mut objects = Objects::default();
    while let Some(piece) = timeout(IDLE_TIMEOUT, body.next())
        .await
        .map_err(|_| StatusCode::REQUEST_TIMEOUT)?
    {
        let piece = piece.map_err(|_| Problem::new(400, "The request body is incomplete"))?;
        // A stream ends once the cluster no longer accepts its credentials.
        call.proxy.users.confirm(&call.user).await?;

        let mut input = &piece[..];
        while let Some(object) = objects.take(&mut input, STREAMED_RECORD_BYTES_MAX)? {
            let encoded = read(call, &object).await;
            // A record that asked for more than the whole room would wait for ever.
            let bytes = encoded
                .as_ref()
                .map_or(0, |(record, _)| record.bytes().min(STREAMED_BYTES_MAX));
            if queue
                .send((encoded, room.acquire_many(bytes as u32).await.ok()))
                .await
                .is_err()
            {
                return Ok(());
            }
        }

        let pause = call
            .proxy
            .rates
            .count_bytes(&call.user.account, piece.len());
        if !pause.is_zero() {
            sleep(pause).await;
        }
    }
    objects.finish()
}

/// Writes all records that have arrived while the ones before them were written. It continues after
/// the client has hung up, until the records that were read are written.
async fn write_all(
    call: &Call,
    mut waiting: mpsc::Receiver<QueuedRecord<'_>>,
    results: &mpsc::Sender<Value>,
) {
    let mut taken = Vec::new();
    while waiting.recv_many(&mut taken, STREAMED_RECORDS_MAX).await > 0 {
        let ready = taken
            .iter_mut()
            .filter_map(|(encoded, _)| encoded.as_mut().ok());
        let records: Vec<_> = ready.map(|(record, _)| std::mem::take(record)).collect();
        let mut written = waves::write(call, &call.parameters[1], &records)
            .await
            .into_iter();

        for (encoded, _room) in taken.drain(..) {
            let result = encoded.and_then(|(_, parts)| {
                Ok(result_of(
                    call,
                    written.next().expect("each record has a result")?,
                    parts,
                ))
            });
            let _ = results
                .send(result.unwrap_or_else(|problem| problem.to_json()))
                .await;
        }
    }
}

fn result_of(call: &Call, delivered: Delivered, parts: [Value; 2]) -> Value {
    let timestamp = jiff::Timestamp::from_millisecond(delivered.timestamp_ms).ok();
    let mut result = json!({
        "error_code": 200, "cluster_id": call.parameters[0], "topic_name": call.parameters[1],
        "partition_id": delivered.partition, "offset": delivered.offset,
        "timestamp": timestamp.map(|time| format!("{time:.3}")),
    });
    for (name, part) in ["key", "value"]
        .into_iter()
        .zip(parts)
        .filter(|(_, part)| !part.is_null())
    {
        result[name] = part;
    }
    result
}

async fn read(call: &Call, object: &[u8]) -> EncodeResult {
    let bad = |message: String| Problem::new(400, message);
    let record: Record<'_> = serde_json::from_slice(object)
        .map_err(|error| bad(format!("Error processing JSON: {error}")))?;
    if let Some(index) = record.partition_id {
        // This fails for an unknown partition, and replaces a producer whose metadata lacks a new one.
        reach(call, &call.parameters[1], index).await?;
    }

    let mut headers = Vec::new();
    for NamedValue { name, value } in record.headers.unwrap_or_default() {
        let value = value.map(|encoded| {
            from_base64(&encoded).ok_or_else(|| bad(format!("Header {name:.100} is not base64")))
        });
        let value = value.transpose()?;
        headers.push((name, value));
    }

    let (key, of_key) = encode(call, record.key, true).await?;
    let (value, of_value) = encode(call, record.value, false).await?;
    let timestamp_ms = record.timestamp.map(jiff::Timestamp::as_millisecond);
    Ok((
        OutgoingRecord {
            partition: record.partition_id,
            timestamp_ms,
            key,
            value,
            headers,
        },
        [of_key, of_value],
    ))
}

/// Returns the bytes of a key or value, and what the result says of them. A JSON key may be *respelled* first, to the
/// bytes that Confluent's proxy gives it, since they decide its partition.
async fn encode(
    call: &Call,
    data: Option<Data<'_>>,
    is_key: bool,
) -> Result<(Option<Vec<u8>>, Value)> {
    let Some(data) = data else {
        return Ok((None, Value::Null));
    };
    let bad = |message: &str| Problem::new(400, message);
    let format = data
        .r#type
        .as_deref()
        .map(str::parse::<Format>)
        .transpose()
        .map_err(|problem| bad(&problem))?;
    let size = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
    let names_subject = data.subject.is_some() || data.subject_name_strategy.is_some();

    let schema = match (format, data.schema_id, data.schema_version, data.schema) {
        (Some(format), None, None, None) if format.schema_type().is_none() && !names_subject => {
            let key = if is_key { data.data } else { None };
            let respelled = respelled(call, format, key)?;
            let bytes = respelled
                .as_deref()
                .or(data.data)
                .map(|data| format.encode(data))
                .transpose()?;
            let shown = json!({"type": format.name(), "size": size(&bytes)});
            return Ok((bytes, shown));
        }
        (Some(format), None, None, Some(text)) if format.schema_type().is_some() => {
            SchemaSelector::Text(format, text)
        }
        (Some(_), ..) => {
            return Err(bad(
                "If 'type' is a schema format, it can only be combined with 'schema'; any other 'type' accepts no \
                 schema fields",
            ));
        }
        (None, Some(id), None, None) => SchemaSelector::Id(id),
        (None, None, Some(number), None) => SchemaSelector::Version(number),
        (None, None, None, None) => SchemaSelector::Latest,
        (None, None, None, Some(_)) => return Err(bad("'schema' needs 'type'.")),
        _ => {
            return Err(bad(
                "Only one of 'schema_id', 'schema_version' or 'schema' can be used.",
            ));
        }
    };

    let strategy = match (&data.subject, data.subject_name_strategy.as_deref()) {
        (Some(_), Some(_)) => {
            return Err(bad(
                "Only one of 'subject_name_strategy' or 'subject' can be used.",
            ));
        }
        (_, None | Some("TOPIC_NAME")) => SubjectStrategy::TopicName,
        (_, Some("RECORD_NAME")) => SubjectStrategy::RecordName,
        (_, Some("TOPIC_RECORD_NAME")) => SubjectStrategy::TopicRecordName,
        _ => {
            return Err(bad(
                "'subject_name_strategy' must be one of TOPIC_NAME, RECORD_NAME, TOPIC_RECORD_NAME.",
            ));
        }
    };

    let wanted = SchemaRequest {
        topic: call.parameters[1].clone(),
        is_key,
        subject: data.subject,
        strategy,
        schema,
    };
    let found = wanted.find(call).await?;

    let key = if is_key { data.data } else { None };
    let respelled = respelled(call, found.format, key)?;
    let bytes = respelled
        .as_deref()
        .or(data.data)
        .map(|data| found.encode(data))
        .transpose()?;
    let shown = json!({
        "type": found.format.name(), "subject": found.subject, "schema_id": found.id,
        "schema_version": found.version, "size": size(&bytes),
    });
    Ok((bytes, shown))
}
