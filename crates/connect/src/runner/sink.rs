//! Runs a sink task.
//!
//! An offset is committed only if `put` has accepted all records before it and `pre_commit` has returned it.
//! While the task is paused or retries a `put`, its partitions are paused and the consumer is still polled,
//! so it stays in its group.
//!
//! The task and this runner share the context's `wishes`. The task leaves its requests there, such as seeks and
//! pauses, and finds its assignment and positions. During `put` it can also send questions that a broker has to
//! answer, such as where a partition ends. The worker's orders pause, resume or end the task.

use std::collections::BTreeSet;
use std::mem::take;
use std::sync::Arc;

use klamm_client::unstable::Backoff;
use klamm_client::{
    AutoOffsetReset, ConsumeError, Consumer, Event, GroupOffset, IsolationLevel, StartAt,
    TopicPartition,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use super::own_offsets::OwnOffsets;
use super::sink_batch::SinkBatch;
use super::{Run, TaskParts, sink_questions, sink_topics};
use crate::config::{Config, Pattern};
use crate::limits::{
    FACTS_TIME_STEP_MS, FIRST_TOPIC_DISCOVERY_INTERVAL, IDLE_PUT_INTERVAL,
    TOPIC_DISCOVERY_INTERVAL, TOPIC_ID_INTERVAL,
};
use crate::metrics::Counter;
use crate::store::config_state::TargetState;
use crate::store::statuses::JobState;
use crate::time::retry_backoff;
use crate::topic_scope::{TOPIC_SCOPE, TopicScope};
use crate::unstable::{SinkFactory, SinkTaskHandle};
use crate::{Context, ErrantRecordReporter, Error, Offsets, SinkTaskContext};

struct Sink<'a> {
    run: &'a mut Run,
    task: Box<dyn SinkTaskHandle>,
    context: SinkTaskContext,
    consumer: Consumer,
    discovery: Option<Discovery>,
    batch: SinkBatch,
    /// `None` unless the task keeps its offsets itself.
    own_offsets: Option<OwnOffsets>,
    /// The offsets after the records that `put` has accepted.
    accepted: Offsets,
    /// Partitions that are paused in the consumer.
    paused: BTreeSet<TopicPartition>,
    /// The error of a `put` that is repeated at `put_due`.
    retrying: Option<Error>,
    backoff: Backoff,
    put_due: Instant,
    commit_due: Instant,
    ids_checked: Instant,
    /// The sink belongs to a `klamm database copy`.
    is_of_copy: bool,
}

/// A subscription by `topics.regex`.
struct Discovery {
    pattern: Pattern,
    scope: TopicScope,
    topics: Vec<Arc<str>>,
    interval: Backoff,
    due: Instant,
}

pub(super) async fn run(
    run: &mut Run,
    factory: &dyn SinkFactory,
    parts: TaskParts,
) -> Result<(), Error> {
    let TaskParts {
        settings,
        config,
        pipeline,
        tolerance,
    } = parts;
    // The task may skip bad records only if they go to a dead-letter queue or to the log.
    let reporter = tolerance
        .has_reporter()
        .then(|| ErrantRecordReporter::new(tolerance.clone()));
    let context = SinkTaskContext::new(&run.job.connector, run.task_number(), reporter);
    // The receiver is dropped at once, so a question outside of `put` fails.
    context.wishes().lock().questions = Some(mpsc::unbounded_channel().0);
    run.warnings = context.warnings().clone();

    let clients = run.herder.clients(Some(&config));
    let mut consumer = clients.consumer_config(&format!("connector-consumer-{}", run.job))?;
    let group_id = clients.sink_group(&run.job.connector)?;
    consumer.group_id = Some(group_id.clone());

    let mut task = factory.start_task(settings, context.clone()).await?;
    // A task says during its start whether it stores offsets in its destination, so the consumer is made
    // afterwards. Such a task must neither get aborted records nor pass over deleted ones unnoticed.
    let keeps_offsets = context.wishes().lock().keeps_offsets;
    if keeps_offsets {
        consumer.isolation_level = IsolationLevel::ReadCommitted;
        consumer.auto_offset_reset = AutoOffsetReset::None;
    }

    let consumer = match Consumer::new(consumer).context("Failed to construct kafka consumer") {
        Ok(consumer) => consumer,
        Err(error) => {
            task.stop().await;
            return Err(error);
        }
    };
    context.set_group(group_id, consumer.admin());

    let mut sink = Sink {
        consumer,
        task,
        own_offsets: keeps_offsets.then(OwnOffsets::default),
        discovery: None,
        batch: SinkBatch::new(pipeline, tolerance),
        accepted: Offsets::new(),
        paused: BTreeSet::new(),
        retrying: None,
        backoff: retry_backoff(),
        put_due: Instant::now(),
        ids_checked: Instant::now(),
        is_of_copy: super::is_of_copy(&config),
        commit_due: Instant::now() + run.herder.settings.flush_interval,
        run,
        context,
    };

    let ended = sink.pump(&config).await;
    // The accepted records are committed and the partitions closed, even after a failure.
    let closed = sink.revoke(&sink.context.assignment()).await;
    sink.task.stop().await;
    // A consumer that cannot leave its group is removed when its session expires.
    let _ = timeout(
        sink.run.herder.settings.flush_timeout,
        sink.consumer.close(),
    )
    .await;
    ended.and(closed)
}

impl Sink<'_> {
    /// Consumes, puts and commits until the task fails or is ordered to end.
    async fn pump(&mut self, config: &Config) -> Result<(), Error> {
        self.subscribe(config)?;
        while let Some(target) = self.run.order() {
            let is_running = target == TargetState::Started;
            self.run
                .report(
                    if is_running {
                        JobState::Running
                    } else {
                        JobState::Paused
                    },
                    self.retrying.as_ref(),
                )
                .await;

            self.discover().await?;
            self.steer(!is_running || self.retrying.is_some());
            self.consume(if is_running {
                self.put_due.min(self.commit_due)
            } else {
                self.commit_due
            })
            .await?;

            // A topic that was created again shows only in its id. Ids are refreshed more often while records flow.
            let interval = if self.batch.is_empty() {
                TOPIC_DISCOVERY_INTERVAL
            } else {
                TOPIC_ID_INTERVAL
            };
            if self.ids_checked.elapsed() >= interval {
                self.refresh_ids().await;
            }

            // New records are put at once. A retry, and the empty `put` of an idle task, wait for `put_due`.
            if is_running
                && (Instant::now() >= self.put_due
                    || (self.retrying.is_none() && !self.batch.is_empty()))
            {
                self.put().await?;
            }

            let is_requested = take(&mut self.context.wishes().lock().is_commit_due);
            if is_requested || Instant::now() >= self.commit_due {
                self.commit_or_rewind().await?;
            }
        }
        Ok(())
    }

    fn subscribe(&mut self, config: &Config) -> Result<(), Error> {
        let pattern: String = config.get("topics.regex")?;
        let scope = TopicScope::of(config.settings())?;
        if pattern.is_empty() {
            let topics: Vec<String> = config.get("topics")?;
            for topic in &topics {
                scope.require(topic)?;
            }
            return self
                .consumer
                .subscribe(topics)
                .context("Failed to subscribe");
        }

        let pattern = Pattern::new(&pattern)?;
        self.discovery = Some(Discovery {
            pattern,
            scope,
            topics: Vec::new(),
            interval: Backoff::new(FIRST_TOPIC_DISCOVERY_INTERVAL, TOPIC_DISCOVERY_INTERVAL),
            due: Instant::now(),
        });
        Ok(())
    }

    /// Subscribes to the topics that match `topics.regex` now, if the sink has a pattern and a look is due.
    async fn discover(&mut self) -> Result<(), Error> {
        let Some(discovery) = self
            .discovery
            .as_mut()
            .filter(|discovery| Instant::now() >= discovery.due)
        else {
            return Ok(());
        };

        // Nothing is put during the listing, so it gets little time. After a failure the subscription stays as it
        // is until the next look.
        let include_internal = false;
        let listed = timeout(
            IDLE_PUT_INTERVAL * 4,
            self.consumer.admin().list_topics(include_internal),
        )
        .await;
        discovery.due = Instant::now() + discovery.interval.next_pause();
        let Ok(Ok(all)) = listed else { return Ok(()) };

        let mut topics = Vec::new();
        for topic in &all {
            if discovery.pattern.matches(&topic.name)? {
                topics.push(Arc::clone(&topic.name));
            }
        }

        // The warning names no topic, since the connector's author may have no right to see it.
        let matched = topics.len();
        topics.retain(|topic| discovery.scope.holds(topic));
        if topics.len() == matched {
            self.run.warnings.clear(TOPIC_SCOPE);
        } else {
            self.run.warnings.set(
                TOPIC_SCOPE,
                "topics.regex also matches topics outside klamm.topics, which are not read",
            );
        }

        if topics == discovery.topics {
            return Ok(());
        }
        discovery.topics.clone_from(&topics);
        // An empty subscription leaves the group at once, so the partitions are committed and closed first.
        if topics.is_empty() {
            self.revoke(&self.context.assignment()).await?;
        }
        self.consumer
            .subscribe(topics)
            .context("Failed to subscribe")
    }

    /// Waits for an event, and adds the records that have come with it to the batch.
    async fn consume(&mut self, until: Instant) -> Result<(), Error> {
        let mut next = tokio::select! {
            biased;
            _ = self.run.orders.changed() => None,
            event = self.consumer.next() => Some(event),
            () = sleep_until(until) => None,
        };
        while let Some(event) = next.take() {
            match event {
                Ok(Event::Records(records)) => {
                    // Records prove that the partition's start was valid, so a later `NoOffset` is final.
                    if let Some(own) = &mut self.own_offsets {
                        own.on_records(records.partition());
                    }
                    self.batch.push(records);
                    next = if self.batch.is_full() {
                        None
                    } else {
                        self.consumer.try_next()
                    };
                }
                Ok(Event::Assigned(partitions)) => {
                    // A topic with open partitions keeps its old id in `open`. So one that was created again is
                    // reopened first.
                    self.follow_topics().await?;
                    self.open(&partitions).await?;
                }
                Ok(Event::Revoked(partitions)) => self.revoke(&partitions).await?,
                // Another member may own these already, so nothing is committed.
                Ok(Event::Lost(partitions)) => self.close(&partitions).await?,
                Ok(Event::EndOfPartition { .. }) => {}
                // The task was too slow for `max.poll.interval.ms`. The consumer joins again by itself.
                Err(error @ ConsumeError::PollTimeout { .. }) => {
                    tracing::warn!("task {}: {error}", self.run.job)
                }
                Err(ConsumeError::NoOffset { partition })
                    if let Some(own) = &mut self.own_offsets =>
                {
                    // The first report may predate the task's seek, so the position is tried once more. If the log
                    // does not have it, the task fails.
                    own.on_no_offset(&self.consumer, &partition)?;
                }
                Err(error) => return Err(error).context("Failed to consume"),
            }
        }
        Ok(())
    }

    /// Carries out the task's seeks and pauses. The consumer refuses those of partitions that it has just
    /// lost.
    fn steer(&mut self, is_held: bool) {
        self.seek();
        let wishes = self.context.wishes().lock();
        let wanted = if is_held {
            wishes.assignment.clone()
        } else {
            &wishes.pause & &wishes.assignment
        };

        for partition in wanted.symmetric_difference(&self.paused) {
            let one = std::slice::from_ref(partition);
            let _ = if wanted.contains(partition) {
                self.consumer.pause(one)
            } else {
                self.consumer.resume(one)
            };
        }
        self.paused = wanted;
    }

    fn seek(&mut self) {
        for partition in take(&mut self.context.wishes().lock().seek_start) {
            if self.consumer.seek(&partition, StartAt::Earliest).is_ok() {
                self.batch.forget(&partition);
                self.accepted.remove(&partition);
            }
        }

        for (partition, offset) in take(&mut self.context.wishes().lock().seek) {
            if self
                .consumer
                .seek(&partition, StartAt::Offset(offset))
                .is_ok()
            {
                self.batch.forget(&partition);
                self.accepted.insert(partition, offset);
            }
        }
    }

    /// Hands the batch to the task, and sets the time of the next `put`. After a retriable error the batch is kept.
    async fn put(&mut self) -> Result<(), Error> {
        // A task that keeps its offsets is told the consumer's positions. They may be those of a topic that was
        // created again, so the ids are compared afterwards, and the positions are discarded if one has changed.
        if self.own_offsets.is_some() {
            OwnOffsets::tell_positions(&self.consumer, &self.context);
        }
        if self.reopen_replaced().await? {
            self.context.wishes().lock().positions.clear();
            return Ok(());
        }

        let began_ms = jiff::Timestamp::now().as_millisecond();
        let (records, read) = self.batch.decode().await?;
        let sent = records.len();
        // The task's questions are answered for as long as its `put` runs.
        let (asking, questions) = mpsc::unbounded_channel();
        self.context.wishes().lock().questions = Some(asking);
        let patience = self.run.herder.settings.flush_timeout;
        let outcome = tokio::select! {
            biased;
            outcome = self.task.put(records) => outcome,
            never = Box::pin(sink_questions::answer(questions, &self.consumer, patience)) => match never {},
        };
        // Facts are figures that the task wants shown in its status.
        if let Some(mut facts) = self.context.wishes().lock().facts.take() {
            // The facts of a sink that hangs stay in the status, so a copy's facts say how old they are.
            if self.is_of_copy && facts.is_object() {
                facts["checked_ms"] = (began_ms - began_ms % FACTS_TIME_STEP_MS).into();
            }
            self.run.facts = Some(facts);
        }

        let pause = match outcome {
            Ok(()) => {
                self.run.counters.add(Counter::Read, read);
                self.run.counters.add(Counter::Sent, sent);
                self.note_accepted().await;
                self.retrying = None;
                self.backoff = retry_backoff();
                IDLE_PUT_INTERVAL
            }
            Err(error) if error.is_retriable() => {
                tracing::warn!("task {} retries: {}", self.run.job, self.run.shown(&error));
                self.run.counters.add(Counter::Retries, 1);
                self.retrying = Some(error);
                self.context
                    .wishes()
                    .lock()
                    .retry_after
                    .take()
                    .unwrap_or_else(|| self.backoff.next_pause())
            }
            Err(error) => {
                return Err(
                    Error::new("Exiting WorkerSinkTask due to unrecoverable exception.")
                        .caused_by(error),
                );
            }
        };
        self.put_due = Instant::now() + pause;
        Ok(())
    }

    async fn note_accepted(&mut self) {
        for (partition, offset) in self.batch.accepted() {
            self.run.note_topic(&partition.topic).await;
            self.accepted.insert(partition, offset);
        }
        self.accepted
            .append(&mut self.context.wishes().lock().positions);

        let lags = self.accepted.iter().filter_map(|(partition, offset)| {
            Some(self.consumer.high_watermark(partition)? - offset)
        });
        self.run
            .counters
            .set(Counter::Lag, lags.max().unwrap_or(0).max(0) as usize);
    }

    /// Flushes the task and commits its offsets. Only a failed flush is an error: the next commit makes up for a
    /// failed one.
    async fn commit(&mut self) -> Result<(), Error> {
        // A seek that the task has asked for changes the offsets to commit.
        self.seek();
        if self.accepted.is_empty() {
            return Ok(());
        }

        // After a failed flush, no accepted record may count as written.
        let mut offsets = self
            .task
            .pre_commit(self.accepted.clone())
            .await
            .inspect_err(|_| self.accepted.clear())?;
        // The task may hold an offset back, but cannot commit beyond the records that it has accepted.
        offsets.retain(|partition, offset| {
            self.accepted
                .get(partition)
                .is_some_and(|accepted| *offset <= *accepted)
        });

        let metadata = self.context.offset_metadata();
        let described = |offset| GroupOffset {
            metadata: metadata.to_owned(),
            ..GroupOffset::new(offset)
        };
        let offsets = offsets
            .into_iter()
            .map(|(partition, offset)| (partition, described(offset)))
            .collect();
        let committed = timeout(
            self.run.herder.settings.flush_timeout,
            self.consumer.commit_offsets(&offsets),
        )
        .await;

        match committed
            .context("offset.flush.timeout.ms expired")
            .and_then(|answer| answer.context("the commit was refused"))
        {
            Ok(()) => self.run.counters.add(Counter::Commits, 1),
            Err(error) => {
                tracing::warn!(
                    "task {} could not commit its offsets: {error}",
                    self.run.job
                );
                self.run.counters.add(Counter::CommitFailures, 1);
            }
        }
        Ok(())
    }

    /// After a retriable failure, all records since the last commit are consumed again.
    async fn commit_or_rewind(&mut self) -> Result<(), Error> {
        let committed = if self.follow_topics().await? {
            self.commit().await
        } else {
            Ok(())
        };
        self.commit_due = Instant::now() + self.run.herder.settings.flush_interval;
        let error = match committed {
            Err(error) if error.is_retriable() => error,
            other => return other,
        };

        tracing::warn!(
            "task {} rewinds to its committed offsets: {error}",
            self.run.job
        );
        self.run.counters.add(Counter::CommitFailures, 1);

        let partitions = self.context.assignment();
        self.close(&partitions).await?;
        for partition in &partitions {
            let _ = self.consumer.seek(partition, StartAt::Committed);
        }
        self.retrying = Some(error);
        self.put_due = Instant::now() + self.backoff.next_pause();
        self.open(&partitions).await
    }

    async fn open(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        let refreshed = sink_topics::refresh(&self.consumer, partitions).await;
        sink_topics::note_ids(&self.consumer, &self.context, partitions);

        self.context
            .wishes()
            .lock()
            .assignment
            .extend(partitions.iter().cloned());
        self.run
            .counters
            .set(Counter::Partitions, self.context.assignment().len());

        if let Some(own) = &mut self.own_offsets {
            own.on_open(partitions);
        }
        refreshed?;
        self.task.open(partitions).await
    }

    /// Asks for the ids of the task's topics. Returns false if the brokers do not tell in time.
    async fn refresh_ids(&mut self) -> bool {
        let partitions = self.context.assignment();
        let patience = self.run.herder.settings.flush_timeout;
        let refreshed = timeout(patience, sink_topics::refresh(&self.consumer, &partitions)).await;
        self.ids_checked = Instant::now();

        let warn = |error: &Error| {
            tracing::warn!(
                "task {} could not check the ids of its topics: {error}",
                self.run.job
            )
        };
        refreshed
            .context("offset.flush.timeout.ms expired")
            .flatten()
            .inspect_err(warn)
            .is_ok()
    }

    /// Returns whether the ids are fresh; offsets are committed only then.
    async fn follow_topics(&mut self) -> Result<bool, Error> {
        let is_fresh = self.refresh_ids().await;
        self.reopen_replaced().await?;
        Ok(is_fresh)
    }

    /// Closes and opens the partitions of topics that were created again. Returns whether there were any.
    async fn reopen_replaced(&mut self) -> Result<bool, Error> {
        let starts = sink_topics::replaced(&self.consumer, &self.context);
        if starts.is_empty() {
            return Ok(false);
        }

        let partitions = Vec::from_iter(starts.iter().map(|(partition, _)| partition.clone()));
        self.close(&partitions).await?;
        for (partition, start) in starts {
            let _ = self.consumer.resume(std::slice::from_ref(&partition));
            let _ = self.consumer.seek(&partition, start);
        }
        self.open(&partitions).await.map(|()| true)
    }

    async fn revoke(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        // An offset of a deleted topic would make the next owner skip the start of the new one.
        if !self.accepted.is_empty() {
            self.refresh_ids().await;
            for (partition, _) in sink_topics::replaced(&self.consumer, &self.context) {
                self.accepted.remove(&partition);
            }
        }
        let committed = self.commit().await;
        committed.and(self.close(partitions).await)
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for partition in partitions {
            self.batch.forget(partition);
            self.accepted.remove(partition);
            self.paused.remove(partition);
            self.context.wishes().lock().assignment.remove(partition);
        }
        self.run
            .counters
            .set(Counter::Partitions, self.context.assignment().len());
        self.task.close(partitions).await
    }
}
