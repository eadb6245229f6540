//! Turns the rows of the binlog into records, each with the definition that its table had then.

use std::sync::Arc;

use klamm_connect_api::Error;
use klamm_connect_api::data::Value;

use super::Stream;
use super::cascades::CascadeTargets;
use crate::engine::{Change, Name, Op, Phase};
use crate::limits::MAPPINGS_MAX;
use crate::mysql::binlog::{Event, RowChange, RowsEvent, Storage, TableMap, kind};
use crate::mysql::schema::definition::Definition;
use crate::mysql::settings::{Capture, Origin};
use crate::mysql::table::{Table, dotted};
use crate::mysql::wire::{Cursor, DecodeError, text};

/// The meaning of a table's id.
pub(super) struct Mapping {
    /// The table map that it was made from.
    description: Vec<u8>,
    /// `None` if the rows are skipped.
    reader: Option<Arc<Reader>>,
    /// The tables that cascading foreign keys change along with this one, without events.
    reach: CascadeTargets,
}

struct Reader {
    table: Table,
    storages: Vec<Storage>,
    is_published: bool,
    is_signal: bool,
}

pub(super) fn is_about_rows(kind: u8) -> bool {
    matches!(kind, kind::TABLE_MAP | kind::ROWS_QUERY | kind::ANNOTATION)
        || RowChange::of(kind).is_some()
}

impl Stream<'_> {
    pub(super) async fn on_row_event(&mut self, event: &Event) -> Result<(), Error> {
        match event.kind {
            kind::TABLE_MAP => self.on_table_map(event).await,
            kind::ROWS_QUERY | kind::ANNOTATION => {
                if self.capture.reading.wants_statements {
                    // MySQL's event starts with one byte that is not part of the statement.
                    let statement = event
                        .body
                        .get(usize::from(event.kind == kind::ROWS_QUERY)..);
                    self.transaction(event).statement = statement.map(text);
                }
                Ok(())
            }
            _ => self.on_rows(event),
        }
    }

    /// Notes which table an id stands for in the following rows. Each statement repeats its maps, so a known one is
    /// skipped.
    async fn on_table_map(&mut self, event: &Event) -> Result<(), Error> {
        let (id, description) = TableMap::split(&event.body)?;
        if self
            .mappings
            .get(&id)
            .is_some_and(|known| known.description == description)
        {
            return Ok(());
        }

        let mut rest = Cursor(description);
        let (database, table) = TableMap::name(&mut rest)?;
        // `folded` gives lower case if the server ignores the case of names.
        let name = (self.database.folded(database), self.database.folded(table));
        let mut reader = None;
        if self.capture.reads(&name)? && !self.position.stopped.contains_key(&dotted(&name)) {
            // This future is large and rarely needed, so the box keeps it out of the future of every event.
            match Box::pin(self.reader(&name, rest)).await {
                Err(error) if error.is_data() => self.stop(&dotted(&name), &error.to_string())?,
                made => reader = made?.map(Arc::new),
            }
            Box::pin(self.store_deferrals()).await?;
        }

        // A table that is not captured may still cascade into captured ones.
        let reach = Box::pin(self.reach(&name)).await?;
        self.mappings.insert(
            id,
            Mapping {
                description: description.to_vec(),
                reader,
                reach,
            },
        );
        Ok(())
    }

    /// Forgets the meanings of ids, if there are many or `are_stale`. Each statement maps its tables again.
    pub(super) fn forget_mappings(&mut self, are_stale: bool) {
        if are_stale || self.mappings.len() > MAPPINGS_MAX {
            self.mappings.clear();
        }
    }

    /// Prepares the conversion of a table's rows. `None` for a MariaDB sequence that no longer exists.
    async fn reader(&mut self, name: &Name, map: Cursor<'_>) -> Result<Option<Reader>, Error> {
        self.capture.claim_topic(&mut self.topics, name)?;
        let map = TableMap::parse(map, self.database.is_mariadb())?;
        let map =
            map.ok_or_else(|| Error::data("a column is compressed or has an unknown type"))?;
        // `Definition::of_map` needs the character sets in which the map has the options of ENUM and SET.
        for column in map
            .columns
            .iter()
            .filter(|column| !column.options.is_empty())
        {
            let charset = column
                .collation
                .and_then(|id| self.database.charsets.name_of(id))
                .map(str::to_owned);
            self.database.learn_charset(charset.as_deref()).await?;
        }

        let Some(mut definition) = self.definition(name, &map).await? else {
            return Ok(None);
        };
        // With full metadata the map has the exact options, whereas the server shows `?` for some characters.
        if let Some(logged) = Definition::of_map(&map, &self.database.charsets) {
            for (column, logged) in definition.columns.iter_mut().zip(logged.columns) {
                column.options = logged.options;
                column.may_have_lost_options = false;
            }
        }

        if self.capture.includes(name)? {
            // This halts the task if a rename would publish a masked or excluded column.
            self.check_hidden(name, &definition).await?;
        }
        Ok(Some(Reader {
            table: self.database.table(name, &definition).await?,
            storages: map.columns.iter().map(|column| column.storage).collect(),
            is_published: self.capture.includes(name)?,
            is_signal: self.capture.common.is_signal_table(&name.0, &name.1),
        }))
    }

    fn on_rows(&mut self, event: &Event) -> Result<(), Error> {
        let rows = RowsEvent::parse(event.kind, &event.body)?;
        let mapping = self.mappings.get(&rows.table_id).ok_or(DecodeError)?;
        mapping.note_cascades(self.capture, &rows);
        let Some(reader) = mapping.reader.clone() else {
            return Ok(());
        };
        let name = &reader.table.dotted;
        if self.position.stopped.contains_key(name) {
            return Ok(());
        }

        // This begins a transaction if none is open, as after an offset of Debezium that lies within one.
        self.transaction(event);
        self.batch.bytes += event.body.len();
        let read = if rows.change == RowChange::PartialUpdate {
            Err(Error::data(
                "a MySQL session logs only the changed parts of JSON values; change capture needs \
                 binlog_row_value_options=''",
            ))
        } else if !rows.is_full || rows.column_count != reader.storages.len() {
            Err(Error::data(
                "a MySQL session logs only some of the table's columns; change capture needs binlog_row_image=FULL",
            ))
        } else {
            self.read_rows(event, rows, &reader)
        };

        match read {
            Ok(signals) => {
                for row in &signals {
                    self.on_signal(row)?;
                }
                Ok(())
            }
            Err(error) => self.stop(name, &error.to_string()),
        }
    }

    /// Adds the records of an event to the batch, and returns the rows that are signals.
    fn read_rows(
        &mut self,
        event: &Event,
        mut rows: RowsEvent<'_>,
        reader: &Reader,
    ) -> Result<Vec<Vec<Value>>, Error> {
        let capture = self.capture;
        let table = &reader.table;
        let records = &mut self.batch.records;
        // `on_rows` has made sure that there is one.
        let Some(transaction) = &mut self.transaction else {
            return Ok(Vec::new());
        };

        // `earlier` counts the table's rows in the transaction's previous events, and `delivered` those that were
        // sent before a restart.
        let count = |counts: &super::RowCounts| counts.get(&table.dotted).copied().unwrap_or(0);
        let earlier = count(&transaction.rows);
        let delivered = transaction.delivered.as_ref().map_or(0, count);
        let op = match rows.change {
            RowChange::Insert => Op::Create,
            RowChange::Delete => Op::Delete,
            RowChange::Update | RowChange::PartialUpdate => Op::Update,
        };

        // `origin` borrows the transaction, so the counts for its metadata are moved out meanwhile.
        let mut counts = std::mem::take(&mut transaction.counts);
        let origin = transaction.origin(event, &self.log.place.file);
        let mut signals = Vec::new();
        let mut row = 0;
        // Returns whether more rows follow.
        let mut read_row = || {
            let mut image = |is_there: bool| {
                is_there
                    .then(|| table.image(capture, &reader.storages, &mut rows.rows))
                    .transpose()
            };
            let before = image(op != Op::Create)?;
            let after = image(op != Op::Delete)?;

            // `inherited` is the event and the row at which Debezium has stopped in this transaction.
            let is_delivered =
                earlier + row < delivered || (transaction.events, row) < transaction.inherited;
            let keys = self
                .chunks
                .keys(table, [before.as_deref(), after.as_deref()]);
            if reader.is_signal && op == Op::Create && !is_delivered {
                signals.extend(after.clone());
            }

            if reader.is_published {
                let length = records.len();
                let source = capture.source(&table.name, Phase::Stream, Origin { row, ..origin });
                let has_block = capture.common.has_transaction_metadata;
                let block = || {
                    if has_block {
                        counts.block(&transaction.id, &table.dotted)
                    } else {
                        Value::Null
                    }
                };

                table.events.records(
                    &capture.common,
                    Change {
                        op,
                        before,
                        after,
                        source,
                    },
                    block,
                    records,
                );

                // A waiting chunk of an incremental snapshot drops its version of the row, which may be older. If the
                // settings skip the change, the chunk keeps the row unless it is deleted.
                if records.len() > length || op == Op::Delete {
                    self.chunks.touch(&keys);
                }
                // A delivered row is converted again only so that the transaction's counts stay
                // right.
                if is_delivered {
                    records.truncate(length);
                }
            }

            row += 1;
            // A row without columns has no bytes, so it must end the loop.
            Ok::<_, Error>(!rows.rows.is_empty() && !reader.storages.is_empty())
        };
        let read = loop {
            match read_row() {
                Ok(true) => {}
                Ok(false) => break Ok(()),
                Err(error) => break Err(error),
            }
        };

        // The rows before an error are counted too, since their records are in the batch.
        transaction.counts = counts;
        match transaction.rows.get_mut(&table.dotted) {
            Some(count) => *count += row,
            None => drop(transaction.rows.insert(table.dotted.clone(), row)),
        }
        read.map(|()| signals)
    }
}

impl Mapping {
    /// Notes the tables that foreign keys may have changed along with these rows.
    fn note_cascades(&self, capture: &Capture, rows: &RowsEvent<'_>) {
        let tables = match rows.change {
            RowChange::Insert => return,
            RowChange::Delete => &self.reach.of_delete,
            RowChange::Update | RowChange::PartialUpdate => &self.reach.of_update,
        };
        if tables.is_empty() || self.keeps_keys(capture, rows) == Some(true) {
            return;
        }
        for table in tables {
            capture.common.coverage.note_cascade(table);
        }
    }

    /// Whether updates keep all values that foreign keys refer to. `None` if the event does not tell.
    fn keeps_keys(&self, capture: &Capture, rows: &RowsEvent<'_>) -> Option<bool> {
        let Reader {
            table, storages, ..
        } = self.reader.as_deref()?;
        if rows.change != RowChange::Update || !rows.is_full || rows.column_count != storages.len()
        {
            return None;
        }

        let indexes = self.reach.columns.iter().map(|name| table.index_of(name));
        let indexes: Vec<usize> = indexes.collect::<Option<_>>()?;
        let mut rest = rows.rows;
        while !rest.is_empty() && !storages.is_empty() {
            let before = table.image(capture, storages, &mut rest).ok()?;
            let after = table.image(capture, storages, &mut rest).ok()?;
            if indexes.iter().any(|at| before.get(*at) != after.get(*at)) {
                return Some(false);
            }
        }
        Some(true)
    }
}
