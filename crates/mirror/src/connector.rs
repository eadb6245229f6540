//! The parts that the three connectors share: periodic work, internal topics, and dividing work among tasks.

use std::future::pending;
use std::time::Duration;

use klamm_client::{Admin, NewTopic};
use klamm_connect::config::Settings;
use klamm_connect::data::{Map, Schema, SchemaAndValue};
use klamm_connect::{Context, Error, SourceRecord, ensure_topic};
use tokio::time::{Instant, sleep_until};

use crate::limits::RETRY_PAUSE;
use crate::{Flow, Side};

/// Intervals that replace MirrorMaker's default of ten minutes. A new topic would have no copy for
/// that long.
const SOONER: [(&str, Duration); 2] = [
    ("refresh.topics", Duration::from_secs(10)),
    ("refresh.groups", Duration::from_secs(60)),
];

/// The timer of one kind of periodic work. It is due at once, and sooner than its interval after a failure.
pub(crate) struct Periodic {
    label: String,
    interval: Option<Duration>,
    due: Option<Instant>,
}

impl Periodic {
    /// Reads `NAME.enabled` and `NAME.interval.seconds`.
    pub(crate) fn new(flow: &Flow, name: &str) -> Result<Self, Error> {
        let is_set = flow
            .config
            .settings()
            .contains_key(&format!("{name}.interval.seconds"));
        let sooner = SOONER.iter().find(|(work, _)| *work == name && !is_set);
        let interval = flow
            .interval(name)?
            .map(|interval| sooner.map_or(interval, |(_, shorter)| *shorter));
        Ok(Self {
            label: format!("{flow}: {name}"),
            interval,
            due: interval.map(|_| Instant::now()),
        })
    }

    /// Waits until the work is due; never returns if it is disabled.
    pub(crate) async fn due(&self) {
        match self.due {
            Some(due) => sleep_until(due).await,
            None => pending().await,
        }
    }

    /// Logs a failure, and sets the next time.
    pub(crate) fn done(&mut self, outcome: Result<(), Error>) {
        let mut pause = self.interval;
        if let Err(error) = outcome {
            tracing::warn!("{} failed and is retried: {error}", self.label);
            pause = Some(pause.map_or(RETRY_PAUSE, |interval| interval.min(RETRY_PAUSE)));
        }
        self.due = pause.map(|pause| Instant::now() + pause);
    }
}

/// Fails with the first problem that a round has collected, and counts the others.
pub(crate) fn first_of(problems: &[String]) -> Result<(), Error> {
    match problems {
        [] => Ok(()),
        [only] => Err(Error::new(only)),
        [first, rest @ ..] => Err(Error::new(format!("{first} (and {} more)", rest.len()))),
    }
}

/// Creates the `heartbeats`, `checkpoints` or `offset-syncs` topic unless it exists.
pub(crate) async fn ensure_internal_topic(
    flow: &Flow,
    side: Side,
    name: &str,
    kind: &str,
) -> Result<(), Error> {
    let admin = flow.admin(side)?;
    let topic = NewTopic {
        partitions: Some(1),
        replication_factor: Some(
            replication_factor(flow, &admin, &format!("{kind}.topic.replication.factor")).await?,
        ),
        configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
        ..NewTopic::new(name)
    };
    ensure_topic(&admin, topic)
        .await
        .context(format!("cluster {}", flow.alias(side)))
}

/// Returns a replication factor. A default is lowered to the number of brokers, a user's value never.
pub(crate) async fn replication_factor(
    flow: &Flow,
    admin: &Admin,
    setting: &str,
) -> Result<i16, Error> {
    let factor: i16 = flow.config.get(setting)?;
    if flow.config.settings().contains_key(setting) {
        return Ok(factor);
    }

    let brokers = admin
        .describe_cluster(false)
        .await
        .context(format!("{flow} cannot list brokers"))?
        .brokers;
    Ok(brokers.len().clamp(1, factor as usize) as i16)
}

/// Deals partitions or groups out to tasks in turn, as the list `setting`.
pub(crate) fn deal(
    flow: &Flow,
    setting: &str,
    items: &[String],
    tasks_max: usize,
) -> Vec<Settings> {
    let count = tasks_max.min(items.len());
    let task = |index: usize| {
        let own: Vec<_> = items
            .iter()
            .skip(index)
            .step_by(count)
            .map(String::as_str)
            .collect();
        let mut settings = flow.config.settings().clone();
        settings.extend([
            (setting.to_owned(), own.join(",")),
            ("task.index".to_owned(), index.to_string()),
        ]);
        settings
    };
    (0..count).map(task).collect()
}

/// Returns a heartbeat or a checkpoint for Connect. Its source offset is always 0.
pub(crate) fn internal_record(
    topic: &str,
    (key, value): (Vec<u8>, Vec<u8>),
    partition: Map,
    now_ms: i64,
) -> SourceRecord {
    let bytes = |bytes| SchemaAndValue::new(Schema::bytes(), bytes);
    let mut record = SourceRecord::new(topic, bytes(value)).key(bytes(key));
    record.partition = Some(0);
    record.timestamp_ms = Some(now_ms);
    record.at(partition, Map::from([("offset", 0_i64.into())]))
}
