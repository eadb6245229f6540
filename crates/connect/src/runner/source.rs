//! Runs a source task.
//!
//! At least once: an offset is stored only after its record and all records before it are acknowledged.
//!
//! Exactly once (KIP-618): records and offsets go into one transaction. A task reads its offsets only after
//! the leader has fenced the connector's earlier tasks and its own producer has fenced its predecessor.
//!
//! The worker's orders in `Run` pause, resume or end the task. A sweep is ordered by the task: after a snapshot, it
//! deletes the keys of a topic that the snapshot has not sent again.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use klamm_client::unstable::Backoff;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::source_writer::{LatestOffsets, SourceWriter};
use super::sweep::{Comparisons, Sweeper};
use super::topic_creation::TopicCreation;
use super::{Run, TaskParts, topic_watch, verification};
use crate::clients::OwnedProducer;
use crate::config::Config;
use crate::data::Map;
use crate::limits::{IN_FLIGHT_RECORDS_MAX, TRANSACTION_RECORDS_MAX};
use crate::metrics::Counter;
use crate::store::config_state::TargetState;
use crate::store::offsets::ConnectorOffsets;
use crate::store::statuses::JobState;
use crate::time::retry_backoff;
use crate::unstable::{Boundary, SourceFactory, SourceTaskHandle, SweepOrder, SweepStep};
use crate::{Context, Error, SourceRecord, SourceTaskContext, TransactionContext};

/// Keeps a task that returns nothing at once from using a whole core.
const EMPTY_POLL_PAUSE: Duration = Duration::from_millis(1);

/// `transaction.boundary`, if there are transactions.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Transactions {
    None,
    PerPoll,
    PerInterval,
    ByConnector,
}

struct Source<'a> {
    run: &'a mut Run,
    task: Box<dyn SourceTaskHandle>,
    writer: SourceWriter,
    sweeper: Sweeper,
    offsets: ConnectorOffsets,
    transactions: Transactions,
    boundaries: TransactionContext,
    /// Offsets that may be stored, and are not stored yet.
    acknowledged: LatestOffsets,
    /// Whether records were sent since the last commit. With transactions, one is open then.
    has_uncommitted: bool,
    commit_interval: Duration,
    commit_due: Instant,
    backoff: Backoff,
}

/// Runs the task until it fails or is ordered to end. `stores_gaps` is true for a change-capture source, which
/// records where its topics lack changes.
pub(super) async fn run(
    run: &mut Run,
    factory: &dyn SourceFactory,
    parts: TaskParts,
    stores_gaps: bool,
) -> Result<(), Error> {
    let TaskParts {
        settings,
        config,
        pipeline,
        tolerance,
    } = parts;
    let (transactions, commit_interval) = commit_policy(run, &config)?;
    let topics = TopicCreation::new(run, &config)?;
    let Some(producer) = producer(run, &config).await? else {
        return Ok(());
    };

    let offsets = run
        .herder
        .source_offsets(&run.job.connector, &config)
        .await?;

    let boundaries = TransactionContext::default();
    let offered = (transactions == Transactions::ByConnector).then(|| boundaries.clone());
    let context = SourceTaskContext::new(
        &run.job.connector,
        run.task_number(),
        offsets.reader(),
        offered,
    )
    .with_gauges(run.counters.source.clone())
    .with_verifier(verification::verifier(&run.herder));
    run.warnings = context.warnings().clone();
    // A deleted topic is such a gap. Until `_watch` is dropped, the task is told the ids of its topics, including
    // those that the status topic has from earlier runs.
    let _watch = if stores_gaps {
        context
            .written_topics()
            .set_earlier(topic_watch::tracked(&run.herder, &run.job.connector));
        Some(topic_watch::start(
            run,
            producer.admin(),
            context.written_topics().clone(),
        ))
    } else {
        None
    };

    let common_headers = context.common_headers().clone();
    let mut source = Source {
        sweeper: Sweeper::new(run, &config, &context),
        task: factory.start_task(settings, context).await?,
        writer: SourceWriter {
            producer,
            pipeline: Arc::new(pipeline),
            comparisons: Comparisons::default(),
            tolerance,
            topics,
            common_headers,
            in_flight: VecDeque::new(),
        },
        acknowledged: LatestOffsets::default(),
        has_uncommitted: false,
        commit_due: Instant::now() + commit_interval,
        backoff: retry_backoff(),
        run,
        offsets,
        transactions,
        boundaries,
        commit_interval,
    };
    // The worker exports the task's own metrics beside its counters.
    *source.run.counters.own.lock() = source.task.metrics();

    let ended = source.pump().await;
    if let Err(error) = source.finish().await {
        tracing::warn!(
            "task {} will read its last records again: {error}",
            source.run.job
        );
    }
    source.task.stop().await;
    ended
}

fn commit_policy(run: &Run, config: &Config) -> Result<(Transactions, Duration), Error> {
    let interval = run.herder.settings.flush_interval;
    Ok(
        match config
            .get::<String>("transaction.boundary")?
            .to_lowercase()
            .as_str()
        {
            _ if !run.herder.is_exactly_once() => (Transactions::None, interval),
            "interval" => (
                Transactions::PerInterval,
                config
                    .get::<Option<_>>("transaction.boundary.interval.ms")?
                    .unwrap_or(interval),
            ),
            "connector" => (Transactions::ByConnector, interval),
            _ => (Transactions::PerPoll, interval),
        },
    )
}

/// Returns `None` if newer tasks have replaced this one.
async fn producer(run: &Run, config: &Config) -> Result<Option<OwnedProducer>, Error> {
    let Run { herder, job, .. } = run;
    let clients = herder.clients(Some(config));
    let client_id = format!("connector-producer-{job}");
    if !herder.is_exactly_once() {
        let transactional_id = None;
        return clients
            .producer(&client_id, transactional_id)
            .await
            .map(Some);
    }

    let is_current = || {
        herder
            .configs
            .state()
            .find(job)
            .is_some_and(|connector| !connector.is_reconfigured_since(run.config_offset, job))
    };
    if herder
        .configs
        .state()
        .find(job)
        .is_some_and(|connector| connector.needs_fencing)
    {
        herder
            .request_fencing(&job.connector)
            .await
            .context("Failed to perform zombie fencing")?;
    }

    // An outdated task must not create its producer, which would fence its successor's.
    herder.configs.refresh().await?;
    if !is_current() {
        return Ok(None);
    }
    let producer = clients
        .producer(&client_id, Some(herder.transactional_id(job)))
        .await?;
    // A round of fencing for newer tasks may have passed before this producer existed.
    herder.configs.refresh().await?;
    Ok(is_current().then_some(producer))
}

impl Source<'_> {
    async fn pump(&mut self) -> Result<(), Error> {
        while self.run.wait_until_started().await {
            self.run.report(JobState::Running, None).await;
            while self.run.order() == Some(TargetState::Started) {
                let skipped = self.run.counters.get(Counter::Skipped);
                if self.sweeper.announce() {
                    Box::pin(self.sweep()).await?
                } else {
                    self.step().await?
                }
                // The next poll may never return, and only then would the status get its warning.
                if self.run.counters.get(Counter::Skipped) != skipped {
                    self.run.report(JobState::Running, None).await;
                }
                // A task whose records are all filtered out might never wait.
                tokio::task::consume_budget().await;
            }

            if self.transactions != Transactions::ByConnector {
                self.flush().await;
                self.commit().await?;
            }
        }
        Ok(())
    }

    /// Polls once. The poll is cancelled only for an order or for records in flight, so a slow one is not
    /// starved.
    async fn step(&mut self) -> Result<(), Error> {
        let is_plain = self.transactions == Transactions::None;
        let in_flight = &self.writer.in_flight;
        // Without transactions, the oldest record's acknowledgement ends the wait, so that it is settled and makes
        // room. In a transaction, records stay in flight until the commit, so their count must not block the poll.
        let oldest = OptionFuture::from(match in_flight.front() {
            Some(record) if is_plain => record.delivery.clone(),
            _ => None,
        });
        let is_timed = self.has_uncommitted && self.transactions != Transactions::ByConnector;

        let polled = tokio::select! {
            biased;
            _ = self.run.orders.changed() => None,
            polled = self.task.poll(), if !is_plain || in_flight.len() < IN_FLIGHT_RECORDS_MAX => Some(polled),
            Some(_) = oldest => None,
            () = sleep_until(self.commit_due), if is_timed => None,
        };

        let mut boundary = None;
        match polled {
            Some(Ok(records)) => {
                self.send(records).await?;
                // With `transaction.boundary=connector`, the task may have asked to commit or abort after this
                // batch.
                boundary = self.boundaries.take();
            }
            Some(Err(error)) if error.is_retriable() => self.pause_after(&error).await,
            Some(Err(error)) => return Err(error),
            None => {}
        }
        if is_plain {
            self.settle()?;
        }

        // A task that waits for its offsets to be stored asks for an early commit.
        let is_due = self.run.counters.source.take_commit_wish() || self.is_commit_due();
        match boundary.or(is_due.then_some(Boundary::Commit)) {
            Some(Boundary::Commit) => self.commit().await,
            Some(Boundary::Abort) => self.abort().await,
            None => Ok(()),
        }
    }

    async fn send(&mut self, mut records: Vec<SourceRecord>) -> Result<(), Error> {
        self.backoff = retry_backoff();
        self.run.report(JobState::Running, None).await;
        if records.is_empty() {
            sleep(EMPTY_POLL_PAUSE).await;
            return Ok(());
        }

        if self.transactions != Transactions::None && !self.has_uncommitted {
            self.writer
                .producer
                .begin_transaction()
                .context("Failed to begin producer transaction")?;
        }
        self.has_uncommitted = true;

        while let Some((index, orders)) = records
            .iter()
            .enumerate()
            .find_map(|(index, record)| Some((index, SweepOrder::of(record)?)))
        {
            let partition = records[index].source_partition.clone();
            let later = records.split_off(index + 1);
            self.writer
                .send(self.run, std::mem::replace(&mut records, later))
                .await?;
            Box::pin(self.obey(orders, &partition)).await;
        }
        self.writer.send(self.run, records).await
    }

    /// A mark is set between the records. A sweep commits, so it waits for the end of their batch.
    async fn obey(&mut self, orders: Vec<SweepOrder>, partition: &Map) {
        for order in orders {
            // Any order ends the topic's running comparison.
            let comparison = self.writer.comparisons.take(&order);
            if order.step == SweepStep::Sweep {
                self.sweeper.add(order, partition, comparison);
                continue;
            }
            // A record that has failed fails the task before the mark is stored.
            let _ = self.writer.producer.flush().await;
            if order.is_comparison() {
                let comparison = self.sweeper.compare(order, &self.writer.pipeline).await;
                self.writer.comparisons.add(comparison);
            } else if let Some((partition, offset)) = self.sweeper.mark(&order, partition).await {
                self.writer.add_offset(partition, offset);
            }
        }
    }

    /// Runs one step of a sweep. The task is not polled until its end, or a delete could overtake a new row.
    async fn sweep(&mut self) -> Result<(), Error> {
        self.run.report(JobState::Running, None).await;
        self.flush().await;
        self.commit().await?;
        if self.has_uncommitted {
            return Ok(());
        }

        let SourceWriter {
            pipeline, producer, ..
        } = &self.writer;
        if !self.sweeper.has_deletes() {
            tokio::select! {
                biased;
                _ = self.run.orders.changed() => {}
                () = self.sweeper.search(pipeline) => {}
            }
            return Ok(());
        }

        // A transaction that fails is aborted when the task finishes.
        self.has_uncommitted = true;
        self.sweeper
            .delete(pipeline, producer, self.transactions != Transactions::None)
            .await?;
        self.has_uncommitted = false;
        Ok(())
    }

    async fn pause_after(&mut self, error: &Error) {
        tracing::warn!(
            "task {} retries polling: {}",
            self.run.job,
            self.run.shown(error)
        );
        self.run.counters.add(Counter::Retries, 1);
        self.run.report(JobState::Running, Some(error)).await;
        let _ = timeout(self.backoff.next_pause(), self.run.orders.changed()).await;
    }

    fn is_commit_due(&self) -> bool {
        match self.transactions {
            Transactions::PerPoll if self.has_uncommitted => true,
            Transactions::ByConnector if self.has_uncommitted => false,
            Transactions::PerInterval if self.writer.in_flight.len() >= TRANSACTION_RECORDS_MAX => {
                true
            }
            _ => Instant::now() >= self.commit_due,
        }
    }

    /// Tells the task of its acknowledged records in order, and moves their offsets to `acknowledged`.
    fn settle(&mut self) -> Result<(), Error> {
        self.writer
            .settle(self.run, &mut *self.task, &mut self.acknowledged)
    }

    async fn flush(&mut self) {
        let _ = timeout(
            self.run.herder.settings.flush_timeout,
            self.writer.producer.flush(),
        )
        .await;
    }

    /// Stores offsets, then tells the task.
    async fn commit(&mut self) -> Result<(), Error> {
        if self.transactions == Transactions::None {
            // The offsets before a refused record are stored all the same, so a restart does not repeat their
            // records.
            let settled = self.settle();
            let offsets = self.acknowledged.list();
            if !offsets.is_empty() {
                let transactional_producer = None;
                let stored = self.offsets.commit(transactional_producer, &offsets).await;
                match stored {
                    // The record failed first, so its error is the one for the task's status.
                    Err(error) if settled.is_err() => tracing::warn!(
                        "task {} could not store its offsets: {}",
                        self.run.job,
                        self.run.shown(&error)
                    ),
                    other => other?,
                }
            }
            settled?;
        } else if self.has_uncommitted {
            // This adds the offsets to the open transaction and commits it. Only then is the task told of its
            // records.
            self.offsets
                .commit(
                    Some(&self.writer.producer),
                    &self.writer.offsets_in_flight(),
                )
                .await?;
            self.settle()?;
        }

        self.acknowledged = LatestOffsets::default();
        self.has_uncommitted = !self.writer.in_flight.is_empty();
        self.commit_due = Instant::now() + self.commit_interval;
        self.run.counters.add(Counter::Commits, 1);
        if let Err(error) = self.task.commit().await {
            tracing::warn!(
                "task {} could not notify its source of stored offsets: {error}",
                self.run.job
            );
        }
        Ok(())
    }

    async fn abort(&mut self) -> Result<(), Error> {
        self.writer.in_flight.clear();
        if std::mem::take(&mut self.has_uncommitted) {
            self.writer
                .producer
                .abort_transaction()
                .await
                .context("Failed to abort producer transaction")?;
        }
        Ok(())
    }

    /// Keeps what can be kept of uncommitted records, and leaves no transaction open.
    async fn finish(&mut self) -> Result<(), Error> {
        const LATE: &str = "offset.flush.timeout.ms expired";
        let patience = self.run.herder.settings.flush_timeout;
        if self.transactions == Transactions::None && self.has_uncommitted {
            self.flush().await;
            timeout(patience, self.commit()).await.context(LATE)?
        } else {
            timeout(patience, self.abort()).await.context(LATE)?
        }
    }
}
