//! Carries out a source's [`SweepOrder`]s: deletes the keys of a topic that a snapshot has not sent again.
//!
//! A delete cannot be taken back, so it needs proof. Each of the snapshot's rows must be after the
//! mark in this same topic, and the key's last record must be an event of the same table. Without
//! that proof a key is left alone, and the outcome says why. A failure to read ends only the sweep,
//! never the task.
//!
//! The mark is the topic's end offsets before the snapshot. A sweep reads the topic in rounds, each for a range of
//! key hashes that fits into memory. A comparison (`comparison.rs`) has read the topic before its snapshot, so its
//! sweep needs no search.

mod comparison;
mod deletes;
mod index;
mod keys;
mod reading;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use klamm_client::{
    AutoOffsetReset, Consumer, ConsumerConfig, IsolationLevel, OffsetSpec, Producer,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

pub(super) use self::comparison::Comparisons;
use self::comparison::{Comparison, Loader};
use self::deletes::Deletes;
use self::keys::{Census, Hashes, Stale};
use self::reading::{Offsets, Reading, is_only_compacted, list};
use super::Run;
use super::pipeline::Pipeline;
use crate::config::Config;
use crate::data::{Map, Value};
use crate::limits::SWEEP_BYTES_MAX;
use crate::unstable::{SweepOrder, SweepOutcome, SweepOutcomes};
use crate::{Context, Error, OffsetReader, SourceTaskContext, Warnings};

const PROGRESS: &str = "sweep";

pub(super) struct Sweeper {
    /// The error says why this connector cannot sweep.
    consumer: Result<ConsumerConfig, Error>,
    offsets: OffsetReader,
    outcomes: SweepOutcomes,
    warnings: Warnings,
    queue: VecDeque<Sweep>,
    /// The round of the first sweep, while its deletes are sent.
    round: Option<(Round, Deletes)>,
    /// The source belongs to a `klamm database copy`, whose sinks compare keys exactly and whose topics are
    /// compacted.
    is_copy: bool,
    /// Lets one comparison read its topic at a time.
    loading: Arc<Semaphore>,
}

struct Sweep {
    order: SweepOrder,
    /// The source partition that has its mark.
    partition: Map,
    /// `None` for a sweep that searches the topic.
    comparison: Option<Comparison>,
    /// The keys that the next round looks at.
    hashes: Hashes,
    deleted: usize,
    /// The keys that lack the proof.
    spared: usize,
    /// The stale keys whose last event left the topic between the search and the delete, as by compaction. A delete
    /// is made from that event, so they got none.
    vanished: usize,
}

/// A topic's end offsets before a snapshot. This is a stored format.
#[derive(Serialize, Deserialize)]
struct Mark {
    id: String,
    /// `None` if the topic did not exist.
    topic_id: Option<String>,
    ends: Offsets,
}

/// The findings of one pass over a topic.
struct Round {
    /// The keys of the next round, if there is one.
    rest: Option<Rest>,
    spared: usize,
    /// Retention has taken records, whose keys the sinks may still have.
    has_lost_start: bool,
}

#[derive(Clone, Copy)]
enum Rest {
    Hashes(Hashes),
    /// The slots of a comparison's index from this one on.
    Slots(u64),
}

impl Sweeper {
    pub(super) fn new(run: &Run, config: &Config, context: &SourceTaskContext) -> Self {
        Self {
            consumer: consumer_config(run, config),
            offsets: context.offset_reader().clone(),
            outcomes: context.sweeps().clone(),
            warnings: context.warnings().clone(),
            queue: VecDeque::new(),
            round: None,
            is_copy: super::is_of_copy(config),
            loading: Arc::new(Semaphore::new(1)),
        }
    }

    /// Returns the source offset that stores a topic's mark, with its partition. All earlier records must be written.
    /// `None` after a failure, which the sweep then reports.
    pub(super) async fn mark(&self, order: &SweepOrder, beside: &Map) -> Option<(Map, Map)> {
        let marking = async {
            let (topic_id, ends) =
                list(&self.consumer()?, &order.topic, OffsetSpec::Latest).await?;
            serde_json::to_string(&Mark {
                id: order.id.clone(),
                topic_id,
                ends,
            })
            .context("it is not valid JSON")
        };

        let warn = |error: &Error| {
            tracing::warn!(
                "cannot record the end offsets of {} before the snapshot: \
                {error}",
                order.topic
            )
        };
        let mark = marking.await.inspect_err(warn).ok()?;
        Some((
            mark_partition(order, beside),
            Map::from([("mark", mark.into())]),
        ))
    }

    /// Starts a comparison at the topic's end. All earlier records must be written. The sweep reports a failure.
    pub(super) async fn compare(&self, order: SweepOrder, pipeline: &Arc<Pipeline>) -> Comparison {
        let loader = Loader {
            order,
            pipeline: Arc::clone(pipeline),
            outcomes: self.outcomes.clone(),
            turns: Arc::clone(&self.loading),
        };
        Comparison::start(loader, self.consumer()).await
    }

    /// `beside` is the source partition of the order's record.
    pub(super) fn add(&mut self, order: SweepOrder, beside: &Map, comparison: Option<Comparison>) {
        let partition = mark_partition(&order, beside);
        self.queue.push_back(Sweep {
            order,
            partition,
            comparison,
            hashes: Hashes::ALL,
            deleted: 0,
            spared: 0,
            vanished: 0,
        });
    }

    /// Shows in the status that a sweep is due. Returns false if there is none.
    pub(super) fn announce(&self) -> bool {
        let Some(Sweep { order, .. }) = self.queue.front() else {
            return false;
        };
        let message = format!(
            "change streaming is paused while {} is searched for deleted rows",
            order.topic
        );
        // A copy sweeps as a matter of course, and its table's state shows that.
        if !self.is_copy {
            self.warnings.set(PROGRESS, &message);
        }
        true
    }

    pub(super) fn has_deletes(&self) -> bool {
        self.round.is_some()
    }

    /// Finds the next round's keys. All of the source's records must be committed. It may be cancelled.
    pub(super) async fn search(&mut self, pipeline: &Pipeline) {
        match self.read(pipeline).await {
            Ok(round) => self.round = Some(round),
            Err(error) => self.end(Some(error.to_string())),
        }
    }

    /// Reads the topic for one round of the first sweep, and finds the keys that have records only before the mark.
    async fn read(&self, pipeline: &Pipeline) -> Result<(Round, Deletes), Error> {
        let Sweep {
            order,
            partition,
            comparison,
            hashes,
            ..
        } = self.queue.front().expect("a sweep was announced");
        let consumer = self.consumer()?;
        let topic = order.topic.as_str();
        // The topic must be one that `klamm.topics` allows.
        pipeline.scope.require(topic)?;

        if order.is_comparison() {
            let unknown = || {
                Error::new(format!(
                    "the comparison of {topic} with its source table was not started"
                ))
            };
            let (places, next_slot) = comparison.as_ref().ok_or_else(unknown)?.stale().await?;
            let round = Round {
                rest: next_slot.map(Rest::Slots),
                spared: 0,
                has_lost_start: false,
            };
            return Ok((round, Deletes::start(consumer, topic, places)?));
        }

        // The mark is stored as a source offset. One with another id belongs to another snapshot.
        let stored = self.offsets.offset(partition).await?;
        let mark = stored
            .as_ref()
            .and_then(|offset| offset.get("mark"))
            .and_then(Value::as_str);
        let mark = mark
            .and_then(|json| serde_json::from_str::<Mark>(json).ok())
            .filter(|mark| mark.id == order.id);
        let mark = mark.ok_or_else(|| {
            Error::new(format!(
                "the end offsets that {topic} had before the snapshot are not known"
            ))
        })?;

        let (_, starts) = list(&consumer, topic, OffsetSpec::Earliest).await?;
        let (topic_id, ends) = list(&consumer, topic, OffsetSpec::Latest).await?;
        if mark.topic_id.is_some() && mark.topic_id != topic_id {
            return Err(Error::new(format!(
                "{topic} was deleted during the snapshot"
            )));
        }

        // Compaction moves a topic's start too, and loses no key by that.
        let has_moved = starts.values().any(|start| *start > 0);
        let is_whole = !has_moved || (self.is_copy && is_only_compacted(&consumer, topic).await?);

        let mut before = BTreeMap::new();
        let mut after = BTreeMap::new();
        for (partition, end) in ends {
            // A partition that did not exist at the mark has all its records after it.
            let [start, marked] =
                [&starts, &mark.ends].map(|offsets| offsets.get(&partition).copied().unwrap_or(0));
            // Compaction may move the start past the mark. If retention did so, or the log was cut below the mark,
            // present rows would look deleted.
            let marked = if is_whole { marked.max(start) } else { marked };
            if !(start..=end).contains(&marked) {
                return Err(Error::new(format!(
                    "{topic}-{partition} has lost records that the snapshot wrote"
                )));
            }
            before.insert(partition, start..marked);
            after.insert(partition, marked..end);
        }

        // The census needs all keys after the mark before it sees the earlier records.
        let mut census = Census::new(pipeline, order, *hashes, SWEEP_BYTES_MAX);
        if self.is_copy {
            census.compare_exactly();
        }
        for (ranges, is_after_mark) in [(after, true), (before, false)] {
            let mut reading = Reading::start(self.consumer()?, topic, ranges)?;
            while let Some((records, end)) = reading.next().await? {
                for record in &records {
                    // The thread may serve the worker's heartbeats too, and one fetch has many records.
                    tokio::task::consume_budget().await;

                    let record = record.context("the topic has a damaged record")?;
                    // A batch may reach beyond the end of its range.
                    if record.offset >= end {
                        break;
                    }
                    if is_after_mark {
                        census.add_present(&record).await?;
                    } else {
                        census
                            .add_earlier(records.partition().partition, &record)
                            .await?;
                    }
                }
            }
        }

        // The census narrows `hashes` if its memory runs out. `places` has the last event of each key to delete.
        let Stale {
            hashes,
            places,
            spared,
        } = census.finish();
        let deletes = Deletes::start(consumer, topic, places)?;
        let round = Round {
            rest: hashes.next().map(Rest::Hashes),
            spared,
            has_lost_start: !is_whole,
        };
        Ok((round, deletes))
    }

    /// Sends a batch of the round's deletes. No transaction may be open.
    pub(super) async fn delete(
        &mut self,
        pipeline: &Pipeline,
        producer: &Producer,
        has_transactions: bool,
    ) -> Result<(), Error> {
        let Some((sweep, (round, mut deletes))) = self.queue.front_mut().zip(self.round.take())
        else {
            return Ok(());
        };
        match deletes.next(pipeline, &sweep.order).await {
            Ok(batch) if batch.is_empty() => {}
            Ok(batch) => {
                let written =
                    deletes::write(producer, has_transactions, &sweep.order.topic, &batch).await;
                written.context("Failed to write delete events for rows that no longer exist")?;
                sweep.deleted += batch.len();
            }
            Err(error) => {
                self.end(Some(error.to_string()));
                return Ok(());
            }
        }

        if deletes.is_read {
            // Each delete takes its event out of `places`, so the remaining events were not found again.
            sweep.vanished += deletes.places.len();
            self.end_round(&round);
        } else {
            self.round = Some((round, deletes));
        }
        Ok(())
    }

    /// Moves the first sweep on to the next range of hashes. After the last range, gives the source the outcome.
    fn end_round(&mut self, round: &Round) {
        let Some(Sweep {
            order: SweepOrder { topic, .. },
            comparison,
            hashes,
            deleted,
            spared,
            vanished,
            ..
        }) = self.queue.front_mut()
        else {
            return;
        };

        // Each key has its own proof, so a key without a delete does not stop the search for the others.
        *spared += round.spared;
        match (round.rest, comparison) {
            (Some(Rest::Hashes(next)), _) => return *hashes = next,
            (Some(Rest::Slots(next)), Some(comparison)) => return comparison.continue_at(next),
            _ => {}
        }

        tracing::info!(
            "wrote delete events to {topic} for {deleted} rows that were not in the snapshot"
        );
        let mut problems = Vec::new();
        if *spared > 0 {
            problems.push(format!(
                "{spared} of the keys in {topic} were not deleted, since they have different fields than the table's \
                 current key, differ from an existing key only in case, or do not belong to this table's events"
            ));
        }
        if *vanished > 0 {
            problems.push(format!(
                "{vanished} of the deleted rows got no delete event, since their last records were removed from \
                 {topic} during the search"
            ));
        }
        let has_all_deletes = problems.is_empty();
        // A log start offset only grows, so the last round knows of every loss.
        if round.has_lost_start {
            problems.push(format!(
                "{topic} no longer has its oldest records, so their keys are not known"
            ));
        }

        let problem = (!problems.is_empty()).then(|| problems.join("; "));
        // A source that has missed no deletes, and took the snapshot only to replace outdated values, counts a lost
        // start as a success. So it gets that outcome only if every stale key that was found has its delete.
        if round.has_lost_start && has_all_deletes {
            if let Some(outcome) = self.outcome(problem) {
                self.outcomes.add_with_lost_start(outcome);
            }
        } else {
            self.end(problem);
        }
    }

    fn end(&mut self, problem: Option<String>) {
        if let Some(outcome) = self.outcome(problem) {
            self.outcomes.add(outcome);
        }
    }

    /// Takes the first sweep out of the queue, and returns its outcome.
    fn outcome(&mut self, problem: Option<String>) -> Option<SweepOutcome> {
        self.warnings.clear(PROGRESS);
        let sweep = self.queue.pop_front()?;
        Some(SweepOutcome {
            id: sweep.order.id,
            problem,
        })
    }

    fn consumer(&self) -> Result<Consumer, Error> {
        Consumer::new(self.consumer.clone()?).context("Failed to construct kafka consumer")
    }
}

/// Fails if a row of the snapshot could be missing from the topic that the source names.
fn consumer_config(run: &Run, config: &Config) -> Result<ConsumerConfig, Error> {
    let clients = run.herder.clients(Some(config));
    if !config.get::<Vec<String>>("transforms")?.is_empty() {
        return Err(Error::new(
            "the connector has transforms, which may change topics, keys and deletes",
        ));
    }
    if config.get::<String>("errors.tolerance")? == "all" {
        return Err(Error::new(
            "errors.tolerance=all may skip rows of the snapshot",
        ));
    }
    if !clients.waits_for_all_replicas() {
        return Err(Error::new(
            "without acks=all, rows of the snapshot may not be in the topic",
        ));
    }

    Ok(ConsumerConfig {
        group_id: None,
        isolation_level: IsolationLevel::ReadCommitted,
        auto_offset_reset: AutoOffsetReset::None,
        allow_auto_create_topics: false,
        ..clients.consumer_config(&format!("connector-consumer-{}", run.job))?
    })
}

fn mark_partition(order: &SweepOrder, beside: &Map) -> Map {
    let mut partition = beside.clone();
    partition.insert("topic", order.topic.as_str());
    partition
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::unstable::SweepStep;

    #[test]
    fn a_vanished_event_neither_ends_the_search_nor_passes_for_a_lost_start() {
        let mut sweeper = Sweeper {
            consumer: Err(Error::new("nothing is read")),
            offsets: OffsetReader::new(|_| async { Ok(None) }),
            outcomes: SweepOutcomes::default(),
            warnings: Warnings::default(),
            queue: VecDeque::new(),
            round: None,
            is_copy: false,
            loading: Arc::new(Semaphore::new(1)),
        };
        let order = SweepOrder {
            id: "1".to_owned(),
            step: SweepStep::Sweep,
            topic: "t".to_owned(),
            origin: Vec::new(),
            shows_rows: false,
        };
        sweeper.add(order, &Map::from([("server", "db".into())]), None);
        let round = |hashes: Hashes| Round {
            rest: hashes.next().map(Rest::Hashes),
            spared: 0,
            has_lost_start: true,
        };

        let lower = Hashes::ALL.lower_half();
        sweeper.queue[0].vanished = 1;
        sweeper.end_round(&round(lower));
        assert!(sweeper.outcomes.take().is_empty());
        let upper = sweeper.queue[0].hashes;
        assert_eq!(Some(upper), lower.next());

        sweeper.end_round(&round(upper));
        let problem = sweeper.outcomes.take().remove(0).problem.unwrap();
        assert!(problem.starts_with("1 of the deleted rows"), "{problem}");
        assert!(problem.ends_with("keys are not known"), "{problem}");
        assert!(!sweeper.outcomes.take_lost_start("1"));
    }
}
