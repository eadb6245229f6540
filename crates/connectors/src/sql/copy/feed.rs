//! One topic of a database's copy (`klamm database copy`), and its table.
//!
//! A record's definition is the key and the columns that its source table had then. To align the table is to create
//! or alter it for a definition. Some records have only a definition, and a delete has none.
//!
//! A feed that cannot go on pauses only its own partition. It then reads its state from the target again, and continues
//! from the offset in that.

use std::sync::Arc;
use std::time::{Duration, Instant};

use klamm_columns::copy::{Definition, is_alike, is_complete};
use klamm_connect_api::unstable::Backoff;
use klamm_connect_api::{Context, Error, SinkRecord, SinkTaskContext, TopicPartition, Writer};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::layout::Layout;
use super::migration::Migration;
use super::recovery::recover;
use super::rows::RowWriter;
use super::state::{Refusals, State};
use super::target::Target;
use crate::sql::dialect::{Dialect, TableName};
use crate::sql::table::Table;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A quiet table is looked at this often, since someone may have dropped it.
const EXAMINE_INTERVAL: Duration = Duration::from_secs(60);
/// A migration that takes longer continues in the background.
const MIGRATION_WAIT: Duration = Duration::from_millis(250);
const MIGRATION_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

pub(super) struct Feed {
    partition: TopicPartition,
    /// The table that readers use.
    table: TableName,
    phase: Phase,
    /// The last failure, until the feed has got past it.
    failure: Option<Failure>,
}

enum Phase {
    /// The state has to be read, once this time has come.
    Unknown(Option<Instant>),
    Flowing(Box<Flow>),
    /// The partition is paused until the migration ends.
    Migrating(JoinSet<Result<State, Error>>),
}

struct Flow {
    state: State,
    rows: RowWriter,
    /// The last record whose definition the table was given.
    aligned: Option<SinkRecord>,
    examined_at: Instant,
    /// The consumer was told to seek during this call, so its position is still that from before.
    is_seeking: bool,
}

struct Failure {
    reason: String,
    backoff: Backoff,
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
            phase: Phase::Unknown(None),
            failure: None,
        }
    }

    pub(super) fn is_migrating(&self) -> bool {
        matches!(self.phase, Phase::Migrating(_))
    }

    /// Has the state read again unless the target has this version of it.
    pub(super) fn check_version(&mut self, version: Option<i64>) {
        if matches!(&self.phase, Phase::Flowing(flow) if Some(flow.state.version) != version) {
            tracing::warn!(
                "the replication state stored in the target for {} has changed, for example after a restore; \
                 continuing from the offset stored there",
                self.partition.topic
            );
            self.phase = Phase::Unknown(None);
        }
    }

    /// Writes the records, or has them read again later. Fails only if the whole database is away.
    pub(super) async fn step(
        &mut self,
        target: &mut Target,
        mut records: &[SinkRecord],
    ) -> Result<(), Error> {
        let outcome = self.advance(target, &mut records).await;
        let partition = std::slice::from_ref(&self.partition);
        if let Err(error) = outcome {
            let was_flowing = match std::mem::replace(&mut self.phase, Phase::Unknown(None)) {
                Phase::Flowing(flow) => Some(flow.state.version),
                _ => None,
            };
            // If the database is unreachable, each table would wait for a connection in turn. So the whole call fails,
            // and the worker repeats it.
            target.sink.database.disconnect();
            target.sink.connect().await?;

            // A restored target is no failure of the table.
            let stored = State::read(&mut target.sink.database, &self.partition.topic).await;
            let version = stored.ok().map(|stored| stored.map(|state| state.version));
            if was_flowing.is_none() || version.is_none_or(|version| version == was_flowing) {
                let mut failure = Failure::after(self.failure.take(), &self.partition, &error);
                self.phase = Phase::Unknown(Some(Instant::now() + failure.backoff.next_pause()));
                self.failure = Some(failure);
            }
        }

        // The group's offset must not pass a record that is not written, since `klamm database verify` relies on it.
        if let Some(unwritten) = records.first() {
            target
                .context
                .seek([(self.partition.clone(), unwritten.offset)]);
        }
        match self.phase {
            Phase::Flowing(_) => target.context.resume(partition),
            _ => target.context.pause(partition),
        }
        Ok(())
    }

    /// Does the work of the present phase. Leaves in `records` those that have to be read again.
    async fn advance(
        &mut self,
        target: &mut Target,
        records: &mut &[SinkRecord],
    ) -> Result<(), Error> {
        match &mut self.phase {
            Phase::Unknown(Some(due)) if Instant::now() < *due => return Ok(()),
            Phase::Unknown(_) => {}
            Phase::Migrating(running) => {
                let Some(outcome) = running.try_join_next() else {
                    return Ok(());
                };
                outcome.context("a migration was cancelled")??;
                self.failure = None;
            }
            Phase::Flowing(flow) => {
                flow.is_seeking = false;
                if flow.follow_cascade(target, &self.table).await?
                    && flow.is_intact(target, &self.table).await?
                {
                    return self.flow(target, records).await;
                }
            }
        }

        self.phase = Phase::Unknown(None);
        let state = recover(target, &self.partition, &self.table).await?;
        let refusals = Refusals::read(&mut target.sink.database, &state.topic).await?;
        target.sink.forget_tables();
        target
            .context
            .seek([(self.partition.clone(), state.offset)]);
        *records = &[];

        self.phase = Phase::Flowing(Box::new(Flow {
            state,
            rows: RowWriter::new(refusals),
            aligned: None,
            examined_at: Instant::now(),
            is_seeking: true,
        }));
        Ok(())
    }

    /// Writes the records, and ends a rebuild that has all its rows. Stops early at a slow migration.
    async fn flow(
        &mut self,
        target: &mut Target,
        records: &mut &[SinkRecord],
    ) -> Result<(), Error> {
        while let Phase::Flowing(flow) = &mut self.phase {
            *records =
                &records[records.partition_point(|record| record.offset < flow.state.offset)..];
            let Some(first) = records.first() else {
                let database = &mut target.sink.database;
                flow.rows.retry(database, &mut flow.state).await?;
                return self.finish_rebuild(target).await;
            };

            let is_aligned = flow
                .aligned
                .as_ref()
                .is_some_and(|aligned| is_alike(aligned, first));
            if !is_aligned && let Some(definition) = Definition::of(first) {
                let Target { sink, context, .. } = target;
                let wanted = Layout::of_definition(sink, definition, context.warnings()).await?;
                let migration =
                    Migration::to_layout(&mut sink.database, &flow.state, &self.table, wanted)
                        .await?;
                flow.aligned = Some(first.clone());
                self.migrate(target, migration, first.offset).await?;
                continue;
            }

            if is_complete(first) {
                flow.note_completion(target, first).await?;
            }
            let table = flow.state.written_name(&self.table);
            let Flow {
                state,
                rows,
                aligned,
                ..
            } = &mut **flow;
            let offset = state.offset;
            let done = rows
                .write(&mut target.sink, state, table, aligned.as_ref(), records)
                .await?;
            *records = &records[done..];
            if state.offset > offset {
                self.failure = None;
            }
        }
        Ok(())
    }

    /// Puts the shadow table in service if it is complete. All records that the task has got must be written.
    async fn finish_rebuild(&mut self, target: &mut Target) -> Result<(), Error> {
        let Phase::Flowing(flow) = &self.phase else {
            return Ok(());
        };
        let state = &flow.state;
        // The position also passes the markers of transactions.
        let position = target.context.position(&self.partition).unwrap_or(0);

        if let Some((served, rebuild)) = state
            .tables
            .served
            .as_ref()
            .zip(state.tables.rebuild.as_ref())
            && let Some(shadow) = &rebuild.shadow
            && rebuild.is_complete
            && position.max(state.offset) >= rebuild.end_offset
        {
            let database = &mut target.sink.database;
            let migration =
                Migration::to_shadow(database, state, &self.table, served, shadow).await?;
            return self.migrate(target, migration, state.offset).await;
        }

        if lag(&target.context, &self.partition) == Some(0) {
            self.failure = None;
        }
        Ok(())
    }

    /// Runs a migration. A slow one gets its own connection, so that it holds up no other table.
    async fn migrate(
        &mut self,
        target: &mut Target,
        migration: Migration,
        offset: i64,
    ) -> Result<(), Error> {
        let Phase::Flowing(flow) = &mut self.phase else {
            return Ok(());
        };
        target.sink.forget_tables();
        let state = flow.state.clone();
        if !migration.may_be_slow(&state) {
            flow.state = migration
                .run(&mut target.sink.database, state, offset)
                .await?;
            return Ok(());
        }

        // No lock fences MySQL's DDL.
        target.context.confirm_assignment().await?;
        let mut database = target.sink.database.with_patience(MIGRATION_TIMEOUT);
        let turns = Arc::clone(&target.migrations);
        let mut running = JoinSet::from_iter([async move {
            let _turn = turns.acquire().await;
            migration.run(&mut database, state, offset).await
        }]);

        let Ok(Some(outcome)) = tokio::time::timeout(MIGRATION_WAIT, running.join_next()).await
        else {
            self.phase = Phase::Migrating(running);
            return Ok(());
        };
        match outcome.context("a migration was cancelled").flatten() {
            Ok(state) => {
                flow.rows =
                    RowWriter::new(Refusals::read(&mut target.sink.database, &state.topic).await?);
                flow.state = state;
                self.failure = None;
                Ok(())
            }
            Err(error) => {
                // The migration may have changed the state's version itself.
                self.phase = Phase::Unknown(None);
                Err(error)
            }
        }
    }

    /// Returns the members of a sink's report that `klamm_operations::databases` reads.
    pub(super) fn facts(&self, target: &Target) -> Value {
        let flow = match &self.phase {
            Phase::Flowing(flow) => Some(flow),
            _ => None,
        };
        let is_rebuilding = flow.is_some_and(|flow| flow.state.tables.rebuild.is_some());
        let is_serving =
            flow.is_some_and(|flow| !flow.is_seeking && flow.state.tables.served.is_some());

        let failure = self.failure.as_ref().map(|failure| failure.reason.clone());
        let error = failure
            .or_else(|| target.cascades.report(&self.table))
            .or_else(|| flow?.rows.refusals.report());
        let mut facts = json!({
            "topic": &*self.partition.topic,
            "schema": self.table.0,
            "table": self.table.1,
            "lag": if is_serving { lag(&target.context, &self.partition) } else { None },
            "error": error,
        });
        if is_rebuilding || self.is_migrating() {
            facts["is_migrating"] = true.into();
        }
        facts
    }
}

impl Flow {
    /// Stores that the table has a foreign key with an action. Returns false once that is gone, so that the table is
    /// rebuilt.
    async fn follow_cascade(
        &mut self,
        target: &mut Target,
        served: &TableName,
    ) -> Result<bool, Error> {
        if !target.cascades.has(served) {
            return Ok(!self.state.tables.has_had_cascade);
        }
        if !self.state.tables.has_had_cascade {
            let mut tables = self.state.tables.clone();
            tables.has_had_cascade = true;
            let offset = self.state.offset;
            let database = &mut target.sink.database;
            self.state
                .store(database, String::new(), offset, Some(tables))
                .await?;
        }
        Ok(true)
    }

    /// Whether the table still has its columns. The target is asked only from time to time.
    async fn is_intact(&mut self, target: &mut Target, served: &TableName) -> Result<bool, Error> {
        let Some(layout) = self.state.written() else {
            return Ok(true);
        };
        if self.examined_at.elapsed() < EXAMINE_INTERVAL {
            return Ok(true);
        }
        let table =
            Table::read(&mut target.sink.database, &self.state.written_name(served)).await?;
        self.examined_at = Instant::now();
        Ok(table.is_some_and(|table| layout.missing_in(&table).is_none()))
    }

    /// Stores that the shadow table has got all rows, if there is one.
    async fn note_completion(
        &mut self,
        target: &mut Target,
        record: &SinkRecord,
    ) -> Result<(), Error> {
        let mut tables = self.state.tables.clone();
        let Some(rebuild) = tables
            .rebuild
            .as_mut()
            .filter(|rebuild| !rebuild.is_complete)
        else {
            return Ok(());
        };
        rebuild.is_complete = true;
        let database = &mut target.sink.database;
        self.state
            .store(database, String::new(), record.offset, Some(tables))
            .await
    }
}

impl Failure {
    /// Returns a failure that continues the backoff of the `earlier` one.
    fn after(earlier: Option<Self>, partition: &TopicPartition, error: &Error) -> Self {
        let reason = format!("{:.1000}", error.to_string());
        if earlier
            .as_ref()
            .is_none_or(|earlier| earlier.reason != reason)
        {
            tracing::warn!("the table of {} waits: {reason}", partition.topic);
        }
        let backoff = earlier.map_or(Backoff::new(PAUSE_MIN, PAUSE_MAX), |earlier| {
            earlier.backoff
        });
        Self { reason, backoff }
    }
}

fn lag(context: &SinkTaskContext, partition: &TopicPartition) -> Option<i64> {
    Some((context.high_watermark(partition)? - context.position(partition)?).max(0))
}
