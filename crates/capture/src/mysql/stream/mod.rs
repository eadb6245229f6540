//! Follows the binlog: it groups events into transactions, advances the position, and sends
//! batches.
//!
//! `rows.rs` handles the rows of a transaction, `statements.rs` its statements, `rollback.rs` the rows that it undoes,
//! and `xa.rs` transactions that are decided later. `definitions.rs` finds the columns of rows, and `losses.rs` the
//! rows that come or go without events. `chunks.rs` and `visibility.rs` read the snapshots beside the stream.
//! `cascades.rs` follows the foreign keys of a copy.

mod cascades;
mod chunks;
mod definitions;
mod lag;
mod losses;
mod rollback;
mod rows;
mod statements;
mod visibility;
mod xa;

use std::collections::HashMap;
use std::time::Duration;

use klamm_connect_api::{Context, Error, Outbox, SourceRecord};
use tokio::time::{Instant, timeout};

use self::cascades::Cascades;
use self::chunks::Chunks;
use self::definitions::Checks;
use self::lag::Lag;
use self::rollback::Mark;
use self::rows::Mapping;
use self::xa::{PreparedTransactions, XaTransaction};
use super::binlog::{Begin, Event, FilePosition, Gtid, GtidSet, Log, kind};
use super::database::{Database, PING_INTERVAL};
use super::identity;
use super::position::{Position, RowCounts};
use super::schema::catalog::Catalog;
use super::settings::{Capture, Origin, halt};
use super::wire::Cursor;
use crate::engine::{Backlog, Topics, TransactionCounts};
use crate::limits::{BATCH_BYTES, BATCH_RECORDS};

/// The server sends two heartbeats a second, but none while it looks for a position.
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// The time between offsets while no captured table changes.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Stream<'c> {
    capture: &'c Capture,
    database: Database<'c>,
    log: Log,
    outbox: Outbox,
    /// The start of the open transaction, or else the end of what was read.
    position: Position,
    catalog: Catalog,
    checks: Checks,
    cascades: Cascades,
    topics: Topics,
    transaction: Option<Transaction>,
    /// By the ids that the binlog gives to tables.
    mappings: HashMap<u64, Mapping>,
    prepared: PreparedTransactions,
    chunks: Chunks,
    batch: Batch,
    heartbeat_due: Instant,
    lag: Lag,
    /// For a position without GTIDs, the number of the first file in which all transactions have
    /// one.
    gtids_from: Option<u64>,
}

struct Batch {
    /// The count of the batches that were sent before it.
    number: u64,
    records: Vec<SourceRecord>,
    /// The size of the events that the records came from.
    bytes: usize,
    has_moved: bool,
    has_new_definitions: bool,
    has_new_backlog: bool,
    sent_at: Instant,
}

#[derive(Default)]
struct Transaction {
    /// Its GTID, or else its position.
    id: String,
    gtid: Option<Gtid>,
    /// The time of its commit, if the binlog has it.
    time_us: Option<i64>,
    thread: Option<u32>,
    /// The statement that the next rows come from.
    statement: Option<String>,
    /// It has had its BEGIN, so it ends with a commit and not with its first statement.
    is_open: bool,
    is_notice: bool,
    /// The rows that were read, and those that were delivered before the task started.
    rows: RowCounts,
    delivered: Option<RowCounts>,
    /// The events since BEGIN, and those that Debezium has delivered with the rows of the next.
    events: u64,
    inherited: (u64, u64),
    /// Its state at BEGIN, and at each savepoint.
    start: Option<Mark>,
    savepoints: HashMap<String, Mark>,
    counts: TransactionCounts,
    /// The events of an XA transaction, which wait for its decision.
    held: Option<XaTransaction>,
}

impl Transaction {
    fn origin<'a>(&'a self, event: &Event, file: &'a str) -> Origin<'a> {
        Origin {
            time_us: self.time_us(event),
            server_id: event.server_id,
            gtid: self.gtid.as_ref().map(|_| self.id.as_str()),
            file,
            pos: event.start,
            row: 0,
            thread: self.thread,
            statement: self.statement.as_deref(),
        }
    }

    fn time_us(&self, event: &Event) -> i64 {
        self.time_us.unwrap_or(i64::from(event.time_s) * 1_000_000)
    }
}

impl<'c> Stream<'c> {
    pub(super) async fn open(
        mut database: Database<'c>,
        outbox: Outbox,
        position: Position,
        catalog: Catalog,
        backlog: Backlog,
    ) -> Result<Self, Error> {
        let capture = database.capture;
        let now = Instant::now();

        // A position without GTIDs adopts them only from the newest file on (`pass`). A change of gtid_mode begins a
        // new file, and a start by GTIDs would skip earlier files whose transactions have none.
        let lacks_gtids = position.gtids.is_none() && database.has_gtids();
        let gtids_from = if lacks_gtids {
            Some(database.end().await?.rank().0)
        } else {
            None
        };
        let log = database
            .log(&position.place, position.gtids.as_ref(), capture.reading)
            .await?;

        let batch = Batch {
            number: 0,
            records: Vec::new(),
            bytes: 0,
            has_moved: false,
            has_new_definitions: false,
            has_new_backlog: false,
            sent_at: now,
        };
        let chunks = Chunks::new(capture, backlog);
        Ok(Self {
            capture,
            database,
            log,
            outbox,
            position,
            catalog,
            checks: Checks::default(),
            cascades: Cascades::default(),
            topics: Topics::default(),
            transaction: None,
            mappings: HashMap::new(),
            prepared: PreparedTransactions::default(),
            chunks,
            batch,
            heartbeat_due: now,
            lag: Lag::default(),
            gtids_from,
        })
    }

    pub(super) async fn run(mut self) -> Result<(), Error> {
        // Queues the snapshots that the settings request, and checks that no two tables share a topic.
        self.obey_settings()?;
        self.claim_topics()?;

        loop {
            // Chunks are read and sent only between transactions.
            if self.transaction.is_none() {
                self.advance_chunks().await?;
            }

            let event = if self.log.has_event() {
                self.log.next().await
            } else {
                // The next read would wait, so the periodic work is done now. The ping notices a server's shutdown.
                self.database.ping().await?;
                self.beat().await?;
                // The records of an open transaction are held back up to a limit, since it may still roll back.
                if !self.is_holding_back() {
                    self.flush().await?;
                }
                if self.transaction.is_none() && self.chunks.is_due() {
                    continue;
                }
                timeout(SILENCE_MAX, self.log.next())
                    .await
                    .context("the database has stopped responding")?
            };

            if event.as_ref().is_err_and(identity::is_about_anonymous) {
                // With `gtid_mode=ON`, the server refuses to send an earlier transaction that has no GTID.
                return Err(halt(identity::ANONYMOUS));
            }
            let event = event.context("the binlog cannot be read")?;
            match self
                .on_event(event.ok_or_else(|| Error::new("the database closed the binlog stream"))?)
                .await
            {
                // No restart follows, so the changes before the fault are delivered now. An open transaction of which
                // nothing was sent is left out, since it might roll back.
                Err(error) if error.is_halt() => {
                    self.drop_unsent_transaction();
                    return self.flush().await.and(Err(error));
                }
                handled => handled?,
            }

            self.flush_if_full().await?;
            // A compressed transaction has many events that need no waiting, so this lets other tasks run.
            tokio::task::coop::consume_budget().await;
        }
    }

    async fn on_event(&mut self, event: Event) -> Result<(), Error> {
        if let Some(begin) = Begin::parse(&event)? {
            self.begin(&event, begin);
        } else if matches!(event.kind, kind::QUERY | kind::LOAD_QUERY) {
            self.on_query(&event).await?;
        } else if event.kind == kind::XID {
            // This event is the binlog's commit marker.
            self.commit(&event);
        } else if event.kind == kind::XA_PREPARE {
            self.on_prepare(&event).await?;
        } else if event.kind == kind::INCIDENT {
            return Err(halt(&format!(
                "the server logged an incident event before {}: changes are missing from its binlog",
                self.log.place
            )));
        } else if rows::is_about_rows(event.kind) {
            match self
                .transaction
                .as_mut()
                .and_then(|open| open.held.as_mut())
            {
                Some(held) => held.push(&event),
                None => self.on_row_event(&event).await?,
            }
        } else if !event.is_harmless {
            // An unknown event may change rows, unless the server has flagged it as ignorable.
            return Err(halt(&format!(
                "the binlog has an event of the unknown type {} before {}",
                event.kind, self.log.place
            )));
        } else if self.transaction.is_none() {
            self.pass(&event)?;
            // The server sends a heartbeat only at the end of its binlog.
            if [kind::HEARTBEAT, kind::HEARTBEAT_2].contains(&event.kind) {
                self.capture
                    .common
                    .coverage
                    .set_read_until(jiff::Timestamp::now().as_millisecond());
                // Compares with the server the definitions that could not be checked while the stream was behind.
                Box::pin(self.check_deferred()).await?;
            }
        }

        // Debezium's offsets count the events since BEGIN. Heartbeats are not in the binlog, so they do not count.
        if let Some(transaction) = self.transaction.as_mut().filter(|open| open.is_open) {
            transaction.events +=
                u64::from(![kind::HEARTBEAT, kind::HEARTBEAT_2].contains(&event.kind));
        }
        Ok(())
    }

    fn begin(&mut self, event: &Event, begin: Begin) {
        let id = match &begin.gtid {
            Some(gtid) => gtid.to_string(),
            None => format!("file={},pos={}", self.log.place.file, event.start),
        };
        let time_us = if begin.gtid.is_some() {
            begin.time_us
        } else {
            None
        };
        let delivered = self.position.partial.get(&id).cloned();
        self.transaction = Some(Transaction {
            id,
            gtid: begin.gtid,
            time_us,
            delivered,
            is_notice: begin.is_notice,
            ..Transaction::default()
        });
        if begin.is_open {
            self.open_transaction(event, begin.is_xa);
        }
    }

    /// Returns the open transaction, and begins one if there is none. A position of Debezium's may
    /// lie after a transaction's first event.
    fn transaction(&mut self, event: &Event) -> &mut Transaction {
        if self.transaction.is_none() {
            self.begin(event, Begin::default());
        }
        self.transaction.get_or_insert_default()
    }

    /// Handles a transaction's BEGIN. An XA transaction holds its rows until it is decided.
    fn open_transaction(&mut self, event: &Event, is_xa: bool) {
        let common = &self.capture.common;
        let place = &self.log.place;
        let is_inherited =
            self.position.place.file == place.file && self.position.place.pos == event.start;
        let inherited = if is_inherited {
            self.position.inherited
        } else {
            None
        };
        let held = is_xa.then(|| {
            XaTransaction::new(FilePosition {
                pos: event.start,
                ..place.clone()
            })
        });

        let start = self.mark(event);
        let transaction = self.transaction(event);
        transaction.start = Some(start);
        transaction.is_open = true;
        transaction.held = held;
        transaction.inherited = inherited.unwrap_or_default();

        if common.has_transaction_metadata && !is_xa {
            let time_ms = transaction.time_us(event) / 1000;
            let record = transaction.counts.begin(common, &transaction.id, time_ms);
            let is_new = transaction.delivered.is_none() && inherited.is_none();
            if is_new {
                self.batch.records.push(record);
            }
        }
    }

    fn commit(&mut self, event: &Event) {
        let Some(mut transaction) = self.transaction.take() else {
            return;
        };
        let common = &self.capture.common;
        let position = &mut self.position;
        if common.has_transaction_metadata && transaction.is_open && transaction.held.is_none() {
            let time_ms = transaction.time_us(event) / 1000;
            self.batch
                .records
                .push(transaction.counts.end(common, &transaction.id, time_ms));
        }

        if let Some((gtids, gtid)) = position.gtids.as_mut().zip(transaction.gtid.as_ref()) {
            gtids.add(gtid);
        }
        common
            .coverage
            .set_read_until(transaction.time_us(event) / 1000);
        position.partial.remove(&transaction.id);
        position.inherited = None;
        position.time_s = event.time_s.into();
        self.chunks.note_commit(&self.log.place, transaction.gtid);
        self.advance();
    }

    /// Handles an event between transactions. After a start by GTIDs, the server first repeats the head of a file.
    fn pass(&mut self, event: &Event) -> Result<(), Error> {
        let is_ahead = self.log.place.rank() > self.position.place.rank();
        if event.is_in_file
            && event.kind != kind::ROTATE
            && is_ahead
            && self.position.inherited.is_none()
        {
            if event.kind == kind::PREVIOUS_GTIDS
                && self.position.gtids.is_none()
                && self
                    .gtids_from
                    .is_some_and(|file| self.log.place.rank().0 >= file)
            {
                self.position.gtids = Some(GtidSet::decode(Cursor(&event.body))?);
            }
            self.advance();
        }
        Ok(())
    }

    /// Moves the position to the end of what was read.
    fn advance(&mut self) {
        let position = &mut self.position;
        let place = &self.log.place;
        position.place.file.clone_from(&place.file);
        position.place.pos = place.pos;
        position.snapshot_end.take_if(|end| place.rank() >= *end);

        let (anchor, fingerprint) = position.anchor.get_or_insert_default();
        anchor.file.clone_from(&place.file);
        (anchor.pos, *fingerprint) = self.log.last;
        self.batch.has_moved = true;
    }

    async fn beat(&mut self) -> Result<(), Error> {
        let common = &self.capture.common;
        let now = Instant::now();
        let Some(interval) = common.heartbeat_interval else {
            return Ok(());
        };
        if now < self.heartbeat_due {
            return Ok(());
        }

        self.heartbeat_due = now + interval;
        self.batch.records.push(common.heartbeat());
        if let Some(statement) = &common.heartbeat_statement {
            match self.database.connection.query(statement).await {
                Err(error) if self.database.connection.error_code != 0 => {
                    self.capture.warnings.set(
                        "heartbeat",
                        &format!("heartbeat.action.query fails: {error}"),
                    );
                }
                Err(error) => return Err(error),
                Ok(_) => self.capture.warnings.clear("heartbeat"),
            }
        }
        Ok(())
    }

    async fn flush_if_full(&mut self) -> Result<(), Error> {
        let is_full = self.batch.records.len() >= BATCH_RECORDS || self.batch.bytes >= BATCH_BYTES;
        if is_full && !self.is_holding_back() {
            self.flush().await
        } else {
            Ok(())
        }
    }

    /// Sends the records, followed by the offsets that hold once they are delivered.
    async fn flush(&mut self) -> Result<(), Error> {
        let common = &self.capture.common;
        let batch = &mut self.batch;
        let is_due = batch.has_moved && batch.sent_at.elapsed() >= IDLE_INTERVAL;
        batch.bytes = 0;

        self.lag
            .measure(&mut self.database, &self.log.place)
            .await?;
        // Changed gaps are stored before the position that has passed them.
        batch.records.extend(common.coverage.take_record());
        if batch.records.is_empty()
            && !is_due
            && !batch.has_new_definitions
            && !batch.has_new_backlog
        {
            return Ok(());
        }

        // A restart reads the open transaction again, and skips as many rows as are counted here.
        if let Some(transaction) = self.transaction.as_ref().filter(|open| open.is_open) {
            let delivered = self
                .position
                .partial
                .entry(transaction.id.clone())
                .or_default();
            for (table, read) in &transaction.rows {
                let count = delivered.entry(table.clone()).or_default();
                // After a restart, an earlier task may have delivered more rows than were read again so far.
                *count = (*count).max(*read);
            }
        }

        let mut records = std::mem::take(&mut batch.records);
        if std::mem::take(&mut batch.has_new_backlog) {
            records.push(self.chunks.backlog.record(common));
        }
        if std::mem::take(&mut batch.has_new_definitions) {
            records.push(self.catalog.record(self.capture, &mut self.position));
        }
        records.push(SourceRecord::offset_only(
            common.partition(),
            self.position.to_offset(),
        ));

        batch.records.reserve(records.len());
        batch.number += 1;
        batch.has_moved = false;
        batch.sent_at = Instant::now();

        // The worker may not take the records for a long time. Meanwhile the lag is measured, and
        // a shutdown of the server is noticed.
        let mut sending = std::pin::pin!(self.outbox.send(records));
        loop {
            match timeout(PING_INTERVAL, &mut sending).await {
                Ok(sent) => return sent,
                Err(_) => {
                    self.database.ping().await?;
                    self.lag
                        .measure(&mut self.database, &self.log.place)
                        .await?;
                }
            }
        }
    }

    /// Halts the task before a change that cannot be carried. If the settings say to stop only the
    /// table, its changes are left out from now on, until a snapshot of it is requested.
    fn stop(&mut self, table: &str, reason: &str) -> Result<(), Error> {
        if !self.position.stopped.contains_key(table) {
            let reason = format!("{reason:.300} (before {})", self.log.place);
            self.capture.common.refuse(table, &reason)?;
            self.capture.warn_of_stop(table, &reason);
            self.position.stopped.insert(table.to_owned(), reason);
            self.capture
                .common
                .coverage
                .set_stopped_tables(self.position.stopped.len());
            self.batch.has_moved = true;
        }
        Ok(())
    }

    /// Notes that rows of a table have come or gone without events, at the stream's position.
    fn note_doubt(&self, table: &str, reason: &str) {
        let coverage = &self.capture.common.coverage;
        coverage.note_doubt(table, &self.gap_place(), reason);
    }

    fn open_gap(&self, table: &str, reason: &str) {
        self.capture
            .common
            .coverage
            .open_gap(table, &self.gap_place(), reason);
    }

    /// Returns a name for the position that is the same on every server, if the server has GTIDs.
    fn gap_place(&self) -> String {
        self.transaction.as_ref().map_or_else(
            || self.log.place.to_string(),
            |transaction| transaction.id.clone(),
        )
    }
}
