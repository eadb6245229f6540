//! One topic of a database's copy (`klamm database copy`), and its table.
//!
//! A table is created only by a task that reads its topic from the start, and whose group has no later offset. So a
//! table that exists has every record before the committed offset, even if someone has dropped it before.
//!
//! A record's definition is the key and the columns that its source table had then. To align the table is to create
//! or alter it for a definition. Some records have only a definition, and a delete has none.

use std::time::{Duration, Instant};

use klamm_columns::copy::{Definition, Destination, is_alike, is_definition, signature};
use klamm_connect_api::{Error, SinkRecord, SinkTaskContext, TopicPartition, Writer};
use serde_json::{Value, json};

use super::columns;
use crate::sql::dialect::{Dialect, TableName};
use crate::sql::sink::SqlSink;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A quiet table is looked at this often, since someone may have dropped it.
const EXAMINE_INTERVAL: Duration = Duration::from_secs(60);
const BATCH_RECORDS: usize = 1000;
const BATCH_BYTES: usize = 2 << 20;

/// The database, and all that the feeds of a task share.
pub(super) struct Target {
    pub(super) sink: SqlSink,
    pub(super) destination: Destination,
    pub(super) context: SinkTaskContext,
    pub(super) timeout: Duration,
}

pub(super) struct Feed {
    partition: TopicPartition,
    table: TableName,
    state: TargetTable,
    examined_at: Instant,
    /// The last record whose definition the table was given.
    aligned: Option<SinkRecord>,
    /// The last failure, until a record is written or an examination shows that it is over.
    failure: Option<Failure>,
}

#[derive(Clone, Copy, PartialEq)]
enum TargetTable {
    /// The table has to be looked at, once this time has come. The partition is paused until then.
    Unknown(Option<Instant>),
    /// There is no table, and the topic is read from its start.
    Missing,
    /// The table has a key with this signature.
    Made(u32),
}

struct Failure {
    reason: String,
    pause: Duration,
    /// Whether it left records to be read again. Otherwise only the examination of the table failed.
    has_unwritten: bool,
}

impl Feed {
    pub(super) fn new(target: &Target, partition: TopicPartition) -> Self {
        let destination = &target.destination;
        let table = if target.sink.database.dialect == Dialect::Postgres {
            let (schema, table) = destination.table(&partition.topic);
            TableName(schema, table)
        } else {
            TableName(None, destination.flat_table(&partition.topic))
        };
        Self {
            partition,
            table,
            state: TargetTable::Unknown(None),
            examined_at: Instant::now(),
            aligned: None,
            failure: None,
        }
    }

    /// Writes the records, or has them read again later. Fails only if the whole database is away.
    pub(super) async fn step(
        &mut self,
        target: &mut Target,
        mut records: &[SinkRecord],
    ) -> Result<(), Error> {
        let outcome = match self.state {
            TargetTable::Unknown(Some(due)) if Instant::now() < due => Ok(()),
            _ => self.advance(target, &mut records).await,
        };
        if let Some(unwritten) = records.first() {
            target
                .context
                .seek([(self.partition.clone(), unwritten.offset)]);
        }
        let Err(error) = outcome else {
            return Ok(());
        };

        // After a failure, the table is examined and aligned again.
        self.state = TargetTable::Unknown(None);
        self.aligned = None;
        // If the database is unreachable, each table would wait for a connection in turn. So the whole call fails,
        // and the worker repeats it.
        if !error.is_data() {
            target.sink.connect().await?;
        }

        // The failure is this table's alone, so only its partition backs off. The reason is cut to 1000 characters.
        let reason = format!("{:.1000}", error.to_string());
        if self
            .failure
            .as_ref()
            .is_none_or(|earlier| earlier.reason != reason)
        {
            tracing::warn!("the table of {} waits: {reason}", self.partition.topic);
        }
        let pause = self
            .failure
            .as_ref()
            .map_or(PAUSE_MIN, |earlier| (2 * earlier.pause).min(PAUSE_MAX));
        self.failure = Some(Failure {
            reason,
            pause,
            has_unwritten: !records.is_empty(),
        });
        self.state = TargetTable::Unknown(Some(Instant::now() + pause));
        target.context.pause(std::slice::from_ref(&self.partition));
        Ok(())
    }

    /// Examines the table if that is due, and writes the records. Leaves in `records` those that have to be read
    /// again.
    async fn advance(
        &mut self,
        target: &mut Target,
        records: &mut &[SinkRecord],
    ) -> Result<(), Error> {
        let is_due = match self.state {
            TargetTable::Unknown(_) => true,
            TargetTable::Missing => false,
            TargetTable::Made(_) => self.examined_at.elapsed() >= EXAMINE_INTERVAL,
        };
        if is_due {
            let partition = std::slice::from_ref(&self.partition);
            self.state = self.examine(target).await?;
            self.examined_at = Instant::now();
            target.context.resume(partition);
            if self.state == TargetTable::Missing {
                target.context.seek_to_start(partition);
                self.aligned = None;
                // Otherwise `step` would seek to these records instead of the start.
                *records = &[];
                // A failed examination is over now. A failure with unwritten records, such as a refused CREATE TABLE,
                // may repeat when they come again, so it stays in the report and its pause keeps growing.
                self.failure = self.failure.take().filter(|failure| failure.has_unwritten);
            } else if self.lag(&target.context) == Some(0) && records.is_empty() {
                // No record is left whose write would clear the failure.
                self.failure = None;
            }
        }

        // A table that was rebuilt begins at a configured offset, and earlier records are skipped.
        let topic = &self.partition.topic;
        let start = target
            .destination
            .start(topic, target.context.topic_id(topic).as_deref());
        *records = &records[records.partition_point(|record| record.offset < start)..];

        while let Some(first) = records.first() {
            let is_aligned = self
                .aligned
                .as_ref()
                .is_some_and(|aligned| is_alike(aligned, first));
            if let Some(definition) = Definition::of(first)
                && !is_aligned
            {
                // The seek to the start must be committed before the table is created, or a restart would skip
                // rows.
                if self.state == TargetTable::Missing
                    && !self.is_committed_before(&target.context, first).await?
                {
                    target.context.request_commit();
                    return Ok(());
                }
                self.align(target, definition).await?;
                self.aligned = Some(first.clone());
            }

            match self.batch(records) {
                // The first record needs no write: it has only a definition, or deletes by a key that the table
                // does not have.
                0 => *records = &records[1..],
                count => self.write(target, records, count).await?,
            }
            self.failure = None;
        }
        Ok(())
    }

    /// Returns the state of the table. One from before a rebuild, or of an earlier copy, is dropped.
    async fn examine(&self, target: &mut Target) -> Result<TargetTable, Error> {
        let database = &mut target.sink.database;
        let Some(mark) = columns::mark(database, &self.table).await? else {
            return Ok(TargetTable::Missing);
        };

        let name = database.dialect.table(&self.table);
        match target
            .destination
            .key_in(&name, &self.partition.topic, &mark)?
        {
            Some(key) => Ok(TargetTable::Made(key)),
            None => {
                database
                    .transact(&format!("; DROP TABLE {name}"), &target.context)
                    .await?;
                Ok(TargetTable::Missing)
            }
        }
    }

    async fn is_committed_before(
        &self,
        context: &SinkTaskContext,
        record: &SinkRecord,
    ) -> Result<bool, Error> {
        let committed = context
            .committed_offsets(std::slice::from_ref(&self.partition))
            .await?;
        Ok(committed.values().all(|offset| *offset <= record.offset))
    }

    async fn align(
        &mut self,
        target: &mut Target,
        definition: Definition<'_>,
    ) -> Result<(), Error> {
        let key = signature(definition.key);
        let Target {
            sink,
            context,
            destination,
            ..
        } = target;
        sink.forget_tables();
        let topic = &self.partition.topic;
        if self.state != TargetTable::Made(key) {
            let mark = destination.mark(topic, key);
            let replaces = self.state != TargetTable::Missing;
            columns::create(sink, &self.table, definition, &mark, replaces, context).await?;
            self.state = TargetTable::Made(key);
        }
        columns::change(sink, &self.table, topic, definition, context).await
    }

    /// Returns how many of the leading records fit the table as it is, and one write.
    fn batch(&self, records: &[SinkRecord]) -> usize {
        let mut bytes = 0;
        let fits = |record: &&SinkRecord| {
            let has_room = bytes < BATCH_BYTES;
            bytes += record.value.value.memory_size();
            let is_alike = self
                .aligned
                .as_ref()
                .is_some_and(|aligned| is_alike(aligned, record));
            let is_own_delete = || {
                let key = record.key.schema.as_ref().map(signature);
                Definition::of(record).is_none() && key.map(TargetTable::Made) == Some(self.state)
            };
            has_room && !is_definition(record) && (is_alike || is_own_delete())
        };
        records.iter().take(BATCH_RECORDS).take_while(fits).count()
    }

    /// Writes the first `count` records, or fewer: a batch with a bad record is halved until that one is alone.
    async fn write(
        &self,
        target: &mut Target,
        records: &mut &[SinkRecord],
        mut count: usize,
    ) -> Result<(), Error> {
        target.sink.fixed_table = Some(self.table.clone());
        loop {
            let writing =
                tokio::time::timeout(target.timeout, target.sink.write(&records[..count]));
            let late = |_| Error::retriable("the database did not answer within write.timeout.ms");
            match writing.await.map_err(late)? {
                Ok(()) => break,
                Err(error) if error.is_data() && count > 1 => count /= 2,
                Err(error) => return Err(error),
            }
        }
        *records = &records[count..];
        Ok(())
    }

    fn lag(&self, context: &SinkTaskContext) -> Option<i64> {
        Some((context.high_watermark(&self.partition)? - context.position(&self.partition)?).max(0))
    }

    /// Returns the members of a sink's report that `klamm_operations::databases` reads.
    pub(super) fn facts(&self, context: &SinkTaskContext) -> Value {
        let is_made = matches!(self.state, TargetTable::Made(_));
        json!({
            "topic": &*self.partition.topic,
            "schema": self.table.0,
            "table": self.table.1,
            "lag": self.lag(context).filter(|_| is_made),
            "error": self.failure.as_ref().map(|failure| &failure.reason),
        })
    }
}
