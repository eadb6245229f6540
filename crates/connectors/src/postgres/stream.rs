//! Follows the replication stream, and tells PostgreSQL which part of its log it may drop.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::{Error, Outbox, SourceRecord};
use postgres_protocol::escape::escape_identifier;
use tokio::sync::watch::Sender;

use super::checkpoints::{Checkpoints, Commit, Diverged};
use super::connection::Connection;
use super::identity::Identity;
use super::pgoutput::{Message, Relation, Row, Transaction, malformed, status_update};
use super::table::{Origin, Table};
use super::toast::Lookup;
use super::{Capture, catalog};
use crate::limits::{BATCH_RECORDS, EVENT_BATCH_BYTES, REQUEST_TIMEOUT};

/// Status updates also keep the connection alive while the task is paused.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// An announcement writes the whole identity, so it is rarer.
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(10);

/// A record's place in the stream. Transactions arrive in commit order, and their changes in log order.
#[derive(Clone, Copy, Default, PartialEq, PartialOrd)]
pub(super) struct Position {
    pub(super) commit_lsn: i64,
    lsn: i64,
    /// Counts the records of one log entry: `COPY` puts many rows into one, and a delete has a tombstone.
    sequence: i64,
}

impl Position {
    /// `None` for an offset within the snapshot.
    pub(super) fn from_offset(offset: &Map) -> Option<Self> {
        let number = |name| offset.get(name).and_then(Value::as_i64);
        Some(Self {
            commit_lsn: number("commit_lsn")?,
            lsn: number("lsn").unwrap_or(0),
            sequence: number("sequence").unwrap_or(0),
        })
    }

    pub(super) fn to_offset(self) -> Map {
        Map::from([
            ("commit_lsn", self.commit_lsn.into()),
            ("lsn", self.lsn.into()),
            ("sequence", self.sequence.into()),
        ])
    }
}

pub(super) struct Stream<'c> {
    capture: &'c Capture,
    connection: Connection,
    lookup: Lookup<'c>,
    outbox: Outbox,
    /// By id; `None` for a table that is published but not captured.
    tables: HashMap<u32, Option<Table<'c>>>,
    transaction: Option<Transaction>,
    /// Records up to here were delivered before the task started.
    resumed: Position,
    position: Position,
    batch: Vec<SourceRecord>,
    batch_bytes: usize,
    checkpoints: Checkpoints,
    identity: &'c Sender<Identity>,
}

impl<'c> Stream<'c> {
    pub(super) fn new(
        capture: &'c Capture,
        connection: Connection,
        outbox: Outbox,
        offset: &Map,
        slot_lsn: i64,
        identity: &'c Sender<Identity>,
    ) -> Self {
        let resumed = Position::from_offset(offset).unwrap_or_default();
        let time_us = offset.get("ts_us").and_then(Value::as_i64);
        let delivered = time_us.map(|time_us| Commit { lsn: resumed.commit_lsn, time_us });
        Self {
            capture,
            connection,
            lookup: Lookup::new(&capture.server),
            outbox,
            tables: HashMap::new(),
            transaction: None,
            resumed,
            position: Position::default(),
            batch: Vec::new(),
            batch_bytes: 0,
            checkpoints: Checkpoints::new(slot_lsn, delivered),
            identity,
        }
    }

    /// Keeps `is_stalled` true while the worker takes no records, so that the stream is not read.
    pub(super) async fn run(mut self, is_stalled: &AtomicBool) -> Result<(), Error> {
        self.start().await?;
        let (mut ticks, mut active) = (tokio::time::interval(STATUS_INTERVAL), Instant::now());
        let mut announcements = tokio::time::interval(ANNOUNCE_INTERVAL);
        loop {
            let has_room = self.batch.len() < BATCH_RECORDS && self.batch_bytes < EVENT_BATCH_BYTES;
            tokio::select! {
                biased;
                _ = ticks.tick() => {
                    if has_room && active.elapsed() > REQUEST_TIMEOUT {
                        return Err(Error::new("PostgreSQL has not answered for five minutes"));
                    }
                    is_stalled.store(!has_room, Ordering::Relaxed);
                    self.lookup.close_if_idle().await;
                    self.report(has_room).await?;
                    continue;
                }
                _ = announcements.tick() => {
                    self.announce();
                    continue;
                }
                bytes = self.connection.receive_copy(), if has_room => self.handle(Message::parse(bytes?)?).await?,
                () = self.outbox.ready(), if !self.batch.is_empty() => {
                    self.outbox.send(std::mem::take(&mut self.batch)).await?;
                    self.batch_bytes = 0;
                }
            }
            active = Instant::now();
        }
    }

    async fn start(&mut self) -> Result<(), Error> {
        let (slot, lsn) = (&self.capture.slot, self.resumed.commit_lsn);
        let publication = escape_identifier(&self.capture.publication).replace('\'', "''");
        let start = format!("{:X}/{:X}", lsn >> 32, lsn as u32);
        let options = format!("proto_version '1', publication_names '{publication}'");
        self.connection
            .query(&format!("START_REPLICATION SLOT \"{slot}\" LOGICAL {start} ({options})"))
            .await
            .map(drop)
    }

    async fn handle(&mut self, message: Message) -> Result<(), Error> {
        match message {
            Message::Keepalive { lsn, wants_reply } => {
                self.checkpoints.on_keepalive(lsn).map_err(|Diverged| self.diverged())?;
                if wants_reply {
                    // A server that shuts down asks until all is flushed. A client that names no flushed position
                    // need only have received it, and the slot stays where it is.
                    self.connection.send_copy(&status_update(lsn, 0, false)).await?;
                }
            }
            Message::Begin(transaction) => {
                let commit = Commit { lsn: transaction.commit_lsn, time_us: transaction.time_us };
                self.checkpoints.on_begin(commit).map_err(|Diverged| self.diverged())?;
                self.transaction = Some(transaction);
            }
            Message::Commit { end_lsn } => {
                self.transaction = None;
                self.checkpoints.on_commit(end_lsn);
            }
            Message::Relation(relation) => self.define(relation).await?,
            Message::Change { op, lsn, table, old, new } if !self.skips(op) => {
                self.change(op, lsn, table, old, new).await?
            }
            Message::Truncate { lsn, tables } => {
                tables.into_iter().try_for_each(|table| self.truncate(lsn, table))?
            }
            Message::Change { .. } | Message::Other => {}
        }
        Ok(())
    }

    fn skips(&self, op: &str) -> bool {
        self.capture.skipped_operations.iter().any(|skipped| skipped == op)
    }

    async fn define(&mut self, mut relation: Relation) -> Result<(), Error> {
        let is_captured = self.capture.includes(&relation.schema, &relation.name)?;
        if is_captured && relation.has_full_identity {
            let key = catalog::key(self.lookup.connection().await?, relation.id).await?;
            relation.columns.iter_mut().for_each(|column| column.is_key = key.contains(&column.name));
        }
        self.tables.insert(relation.id, is_captured.then(|| Table::new(relation, self.capture)).transpose()?);
        Ok(())
    }

    async fn change(
        &mut self,
        op: &str,
        lsn: i64,
        table: u32,
        old: Option<Row>,
        mut new: Option<Row>,
    ) -> Result<(), Error> {
        let (transaction, table) =
            self.transaction.zip(self.tables.get(&table)).ok_or_else(|| malformed(()))?;
        let Some(table) = table else { return Ok(()) };
        if let Some(new) = &mut new {
            table.skip_unwanted(new);
            self.lookup.complete(&table.relation, transaction.id, old.as_ref(), new).await?;
        }
        for record in table.change(old.as_ref(), new.as_ref(), op == "u", origin(transaction, lsn))? {
            self.push(record, transaction, lsn);
        }
        Ok(())
    }

    fn truncate(&mut self, lsn: i64, table: u32) -> Result<(), Error> {
        let (Some(transaction), Some(Some(table))) = (self.transaction, self.tables.get(&table)) else {
            return Ok(());
        };
        if self.skips("t") {
            tracing::warn!(
                "{} was truncated; sinks keep its rows, because skipped.operations has t",
                table.relation.name
            );
        } else {
            self.push(table.event("t", None, None, origin(transaction, lsn))?, transaction, lsn);
        }
        Ok(())
    }

    fn push(&mut self, record: SourceRecord, Transaction { commit_lsn, time_us, .. }: Transaction, lsn: i64) {
        let sequence = if self.position.lsn == lsn { self.position.sequence + 1 } else { 0 };
        self.position = Position { commit_lsn, lsn, sequence };
        if self.position > self.resumed {
            self.batch_bytes += record.value.value.memory_size();
            let mut offset = self.position.to_offset();
            offset.insert("ts_us", time_us);
            self.batch.push(record.at(self.capture.partition(), offset));
        }
    }

    fn announce(&mut self) {
        if let Some(confirmed_lsn) = self.checkpoints.announce(self.outbox.sent() + self.batch.len() as u64) {
            let identity = Identity { confirmed_lsn, ..self.identity.borrow().clone() };
            self.batch.push(self.capture.identity_record(&identity));
        }
    }

    async fn report(&mut self, wants_reply: bool) -> Result<(), Error> {
        let confirmed_lsn = self.checkpoints.confirm(self.outbox.stored());
        self.connection
            .send_copy(&status_update(self.checkpoints.received_lsn(), confirmed_lsn, wants_reply))
            .await
    }

    fn diverged(&self) -> Error {
        self.capture.halt(
            "PostgreSQL's log lacks the last transaction that was delivered, as after a restore or a fail-over to a \
             standby that was behind",
        )
    }
}

fn origin(transaction: Transaction, lsn: i64) -> Origin {
    Origin { lsn, time_us: transaction.time_us, transaction: Some(transaction.id) }
}
