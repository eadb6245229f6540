//! Debezium's signals from a topic. A record's key is the connector's `topic.prefix`, and its value is JSON with a
//! `type` and `data`.
//!
//! The position in the topic is a part of the [`Backlog`], so a signal and its jobs are stored together, and a restart
//! neither repeats nor loses one. The consumer commits nothing. It asks the group only for the first position, which
//! is Debezium's after a take-over.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, Event, Records, StartAt, TopicPartition,
};
use klamm_connect_api::config::Harm::Misleads;
use klamm_connect_api::config::{Config, ConfigDef, NameRule, Setting};
use klamm_connect_api::unstable::given;
use klamm_connect_api::{Context, Error, Warnings};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use super::requests::CHANNELS;
use crate::engine::{Backlog, Requests, Signal};

const SERVERS: &str = "signal.kafka.bootstrap.servers";
const SUBJECT: &str = "signal topic";
/// The time after which the topic is looked up again. It may have been created, replaced or given more partitions.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The signals that wait for the stream.
const WAITING_MAX: usize = 16;

pub(crate) const CHANNELS_RULE: NameRule = NameRule::ignored(
    &[CHANNELS],
    Misleads,
    "the supported channels are source and kafka, and kafka needs signal.kafka.bootstrap.servers",
)
.unless(|channels, settings| {
    let has_servers = settings
        .get(SERVERS)
        .is_some_and(|servers| !servers.trim().is_empty());
    channels
        .split(',')
        .map(str::trim)
        .all(|channel| channel == "source" || (channel == "kafka" && has_servers))
});
pub(crate) const CONSUMER_RULE: NameRule = NameRule::accepted(&[
    "signal.consumer.*",
    "signal.kafka.poll.timeout.ms",
    "signal.poll.interval.ms",
]);

#[derive(Clone)]
pub(in crate::engine) struct SignalTopic {
    name: String,
    key: String,
    consumer: ConsumerConfig,
}

/// The position after the last signal that was obeyed. This is a stored format.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SignalPosition {
    topic_id: String,
    /// The next offset of each partition.
    offsets: BTreeMap<i32, i64>,
}

/// A record with this connector's key.
pub(crate) struct TopicSignal {
    /// Names the record in a warning.
    pub(crate) id: String,
    pub(crate) signal: Result<Signal, Error>,
    pub(crate) position: SignalPosition,
}

/// Reads the topic until it is dropped.
pub(crate) struct TopicSignals {
    receiver: mpsc::Receiver<TopicSignal>,
    reader: Option<JoinHandle<()>>,
}

#[derive(Deserialize)]
struct Message {
    #[serde(rename = "type")]
    kind: String,
    data: Option<serde_json::Value>,
}

impl SignalTopic {
    pub(in crate::engine) fn config() -> ConfigDef {
        let text = |name, doc| Setting::string(name).optional().doc(doc);
        ConfigDef::new()
            .define(text(SERVERS, "Bootstrap servers for the signal topic."))
            .define(text(
                "signal.kafka.topic",
                "The signal topic; PREFIX-signal by default.",
            ))
            .define(
                Setting::string("signal.kafka.groupId")
                    .default("kafka-signal")
                    .doc("Consumer group of the signal topic. On the first start, signals before this group's \
                        committed offsets are skipped."),
            )
    }

    /// `None` if the settings name no brokers, which [`CHANNELS_RULE`] reports.
    pub(in crate::engine) fn new(config: &Config) -> Result<Option<Self>, Error> {
        let Some(servers) = given(config, SERVERS)? else {
            return Ok(None);
        };
        let key: String = config.get("topic.prefix")?;

        let consumer = ConsumerConfig::builder(&servers)
            .group_id(&config.get::<String>("signal.kafka.groupId")?)
            .auto_offset_reset(AutoOffsetReset::Earliest)
            .set("isolation.level", "read_committed")
            .set_all(config.with_prefix("signal.consumer."))
            .auto_commit(None)
            .build()
            .map_err(|error| {
                Error::config(format!(
                    "{SERVERS} or signal.consumer.* is not valid: {error}"
                ))
            })?;

        let name = given(config, "signal.kafka.topic")?.unwrap_or_else(|| format!("{key}-signal"));
        Ok(Some(Self {
            name,
            key,
            consumer,
        }))
    }

    /// Reads the topic until the task is aborted. A failure only delays the signals, so it is a
    /// warning.
    async fn keep_reading(
        self,
        mut position: SignalPosition,
        sender: mpsc::Sender<TopicSignal>,
        warnings: Warnings,
    ) {
        loop {
            if let Err(error) = self.read(&mut position, &sender, &warnings).await {
                warnings.set(
                    SUBJECT,
                    &format!(
                        "signals cannot be read from the topic {}: {error}",
                        self.name
                    ),
                );
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
    }

    /// Sends the topic's signals. Returns when the topic was replaced, or its number of partitions
    /// has changed.
    async fn read(
        &self,
        position: &mut SignalPosition,
        sender: &mpsc::Sender<TopicSignal>,
        warnings: &Warnings,
    ) -> Result<(), Error> {
        const LOOK_UP: &str = "the topic's metadata cannot be fetched";
        let mut consumer =
            Consumer::new(self.consumer.clone()).context("its consumer cannot start")?;
        let topic = consumer.topic(&self.name).await.context(LOOK_UP)?;

        // A topic that was created again is read from its start. Without a stored id, this is the first read.
        let is_replaced =
            !position.topic_id.is_empty() && position.topic_id != topic.id.to_string();
        if is_replaced {
            position.offsets = (0..topic.partitions.len() as i32)
                .map(|index| (index, 0))
                .collect();
        }
        position.topic_id = topic.id.to_string();

        let start = |index: i32| {
            let start = position
                .offsets
                .get(&index)
                .map_or(StartAt::Committed, |next| StartAt::Offset(*next));
            (TopicPartition::new(self.name.as_str(), index), start)
        };
        consumer
            .assign((0..topic.partitions.len() as i32).map(start))
            .context("it cannot be assigned")?;

        loop {
            let event = tokio::time::timeout(CHECK_INTERVAL, consumer.next()).await;
            // The records of a new topic must not move the position in the old one.
            let now = consumer.topic(&self.name).await.context(LOOK_UP)?;
            warnings.clear(SUBJECT);
            if (now.id, now.partitions.len()) != (topic.id, topic.partitions.len()) {
                return Ok(());
            }

            // The wait has timed out, only so that the topic is looked up again.
            let Ok(event) = event else { continue };
            if let Event::Records(records) = event.context("a fetch has failed")? {
                for signal in self.signals(&records, position)? {
                    // The receiver ends this task when it is dropped.
                    let _ = sender.send(signal).await;
                }
            }
        }
    }

    /// Returns this connector's signals among the records, and moves the position past all records.
    fn signals(
        &self,
        records: &Records,
        position: &mut SignalPosition,
    ) -> Result<Vec<TopicSignal>, Error> {
        let partition = records.partition();
        let mut moved = position.clone();
        let mut signals = Vec::new();

        for record in records.iter() {
            let record = record.context("a record is damaged")?;
            moved.offsets.insert(partition.partition, record.offset + 1);
            if let Some(value) = record.value
                && record.key == Some(self.key.as_bytes())
            {
                let id = format!("at offset {} of {partition}", record.offset);
                signals.push(TopicSignal {
                    id,
                    signal: parse(value),
                    position: moved.clone(),
                });
            }
        }

        *position = moved;
        Ok(signals)
    }
}

fn parse(value: &[u8]) -> Result<Signal, Error> {
    let Message { kind, data } =
        serde_json::from_slice(value).context("the signal is not JSON with a type field")?;
    Signal::parse(
        &kind,
        &data.map(|data| data.to_string()).unwrap_or_default(),
    )
}

impl TopicSignals {
    /// Starts after the last signal that the backlog has. Without a topic, no signal ever arrives.
    pub(crate) fn start(requests: &Requests, backlog: &Backlog, warnings: &Warnings) -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        let reader = requests.signal_topic.clone().map(|topic| {
            tokio::spawn(topic.keep_reading(
                backlog.signal_position().clone(),
                sender,
                warnings.clone(),
            ))
        });
        Self { receiver, reader }
    }

    pub(crate) fn has_any(&self) -> bool {
        !self.receiver.is_empty()
    }

    /// Returns the next signal that has arrived. The caller gives its position to [`Backlog::pass_signal`].
    pub(crate) fn take(&mut self) -> Option<TopicSignal> {
        self.receiver.try_recv().ok()
    }
}

impl Drop for TopicSignals {
    fn drop(&mut self) {
        if let Some(reader) = &self.reader {
            reader.abort();
        }
    }
}

impl SignalPosition {
    pub(in crate::engine) fn is_unset(&self) -> bool {
        self.topic_id.is_empty()
    }
}
