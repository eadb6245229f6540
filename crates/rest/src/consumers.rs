//! The routes of version 2's consumers.
//!
//! The parameters of a path are the group and the name of the *instance*, which is one consumer. Its *source* is its
//! subscription or assignment. Error codes are those of Confluent's proxy: an HTTP status, or one with two more digits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::Response;
use klamm_client::{Consumer, GroupOffset, StartAt, TopicPartition};
use klamm_net::HeldToken;
use klamm_serdes::Deserializer;
use klamm_text::pattern::Pattern;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::call::{Call, no_content, ok, reply};
use crate::format::Format;
use crate::instances::{Instance, InstanceGuard, Source};
use crate::limits::READ_TIME_MAX;
use crate::numbers;
use crate::problem::{ILLEGAL_STATE, Problem, Result};

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Subscription {
    topics: Option<Vec<String>>,
    topic_pattern: Option<String>,
}

/// The body of the routes that name partitions, with or without a position in each.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Places {
    partitions: Option<Vec<PartitionInBody>>,
    offsets: Option<Vec<PartitionInBody>>,
    timestamps: Option<Vec<PartitionInBody>>,
}

/// A partition in a request's body, with or without a position in it. Clients send back whole
/// records here, so other members are ignored.
#[derive(Deserialize)]
struct PartitionInBody {
    topic: String,
    #[serde(deserialize_with = "numbers::required")]
    partition: u32,
    #[serde(default, deserialize_with = "numbers::optional")]
    offset: Option<i64>,
    #[serde(default, deserialize_with = "numbers::time")]
    timestamp: Option<jiff::Timestamp>,
    metadata: Option<String>,
}

pub(crate) async fn create(call: Call, body: Body) -> Result<Response> {
    let invalid =
        |problem: String| Problem::new(42204, format!("Invalid consumer configuration: {problem}"));
    let group = &call.parameters[0];
    let proxy = &call.proxy;
    let mut config = proxy.config.consumer(&call.user.caller.client)?;
    let mut name = None;
    let mut format = Format::Binary;
    let mut read_timeout = proxy.config.read_timeout;
    let mut bytes_min = 0;

    for (setting, value) in call
        .optional::<Map<String, Value>>(body)
        .await?
        .unwrap_or_default()
    {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        let number = || {
            text.parse::<i32>()
                .map_err(|_| invalid(format!("{setting} is not a number")))
        };
        match setting.as_str() {
            _ if value.is_null() => {}
            "id" | "name" => name = Some(text).filter(|name| !name.is_empty()),
            "format" => format = text.parse().map_err(invalid)?,
            "auto.offset.reset" => config.set(&setting, &text)?,
            "auto.commit.enable" => config.set("enable.auto.commit", &text)?,
            "fetch.min.bytes" | "responseMinBytes" => bytes_min = number()?.max(0) as usize,
            "consumer.request.timeout.ms" | "requestWaitMs" => {
                read_timeout = Duration::from_millis(number()?.max(0) as u64)
            }
            _ => {
                return Err(Problem::new(
                    422,
                    format!("Unrecognized field: {setting:.100}"),
                ));
            }
        }
    }

    let name = match name {
        Some(name) if name.len() > 255 || name.contains(char::is_control) => {
            return Err(invalid("name".to_owned()));
        }
        Some(name) => name,
        None => format!(
            "rest-consumer-{:016x}",
            getrandom::u64().map_err(|error| Problem::new(500, error))?
        ),
    };

    config.set("group.id", group)?;
    // The consumer outlives the caller's OAuth token. It gets a holder of its own, which each later request renews.
    let token = config
        .client
        .security
        .held_token()
        .map(|token| HeldToken::new(&token.get()));
    if let Some(token) = &token {
        config.client.security.hold_token(token.clone());
    }

    proxy
        .instances
        .add(&call.user, &call.parameters[0], &name, || {
            let schemas = Deserializer::new(proxy.registry.clone());
            let mut instance = Instance::new(Consumer::new(config)?, format, schemas, read_timeout);
            instance.token = token;
            instance.bytes_min = bytes_min;
            Ok(instance)
        })?;

    let [group, escaped] = [group, &name].map(|part| utf8_percent_encode(part, ESCAPED));
    ok(
        &json!({"instance_id": name, "base_uri": format!("{}/consumers/{group}/instances/{escaped}", call.base_url())}),
    )
}

pub(crate) async fn delete(call: Call, _: Body) -> Result<Response> {
    let mut instance = call
        .proxy
        .instances
        .remove(&call.user, &call.parameters[0], &call.parameters[1])
        .await?;
    instance.acknowledge();
    // The consumer leaves its group even if the caller hangs up.
    tokio::spawn(instance.consumer.close())
        .await
        .map_err(|error| Problem::new(500, error))??;
    no_content()
}

pub(crate) async fn subscribe(call: Call, body: Body) -> Result<Response> {
    let wanted: Subscription = call.required(body).await?;
    let mut instance = named_instance(&call).await?;
    if matches!(instance.source, Source::Assigned) {
        return Err(exclusive());
    }

    match (wanted.topics, wanted.topic_pattern) {
        (Some(topics), None) if topics.is_empty() => end_source(&mut instance),
        (Some(topics), None) => {
            check_visible(&call, topics.iter().map(String::as_str)).await?;
            instance.change_source(Source::Topics(topics));
            instance.subscribe()?;
        }
        (None, Some(pattern)) => {
            let pattern = Pattern::new(&pattern)
                .map_err(|error| Problem::new(422, format!("topic_pattern: {error}")))?;
            // Only a pattern that takes linear time is safe from a caller.
            let linear = pattern.to_whole_regex();
            let linear = linear.ok_or_else(|| {
                Problem::new(
                    422,
                    "topic_pattern must not use lookaround or backreferences",
                )
            })?;
            instance.change_source(Source::Pattern(Arc::new(move |topic| {
                linear.is_match(topic)
            })));
            instance.subscribe()?;
        }
        (Some(_), Some(_)) => return Err(exclusive()),
        (None, None) => {
            return Err(Problem::new(
                422,
                "The request needs topics or topic_pattern",
            ));
        }
    }
    no_content()
}

pub(crate) async fn subscription(call: Call, _: Body) -> Result<Response> {
    let instance = named_instance(&call).await?;
    let topics: BTreeSet<_> = match &instance.source {
        Source::Topics(topics) => topics.iter().cloned().collect(),
        Source::Pattern(_) => instance
            .consumer
            .assignment()
            .iter()
            .map(|partition| partition.topic.to_string())
            .collect(),
        Source::Nothing | Source::Assigned => BTreeSet::new(),
    };
    ok(&json!({"topics": topics}))
}

pub(crate) async fn unsubscribe(call: Call, _: Body) -> Result<Response> {
    end_source(&mut *named_instance(&call).await?);
    no_content()
}

pub(crate) async fn assign(call: Call, body: Body) -> Result<Response> {
    let partitions = partitions(&call, body).await?;
    let mut instance = named_instance(&call).await?;
    match instance.source {
        Source::Topics(_) | Source::Pattern(_) => return Err(exclusive()),
        _ if partitions.is_empty() => end_source(&mut instance),
        _ => {
            check_visible(&call, partitions.iter().map(|partition| &*partition.topic)).await?;
            let positions = instance.change_source(Source::Assigned);
            let start = |partition: &TopicPartition| {
                positions
                    .get(partition)
                    .copied()
                    .map_or(StartAt::Committed, StartAt::Offset)
            };
            instance.consumer.assign(
                partitions
                    .iter()
                    .map(|partition| (partition.clone(), start(partition))),
            )?;
        }
    }
    no_content()
}

pub(crate) async fn assignment(call: Call, _: Body) -> Result<Response> {
    let assigned = named_instance(&call).await?.consumer.assignment();
    let assigned = assigned
        .iter()
        .map(|name| json!({"topic": &*name.topic, "partition": name.partition}));
    ok(&json!({"partitions": Value::from_iter(assigned)}))
}

pub(crate) async fn read(call: Call, _: Body) -> Result<Response> {
    let timeout = call
        .query::<i64>("timeout")?
        .and_then(|ms| u64::try_from(ms).ok())
        .map(Duration::from_millis);
    let bytes_max = call
        .query::<i64>("max_bytes")?
        .filter(|bytes| *bytes > 0)
        .map_or(usize::MAX, |bytes| bytes as usize);

    let mut instance = named_instance(&call).await?;
    let accepted = Format::named_in(call.header("accept").unwrap_or_default());
    if !accepted.is_empty() && !accepted.contains(&instance.format) {
        let problem = "The requested embedded data format does not match the deserializer for this consumer instance";
        return Err(Problem::new(40601, problem));
    }

    let deadline = Instant::now() + timeout.unwrap_or(instance.read_timeout).min(READ_TIME_MAX);
    let list = instance
        .read(
            deadline,
            bytes_max.min(call.proxy.config.response_bytes_max),
        )
        .await?;
    call.proxy.rates.count_bytes(&call.user.account, list.len());
    Ok(reply(StatusCode::OK, instance.format.media_type(), list))
}

/// An offset in the body is that of the last record that is done, so the offset after it is
/// committed.
pub(crate) async fn commit(call: Call, body: Body) -> Result<Response> {
    let places = call.optional::<Places>(body).await?.unwrap_or(Places {
        partitions: None,
        offsets: None,
        timestamps: None,
    });
    let mut instance = named_instance(&call).await?;

    match places {
        Places {
            offsets: Some(places),
            partitions: None,
            timestamps: None,
        } => {
            let mut offsets = BTreeMap::new();
            for place in places {
                // An offset of -1 means that no record is done, and commits 0.
                let next = GroupOffset::new(place.offset(-1)?.saturating_add(1));
                offsets.insert(
                    place.partition()?,
                    GroupOffset {
                        metadata: place.metadata.unwrap_or_default(),
                        ..next
                    },
                );
            }
            instance.consumer.commit_offsets(&offsets).await?;
        }
        Places {
            offsets: None,
            partitions: None,
            timestamps: None,
        } => {
            // Without offsets, all records that reads have returned count as done.
            instance.acknowledge();
            instance.consumer.commit().await?;
        }
        _ => {
            return Err(Problem::new(
                422,
                "A commit request must contain offsets, or have no body",
            ));
        }
    }
    ok(&json!([]))
}

pub(crate) async fn committed(call: Call, body: Body) -> Result<Response> {
    let partitions = partitions(&call, body).await?;
    let committed = named_instance(&call)
        .await?
        .consumer
        .committed(&partitions)
        .await?;
    let offsets = committed.iter().map(|(at, offset)| {
        json!({"topic": &*at.topic, "partition": at.partition, "offset": offset.offset, "metadata": offset.metadata})
    });
    ok(&json!({"offsets": Value::from_iter(offsets)}))
}

pub(crate) async fn seek(call: Call, body: Body) -> Result<Response> {
    let Places {
        offsets,
        timestamps,
        partitions: None,
    } = call.required(body).await?
    else {
        return Err(Problem::new(
            422,
            "A seek request must contain offsets or timestamps",
        ));
    };

    let mut starts = Vec::new();
    for place in offsets.unwrap_or_default() {
        starts.push((place.partition()?, StartAt::Offset(place.offset(0)?)));
    }
    for place in timestamps.unwrap_or_default() {
        let time = place.timestamp.ok_or_else(|| {
            Problem::new(422, "A timestamp must have the form 2030-01-02T03:04:05Z")
        })?;
        starts.push((
            place.partition()?,
            StartAt::Timestamp(time.as_millisecond().max(0)),
        ));
    }
    seek_all(&call, starts).await
}

pub(crate) async fn seek_to_beginning(call: Call, body: Body) -> Result<Response> {
    seek_all(
        &call,
        partitions(&call, body)
            .await?
            .into_iter()
            .map(|partition| (partition, StartAt::Earliest))
            .collect(),
    )
    .await
}

pub(crate) async fn seek_to_end(call: Call, body: Body) -> Result<Response> {
    seek_all(
        &call,
        partitions(&call, body)
            .await?
            .into_iter()
            .map(|partition| (partition, StartAt::Latest))
            .collect(),
    )
    .await
}

async fn seek_all(call: &Call, starts: Vec<(TopicPartition, StartAt)>) -> Result<Response> {
    let mut instance = named_instance(call).await?;
    for (partition, start) in &starts {
        instance.seek(partition, *start)?;
    }
    no_content()
}

async fn partitions(call: &Call, body: Body) -> Result<Vec<TopicPartition>> {
    let places = call.required::<Places>(body).await?.partitions;
    places
        .ok_or_else(|| Problem::new(422, "The request needs partitions"))?
        .iter()
        .map(PartitionInBody::partition)
        .collect()
}

/// Fails for a topic that the caller may not see, since a consumer would wait for it without an
/// error. A topic that does not exist yet is accepted.
async fn check_visible(call: &Call, topics: impl Iterator<Item = &str>) -> Result<()> {
    let topics: BTreeSet<_> = topics.map(str::to_owned).collect();
    for (name, topic) in call.admin().describe_topics(topics).await? {
        if let Some(refusal) = topic.err().filter(|refusal| !refusal.code.is_retriable()) {
            return Err(Problem::of_kafka(
                refusal.code,
                format!("topic {name}: {refusal}"),
            ));
        }
    }
    Ok(())
}

fn end_source(instance: &mut Instance) {
    instance.change_source(Source::Nothing);
    instance.consumer.unsubscribe();
}

fn exclusive() -> Problem {
    Problem::new(
        ILLEGAL_STATE,
        "Illegal state: Subscription to topics, partitions and pattern are mutually exclusive",
    )
}

impl PartitionInBody {
    fn partition(&self) -> Result<TopicPartition> {
        let index = i32::try_from(self.partition).map_err(|_| crate::call::no_partition())?;
        Ok(TopicPartition::new(&self.topic, index))
    }

    fn offset(&self, least: i64) -> Result<i64> {
        let offset = self.offset.filter(|offset| *offset >= least);
        offset.ok_or_else(|| {
            Problem::new(
                422,
                format!("Each entry needs an offset of at least {least}"),
            )
        })
    }
}

/// Waits for the turn of a request with the consumer that its path names.
async fn named_instance(call: &Call) -> Result<InstanceGuard> {
    let mut instance = call
        .proxy
        .instances
        .get(&call.user, &call.parameters[0], &call.parameters[1])
        .await?;
    instance
        .schemas
        .set_client(call.user.registry(&call.proxy.registry));
    Ok(instance)
}
