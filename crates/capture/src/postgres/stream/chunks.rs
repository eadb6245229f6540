//! Snapshots beside the stream: reads the backlog's tables in chunks, by key, and writes nothing to the database.
//!
//! [`Window`] says why a chunk never overwrites a newer change. It needs a query that sees all that was streamed,
//! and PostgreSQL logs a commit before it shows it, so a chunk waits for the streamed transactions of its table. A
//! job's first chunk also waits for the table's open writers: they may have written before the table was published,
//! or may have been streamed by an earlier task.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use klamm_connect_api::{Error, SourceRecord};

use crate::engine::{Backlog, Job, Name, Op, Phase, Spools, TopicSignals, Window};
use crate::limits::{CHUNK_LOCK_TIMEOUT, CHUNK_RETRY_PAUSE, EVENT_BATCH_BYTES};
use crate::postgres::batch::Batch;
use crate::postgres::catalog::{self, LOG_END, PublishedTable, qualified};
use crate::postgres::settings::Capture;
use crate::postgres::source_block::Origin;
use crate::postgres::table::Table;
use crate::postgres::watch::SharedWatch;
use crate::postgres::wire::connection::Connection;
use crate::postgres::wire::lookup::Lookup;
use crate::postgres::wire::pgoutput::{Column, Row, malformed};
use crate::postgres::{hidden_columns, rewrites};

const PROGRESS: &str = "snapshots";
const WAIT: Duration = Duration::from_millis(200);
/// A streamed transaction is usually visible a moment later.
const VISIBILITY_POLLS: u32 = 50;

/// The texts of a row's key.
type Key = Vec<String>;
/// The id and the columns that a table had when its rows were spooled.
type Layout = (u32, Vec<Column>);

pub(crate) struct Chunks<'c> {
    capture: &'c Capture,
    backlog: Backlog,
    pub(crate) signals: TopicSignals,
    due: Instant,
    /// The jobs that have met a value which events cannot carry, by table and filter, with the times of their next
    /// attempts. The other jobs do not wait for those.
    resting: HashMap<(Name, Option<String>), Instant>,
    /// The state of the current job in this task.
    reading: Option<TableScan<'c>>,
    open: Option<OpenChunk>,
    spools: Spools<Layout>,
}

struct TableScan<'c> {
    name: Name,
    /// The open writers that the first chunk waits for; `None` until they were asked for.
    writers: Option<Vec<String>>,
    /// Streamed transactions of the table that queries may not see yet.
    unseen: Vec<u32>,
    source: Option<(PublishedTable, Table<'c>)>,
    /// Less than the setting if the rows are large.
    rows: usize,
}

/// A chunk that waits for the stream.
struct OpenChunk {
    window: Window<Key, SourceRecord>,
    key_names: Vec<String>,
    end_lsn: i64,
    /// Where the job continues. `None` if it is the job's last.
    after: Option<Vec<(String, String)>>,
    /// It has the first rows of a table without a key.
    begins_numbers: bool,
    is_given_up: bool,
    /// The record with which a copy's job ends.
    definition: Option<SourceRecord>,
}

impl OpenChunk {
    fn new(
        rows: Vec<(Key, SourceRecord)>,
        key_names: Vec<String>,
        after: Option<Vec<(String, String)>>,
    ) -> Self {
        Self {
            window: Window::new(rows),
            key_names,
            end_lsn: 0,
            after,
            begins_numbers: false,
            is_given_up: false,
            definition: None,
        }
    }
}

impl<'c> Chunks<'c> {
    pub(crate) fn new(capture: &'c Capture, backlog: Backlog) -> Self {
        let signals = TopicSignals::start(&capture.common.requests, &backlog, &capture.warnings);
        let chunks = Self {
            capture,
            backlog,
            signals,
            due: Instant::now(),
            resting: HashMap::new(),
            reading: None,
            open: None,
            spools: Spools::default(),
        };
        chunks.show_progress();
        chunks
    }

    pub(crate) fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    pub(crate) fn record(&self) -> SourceRecord {
        self.backlog.record(&self.capture.common)
    }

    pub(crate) fn change_backlog(
        &mut self,
        change: impl FnOnce(&mut Backlog) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.reading = None;
        self.open = None;
        self.due = Instant::now();

        let outcome = change(&mut self.backlog);
        self.show_progress();
        outcome
    }

    pub(crate) fn is_pending(&self, name: &Name) -> bool {
        self.backlog.jobs().any(|job| job.table == *name)
    }

    pub(crate) fn due(&self) -> Option<Instant> {
        (self.open.is_none() && self.backlog.current().is_some()).then_some(self.due)
    }

    /// Drops a waiting chunk of this table, so that it is read again. The table's columns or all
    /// its rows may have changed.
    pub(crate) fn reopen(&mut self, name: &Name) {
        if self
            .reading
            .as_ref()
            .is_some_and(|reading| reading.name == *name)
        {
            self.open = None;
        }
    }

    /// Notes a change of the stream. Returns the keys to [`touch`](Self::touch) if it is sent.
    pub(crate) fn observe(
        &mut self,
        table: &Table<'_>,
        transaction: u32,
        op: Op,
        rows: [Option<&Row>; 2],
    ) -> Vec<Key> {
        let relation = &table.relation;
        let Some(reading) = self
            .reading
            .as_mut()
            .filter(|reading| reading.name == relation.name)
        else {
            return Vec::new();
        };
        if reading.unseen.last() != Some(&transaction) {
            reading.unseen.push(transaction);
        }

        // After a truncate, or without one of the key's columns, the changed rows cannot be found
        // in the chunk. It is then read again.
        let key_indexes = match &self.open {
            Some(open) if op != Op::Truncate => open
                .key_names
                .iter()
                .map(|name| relation.place_of(name))
                .collect::<Option<Vec<_>>>(),
            _ => None,
        };
        let Some(key_indexes) = key_indexes else {
            self.open = None;
            return Vec::new();
        };

        rows.into_iter()
            .flatten()
            .map(|row| {
                key_indexes
                    .iter()
                    .map(|index| row.text(*index).to_owned())
                    .collect()
            })
            .collect()
    }

    pub(crate) fn touch(&mut self, keys: &[Key]) {
        if let Some(open) = &mut self.open {
            for key in keys {
                open.window.touch(key);
            }
        }
    }

    /// Moves the waiting chunk into the batch, if the stream has reached the chunk's end position.
    pub(crate) fn close(&mut self, received_lsn: i64, batch: &mut Batch) {
        let Some(open) = self.open.take_if(|open| received_lsn >= open.end_lsn) else {
            return;
        };

        if let Some(job) = self.backlog.current()
            && !open.is_given_up
        {
            let common = &self.capture.common;
            let coverage = &self.capture.common.coverage;
            if open.begins_numbers {
                let must_wait = coverage.begin_numbering(job, common.output(&job.table));
                batch.push_gaps(self.capture);
                if must_wait {
                    return;
                }
            } else if coverage.begin_closing(job, common.output(&job.table)) {
                // The mark must follow the gap, which the stream has passed only now, and the rows must be read after
                // the mark. So this chunk is dropped, and read again.
                return batch.push_gaps(self.capture);
            }
            if open.after.is_none() {
                coverage.end_closing(job, &common.output(&job.table));
            }
        }

        let mut rows = Vec::from_iter(open.window.close());
        if let Some(job) = self.backlog.current() {
            job.offer(&mut rows);
        }
        for record in open.definition.into_iter().chain(rows) {
            batch.push(record);
        }
        if open.after.is_none() {
            self.reading = None;
        }

        // The job's progress is stored behind its rows. Without `after`, the job ends.
        self.backlog.advance(open.after);
        self.spools.prune(&self.backlog);
        self.show_progress();
        batch.push_gaps(self.capture);
        batch.push(self.record());
    }

    /// Reads the next chunk, or finds that it has to wait. A failure only postpones its job.
    pub(crate) async fn read(&mut self, lookup: &mut Lookup<'_>, shared: &SharedWatch) {
        let Some(job) = self.backlog.current().cloned() else {
            return;
        };

        let capture = self.capture;
        let coverage = &capture.common.coverage;
        if let Some(pause) = coverage.short_wait(&job) {
            self.due = Instant::now() + pause;
            return;
        }

        let id = (job.table.clone(), job.filter.clone());
        let is_resting = self
            .resting
            .get(&id)
            .is_some_and(|due| Instant::now() < *due);
        if is_resting || !coverage.may_read(&job) {
            // `may_read` is false while a job waits for the copy's hourly budget or for the worker. A job behind this
            // one may be able to go on.
            self.backlog.postpone();
            self.reading = None;
            self.due = Instant::now() + WAIT;
            return;
        }

        // Forgets this job's rest, and those of the jobs that have left the backlog.
        self.resting.retain(|other, _| {
            let is_job = |job: &Job| job.table == other.0 && job.filter == other.1;
            *other != id && self.backlog.jobs().any(is_job)
        });
        // While another job of this table rests, its failure stays in the status. This job may be a description,
        // whose success says nothing about the rows.
        let has_other_failure = self.resting.keys().any(|(table, _)| *table == job.table);

        let subject = format!("snapshot of {}", qualified(&job.table));
        let reading = self.reading.get_or_insert_with(|| TableScan {
            name: job.table.clone(),
            writers: None,
            unseen: Vec::new(),
            source: None,
            rows: capture.common.requests.chunk_rows,
        });

        if !has_other_failure {
            capture.warnings.clear(&subject);
        }
        let with_lock_timeout = async {
            // Queries of the catalog lock the table too. After an error the connection is dropped with its setting.
            let timeout_ms = CHUNK_LOCK_TIMEOUT.as_millis();
            lookup
                .connection()
                .await?
                .query(&format!("SET lock_timeout = {timeout_ms}"))
                .await?;
            let open = reading
                .next(capture, lookup, shared, &mut self.spools, &job, &subject)
                .await?;
            lookup
                .connection()
                .await?
                .query("RESET lock_timeout")
                .await?;
            Ok::<_, Error>(open)
        };

        match with_lock_timeout.await {
            Ok(None) => self.due = Instant::now() + WAIT,
            Ok(Some(open)) => {
                if !open.is_given_up && !has_other_failure {
                    // `None` clears the failure in the state of a copy's table.
                    coverage.note_failure(&job.table, None);
                }
                self.open = Some(open);
            }
            Err(error) => {
                lookup.discard();
                coverage.note_failure(&job.table, Some(&error.to_string()));
                capture
                    .warnings
                    .set(&subject, &format!("the {subject} is postponed: {error}"));
                self.backlog.postpone();
                self.reading = None;
                let due = Instant::now() + CHUNK_RETRY_PAUSE;
                if error.is_data() {
                    self.resting.insert(id, due);
                } else {
                    self.due = due;
                }
            }
        }
    }

    fn show_progress(&self) {
        let Some(Job {
            table: (schema, table),
            ..
        }) = self
            .backlog
            .jobs()
            .find(|_| !self.capture.common.coverage.is_copy())
        else {
            return self.capture.warnings.clear(PROGRESS);
        };
        let state = if self.backlog.current().is_some() {
            "is under way"
        } else {
            "is paused"
        };
        let waiting = self.backlog.jobs().count() - 1;
        self.capture.warnings.set(
            PROGRESS,
            &format!("a snapshot of {schema}.{table} {state}; {waiting} more wait"),
        );
    }
}

impl<'c> TableScan<'c> {
    /// Reads the job's next chunk. `None` if the chunk has to wait.
    async fn next(
        &mut self,
        capture: &'c Capture,
        lookup: &mut Lookup<'_>,
        shared: &SharedWatch,
        spools: &mut Spools<Layout>,
        job: &Job,
        subject: &str,
    ) -> Result<Option<OpenChunk>, Error> {
        // An empty last chunk ends the job, as for a table that is dropped or no longer captured.
        let nothing = || OpenChunk {
            is_given_up: true,
            ..OpenChunk::new(Vec::new(), Vec::new(), None)
        };

        let connection = lookup.connection().await?;
        let Some(id) = catalog::table_id(connection, &self.name).await? else {
            return Ok(Some(nothing()));
        };
        if !capture.may_follow(&self.name) {
            return Ok(Some(nothing()));
        }

        // The table is prepared at the first chunk, and again if it was replaced or altered. Both calls with `None`
        // go by the catalog alone, without a version from the stream.
        let description = catalog::describe(connection, capture, id, None).await?;
        if self.source.as_ref().is_none_or(|(known, table)| {
            known.relation.id != id || known.description != description || table.is_outdated()
        }) {
            let published = catalog::published(connection, capture, Some(&self.name))
                .await?
                .pop();
            // A table that has become a partition still exists, and never returns to the publication by itself.
            if published.is_none() && capture.common.coverage.has_left(&self.name) {
                return Ok(Some(nothing()));
            }
            let published =
                published.ok_or_else(|| Error::new("the table is not in the publication"))?;
            // A copy must know the columns that it leaves out before it selects any.
            if capture.common.coverage.is_copy() {
                check_hidden(connection, capture, shared, job, id).await?;
            }
            let table = Table::new(
                capture,
                published.relation.clone(),
                &published.description,
                None,
            )?;
            self.source = Some((published, table));
            self.writers = None;
        }

        if !job.is_description() && !self.is_settled(lookup, id).await? {
            return Ok(None);
        }

        let connection = lookup.connection().await?;
        let (published, table) = self.source.as_mut().expect("it was set");
        let key_names = published.description.order().to_vec();
        let is_numbered = table.events.is_numbered();
        if key_names.is_empty() && !is_numbered {
            // An empty table loses nothing, so it gets no gap.
            if !connection
                .query(&format!("SELECT {} LIMIT 1", published.rows))
                .await?
                .is_empty()
            {
                let reason = format!(
                    "the {subject} was left out, since an incremental snapshot needs a primary key"
                );
                capture
                    .common
                    .coverage
                    .open_gap_now(&format!("{}.{}", self.name.0, self.name.1), &reason);
            }
            return Ok(Some(nothing()));
        }

        // If the key has changed since the last chunk, the table starts again.
        let is_same_key = job.after.iter().map(|(name, _)| name).eq(&key_names);
        let after: Key = if is_same_key {
            job.after.iter().map(|(_, text)| text.clone()).collect()
        } else {
            Key::new()
        };

        // The filter becomes part of the query, where a semicolon could begin another statement.
        if job
            .filter
            .as_ref()
            .is_some_and(|filter| filter.contains(';'))
        {
            return Err(Error::new(
                "the table's snapshot filter contains a semicolon, which is not allowed; send a stop-snapshot signal",
            ));
        }

        let select = published.select(table, table.events.condition(job), Some(&after));
        // A copy's status shows the expected number of rows.
        if job.filter.is_none() {
            catalog::estimate(connection, capture, &published.relation).await?;
        }
        connection.query("BEGIN READ ONLY").await?;
        let mut open = if is_numbered && !job.is_description() {
            read_page(connection, capture, table, &select, spools, job).await?
        } else {
            read_rows(
                connection,
                capture,
                table,
                &select,
                key_names,
                &mut self.rows,
            )
            .await?
        };

        // The query's locks keep the columns and the partitions as they were read.
        check_hidden(connection, capture, shared, job, id).await?;
        if capture.common.coverage.is_copy() && !job.is_description() {
            let partitions = rewrites::partitions(connection, &[id]).await?;
            shared.lock().rewrites.note_read(&partitions);
        }

        // The end of the log is asked for after the rows, so it is beyond every commit that they show.
        let end = connection
            .query(&format!("COMMIT; SELECT {LOG_END}"))
            .await?
            .pop();
        open.end_lsn = end
            .and_then(|row| row.text(0).parse().ok())
            .ok_or_else(|| malformed(()))?;

        // The rows may have a column that the copy has just begun to leave out.
        if table.is_outdated() {
            return Ok(None);
        }

        if open.after.is_none() {
            open.definition = table.events.definition_record(&capture.common, job);
        }
        Ok(Some(open))
    }

    /// Whether a query sees every change of the table that the stream has brought, or will never bring.
    async fn is_settled(&mut self, lookup: &mut Lookup<'_>, id: u32) -> Result<bool, Error> {
        for _ in 0..VISIBILITY_POLLS {
            if self
                .writers
                .as_ref()
                .is_none_or(|writers| !writers.is_empty())
            {
                let mut writers = catalog::writers(lookup.connection().await?, id).await?;
                // Only the writers that were open at the first look are waited for.
                writers.retain(|writer| {
                    self.writers
                        .as_ref()
                        .is_none_or(|earlier| earlier.contains(writer))
                });
                self.writers = Some(writers);
            }
            if !self.unseen.is_empty() {
                self.unseen = lookup.unseen(&self.unseen).await?;
            }
            if self.unseen.is_empty() && self.writers.as_ref().is_some_and(Vec::is_empty) {
                return Ok(true);
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(false)
    }
}

/// Fails if a rename would publish a masked or excluded column. A copy leaves such a column out instead.
async fn check_hidden(
    connection: &mut Connection,
    capture: &Capture,
    shared: &SharedWatch,
    job: &Job,
    id: u32,
) -> Result<(), Error> {
    if !shared.lock().hidden.is_needed(capture) {
        return Ok(());
    }
    for layout in hidden_columns::layouts(connection, capture, &[id]).await? {
        shared.lock().hidden.check(capture, &job.table, &layout)?;
        shared.lock().hidden.check_snapshot(capture, &layout)?;
    }
    Ok(())
}

/// Reads a query's first rows, up to `limit`, and sets the limit of the next chunk.
async fn read_rows(
    connection: &mut Connection,
    capture: &Capture,
    table: &mut Table<'_>,
    select: &str,
    key_names: Vec<String>,
    limit: &mut usize,
) -> Result<OpenChunk, Error> {
    connection.start(&format!("{select} LIMIT {limit}")).await?;

    // The events of a chunk have no log position and no transaction.
    let origin = Origin::of_snapshot(0, None, Phase::Incremental);
    let mut rows = Vec::new();
    let mut records = Vec::new();
    let mut bytes = 0;
    let mut count = 0;
    while let Some(mut row) = connection.next_row().await? {
        count += 1;
        // Rows beyond this size are only counted. The next chunk reads them again.
        if bytes < 4 * EVENT_BATCH_BYTES {
            bytes += row.size();
            // The query has the key's columns once more, after the table's.
            let key = row.split_texts(table.relation.columns.len());
            // A read has no old row and no transaction counts.
            table.change(Op::Read, None, Some(row), origin, None, &mut records)?;
            rows.extend(records.pop().map(|record| (key, record)));
        }
    }

    // After a chunk that was cut short, the next one asks for as many rows as did fit. The size
    // then doubles back up to the setting.
    let is_last = count < *limit && count == rows.len();
    *limit = if count > rows.len() {
        rows.len()
    } else {
        (2 * *limit).min(capture.common.requests.chunk_rows)
    };

    let last = if is_last { None } else { rows.last() };
    let after = last.map(|(key, _)| key_names.iter().cloned().zip(key.clone()).collect());
    Ok(OpenChunk::new(rows, key_names, after))
}

/// Reads the next page of a table without a key. Its first one runs the query.
async fn read_page(
    connection: &mut Connection,
    capture: &Capture,
    table: &mut Table<'_>,
    select: &str,
    spools: &mut Spools<Layout>,
    job: &Job,
) -> Result<OpenChunk, Error> {
    let layout = (table.relation.id, table.relation.columns.clone());
    // There is no spool to fill if an earlier page has done that with the same layout.
    if let Some(spool) = spools.begin(job, layout) {
        connection.start(select).await?;
        while let Some(row) = connection.next_data().await? {
            spool.push(&row).await?;
        }
    }

    let page = spools.page(job).await?;
    capture
        .common
        .coverage
        .note_estimate(&job.table, page.table_rows);
    table.events.number_from(page.first_number);

    // The events of a chunk have no log position, no transaction and no old row.
    let origin = Origin::of_snapshot(0, None, Phase::Incremental);
    let mut records = Vec::new();
    for row in page.rows {
        let row = Row::from_query(row)?;
        table.change(Op::Read, None, Some(row), origin, None, &mut records)?;
    }

    // No change of the stream names a row without a key.
    let rows = records.into_iter().map(|record| (Key::new(), record));
    Ok(OpenChunk {
        begins_numbers: page.first_number == 1,
        ..OpenChunk::new(rows.collect(), Vec::new(), page.after)
    })
}
