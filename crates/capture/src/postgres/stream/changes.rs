//! Turns the stream's messages into records with their offsets.

use std::collections::HashMap;

use klamm_connect_api::data::Value;
use klamm_connect_api::{Error, SourceRecord};

use super::chunks::Chunks;
use super::deferrable_keys::TakenKeys;
use super::toast;
use crate::engine::{Op, Phase, TransactionCounts};
use crate::postgres::batch::Batch;
use crate::postgres::catalog;
use crate::postgres::position::{Position, ResumePoint};
use crate::postgres::settings::Capture;
use crate::postgres::source_block::{self, Origin};
use crate::postgres::table::Table;
use crate::postgres::watch::SharedWatch;
use crate::postgres::wire::lookup::Lookup;
use crate::postgres::wire::pgoutput::{Message, Relation, Row, Transaction, malformed};

/// A message outside of transactions comes before a transaction that commits at its position.
const BEFORE_TRANSACTION: i64 = -1;

pub(crate) struct Changes<'c> {
    pub(crate) capture: &'c Capture,
    pub(crate) resume: ResumePoint,
    pub(crate) batch: Batch,
    pub(crate) lookup: Lookup<'c>,
    pub(crate) shared: &'c SharedWatch,
    pub(crate) chunks: Chunks<'c>,
    /// By id.
    pub(crate) tables: HashMap<u32, StreamedTable<'c>>,
    pub(crate) transaction: Option<Transaction>,
    /// The name and position of the server from which this one got the transaction.
    upstream: Option<(String, i64)>,
    /// The relation that the stream has described since its last change.
    last_defined: Option<u32>,
    counts: TransactionCounts,
    taken_keys: TakenKeys,
    position: Position,
    /// The records of one change, before they get their offsets.
    records: Vec<SourceRecord>,
}

/// A table of the stream.
#[derive(Default)]
pub(crate) struct StreamedTable<'c> {
    /// `None` if it is published but not captured, or if the settings cannot be obeyed for it.
    pub(crate) table: Option<Table<'c>>,
    /// A stopped table sends only its deletes, so that a later snapshot can correct its copies.
    pub(crate) is_stopped: bool,
    has_signals: bool,
    /// A row has had a label of an enum that the table's schema lacks.
    has_new_label: bool,
    /// The table's version, until its first change has it checked for hidden columns.
    unchecked: Option<Relation>,
}

impl<'c> Changes<'c> {
    pub(crate) fn new(
        capture: &'c Capture,
        shared: &'c SharedWatch,
        resume: ResumePoint,
        chunks: Chunks<'c>,
    ) -> Self {
        Self {
            capture,
            resume,
            batch: Batch::default(),
            lookup: Lookup::new(&capture.server),
            shared,
            chunks,
            tables: HashMap::new(),
            transaction: None,
            upstream: None,
            last_defined: None,
            counts: TransactionCounts::default(),
            taken_keys: TakenKeys::default(),
            position: Position::default(),
            records: Vec::new(),
        }
    }

    pub(crate) async fn handle(&mut self, message: Message) -> Result<(), Error> {
        match message {
            Message::Begin { lsn, transaction } => self.begin(lsn, transaction),
            Message::Commit { end_lsn } => self.commit(end_lsn),
            Message::Origin { lsn, name } => self.upstream = Some((name, lsn)),
            // The boxed calls are rare and have large futures, which every row would pay for.
            Message::Relation(relation) => {
                self.last_defined = Some(relation.id);
                Box::pin(self.define(relation)).await?;
            }
            Message::Change {
                op,
                lsn,
                table,
                old,
                mut new,
            } => {
                // Before a partition's first change, the stream describes its table and then the partition.
                if let Some(partition) = self.last_defined.take().filter(|id| *id != table) {
                    self.note_partition(table, partition, lsn)?;
                }
                if self.needs_preparation(table, new.as_ref()) {
                    Box::pin(self.prepare(table, new.as_ref())).await?;
                }

                // `has_gaps` means that the log has left out unchanged large (TOAST) values of the row.
                if let Some(new) = new.as_mut().filter(|row| row.has_gaps()) {
                    Box::pin(self.complete(table, old.as_ref(), new)).await?;
                }
                self.change(op, lsn, table, old, new)?;
            }
            Message::Truncate { lsn, tables } => {
                self.last_defined = None;
                for table in tables {
                    Box::pin(self.prepare(table, None)).await?;

                    // A truncate has neither an old nor a new row.
                    self.change(Op::Truncate, lsn, table, None, None)?;
                }
            }
            Message::Logical {
                lsn,
                prefix,
                content,
            } => self.logical(lsn, &prefix, content)?,
            Message::Keepalive { .. } | Message::Other => {}
        }
        Ok(())
    }

    fn begin(&mut self, lsn: i64, transaction: Transaction) {
        self.transaction = Some(transaction);
        self.upstream = None;
        self.taken_keys = TakenKeys::default();

        let common = &self.capture.common;
        if common.has_transaction_metadata {
            let id = format!("{}:{lsn}", transaction.id);
            self.records
                .push(self.counts.begin(common, &id, transaction.time_us / 1000));
            let is_begun = self
                .resume
                .partial
                .as_ref()
                .is_some_and(|partial| partial.transaction == transaction.id);
            // If Debezium stopped inside this transaction, it has already delivered the `BEGIN`.
            self.push(0, is_begun.into());
        }
    }

    fn commit(&mut self, end_lsn: i64) {
        let common = &self.capture.common;
        if let Some(Transaction { id, time_us, .. }) = self.transaction {
            if common.has_transaction_metadata {
                self.records.push(self.counts.end(
                    common,
                    &format!("{id}:{end_lsn}"),
                    time_us / 1000,
                ));
                self.push(end_lsn, 0);
            }
            common.coverage.set_read_until(time_us / 1000);
            self.resume
                .partial
                .take_if(|partial| partial.transaction == id);
        }

        self.transaction = None;
        self.resume.previous_lsn = Some(end_lsn);
    }

    /// Handles a new version of a table, which the following changes refer to.
    async fn define(&mut self, relation: Relation) -> Result<(), Error> {
        let id = relation.id;
        let name = relation.name.clone();
        let has_signals = self.capture.common.is_signal_table(&name.0, &name.1);
        let is_stopped = self.shared.lock().identity.stopped.contains_key(&name);
        let earlier = self.tables.insert(
            id,
            StreamedTable {
                table: None,
                is_stopped,
                has_signals,
                has_new_label: false,
                unchecked: None,
            },
        );
        // If the table is captured under another name, that name's topic lacks the following changes.
        self.note_name(id, &name)?;

        if !self.capture.includes(&name.0, &name.1)? {
            // Its changes are dropped, so it needs a snapshot if it gets a captured name later.
            self.shared.lock().pass_over(id);
            return Ok(());
        }

        // A waiting chunk may have the old columns, so it is read again.
        self.chunks.reopen(&name);
        // The check for hidden columns waits for a change. With `publish_via_partition_root`, the stream describes
        // partitions too, which look like copies of their root. No change refers to them.
        self.tables.entry(id).or_default().unchecked = Some(relation.clone());

        // The message lacks the defaults for Debezium's schemas, the primary key under a full replica identity, and
        // the columns' ids. Only these need the catalog.
        let mut description = Default::default();
        let has_ids = self.capture.common.coverage.has_ids();
        if self.capture.is_debezium() || relation.has_full_identity() || has_ids {
            // A commit is in the log before queries see it, and this one may have changed the catalog.
            if let Some(transaction) = self.transaction {
                self.lookup.wait_for(transaction.id).await?;
            }
            description = catalog::describe(
                self.lookup.connection().await?,
                self.capture,
                id,
                Some(&relation),
            )
            .await?;
        }

        let earlier = earlier.and_then(|followed| followed.table);
        match Table::new(self.capture, relation, &description, earlier.as_ref()) {
            Ok(table) => self.tables.entry(id).or_default().table = Some(table),
            Err(error) => self.stop(id, &name, error)?,
        }
        Ok(())
    }

    /// Whether a table has to be checked for hidden columns, or described again, before a change with this row.
    fn needs_preparation(&mut self, id: u32, new: Option<&Row>) -> bool {
        let Some(followed) = self.tables.get_mut(&id) else {
            return false;
        };
        if let Some((table, row)) = followed.table.as_mut().zip(new) {
            followed.has_new_label |= table.enums.learn(row);
        }
        followed.has_new_label || followed.unchecked.is_some()
    }

    async fn prepare(&mut self, id: u32, new: Option<&Row>) -> Result<(), Error> {
        if let Some(relation) = self.take_unchecked(id) {
            self.check_hidden(&relation).await?;
        }

        // A copy may have to leave out a column now, or to tell its sinks a new label of an enum.
        let Some(StreamedTable {
            table: Some(table),
            has_new_label,
            ..
        }) = self.tables.get(&id)
        else {
            return Ok(());
        };
        if table.is_outdated() || *has_new_label {
            self.define(table.relation.clone()).await?;
            // The relation is the same, so it needs no second check.
            self.take_unchecked(id);

            // A label that has been renamed since must not cause this at each row.
            let table = self
                .tables
                .get_mut(&id)
                .and_then(|known| known.table.as_mut());
            if let Some((table, row)) = table.zip(new) {
                table.enums.learn(row);
            }
        }
        Ok(())
    }

    /// Tells a copy that its topic has rows of this partition. That is stored before the change.
    fn note_partition(&mut self, table: u32, partition: u32, lsn: i64) -> Result<(), Error> {
        let is_copy = self.capture.common.coverage.is_copy();
        if is_copy
            && self
                .shared
                .lock()
                .rewrites
                .note_partition(table, partition, lsn)
        {
            self.store_pending_state()?;
        }
        Ok(())
    }

    fn take_unchecked(&mut self, id: u32) -> Option<Relation> {
        self.tables.get_mut(&id)?.unchecked.take()
    }

    /// Fills in the large values that an update did not change, and that the log therefore lacks.
    async fn complete(&mut self, id: u32, old: Option<&Row>, new: &mut Row) -> Result<(), Error> {
        let Some((
            transaction,
            StreamedTable {
                table: Some(table),
                is_stopped,
                ..
            },
        )) = self.transaction.zip(self.tables.get(&id))
        else {
            return Ok(());
        };

        table.skip_unwanted(new);
        toast::fill_from(old, new);

        // Debezium sends placeholders. They are not enough if no sink has the row yet.
        let needs_values = !self.capture.is_debezium()
            || table.lacks_placeholder(new)
            || table.is_new_key(old, new)
            || self.chunks.is_pending(&table.relation.name);
        if needs_values && !is_stopped && !self.capture.common.skips(Op::Update) {
            let is_lost =
                toast::look_up(&mut self.lookup, &table.relation, transaction.id, new).await?;
            let coverage = &self.capture.common.coverage;
            if is_lost && coverage.is_copy() {
                let reason =
                    "an update lacks a large value, whose column has been renamed or dropped since";
                coverage.note_doubt(&table.name, &transaction.commit_lsn.to_string(), reason);
                self.batch.push_gaps(self.capture);
            }
        }
        Ok(())
    }

    /// Turns a change of the table `id` into records, and obeys it if it is a signal.
    fn change(
        &mut self,
        op: Op,
        lsn: i64,
        id: u32,
        old: Option<Row>,
        new: Option<Row>,
    ) -> Result<(), Error> {
        let capture = self.capture;
        let transaction = self.transaction.ok_or_else(|| malformed(()))?;
        // If Debezium has stopped in this transaction, `delivered` counts the records that it has sent of this
        // change.
        let partial = self
            .resume
            .partial
            .as_mut()
            .filter(|partial| partial.transaction == transaction.id);
        let delivered = partial.map_or(0, |partial| partial.delivered(lsn));

        let followed = self.tables.get_mut(&id).ok_or_else(|| malformed(()))?;
        let signal = if followed.has_signals && op == Op::Create {
            new.clone()
        } else {
            None
        };

        let mut failure = None;
        if let Some(table) = &mut followed.table {
            let origin = Origin {
                lsn,
                time_us: transaction.time_us,
                transaction: Some(transaction.id.into()),
                phase: Phase::Stream,
                previous_lsn: self.resume.previous_lsn,
                upstream: self.upstream.as_ref(),
            };

            if op == Op::Truncate && capture.common.skips(op) {
                let (schema, name) = &table.relation.name;
                capture
                    .common
                    .note_skipped_truncate(&format!("{schema}.{name}"), &lsn.to_string());
                self.batch.push_gaps(capture);
            }

            // Two rows may share such a key within a transaction. That opens a gap, since a delete would hit both.
            if table.has_deferrable_key {
                self.taken_keys
                    .follow(capture, table, lsn, [old.as_ref(), new.as_ref()]);
                self.batch.push_gaps(capture);
            }

            // If the change is sent, `touch` below takes these keys out of the waiting chunk, whose rows may be
            // older.
            let keys = self
                .chunks
                .observe(table, transaction.id, op, [old.as_ref(), new.as_ref()]);

            let counts = capture
                .common
                .has_transaction_metadata
                .then_some(&mut self.counts);
            let outcome = if followed.is_stopped {
                table.deletion(op, old, new, origin, counts, &mut self.records)
            } else {
                table.change(op, old, new, origin, counts, &mut self.records)
            };

            // A stopped table cannot be stopped again, so its errors are dropped.
            failure = match outcome {
                Err(error) if !followed.is_stopped => Some((table.relation.name.clone(), error)),
                _ => None,
            };
            if self.push(lsn, delivered) {
                self.chunks.touch(&keys);
            } else if self.is_delivered(transaction.commit_lsn, lsn) || delivered > 0 {
                // An earlier task has already passed this change, so it must not stop the table.
                failure = None;
            }
        }

        if let Some((name, error)) = failure {
            self.stop(id, &name, error)?;
        }

        if let Some(signal) = signal {
            // The signal's own offset keeps a restart from obeying it again. `push` fills that offset in.
            self.records.push(SourceRecord::offset_only(
                Default::default(),
                Default::default(),
            ));
            if self.push(lsn, delivered) {
                self.obey(&signal);
            }
        }
        Ok(())
    }

    /// Whether a record of a later log entry was delivered before the task started.
    fn is_delivered(&self, commit_lsn: i64, lsn: i64) -> bool {
        Position {
            commit_lsn,
            lsn,
            sequence: i64::MAX,
        } < self.resume.position
    }

    /// Adds the event of a call of `pg_logical_emit_message`, which may be outside of any transaction.
    fn logical(&mut self, lsn: i64, prefix: &str, content: Vec<u8>) -> Result<(), Error> {
        let capture = self.capture;
        let transaction = self.transaction;
        if !capture.message_prefixes.includes(prefix)? {
            return Ok(());
        }

        let origin = Origin {
            lsn,
            time_us: transaction.map_or_else(
                || jiff::Timestamp::now().as_microsecond(),
                |open| open.time_us,
            ),
            transaction: transaction.map(|open| open.id.into()),
            phase: Phase::Stream,
            previous_lsn: self.resume.previous_lsn,
            upstream: if transaction.is_some() {
                self.upstream.as_ref()
            } else {
                None
            },
        };

        // In the transaction's metadata, messages are counted under this name in place of a table's.
        let block = match transaction {
            Some(open) if capture.common.has_transaction_metadata => self
                .counts
                .block(&format!("{}:{lsn}", open.id), "LOGICAL_DECODING_MESSAGE"),
            _ => Value::Null,
        };

        self.records.push(source_block::message(
            capture, prefix, content, origin, block,
        ));
        self.push(lsn, 0);
        Ok(())
    }

    /// Gives the records of a log entry their offsets, and keeps those that are new: the ones after the stored
    /// position and after the first `delivered`. Returns whether there were any.
    fn push(&mut self, lsn: i64, delivered: usize) -> bool {
        let (commit_lsn, lsn) = self
            .transaction
            .map_or((lsn, BEFORE_TRANSACTION), |open| (open.commit_lsn, lsn));
        let time_us = self.transaction.map(|transaction| transaction.time_us);
        // Only Debezium's events show the previous commit, in `source.sequence`, so only they need it after a
        // restart.
        let previous_lsn = if self.capture.is_debezium() {
            self.resume.previous_lsn
        } else {
            None
        };

        let before = self.batch.len();
        for (index, record) in self.records.drain(..).enumerate() {
            // One log entry may have many records, even over several calls. Skipped records are numbered too, so that
            // each has the same position after a restart.
            let is_same_entry = (self.position.commit_lsn, self.position.lsn) == (commit_lsn, lsn);
            let sequence = if is_same_entry {
                self.position.sequence + 1
            } else {
                0
            };

            self.position = Position {
                commit_lsn,
                lsn,
                sequence,
            };
            if self.position > self.resume.position && index >= delivered {
                let offset = self.position.to_offset(time_us, previous_lsn);
                self.batch
                    .push(record.at(self.capture.common.partition(), offset));
            }
        }
        self.batch.len() > before
    }
}
