//! Finds out whether a target has all changes of a table from before a moment.
//!
//! The moment is called the mark. The check has two steps. First the source connector reports that it has read the
//! database's log beyond the mark, and the end of the table's topic is noted. Then the sink connector commits an offset
//! that leaves no record before this end.
//!
//! Some changes leave no events in the log, such as the rows of an attached partition. Only a new snapshot of the table
//! brings those.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use klamm_backlog::offsets::look_up;
use klamm_backlog::time::now_ms;
use klamm_client::{
    Consumer, ConsumerConfig, Event, IsolationLevel, OffsetSpec, StartAt, TopicPartition,
};
use klamm_connect_api::unstable::CopyConnectors;
use klamm_connect_api::{Context, Error};
use klamm_operations::databases::{DatabaseCopy, Role, Table, TableState};
use serde_json::Value;

use super::find;
use crate::Progress;

/// The worker's answers serve all tables for this long.
const FRESH_FOR: Duration = Duration::from_millis(500);
const FETCH_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) struct Barrier<'c> {
    connectors: &'c dyn CopyConnectors,
    /// The copy's name.
    name: String,
    /// The connector that writes the target. `Role::Source` if the target is the topics.
    role: Role,
    /// The marks by their topics.
    marks: HashMap<String, Mark>,
    seen: Option<WorkerSnapshot>,
    consumer_config: ConsumerConfig,
    consumer: Option<Consumer>,
}

#[derive(Default)]
struct Mark {
    at_ms: i64,
    /// The source's first report after the mark. It has to move too, in case this machine's clock is slow.
    first_read_until_ms: Option<i64>,
    /// A snapshot has brought the changes without events from before the mark.
    was_read_again: bool,
    /// The topic's end, once the source has passed the mark.
    end: Option<i64>,
    /// The sink's committed offset when a read last found an unwritten record. No read is needed until it moves.
    short_at: Option<i64>,
}

/// The worker's last answers.
struct WorkerSnapshot {
    at: Instant,
    copy: DatabaseCopy,
    /// The sink's committed offsets, as the REST API has them.
    offsets: Value,
}

/// The first thing that a consumer finds from an offset on, with its offset.
enum Next {
    Record(i64),
    /// The topic's end, or the start of an open transaction.
    End(i64),
}

impl<'c> Barrier<'c> {
    pub(super) fn new(
        connectors: &'c dyn CopyConnectors,
        name: &str,
        role: Role,
        consumer_config: ConsumerConfig,
    ) -> Self {
        Self {
            connectors,
            name: name.to_owned(),
            consumer_config,
            role,
            marks: HashMap::new(),
            seen: None,
            consumer: None,
        }
    }

    pub(super) fn mark(&mut self, table: &Table) {
        let mark = Mark {
            at_ms: now_ms(),
            ..Mark::default()
        };
        self.marks.insert(table.topic.clone(), mark);
    }

    /// A worker or a broker that does not answer may be restarting, so that only means more waiting.
    pub(super) async fn progress(&mut self, table: &Table) -> Progress {
        let mut mark = self.marks.remove(&table.topic).unwrap_or_default();
        let progress = self.examine(&table.topic, &mut mark).await;
        self.marks.insert(table.topic.clone(), mark);
        progress.unwrap_or_else(|error| Progress::Behind(error.to_string()))
    }

    async fn examine(&mut self, topic: &str, mark: &mut Mark) -> Result<Progress, Error> {
        let role = self.role;
        let seen = self.look().await?;
        let committed = committed(&seen.offsets, topic);
        if let Some(progress) = obstacle(&seen.copy, role, topic, mark) {
            return Ok(progress);
        }

        if role == Role::Source {
            return Ok(Progress::CaughtUp);
        }

        let end = match mark.end {
            Some(end) => end,
            None => *mark.end.insert(self.end_of(topic).await?),
        };
        let behind = Progress::Behind(format!(
            "the sink connector has committed offset {committed}, but must reach offset {end}"
        ));
        if mark.short_at == Some(committed) {
            return Ok(behind);
        }

        // The markers of transactions take offsets too, so only a read tells whether a record is left.
        if committed >= end {
            return Ok(Progress::CaughtUp);
        }
        Ok(match self.next_at(topic, committed).await? {
            Next::Record(offset) | Next::End(offset) if offset >= end => Progress::CaughtUp,
            Next::Record(_) => {
                mark.short_at = Some(committed);
                behind
            }
            // An open transaction hides the rest. It may abort without a new commit of the sink, so the read is
            // repeated.
            Next::End(_) => behind,
        })
    }

    async fn look(&mut self) -> Result<&WorkerSnapshot, Error> {
        let seen = match self
            .seen
            .take()
            .filter(|seen| seen.at.elapsed() < FRESH_FOR)
        {
            Some(seen) => seen,
            None => WorkerSnapshot {
                copy: find(self.connectors, &self.name).await?,
                offsets: match self.role {
                    Role::Source => Value::Null,
                    sink => self.connectors.offsets(&sink.connector(&self.name)).await?,
                },
                at: Instant::now(),
            },
        };
        Ok(self.seen.insert(seen))
    }

    async fn end_of(&mut self, topic: &str) -> Result<i64, Error> {
        let partition = [TopicPartition::new(topic, 0)];
        let admin = self.consumer()?.admin();
        let isolation = IsolationLevel::ReadUncommitted;
        let ends = look_up(&admin, &partition, OffsetSpec::Latest, isolation).await;
        let ends = ends.context(format!("cannot list the offsets of topic {topic}"))?;
        let end = ends.get(&partition[0]).copied();
        end.ok_or_else(|| Error::new(format!("cannot find the end offset of topic {topic}")))
    }

    async fn next_at(&mut self, topic: &str, offset: i64) -> Result<Next, Error> {
        let failed = &format!("cannot read {topic}");
        let consumer = self.consumer()?;
        consumer
            .assign([(TopicPartition::new(topic, 0), StartAt::Offset(offset))])
            .context(failed)?;

        let next = loop {
            let event = tokio::time::timeout(FETCH_TIMEOUT, consumer.next()).await;
            match event.context(failed)?.context(failed)? {
                Event::Records(records) => {
                    if let Some(record) = (&records).into_iter().next() {
                        break Next::Record(record.context(failed)?.offset);
                    }
                }
                Event::EndOfPartition { offset, .. } => break Next::End(offset),
                _ => {}
            }
        };
        consumer.assign([]).context(failed)?;
        Ok(next)
    }

    fn consumer(&mut self) -> Result<&mut Consumer, Error> {
        let consumer = match self.consumer.take() {
            Some(consumer) => consumer,
            None => {
                Consumer::new(self.consumer_config.clone()).context("cannot reach the cluster")?
            }
        };
        Ok(self.consumer.insert(consumer))
    }
}

/// Returns why the topic may still lack a change from before the mark, or why the sink will not write it.
/// Waiting can help with `Progress::Behind`, and cannot with `Progress::Halted`.
fn obstacle(copy: &DatabaseCopy, role: Role, topic: &str, mark: &mut Mark) -> Option<Progress> {
    let is_on_the_way = |own: Role| own == role || own == Role::Source;
    for (own, connector) in copy.connectors().filter(|(own, _)| is_on_the_way(*own)) {
        let reason = || {
            format!(
                "the {} connector is {}",
                own.word(),
                connector.state().to_lowercase()
            )
        };
        match connector.state() {
            "RUNNING" => {}
            "PAUSED" | "STOPPED" => return Some(Progress::Halted(reason())),
            _ => return Some(Progress::Behind(reason())),
        }
    }

    // The other sink's troubles do not concern this target.
    let mut alone = copy.clone();
    alone.sql.take_if(|_| role != Role::Sql);
    alone.iceberg.take_if(|_| role != Role::Iceberg);
    let now_ms = now_ms();
    let status = alone.status(now_ms);
    let Some(table) = status.tables.iter().find(|table| table.topic == topic) else {
        return Some(Progress::Behind(
            "the source connector does not report the table".to_owned(),
        ));
    };
    let reason = table
        .reason
        .clone()
        .unwrap_or_else(|| format!("the table is {}", table.state.word()));

    // The log position proves nothing about the changes that only a snapshot brings. While a table waits for such a
    // snapshot, `complete_until_ms` is the time up to which its topic has them.
    mark.was_read_again |= table.complete_until_ms >= Some(mark.at_ms);
    let awaits_snapshot = table.complete_until_ms.is_some() && !mark.was_read_again;
    // A table that waits only because of an earlier verification still receives its changes.
    let state = if table.differs {
        TableState::Behind
    } else {
        table.state
    };
    match state {
        TableState::Current | TableState::Behind if !awaits_snapshot => {}
        // A further snapshot is not waited for. With frequent changes of that kind, the next one would always begin
        // before the sink has committed.
        TableState::Queued | TableState::Copying
            if mark.was_read_again && table.reason.is_none() => {}
        TableState::Dropped | TableState::Waiting => return Some(Progress::Halted(reason)),
        _ => {
            // A snapshot adds records that the end of the topic has to include.
            mark.end = None;
            return Some(Progress::Behind(reason));
        }
    }

    let read_until_ms = status.lag_ms.map(|lag_ms| now_ms - lag_ms);
    mark.first_read_until_ms = mark.first_read_until_ms.or(read_until_ms);
    let has_passed = read_until_ms >= Some(mark.at_ms) && read_until_ms > mark.first_read_until_ms;
    // The end is noted only after the source has passed the mark, so a known end needs no second proof.
    (!has_passed && mark.end.is_none()).then(|| {
        Progress::Behind(
            "the source connector has not yet caught up with the source database's log".to_owned(),
        )
    })
}

/// A sink that has committed nothing stands at the start.
fn committed(offsets: &Value, topic: &str) -> i64 {
    let mut entries = offsets["offsets"].as_array().into_iter().flatten();
    let entry = entries.find(|entry| entry["partition"]["kafka_topic"] == topic);
    entry
        .and_then(|entry| entry["offset"]["kafka_offset"].as_i64())
        .unwrap_or(0)
}
