//! Snapshots beside the stream: signals, and the query of each chunk. [`Window`] says why the rows are right.
//!
//! A chunk stays *open* until the stream reaches the end that the binlog had after its query. Rows that the stream
//! changes meanwhile are taken out of it, so that it overwrites no newer change.

use std::time::Duration;

use klamm_connect_api::Error;
use klamm_connect_api::data::Value;
use tokio::time::Instant;

use super::Stream;
use super::visibility::Range;
use crate::engine::{
    Backlog, CatalogEntry, Change, Job, Name, Op, Phase, Signal, Spools, TopicSignal, TopicSignals,
    Window,
};
use crate::limits::{CHUNK_LOCK_TIMEOUT, CHUNK_RETRY_PAUSE, EVENT_BATCH_BYTES};
use crate::mysql::binlog::{FilePosition, Gtid};
use crate::mysql::schema::definition::Definition;
use crate::mysql::settings::{Capture, Origin, stop_subject};
use crate::mysql::table::{KeyText, Table, dotted};
use crate::mysql::wire::Rows;

/// The pause after a chunk has waited for the stream or for a transaction.
const RETRY: Duration = Duration::from_secs(1);

pub(super) struct Chunks {
    pub(super) backlog: Backlog,
    signals: TopicSignals,
    open: Option<Chunk>,
    spools: Spools<Definition>,
    /// The end and the GTID of the last transaction that was streamed.
    pub(super) committed: (FilePosition, Option<Gtid>),
    /// The earliest time for the next chunk, after one has failed.
    retry_at: Option<Instant>,
    /// A stopped table was resumed, so the mapping of its id is stale after this transaction.
    has_resumed: bool,
    /// The version of the definitions and the stopped tables, when a copy was last told its tables.
    listed: Option<(i64, Vec<String>)>,
}

struct Chunk {
    table: Table,
    window: Window<String, Vec<Value>>,
    /// The key of its last row in SQL; `None` if the table has no further rows.
    after: Option<KeyText>,
    /// The number of its first row in a table without a key, and otherwise 0.
    first_number: i64,
    /// The end of the binlog after it was read.
    end: FilePosition,
}

impl Chunks {
    pub(super) fn new(capture: &Capture, backlog: Backlog) -> Self {
        let signals = TopicSignals::start(&capture.common.requests, &backlog, &capture.warnings);
        Self {
            backlog,
            signals,
            open: None,
            spools: Spools::default(),
            committed: Default::default(),
            retry_at: None,
            has_resumed: false,
            listed: None,
        }
    }

    pub(super) fn is_due(&self) -> bool {
        self.open.is_none()
            && self.backlog.current().is_some()
            && self.retry_at.is_none_or(|at| at <= Instant::now())
    }

    pub(super) fn note_commit(&mut self, end: &FilePosition, gtid: Option<Gtid>) {
        let (place, last_gtid) = &mut self.committed;
        place.file.clone_from(&end.file);
        place.pos = end.pos;
        *last_gtid = gtid;
    }

    /// Returns the keys of a change's images, if a chunk of its table is open.
    pub(super) fn keys(&self, table: &Table, images: [Option<&[Value]>; 2]) -> Vec<String> {
        let is_open = self
            .open
            .as_ref()
            .is_some_and(|chunk| chunk.table.name == table.name);
        if !is_open {
            return Vec::new();
        }
        images
            .into_iter()
            .flatten()
            .map(|row| window_key(table, row))
            .collect()
    }

    /// Takes these rows out of the open chunk.
    pub(super) fn touch(&mut self, keys: &[String]) {
        if let Some(chunk) = &mut self.open {
            for key in keys {
                chunk.window.touch(key);
            }
        }
    }

    /// Drops the open chunk, since its table or its job may have changed.
    pub(super) fn read_again(&mut self) {
        self.open = None;
    }
}

impl Stream<'_> {
    pub(super) fn obey_settings(&mut self) -> Result<(), Error> {
        let before = self.chunks.backlog.clone();
        let captured = self.captured()?;
        if let Err(error) = self
            .chunks
            .backlog
            .obey_settings(&self.capture.common.requests, &captured)
        {
            self.capture.warnings.set(
                "request",
                &format!("snapshot.request.tables is ignored: {error}"),
            );
        }

        let is_uncaptured = |table: &String| !captured.iter().any(|name| dotted(name) == *table);
        for (table, _) in self
            .position
            .stopped
            .extract_if(.., |table, _| is_uncaptured(table))
        {
            self.capture.warnings.clear(&stop_subject(&table));
        }

        self.note_jobs(&before);
        self.capture
            .common
            .coverage
            .set_stopped_tables(self.position.stopped.len());
        Ok(())
    }

    /// Obeys a new row of the signal table.
    pub(super) fn on_signal(&mut self, row: &[Value]) -> Result<(), Error> {
        let [id, kind, data] =
            [0, 1, 2].map(|index| row.get(index).and_then(Value::as_str).unwrap_or_default());
        self.obey_signal(id, Signal::parse(kind, data))
    }

    /// Obeys the signals that have arrived from their topic.
    fn obey_topic(&mut self) -> Result<(), Error> {
        while let Some(TopicSignal {
            id,
            signal,
            position,
        }) = self.chunks.signals.take()
        {
            self.obey_signal(&id, signal)?;
            self.chunks.backlog.pass_signal(position);
            self.batch.has_new_backlog = true;
        }
        Ok(())
    }

    fn obey_signal(&mut self, id: &str, signal: Result<Signal, Error>) -> Result<(), Error> {
        let before = self.chunks.backlog.clone();
        let captured = self.captured()?;
        if let Err(error) = signal.and_then(|signal| self.chunks.backlog.obey(signal, &captured)) {
            self.capture.warnings.set(
                "signal",
                &format!("the signal {id:.100} is ignored: {error}"),
            );
        }
        self.note_jobs(&before);
        Ok(())
    }

    fn captured(&self) -> Result<Vec<Name>, Error> {
        let mut names = Vec::new();
        for name in self.catalog.tables.keys() {
            if self.capture.includes(name)? {
                names.push(name.clone());
            }
        }
        Ok(names)
    }

    /// Handles a change of the backlog. A stopped table is resumed if a new job reads all of it.
    fn note_jobs(&mut self, before: &Backlog) {
        if self.chunks.backlog == *before {
            return;
        }

        for job in self
            .chunks
            .backlog
            .jobs()
            .filter(|job| job.filter.is_none() && job.after.is_empty())
        {
            if self.position.stopped.remove(&dotted(&job.table)).is_some() {
                self.capture
                    .warnings
                    .clear(&stop_subject(&dotted(&job.table)));
                self.chunks.has_resumed = true;
                let coverage = &self.capture.common.coverage;
                let reason =
                    "it was stopped, and the rows that were deleted meanwhile have no events";
                coverage.open_gap_now(&dotted(&job.table), reason);
                coverage.set_stopped_tables(self.position.stopped.len());
            }
        }

        self.chunks.read_again();
        self.batch.has_new_backlog = true;
    }

    /// Tells a copy its tables if they have changed, and adds the snapshots that it needs.
    fn follow_plan(&mut self) -> Result<(), Error> {
        let coverage = &self.capture.common.coverage;
        let stopped = Vec::from_iter(self.position.stopped.keys().cloned());
        let version = Some((self.position.catalog, stopped));
        if self.batch.has_new_definitions || self.chunks.listed != version {
            let seen = |name: Name| {
                let json = serde_json::to_vec(&self.catalog.definition(&name))
                    .expect("a definition is JSON");
                let seen = CatalogEntry {
                    version: twox_hash::XxHash3_64::oneshot(&json),
                    is_left_out: false,
                    stop: self.position.stopped.get(&dotted(&name)).cloned(),
                };
                (name, seen)
            };
            coverage.note_tables(self.captured()?.into_iter().map(seen));
            self.chunks.listed = version;
        }

        let jobs = coverage.plan(&self.chunks.backlog, Instant::now().into_std());
        if !jobs.is_empty() {
            let before = self.chunks.backlog.clone();
            self.chunks.backlog.add_planned(jobs);
            self.note_jobs(&before);
            // A resumed table may stop again before the next plan.
            self.chunks.listed = None;
        }
        Ok(())
    }

    /// Reads the next chunk if one is due, and releases the open one once the stream has passed it.
    pub(super) async fn advance_chunks(&mut self) -> Result<(), Error> {
        self.obey_topic()?;
        if self.capture.common.coverage.is_plan_due() {
            self.follow_plan()?;
        }
        let has_resumed = std::mem::take(&mut self.chunks.has_resumed);
        self.forget_mappings(has_resumed);

        if self.chunks.is_due()
            && let Some(job) = self.chunks.backlog.current().cloned()
        {
            Box::pin(self.open_chunk(&job)).await?;
        }

        let Some(chunk) = self
            .chunks
            .open
            .take_if(|chunk| self.log.place.rank() >= chunk.end.rank())
        else {
            return Ok(());
        };

        let time_us = jiff::Timestamp::now().as_microsecond();
        let place = &self.log.place;
        let origin = Origin {
            time_us,
            file: &place.file,
            pos: place.pos,
            ..Origin::default()
        };

        let is_stopped = self.position.stopped.contains_key(&chunk.table.dotted);
        if let Some(job) = self.chunks.backlog.current()
            && !is_stopped
        {
            let common = &self.capture.common;
            if chunk.first_number == 1 {
                if common
                    .coverage
                    .begin_numbering(job, common.output(&job.table))
                {
                    return self.flush().await;
                }
                self.batch.records.extend(common.coverage.take_record());
            } else if common
                .coverage
                .begin_closing(job, common.output(&job.table))
            {
                // The mark must follow the gap, which the stream has passed only now, and the rows must be read after
                // the mark. So this chunk is dropped, and read again.
                return self.flush().await;
            }
            if chunk.after.is_none() {
                common.coverage.end_closing(job, &common.output(&job.table));
            }
        }

        // In a copy, a job's last chunk also sends the table's definition.
        if let Some(job) = self.chunks.backlog.current()
            && !is_stopped
            && chunk.after.is_none()
        {
            let definition = chunk
                .table
                .events
                .definition_record(&self.capture.common, job);
            self.batch.records.extend(definition);
        }

        chunk.table.events.number_from(chunk.first_number);
        if !is_stopped {
            let first_row = self.batch.records.len();
            for row in chunk.window.close() {
                let source = self
                    .capture
                    .source(&chunk.table.name, Phase::Incremental, origin);
                let change = Change {
                    op: Op::Read,
                    before: None,
                    after: Some(row),
                    source,
                };
                // A row of a snapshot has no `transaction` block.
                chunk.table.events.records(
                    &self.capture.common,
                    change,
                    || Value::Null,
                    &mut self.batch.records,
                );
            }
            if let Some(job) = self.chunks.backlog.current() {
                job.offer(&mut self.batch.records[first_row..]);
            }
        }

        if chunk.after.is_none() {
            tracing::info!(target: "klamm_connectors::mysql::stream::chunks", "the snapshot of {} is complete", chunk.table.dotted);
        }
        self.chunks.backlog.advance(chunk.after);
        self.chunks.spools.prune(&self.chunks.backlog);
        self.batch.has_new_backlog = true;
        self.flush().await
    }

    /// Reads the job's next chunk. After a failure, the job is given up or postponed.
    async fn open_chunk(&mut self, job: &Job) -> Result<(), Error> {
        let name = dotted(&job.table);
        let warnings = &self.capture.warnings;
        let subject = format!("snapshot of {name}");
        let coverage = &self.capture.common.coverage;
        while let Some(pause) = coverage.short_wait(job) {
            tokio::time::sleep(pause).await;
        }
        if !coverage.may_read(job) {
            // The job waits for the copy's hourly budget or for the worker. A job behind it may need neither.
            self.chunks.backlog.postpone();
            self.chunks.retry_at = Some(Instant::now() + RETRY);
            return Ok(());
        }
        if self.catalog.tables.contains_key(&job.table) {
            // This halts the task or stops the table if another table has its topic.
            self.claim_topic(&job.table)?;
        }

        let timeout_s = CHUNK_LOCK_TIMEOUT.as_secs();
        self.database
            .connection
            .query(&format!("SET SESSION lock_wait_timeout = {timeout_s}"))
            .await?;
        let is_wanted = self.catalog.tables.contains_key(&job.table)
            && !self.position.stopped.contains_key(&name);
        let read = if is_wanted {
            self.read_chunk(job).await
        } else {
            Err(Error::data(
                "the table's capture has stopped, or the table is no longer captured",
            ))
        };
        // A code other than 0 means that the server has refused a query, as after a lock timeout. The next statement
        // resets it.
        let was_refused = self.database.connection.error_code != 0;
        self.database.connection.query("ROLLBACK").await?;
        self.database
            .connection
            .query("SET SESSION lock_wait_timeout = DEFAULT")
            .await?;
        Box::pin(self.store_deferrals()).await?;

        // A copy shows the failure in the table's state, and `None` clears it.
        let failure = match &read {
            Err(error) if is_wanted => Some(error.to_string()),
            _ => None,
        };
        coverage.note_failure(&job.table, failure.as_deref());
        match read {
            Ok(chunk) => {
                warnings.clear(&subject);
                self.chunks.open = Some(chunk);
                self.chunks.retry_at = None;
            }
            Err(error) if error.is_data() => {
                let message = format!("the snapshot of {name} is abandoned: {error}");
                // A warning is needed only if neither a gap nor the state of a copy's table shows the reason.
                if is_wanted {
                    warnings.clear(&subject);
                    self.capture.common.coverage.open_gap_now(&name, &message);
                } else if coverage.is_copy() {
                    warnings.clear(&subject);
                } else {
                    warnings.set(&subject, &message);
                }
                // `None` ends the job.
                self.chunks.backlog.advance(None);
                self.batch.has_new_backlog = true;
            }
            Err(error) if was_refused || error.is_retriable() => {
                warnings.set(&subject, &format!("the snapshot of {name} waits: {error}"));
                self.chunks.backlog.postpone();
                let pause = if was_refused {
                    CHUNK_RETRY_PAUSE
                } else {
                    RETRY
                };
                self.chunks.retry_at = Some(Instant::now() + pause);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Runs the query of a job's next chunk. A data error gives the job up, and a retriable one postpones it.
    async fn read_chunk(&mut self, job: &Job) -> Result<Chunk, Error> {
        // The definition is compared with the server's. After a correction, the stream's cached readers are stale.
        let is_corrected = self.check(&job.table).await?;
        self.forget_mappings(is_corrected);
        let definition = self.current_definition(&job.table).await?;
        let definition = definition.ok_or_else(|| {
            Error::retriable(
                "the binlog reader has not yet reached the table's latest schema change",
            )
        })?;
        // This halts the task if a rename would publish a masked or excluded column.
        self.check_hidden(&job.table, &definition).await?;
        let table = self.database.table(&job.table, &definition).await?;
        let is_numbered = table.events.is_numbered();
        if table.key.is_empty() && !is_numbered {
            return Err(Error::data(
                "an incremental snapshot needs a primary key, or a unique key without NULLs",
            ));
        }

        // A copy's status shows the expected rows. A numbered table gets their exact count in `read_page`.
        if job.filter.is_none() && !is_numbered {
            self.database.estimate(&job.table).await?;
        }
        // This waits until queries see all streamed changes. The query ends at `last_key` if there is one.
        let Range { query, last_key } = self.see_stream(&table, job).await?;
        if is_numbered && !job.is_description() {
            return self.read_page(job, table, definition, &query).await;
        }

        let limit = self.capture.common.requests.chunk_rows;
        let connection = &mut self.database.connection;
        let rows = Rows::select(connection, &format!("{query} LIMIT {limit}")).await?;
        // `places` maps the query's columns to the table's. It also holds the first error.
        let mut places = table.places(&rows);
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut last = None;
        while let Some(packet) = rows.next(connection).await? {
            // After an error or beyond the size limit, the remaining rows are only received.
            let Ok(known) = &places else { continue };
            if bytes >= EVENT_BATCH_BYTES {
                continue;
            }

            match table.row(self.capture, &rows, known, &packet) {
                Ok(row) => found.push((window_key(&table, &row), row)),
                Err(error) => places = Err(error),
            }
            bytes += packet.len();
            last = Some(packet);
        }

        // The server's table may be newer than the stream's, or the user may yet fix the value.
        let places = places.map_err(|error| Error::retriable(error.to_string()))?;

        // After a full chunk the job continues behind its last row, and otherwise behind the query's range.
        let mut after = last_key;
        if let Some(last) = last
            && (found.len() == limit || bytes >= EVENT_BATCH_BYTES)
        {
            let key = table.key_text(&rows, &places, &last);
            after = Some(key.ok_or_else(|| {
                Error::retriable("a key value does not match the table's definition")
            })?);
        }

        Ok(Chunk {
            table,
            window: Window::new(found),
            after,
            first_number: 0,
            end: self.database.end().await?,
        })
    }

    /// Reads the next page of a table without a key. Its first one runs the query.
    async fn read_page(
        &mut self,
        job: &Job,
        table: Table,
        definition: Definition,
        query: &str,
    ) -> Result<Chunk, Error> {
        let postponed = |error: Error| Error::retriable(error.to_string());
        let connection = &mut self.database.connection;
        // It is `None` if an earlier page has filled the spool.
        let mut spool = self.chunks.spools.begin(job, definition);

        // A later page needs only the types of the query's columns.
        let limit = if spool.is_some() { "" } else { " LIMIT 0" };
        let rows = Rows::select(connection, &format!("{query}{limit}")).await?;
        let mut spooled = Ok(());
        while let Some(packet) = rows.next(connection).await? {
            // After an error the remaining rows are only received.
            if let Some(spool) = &mut spool
                && spooled.is_ok()
            {
                spooled = spool.push(&packet).await;
            }
        }
        spooled.map_err(postponed)?;

        let places = table.places(&rows).map_err(postponed)?;
        let page = self.chunks.spools.page(job).await.map_err(postponed)?;
        let coverage = &self.capture.common.coverage;
        coverage.note_estimate(&job.table, page.table_rows);

        // No change of the stream names a row without a key, so any distinct keys will do for the window.
        let mut found = Vec::new();
        for (index, packet) in page.rows.iter().enumerate() {
            let row = table.row(self.capture, &rows, &places, packet);
            found.push((index.to_string(), row.map_err(postponed)?));
        }
        Ok(Chunk {
            table,
            window: Window::new(found),
            after: page.after,
            first_number: page.first_number,
            end: self.database.end().await?,
        })
    }
}

fn window_key(table: &Table, row: &[Value]) -> String {
    table
        .key
        .iter()
        .map(|index| format!("{:?},", row[*index]))
        .collect()
}
