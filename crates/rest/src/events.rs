//! A topic as a stream of server-sent events.
//!
//! An event's id is the topic's id and the next offset of each partition. A client that reconnects
//! sends it as `Last-Event-ID`, and continues without a gap. If that is impossible, it gets an
//! error.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Write;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::{StreamExt, stream};
use klamm_client::{
    AclOperation, AutoOffsetReset, Consumer, ConsumerRecord, IsolationLevel, OffsetSpec, StartAt,
    Topic, TopicPartition,
};
use klamm_http::budget::Share;
use klamm_serdes::{Deserializer, Payload};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout_at};

use crate::call::{Call, no_partition, reply};
use crate::config::STREAMS;
use crate::format::{Format, to_base64};
use crate::limits::{DECODED_BYTES_MAX, EVENT_ID_PARTITIONS_MAX, EVENTS_CHUNK_BYTES, EVENTS_TICK};
use crate::problem::{FORBIDDEN, Problem, RETRIABLE, Result};

struct Events {
    call: Call,
    consumer: Consumer,
    schemas: Deserializer,
    /// Of keys and of values.
    formats: [Format; 2],
    topic_id: String,
    /// The one partition to read; `None` for all.
    only: Option<i32>,
    /// The next offset of each partition.
    offsets: BTreeMap<i32, i64>,
    /// When the login and the topic are checked next.
    tick: Instant,
    /// Counts the stream against `klamm.streams.max` until it is dropped.
    _share: Share,
}

pub(crate) async fn stream(call: Call, _: Body) -> Result<Response> {
    let format = call.query("format")?.unwrap_or(Format::Binary);
    let key_format = call
        .query("key_format")?
        .unwrap_or(if format == Format::Binary {
            format
        } else {
            Format::String
        });
    let only = call.query::<i32>("partition")?;

    let name = &call.parameters[0];
    let topic = call.topic(name).await?;
    // The right is checked now, while a refusal can still be the response's status.
    if !call
        .admin()
        .authorized_topic_operations(name)
        .await?
        .contains(&AclOperation::Read)
    {
        return Err(Problem::new(
            FORBIDDEN,
            format!("Not authorized to read the topic {name}"),
        ));
    }
    if only.is_some_and(|index| {
        !topic
            .partitions
            .iter()
            .any(|partition| partition.index == index)
    }) {
        return Err(no_partition());
    }

    let mut config = call.proxy.config.consumer(&call.user.caller.client)?;
    // A reset would hide a gap.
    config.auto_offset_reset = AutoOffsetReset::None;
    config.allow_auto_create_topics = false;
    let isolation = config.isolation_level;
    let consumer = Consumer::new(config)?;
    consumer.limit_decompressed_bytes(DECODED_BYTES_MAX);

    let mut events = Events {
        _share: call.user.take(&call.proxy.streams, STREAMS)?,
        schemas: Deserializer::new(call.user.registry(&call.proxy.registry))
            .with_decoded_bytes_max(DECODED_BYTES_MAX),
        consumer,
        formats: [key_format, format],
        topic_id: topic.id.to_string(),
        only,
        offsets: BTreeMap::new(),
        tick: Instant::now() + EVENTS_TICK,
        call,
    };
    events.begin(&topic, isolation).await?;

    // A client that loses the stream before its first record still continues from here.
    let opening = format!("id: {}\n\n", events.id());
    let rest = stream::unfold(Some(events), |events| async move {
        let mut events = events?;
        let mut chunk = String::new();
        match events.fill(&mut chunk).await {
            Ok(()) => Some((chunk, Some(events))),
            Err(problem) => Some((
                format!("{chunk}event: failure\ndata: {}\n\n", problem.to_json()),
                None,
            )),
        }
    });
    let chunks = stream::iter([opening]).chain(rest).map(Ok::<_, Infallible>);
    Ok(reply(
        StatusCode::OK,
        "text/event-stream",
        Body::from_stream(chunks),
    ))
}

impl Events {
    /// Chooses the first offset of each partition, from `Last-Event-ID` or else from the parameter
    /// `from`.
    async fn begin(&mut self, topic: &Topic, isolation: IsolationLevel) -> Result<()> {
        let from = self
            .call
            .query::<String>("from")?
            .unwrap_or("latest".to_owned());
        let last = self
            .call
            .header("last-event-id")
            .filter(|id| !id.is_empty())
            .map(str::to_owned);
        let spec = match last.as_deref().unwrap_or(&from) {
            "latest" => OffsetSpec::Latest,
            "earliest" => OffsetSpec::Earliest,
            time if let Ok(time) = time.parse::<jiff::Timestamp>() => {
                OffsetSpec::Timestamp(time.as_millisecond().max(0))
            }
            id => {
                self.offsets = self.offsets_in(id)?;
                self.offsets
                    .retain(|index, _| self.only.is_none_or(|only| only == *index));
                // A partition that the id lacks is newer than the id.
                OffsetSpec::Earliest
            }
        };

        let ends = self.list(topic, OffsetSpec::Latest, isolation).await?;
        let starts = self.list(topic, spec, isolation).await?;
        let resumed = self.offsets.clone();
        for (index, end) in ends {
            // A time after the last record has no offset, so that partition starts at its end.
            let start = starts.get(&index).copied().flatten().or(end);
            self.offsets.entry(index).or_insert(start.ok_or_else(|| {
                Problem::new(RETRIABLE, "The end offset of a partition is not available")
            })?);
        }

        // `resumed` is empty unless an id was given, and `starts` then has the log start offsets.
        if resumed.keys().any(|index| !starts.contains_key(index)) {
            return Err(no_partition());
        }
        match resumed
            .iter()
            .find(|(index, offset)| starts[index].is_some_and(|start| **offset < start))
        {
            Some((index, offset)) => Err(Problem::new(
                410,
                format!("Offset {offset} of partition {index} has been deleted"),
            )),
            None => self.assign(),
        }
    }

    fn offsets_in(&self, id: &str) -> Result<BTreeMap<i32, i64>> {
        let unknown = || {
            Problem::new(
                400,
                "The parameter from must be latest, earliest, a time such as 2030-01-02T03:04:05Z, or the id of a \
                 server-sent event",
            )
        };
        let (topic_id, list) = id.split_once('/').ok_or_else(unknown)?;
        let entry = |text: &str| {
            text.split_once(':')
                .and_then(|(index, at)| Some((index.parse().ok()?, at.parse().ok()?)))
        };
        let offsets = list
            .split(',')
            .map(entry)
            .collect::<Option<_>>()
            .ok_or_else(unknown)?;

        if topic_id == self.topic_id {
            Ok(offsets)
        } else {
            Err(Problem::new(
                410,
                "Cannot resume the stream: the event id is from another topic, or from an earlier topic \
                 with this name",
            ))
        }
    }

    async fn list(
        &self,
        topic: &Topic,
        spec: OffsetSpec,
        isolation: IsolationLevel,
    ) -> Result<BTreeMap<i32, Option<i64>>> {
        let wanted = topic
            .partitions
            .iter()
            .filter(|partition| self.only.is_none_or(|only| only == partition.index));
        let specs = wanted
            .map(|partition| (TopicPartition::new(&topic.name, partition.index), spec))
            .collect();
        let listed = self.call.admin().list_offsets(&specs, isolation).await?;
        listed
            .into_iter()
            .map(|(partition, listed)| Ok((partition.partition, listed?.offset)))
            .collect()
    }

    fn assign(&self) -> Result<()> {
        let topic = &self.call.parameters[0];
        Ok(self.consumer.assign(
            self.offsets
                .iter()
                .map(|(index, at)| (TopicPartition::new(topic, *index), StartAt::Offset(*at))),
        )?)
    }

    /// Waits for events, and adds all that are ready. It adds a comment at each tick, which detects
    /// a client that has gone.
    async fn fill(&mut self, chunk: &mut String) -> Result<()> {
        if Instant::now() >= self.tick {
            self.look_again().await?;
            self.tick = Instant::now() + EVENTS_TICK;
        }

        let Ok(first) = timeout_at(self.tick, self.consumer.recv()).await else {
            chunk.push_str(":\n\n");
            return Ok(());
        };
        let mut next = Some(first);
        while let Some(record) = next.take() {
            let record = record?;
            let event = self.event(&record).await?;
            self.offsets.insert(record.partition(), record.offset() + 1);
            if chunk.len() + event.len() < EVENTS_CHUNK_BYTES {
                next = futures_util::FutureExt::now_or_never(self.consumer.recv());
            }
            // With many partitions the id is long, so only the last event of a chunk has it.
            if next.is_none() || self.offsets.len() <= EVENT_ID_PARTITIONS_MAX {
                let _ = writeln!(chunk, "id: {}", self.id());
            }
            chunk.push_str(&event);
        }

        let pause = self
            .call
            .proxy
            .rates
            .count_bytes(&self.call.user.account, chunk.len());
        if !pause.is_zero() {
            sleep(pause).await;
        }
        Ok(())
    }

    /// Checks that the login and the topic are still the same, and takes up new partitions.
    async fn look_again(&mut self) -> Result<()> {
        self.call.proxy.users.confirm(&self.call.user).await?;
        let topic = self.call.topic(&self.call.parameters[0]).await?;
        if topic.id.to_string() != self.topic_id {
            return Err(Problem::new(410, "The topic was deleted and created again"));
        }

        if self.only.is_some() || topic.partitions.len() <= self.offsets.len() {
            return Ok(());
        }

        for partition in &topic.partitions {
            self.offsets.entry(partition.index).or_insert(0);
        }
        self.assign()
    }

    /// Returns a record's event. A record that cannot be decoded is sent in base64, unless a retry may succeed.
    async fn event(&mut self, record: &ConsumerRecord) -> Result<String> {
        let whole = record.as_record();
        let headers = whole
            .headers
            .map(|header| json!({"name": header.key_str(), "value": header.value.map(to_base64)}));
        let mut json = json!({
            "topic": record.topic(), "partition": record.partition(), "offset": whole.offset,
            "timestamp": whole.timestamp, "headers": Value::from_iter(headers),
        });

        let key = self.formats[0]
            .decode(Payload::key_of(&whole), &mut self.schemas)
            .await;
        let value = self.formats[1]
            .decode(Payload::value_of(&whole), &mut self.schemas)
            .await;

        match (key, value) {
            (Ok(key), Ok(value)) => {
                // Key and value are JSON text already, so they are spliced in before the closing brace.
                let members = json.to_string();
                Ok(format!(
                    "data: {},\"key\":{key},\"value\":{value}}}\n\n",
                    &members[..members.len() - 1]
                ))
            }
            (Err(problem), _) | (_, Err(problem)) if problem.code == RETRIABLE => Err(problem),
            (Err(problem), _) | (_, Err(problem)) => {
                json["key"] = whole.key.map(to_base64).into();
                json["value"] = whole.value.map(to_base64).into();
                json["error"] = problem.message.into();
                Ok(format!("event: undecodable\ndata: {json}\n\n"))
            }
        }
    }

    fn id(&self) -> String {
        let offsets: Vec<_> = self
            .offsets
            .iter()
            .map(|(index, offset)| format!("{index}:{offset}"))
            .collect();
        format!("{}/{}", self.topic_id, offsets.join(","))
    }
}
