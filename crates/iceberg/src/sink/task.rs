//! A task: it shares one buffer among its topics, and runs the upkeep of those whose first partition it has.
//!
//! Half of `buffer.bytes` fills while the other half is written. When both are full, the partitions are paused.
//!
//! A feed has the waiting rows of one topic, and at most one job that loads or writes its table. The upkeep merges a
//! table's files and expires its snapshots.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_connect_api::config::Config;
use klamm_connect_api::{Error, Offsets, SinkRecord, SinkTask, SinkTaskContext, TopicPartition};
use serde_json::json;
use tokio::sync::Semaphore;

use super::feed::Feed;
use super::settings::Settings;
use crate::catalog::Catalog;
use crate::limits::{REPORT_INTERVAL, REPORTED_COPIED_TABLES_MAX, REPORTED_TABLES_MAX, ROOM_WAIT};
use crate::upkeep::Upkeep;
use crate::waiter::{Job, Owner, Waiter};

/// A worker runs the upkeep of one table at a time, which bounds the memory of merges.
static UPKEEP_TURN: Semaphore = Semaphore::const_new(1);

pub(crate) struct Task {
    settings: Arc<Settings>,
    context: SinkTaskContext,
    catalog: Arc<dyn Catalog>,
    waiter: Waiter,
    _owner: Owner,
    feeds: BTreeMap<Arc<str>, Feed>,
    /// By topic, with the time of the next round. The one that runs is not here.
    upkeeps: BTreeMap<Arc<str>, (Instant, Upkeep)>,
    running_upkeep: Option<(Arc<str>, Job<Round>)>,
    report_due: Instant,
}

/// The upkeep that has run, and whether more files wait to be merged.
type Round = (Upkeep, Result<bool, Error>);

impl SinkTask for Task {
    async fn start(config: Config, context: SinkTaskContext) -> Result<Self, Error> {
        context.keep_offsets();
        let settings = Settings::new(&config)?;
        let (waiter, _owner) = Waiter::new();
        Ok(Self {
            catalog: settings.open_catalog(&waiter)?,
            settings: Arc::new(settings),
            context,
            waiter,
            _owner,
            feeds: BTreeMap::new(),
            upkeeps: BTreeMap::new(),
            running_upkeep: None,
            report_due: Instant::now(),
        })
    }

    async fn open(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for TopicPartition { topic, partition } in partitions {
            let new = || {
                Feed::new(
                    &self.settings,
                    &self.context,
                    self.settings.target(topic, &self.catalog, &self.waiter),
                )
            };
            self.feeds
                .entry(Arc::clone(topic))
                .or_insert_with(new)
                .partitions
                .insert(*partition);
        }

        self.rewind(partitions);
        // A feed without partitions has kept its index until now, since a rebalance may give them back.
        self.feeds.retain(|_, feed| !feed.partitions.is_empty());
        Ok(())
    }

    async fn close(&mut self, partitions: &[TopicPartition]) -> Result<(), Error> {
        for TopicPartition { topic, partition } in partitions {
            if let Some(feed) = self.feeds.get_mut(topic) {
                feed.partitions.remove(partition);
            }
        }
        self.rewind(partitions);
        Ok(())
    }

    async fn put(&mut self, records: Vec<SinkRecord>) -> Result<(), Error> {
        // The worker would repeat the call after a retriable error, and some of the records are rows already.
        self.step(&records).await.map_err(|error| {
            if error.is_retriable() {
                Error::new(error.to_string())
            } else {
                error
            }
        })
    }

    async fn pre_commit(&mut self, _: Offsets) -> Result<Offsets, Error> {
        let each = self.feeds.values().flat_map(|feed| {
            feed.span
                .from
                .iter()
                .map(|(partition, offset)| (feed.partition(*partition), *offset))
        });
        Ok(each.collect())
    }
}

impl Task {
    fn rewind(&mut self, partitions: &[TopicPartition]) {
        for (topic, feed) in &mut self.feeds {
            if partitions.iter().any(|partition| partition.topic == *topic) {
                feed.rewind();
            }
        }
    }

    async fn step(&mut self, records: &[SinkRecord]) -> Result<(), Error> {
        for records in records.chunk_by(|a, b| a.original_topic == b.original_topic) {
            // `open` has made a feed for each assigned topic.
            if let Some(feed) = self.feeds.get_mut(&records[0].original_topic) {
                feed.accept(records).await?;
            }
        }

        // The positions are those before this call, so they are noted before any feed seeks.
        for feed in self.feeds.values_mut() {
            feed.note_positions();
        }

        // Each feed takes the outcome of a finished job, without waiting, and starts the load or commit that is due.
        for feed in self.feeds.values_mut() {
            feed.collect(Duration::ZERO).await?;
            feed.advance().await?;
        }

        // The feeds pause their partitions while the buffer is full, and resume them afterwards.
        let has_room = self.make_room().await?;
        for feed in self.feeds.values() {
            feed.steer(has_room);
        }
        self.run_upkeep().await?;

        if Instant::now() >= self.report_due {
            self.report_due = Instant::now() + REPORT_INTERVAL;
            let feeds = self
                .feeds
                .values()
                .filter(|feed| !feed.partitions.is_empty())
                .take(if self.settings.copy.is_some() {
                    REPORTED_COPIED_TABLES_MAX
                } else {
                    REPORTED_TABLES_MAX
                });
            self.context
                .set_facts(json!({ "tables": feeds.map(Feed::facts).collect::<Vec<_>>() }));
        }
        Ok(())
    }

    /// Returns false if the buffer is still full after a while.
    async fn make_room(&mut self) -> Result<bool, Error> {
        let half = self.settings.buffer_bytes / 2;
        let deadline = Instant::now() + ROOM_WAIT;
        while self.feeds.values().map(Feed::memory).sum::<usize>() >= half {
            let may_start = self
                .feeds
                .values()
                .map(|feed| feed.job_memory)
                .sum::<usize>()
                < half;
            let patience = deadline.saturating_duration_since(Instant::now());
            let next = self.feeds.values_mut().max_by_key(|feed| {
                if may_start {
                    feed.memory()
                } else {
                    feed.job_memory
                }
            });
            match next {
                Some(feed) if !feed.is_busy() => feed.write(),
                Some(feed) if !patience.is_zero() => feed.collect(patience).await?,
                _ => return Ok(false),
            }
        }
        Ok(true)
    }

    /// Collects a round of upkeep that has ended, and starts the one that is most overdue.
    async fn run_upkeep(&mut self) -> Result<(), Error> {
        let Some(interval) = self.settings.upkeep_interval else {
            return Ok(());
        };
        if let Some((topic, mut job)) = self.running_upkeep.take_if(|(_, job)| job.is_done()) {
            let (upkeep, outcome) = job.outcome().await?;
            // The copy of a database drops its shadow tables, which halts their upkeep. That one is dropped here, and
            // the next call makes one for the table that is written now.
            if self.settings.copy.is_some() && outcome.as_ref().is_err_and(Error::is_halt) {
                return Ok(());
            }
            let subject = format!("upkeep of {topic}");
            match &outcome {
                Ok(_) => self.context.warnings().clear(&subject),
                Err(error) => self.context.warnings().set(
                    &subject,
                    &format!("maintenance of the table for {topic} failed: {error}"),
                ),
            }
            let has_more_to_merge = matches!(outcome, Ok(true));
            let pause = if has_more_to_merge {
                Duration::ZERO
            } else {
                interval
            };
            self.upkeeps.insert(topic, (Instant::now() + pause, upkeep));
        }

        if self.running_upkeep.is_some() {
            return Ok(());
        }

        // Only the task with a topic's partition 0 runs its upkeep.
        self.upkeeps.retain(|topic, (_, upkeep)| {
            self.feeds.get(topic).is_some_and(|feed| {
                feed.partitions.contains(&0) && feed.written().name == upkeep.target.name
            })
        });
        for (topic, feed) in self
            .feeds
            .iter()
            .filter(|(_, feed)| feed.partitions.contains(&0))
        {
            // Without an age the upkeep only merges files, and the catalog removes the unneeded ones.
            let orphan_age = self
                .settings
                .has_own_upkeep()
                .then_some(self.settings.orphan_age);
            let new = || {
                (
                    Instant::now() + interval,
                    Upkeep::new(feed.written().clone(), orphan_age),
                )
            };
            self.upkeeps.entry(Arc::clone(topic)).or_insert_with(new);
        }

        let due = self
            .upkeeps
            .iter()
            .filter(|(_, (due, _))| *due <= Instant::now())
            // The upkeep could remove the files of a shadow table while they are being copied.
            .filter(|(topic, _)| !self.feeds[*topic].may_be_replacing())
            .min_by_key(|(_, (due, _))| *due);
        if let Some(topic) = due.map(|(topic, _)| Arc::clone(topic))
            && let Ok(turn) = UPKEEP_TURN.try_acquire()
            && let Some((_, mut upkeep)) = self.upkeeps.remove(&topic)
        {
            let round = move || {
                let _turn = turn;
                let outcome = upkeep.run();
                (upkeep, outcome)
            };
            self.running_upkeep = Some((topic, Job::start(round)));
        }
        Ok(())
    }
}
