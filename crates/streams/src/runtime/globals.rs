//! Global stores: each stream thread reads their topics from the start, and goes on reading.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{
    Admin, AdminError, ConsumeError, Consumer, ErrorCode, Event, StartAt, Topic, TopicPartition,
    Uuid,
};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::StreamsError;
use super::application::Application;
use super::input::raw_record;
use crate::limits::{LOOKUP_WARNING_INTERVAL, RETRY_PAUSE_MAX};
use crate::task::state::StoreSlot;
use crate::task::{Task, TaskGraph, TaskId};

#[derive(Default)]
pub(super) struct Globals {
    pub stores: Vec<Rc<StoreSlot>>,
    /// The consumer, and the task that writes its records to the stores; `None` without global stores.
    reading: Option<(Consumer, Task)>,
    /// Partitions whose end has never been reached.
    loading: BTreeSet<TopicPartition>,
    /// The topics by name, with the partitions that are read.
    topics: BTreeMap<Arc<str>, Arc<Topic>>,
    /// The look-up that is under way; there is at most one.
    lookup: JoinSet<Result<Vec<Arc<Topic>>, AdminError>>,
    /// `None` if a look-up is due at once.
    lookup_due: Option<Instant>,
    /// When the first look-up since the last successful one began.
    pub unanswered_since: Option<Instant>,
    warned_at: Option<Instant>,
}

impl Globals {
    pub(super) async fn open(
        application: &Application,
        thread: usize,
    ) -> Result<Self, StreamsError> {
        let Application {
            topology,
            config,
            environment,
            ..
        } = application;
        let stores = topology.make_global_stores(config);
        if stores.is_empty() {
            return Ok(Self::default());
        }

        for store in &stores {
            let folder = application
                .dir
                .folder(format!("global-{thread}"), store, config);
            // A store in memory has no folder.
            if let Some(folder) = folder {
                // Without a restore source the folder is emptied, as reading from the start needs it.
                let restore_source = None;
                store.attach(folder, restore_source, environment.now_ms())?;
            }
        }

        let consumer =
            environment.consumer(config.consumer(&application.thread_name(thread), "global")?)?;
        let mut loading = BTreeSet::new();
        let mut topics = BTreeMap::new();
        for name in topology.global_stores.iter().map(|store| &store.topic) {
            let topic = consumer.topic(name).await.map_err(|error| match error {
                AdminError::Refused { refusal, .. }
                    if refusal.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION =>
                {
                    StreamsError::MissingTopics(format!(
                        "Source topics of global stores are missing: {name}."
                    ))
                }
                error => error.into(),
            })?;
            loading.extend(
                topic
                    .partitions
                    .iter()
                    .map(|partition| TopicPartition::new(name, partition.index)),
            );
            topics.insert(topic.name.clone(), topic);
        }
        consumer.assign(
            loading
                .iter()
                .map(|partition| (partition.clone(), StartAt::Earliest)),
        )?;

        // For this task, the global stores are also its own.
        let graph = TaskGraph::new(
            TaskId::GLOBAL,
            config,
            &stores,
            &stores,
            environment.now_ms(),
        );
        // This runs the processors' `init`. `call_out` gives the application's code the background runtime.
        let task =
            application.call_out(|| topology.make_task(&topology.global_members(), graph))?;
        Ok(Self {
            stores,
            reading: Some((consumer, task)),
            loading,
            topics,
            ..Self::default()
        })
    }

    pub(super) fn is_loaded(&self) -> bool {
        self.loading.is_empty()
    }

    /// Looks the topics up in the background, and begins to read the partitions that they have gained.
    pub(super) fn follow_topics(&mut self, interval: Duration) -> Result<(), StreamsError> {
        let found = self.take_lookup(interval);
        let Some((consumer, _)) = &self.reading else {
            return Ok(());
        };

        for topic in found {
            let Some(known) = self.topics.get_mut(&topic.name) else {
                continue;
            };
            check_id(known, Some(topic.id))?;
            for index in known.partitions.len()..topic.partitions.len() {
                consumer.assign_also(
                    TopicPartition::new(&topic.name, index as i32),
                    StartAt::Earliest,
                );
                *known = topic.clone();
            }
        }

        if self.lookup.is_empty() && self.lookup_due.is_none_or(|due| Instant::now() >= due) {
            self.unanswered_since.get_or_insert_with(Instant::now);
            self.lookup.spawn(describe(
                consumer.admin(),
                self.topics.keys().cloned().collect(),
            ));
        }
        Ok(())
    }

    /// Returns the topics if a look-up has just succeeded.
    fn take_lookup(&mut self, interval: Duration) -> Vec<Arc<Topic>> {
        match self.lookup.try_join_next().and_then(Result::ok) {
            None => Vec::new(),
            Some(Ok(topics)) => {
                self.unanswered_since = None;
                self.lookup_due = Some(Instant::now() + interval);
                topics
            }
            Some(Err(error)) => {
                self.lookup_due = Some(Instant::now() + interval.min(RETRY_PAUSE_MAX));
                if self
                    .warned_at
                    .is_none_or(|at| at.elapsed() >= LOOKUP_WARNING_INTERVAL)
                {
                    self.warned_at = Some(Instant::now());
                    tracing::warn!(%error, "cannot look up the topics of the global stores; trying again");
                }
                Vec::new()
            }
        }
    }

    /// Waits for the next event; never returns if there are no global stores.
    pub(super) async fn next(&mut self) -> Result<Event, ConsumeError> {
        match &mut self.reading {
            Some((consumer, _)) => consumer.next().await,
            None => std::future::pending().await,
        }
    }

    /// Takes in the records that have been fetched.
    pub(super) fn update(&mut self, now_ms: i64) -> Result<(), StreamsError> {
        while let Some(event) = self
            .reading
            .as_mut()
            .and_then(|(consumer, _)| consumer.try_next())
        {
            self.handle(event, now_ms)?;
        }
        Ok(())
    }

    pub(super) fn handle(
        &mut self,
        event: Result<Event, ConsumeError>,
        now_ms: i64,
    ) -> Result<(), StreamsError> {
        let Some((consumer, task)) = &mut self.reading else {
            return Ok(());
        };
        match event {
            Ok(Event::Records(records)) => {
                for record in &records {
                    task.add(raw_record(records.partition(), record?))?;
                    task.process(now_ms)?;
                }
                // This flushes the task's caches. No offset is ever committed for a global store.
                task.prepare_commit()?;
                // Every thread would send the same dead letters, so none does, as in Kafka.
                task.take_outputs();
            }
            Ok(Event::EndOfPartition { partition, .. }) => {
                self.loading.remove(&partition);
            }
            Ok(_) => {}
            // The consumer has no reset policy, so this is how it reports a position that is out of range.
            Err(ConsumeError::NoOffset { partition }) => {
                check_id(
                    &self.topics[&partition.topic],
                    consumer.known_topic_id(&partition.topic),
                )?;
                tracing::warn!(%partition, "a global store's position is out of range; reading from the start, so the store may have missed records");
                consumer.seek(&partition, StartAt::Earliest)?;
            }
            Err(error) => return Err(error.into()),
        }
        Ok(())
    }
}

async fn describe(admin: Admin, names: Vec<Arc<str>>) -> Result<Vec<Arc<Topic>>, AdminError> {
    let described = admin.describe_topics(names).await?.into_iter();
    described
        .map(|(name, topic)| {
            topic.map_err(|refusal| AdminError::Refused {
                what: format!("topic `{name}`"),
                refusal,
            })
        })
        .collect()
}

/// Fails if the topic has another id now. Its store would keep the former topic's rows, which a thread that starts
/// later does not have.
fn check_id(known: &Topic, id: Option<Uuid>) -> Result<(), StreamsError> {
    if id.is_some_and(|id| id != known.id) {
        return Err(StreamsError::StoreTopicReplaced {
            topic: known.name.to_string(),
        });
    }
    Ok(())
}
