//! The status topic: the state of each connector and task, and the topics that each connector has used.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::watch;

use super::topic_log::TopicLog;
use crate::Error;
use crate::clients::Clients;
use crate::job::Job;
use crate::time::now_ms;

/// The state of a connector or a task, as its status shows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum JobState {
    Unassigned,
    Running,
    Paused,
    Stopped,
    Failed,
    Restarting,
}

/// The value of a status record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) state: JobState,
    pub(crate) trace: Option<String>,
    pub(crate) worker_id: String,
    pub(crate) generation: i32,
    pub(crate) version: Option<String>,
    /// Kafka's workers neither write nor read this member.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
    /// The figures that a task reports. Kafka's workers do not know this member either.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) facts: Option<Value>,
}

#[derive(Default)]
pub(crate) struct Statuses {
    pub(crate) jobs: BTreeMap<Job, Status>,
    /// Used topics by connector.
    pub(crate) topics: BTreeMap<String, BTreeSet<String>>,
}

impl Statuses {
    fn apply(&mut self, key: &str, value: Value) {
        match key
            .strip_prefix("status-")
            .and_then(|rest| rest.split_once('-'))
        {
            Some(("connector", name)) => self.on_status(Job::connector(name), value),
            Some(("task", id)) if let Some(job) = Job::parse_task(id) => self.on_status(job, value),
            Some(("topic", rest))
                if let Some((topic, connector)) = rest.split_once(":connector-") =>
            {
                self.on_topic(connector, topic, !value.is_null());
            }
            _ => tracing::warn!("skipping the unknown record {key:?} of the status topic"),
        }
    }

    fn on_status(&mut self, job: Job, value: Value) {
        match serde_json::from_value::<Option<Status>>(value) {
            Ok(Some(new)) => {
                // A job's former worker may report its end after the next one has reported its start.
                let is_moved = self
                    .jobs
                    .get(&job)
                    .is_some_and(|old| old.worker_id != new.worker_id);
                if !(is_moved && new.state == JobState::Unassigned) {
                    self.jobs.insert(job, new);
                }
            }
            Ok(None) => drop(self.jobs.remove(&job)),
            Err(error) => tracing::warn!("skipping a malformed status of {job}: {error}"),
        }
    }

    fn on_topic(&mut self, connector: &str, topic: &str, is_used: bool) {
        let topics = self.topics.entry(connector.to_owned()).or_default();
        if is_used {
            topics.insert(topic.to_owned())
        } else {
            topics.remove(topic)
        };
        if topics.is_empty() {
            self.topics.remove(connector);
        }
    }
}

/// Writes don't wait for the broker, so a slow status topic holds no task up.
pub(crate) struct StatusStore {
    state: watch::Sender<Statuses>,
    log: Option<TopicLog>,
}

impl StatusStore {
    pub(crate) async fn open(clients: Clients<'_>) -> Result<Self, Error> {
        let state = watch::Sender::new(Statuses::default());
        if clients.worker.is_standalone {
            return Ok(Self { state, log: None });
        }

        let replayed = state.clone();
        let apply =
            move |_, key: &str, value| replayed.send_modify(|state| state.apply(key, value));
        let log = TopicLog::open(
            clients,
            clients.worker.internal_topic("status")?,
            Box::new(apply),
        )
        .await?;
        log.read_to_end().await?;
        Ok(Self {
            state,
            log: Some(log),
        })
    }

    pub(crate) fn state(&self) -> watch::Ref<'_, Statuses> {
        self.state.borrow()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Statuses> {
        self.state.subscribe()
    }

    /// Sets a job's status; `None` deletes it.
    pub(crate) async fn put(&self, job: &Job, status: Option<Status>) {
        self.send(format!("status-{}-{job}", job.kind()), json!(status))
            .await;
    }

    /// Records that a task has used a topic, unless that is known.
    pub(crate) async fn note_topic(&self, Job { connector, task }: &Job, topic: &str) {
        if self
            .state()
            .topics
            .get(connector)
            .is_some_and(|topics| topics.contains(topic))
        {
            return;
        }

        self.state
            .send_modify(|state| state.on_topic(connector, topic, true));
        let used = json!({ "name": topic, "connector": connector, "task": task, "discoverTimestamp": now_ms() });
        self.send(topic_key(connector, topic), json!({ "topic": used }))
            .await;
    }

    pub(crate) async fn reset_topics(&self, connector: &str) {
        let topics = self
            .state()
            .topics
            .get(connector)
            .cloned()
            .unwrap_or_default();
        for topic in topics {
            self.send(topic_key(connector, &topic), Value::Null).await;
        }
    }

    pub(crate) async fn flush(&self) {
        if let Some(log) = &self.log {
            log.flush().await;
        }
    }

    async fn send(&self, key: String, value: Value) {
        let Some(log) = &self.log else {
            return self.state.send_modify(|state| state.apply(&key, value));
        };
        if let Err(error) = log.send(None, &(key, value)).await {
            tracing::error!("could not write a status update: {error}");
        }
    }
}

fn topic_key(connector: &str, topic: &str) -> String {
    format!("status-topic-{topic}:connector-{connector}")
}
