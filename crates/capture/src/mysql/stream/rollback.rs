//! Keeps the rows that a transaction undoes out of the topics.
//!
//! The binlog has such rows if their transaction also made a temporary table or changed one of MyISAM. So the records
//! of a transaction stay in the batch until it ends, up to a limit. A rollback of records that were sent is a gap.

use klamm_connect_api::Error;

use super::Stream;
use crate::engine::TransactionCounts;
use crate::limits::HELD_BYTES_PER_RECORD;
use crate::mysql::binlog::Event;
use crate::mysql::position::RowCounts;

/// The binlog does not show the release of a savepoint. A rollback to a forgotten one is a gap in all its tables.
const SAVEPOINTS_MAX: usize = 10_000;

/// A state that a transaction may return to.
#[derive(Clone)]
pub(super) struct Mark {
    /// The number of the batch, and its length.
    batch: u64,
    records: usize,
    rows: RowCounts,
    counts: TransactionCounts,
}

impl Stream<'_> {
    pub(super) fn mark(&mut self, event: &Event) -> Mark {
        let batch = self.batch.number;
        let records = self.batch.records.len();
        let transaction = self.transaction(event);
        Mark {
            batch,
            records,
            rows: transaction.rows.clone(),
            counts: transaction.counts.clone(),
        }
    }

    pub(super) fn on_savepoint(&mut self, event: &Event, name: &str) {
        let mark = self.mark(event);
        let savepoints = &mut self.transaction(event).savepoints;
        if savepoints.len() >= SAVEPOINTS_MAX {
            savepoints.clear();
        }
        savepoints.insert(name.to_lowercase(), mark);
    }

    /// Returns to a savepoint, or without one to the transaction's start.
    pub(super) fn on_rollback(&mut self, event: &Event, savepoint: Option<&str>) {
        let transaction = self.transaction(event);
        // An XA transaction has no records yet. Its tables are refused if it commits with this flag.
        if let Some(held) = &mut transaction.held {
            held.has_rollback = true;
            return;
        }

        let mark = match savepoint {
            Some(name) => transaction.savepoints.get(&name.to_lowercase()).cloned(),
            None => transaction.start.clone(),
        };

        // A table has undone rows if its row count has changed since the mark.
        let is_undone = |(table, count): &(&String, &u64)| {
            mark.as_ref().and_then(|mark| mark.rows.get(*table)) != Some(count)
        };
        let undone = Vec::from_iter(
            transaction
                .rows
                .iter()
                .filter(is_undone)
                .map(|(table, _)| table.clone()),
        );
        if undone.is_empty() {
            return;
        }

        // A waiting chunk of an incremental snapshot has dropped the changed rows in favour of the stream's. These
        // changes are undone now, so the chunk must be read again.
        self.chunks.read_again();
        if let Some(mark) = mark.filter(|mark| self.is_unsent(mark)) {
            self.batch.records.truncate(mark.records);
            let transaction = self.transaction(event);
            transaction.counts = mark.counts;
            // A rollback to the start has removed the metadata record BEGIN too, so no END may follow.
            transaction.is_open = savepoint.is_some();
            return;
        }

        for table in undone {
            let reason = "a transaction has rolled back changes that were already sent; a larger binlog.buffer.size keeps \
                          that from happening again";
            self.open_gap(&table, reason);
        }
    }

    /// Whether the batch must wait for the end of the open transaction.
    pub(super) fn is_holding_back(&self) -> bool {
        let records_max = self.capture.held_records_max;
        self.unsent_start().is_some_and(|start| {
            self.batch.records.len() - start < records_max
                && self.batch.bytes < records_max.saturating_mul(HELD_BYTES_PER_RECORD)
        })
    }

    /// Sends the batch, but keeps the open transaction if nothing of it was sent, since it may yet be rolled back.
    pub(super) async fn flush_before_held(&mut self) -> Result<(), Error> {
        let start = self.unsent_start();
        let bytes = self.batch.bytes;
        let mut held = Vec::new();
        let mut transaction = None;
        if let Some(start) = start {
            held = self.batch.records.split_off(start);
            // The offset must not count its rows as delivered.
            transaction = self.transaction.take();
        }

        self.flush().await?;

        // Its records now begin the next batch.
        if let Some(start) = start
            && let Some(open) = &mut transaction
        {
            for mark in open.start.iter_mut().chain(open.savepoints.values_mut()) {
                mark.batch = self.batch.number;
                mark.records = mark.records.saturating_sub(start);
            }
            self.batch.records = held;
            self.batch.bytes = bytes;
            self.transaction = transaction;
        }
        Ok(())
    }

    /// Takes the open transaction out of the batch if nothing of it was sent, since it may yet be rolled back.
    pub(super) fn drop_unsent_transaction(&mut self) {
        if let Some(start) = self.unsent_start() {
            self.batch.records.truncate(start);
            self.transaction = None;
        }
    }

    /// Returns the index in the batch where the open transaction begins, if nothing of it was sent.
    fn unsent_start(&self) -> Option<usize> {
        let start = self.transaction.as_ref()?.start.as_ref()?;
        self.is_unsent(start).then_some(start.records)
    }

    /// Whether no record after the mark was sent. An earlier task may have sent any of the rows
    /// that it has read.
    fn is_unsent(&self, mark: &Mark) -> bool {
        let is_new = self
            .transaction
            .as_ref()
            .is_some_and(|open| open.delivered.is_none() && open.inherited == (0, 0));
        is_new && mark.batch == self.batch.number
    }
}
