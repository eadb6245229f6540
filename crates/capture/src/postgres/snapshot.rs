//! Reads the existing rows before the stream: tables by name, rows by key. Under Debezium's name, the order of
//! `table.include.list` comes first.
//!
//! An interrupted snapshot continues after its last key, and sees the remaining rows as they are then. The
//! stream still starts where the slot was created, so it replays older changes of these rows and ends at
//! their current state.

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::unstable::MapModel;
use klamm_connect_api::{Error, Outbox, SourceRecord, SourceTaskContext};

use super::batch::Batch;
use super::catalog::{self, PublishedTable, qualified};
use super::hidden_columns::{self, HiddenColumns};
use super::identity::Identity;
use super::position::{Position, ResumePoint, is_malformed};
use super::settings::Capture;
use super::source_block::Origin;
use super::table::Table;
use super::watch;
use super::wire::connection::{Connection, SHUTTING_DOWN};
use super::wire::pgoutput::{Row, malformed};
use crate::engine::{Name, Op, Phase, stall};

/// Returns the offset of a snapshot that has no row yet.
pub(super) fn beginning() -> Map {
    Map::from([("snapshot_table", "".into())])
}

/// Takes the snapshot of `snapshot.mode=initial_only`, which needs neither slot nor publication.
pub(super) async fn take_alone(
    capture: &Capture,
    context: &SourceTaskContext,
    outbox: &mut Outbox,
) -> Result<(), Error> {
    let offset = context
        .offset(&capture.common.partition())
        .await?
        .unwrap_or_default();
    if is_malformed(&offset) {
        return Err(capture.halt("the stored offset is malformed"));
    }
    // An offset from which a stream could resume means that the snapshot is complete.
    if ResumePoint::from_offset(&offset).is_some() {
        return Ok(());
    }

    let is_replication = false;
    let mut connection = Connection::open(&capture.server, is_replication).await?;
    connection
        .query("BEGIN READ ONLY ISOLATION LEVEL REPEATABLE READ")
        .await?;

    // This halts the task if a rename since the last attempt would publish a hidden column.
    let mut hidden = HiddenColumns::load(capture, context).await?;
    if hidden.is_needed(capture) {
        let only_table = None;
        let published = catalog::published(&mut connection, capture, only_table).await?;
        let ids = Vec::from_iter(published.iter().map(|table| table.relation.id));
        let layouts = hidden_columns::layouts(&mut connection, capture, &ids).await?;
        let checked = hidden.check_all(capture, &layouts);
        let seen = Vec::from_iter(hidden.record(capture));
        if let Err(halt) = checked {
            return Err(hidden_columns::store_before_halt(outbox, seen, halt).await);
        }
        outbox.send(seen).await?;
    }

    // There is no slot, so the events have the position 0, and no stored identity is needed.
    take(
        capture,
        &mut connection,
        0,
        &offset,
        &mut Identity::default(),
        outbox,
    )
    .await?;
    connection.close().await;
    Ok(())
}

/// Takes the snapshot in the connection's open transaction, continuing after the offset `stored`. The events show
/// `lsn` as their position. A table that the settings say to stop is noted in `identity`.
pub(super) async fn take(
    capture: &Capture,
    connection: &mut Connection,
    lsn: i64,
    stored: &Map,
    identity: &mut Identity,
    outbox: &mut Outbox,
) -> Result<(), Error> {
    let filter = &capture.common.tables;
    // `order` is a hash of the include list, and `rank` is the first of its patterns that matches a table. An offset
    // has no meaning in another order of the tables, so it then reads as empty.
    let order = capture.is_debezium().then(|| filter.fingerprint());
    let is_same_order =
        stored.get("snapshot_order").and_then(Value::as_i64) == order.map(i64::from);
    let text = |name| {
        if !is_same_order {
            return "";
        }
        stored.get(name).and_then(Value::as_str).unwrap_or_default()
    };

    let rank =
        |(schema, table): &Name| order.and_then(|_| filter.rank(&format!("{schema}.{table}")));
    let mut sources = Vec::new();
    let mut tables = Vec::new();
    // `None` asks for all tables.
    let mut published = catalog::published(connection, capture, None).await?;
    published.sort_by_cached_key(|source| {
        (
            rank(&source.relation.name),
            qualified(&source.relation.name),
        )
    });
    // If the offset's table is gone, only the order by name tells which tables are done. Otherwise none counts.
    let is_done = |source: &PublishedTable| {
        order.is_none() && qualified(&source.relation.name).as_str() < text("snapshot_table")
    };
    let current = published
        .iter()
        .position(|source| qualified(&source.relation.name) == text("snapshot_table"));
    let done = current.unwrap_or_else(|| published.partition_point(is_done));
    let names = published.iter().map(|source| source.relation.name.clone());
    capture.common.coverage.note_first_snapshot(names, done);

    for source in published.into_iter().skip(done) {
        let name = &source.relation.name;
        let quoted = qualified(&source.relation.name);
        if capture.common.is_in_first_snapshot(name)? {
            // A table that ALTER TABLE rewrites would look empty to this transaction. Reading it takes a lock against
            // that.
            connection
                .query(&format!("SELECT {} LIMIT 0", source.rows))
                .await?;
            // No earlier version of the table is known.
            let table =
                match Table::new(capture, source.relation.clone(), &source.description, None) {
                    // The table waits alone, and the copy reads it once that is possible.
                    Err(error) if error.is_data() && capture.common.coverage.is_copy() => {
                        identity.stop(name, &error);
                        outbox.send(vec![capture.identity_record(identity)]).await?;
                        continue;
                    }
                    prepared => prepared?,
                };
            tables.push((table, offset_model(quoted, order)));
            sources.push(source);
        }
    }

    // Debezium's events show the next transaction id. `blocking` needs the session's process id.
    let next = connection
        .query("SELECT pg_snapshot_xmax(pg_current_snapshot()), pg_backend_pid()")
        .await?
        .pop();
    let next = next.ok_or_else(|| malformed(()))?;
    let session: i32 = next.text(1).parse().map_err(malformed)?;
    let transaction = if capture.is_debezium() {
        next.text(0).parse().ok()
    } else {
        None
    };
    let origin = Origin::of_snapshot(lsn, transaction, Phase::Snapshot);
    let mut snapshot = Snapshot {
        capture,
        identity,
        origin,
        tables,
        held: None,
        records: Vec::new(),
        batch: Batch::default(),
    };

    let mut phase = if text("snapshot_table").is_empty() {
        Phase::First
    } else {
        Phase::FirstInTable
    };
    for (index, source) in sources.iter().enumerate() {
        let table = &snapshot.tables[index].0;
        let name = qualified(&source.relation.name);
        let after: Option<Vec<String>> = if name == text("snapshot_table") {
            serde_json::from_str(text("snapshot_key")).ok()
        } else {
            None
        };

        tracing::info!(target: "klamm_connectors::postgres::snapshot", "reading the existing rows of {name}");
        // A user's query has its own order, and a hidden key is not stored. Such a table starts
        // again after a restart.
        let is_hidden = |column: &String| {
            capture
                .common
                .hides_key_column(&source.relation.name, column)
        };
        let is_by_key = !source.is_query && !source.description.order().iter().any(is_hidden);
        let after = after.unwrap_or_default();
        // The query has no filter. By key, it orders the rows and appends the key's columns to each.
        let select = source.select(table, None, is_by_key.then_some(&after));

        let failed = format!("could not read {name}");
        // The status of `klamm database copy` shows the expected number of rows.
        catalog::estimate(connection, capture, &source.relation).await?;
        connection.start(&select).await?;
        while let Some(row) = connection
            .next_row()
            .await
            .map_err(|error| Error::new(&failed).caused_by(error))?
        {
            snapshot.push(PendingRow {
                table: index,
                row,
                phase,
            })?;
            phase = Phase::Snapshot;
            if !snapshot.batch.has_room() {
                // If the worker takes no records while a statement waits for the snapshot, this fails to free the
                // locks.
                stall::send(outbox, snapshot.batch.take(), blocking(capture, session)).await?;
            }
        }

        // `First` stays until the snapshot has had a row.
        if phase != Phase::First {
            phase = Phase::FirstInTable;
        }
    }

    snapshot.finish()?;
    stall::send(outbox, snapshot.batch.take(), blocking(capture, session)).await
}

/// Waits until a statement or a shutdown waits for the snapshot's session.
async fn blocking(capture: &Capture, session: i32) {
    loop {
        tokio::time::sleep(stall::PROBE_INTERVAL).await;
        let found = is_blocking(capture, session).await;
        if found.unwrap_or_else(|error| error.chain().any(|cause| cause.class() == SHUTTING_DOWN)) {
            return;
        }
    }
}

async fn is_blocking(capture: &Capture, session: i32) -> Result<bool, Error> {
    let query = format!(
        "SELECT pid FROM pg_locks WHERE NOT granted AND {session} = ANY(pg_blocking_pids(pid))"
    );
    let mut connection = Connection::open(&capture.server, false).await?;
    let waiting = connection.query(&query).await?;
    connection.close().await;
    Ok(!waiting.is_empty())
}

struct Snapshot<'s> {
    capture: &'s Capture,
    identity: &'s mut Identity,
    origin: Origin<'s>,
    /// With the models of their offsets.
    tables: Vec<(Table<'s>, MapModel)>,
    /// The newest row. It is held back, since its event has to say whether it is the last.
    held: Option<PendingRow>,
    records: Vec<SourceRecord>,
    batch: Batch,
}

struct PendingRow {
    table: usize,
    row: Row,
    phase: Phase,
}

impl Snapshot<'_> {
    /// Holds this row back, and emits the one before it.
    fn push(&mut self, next: PendingRow) -> Result<(), Error> {
        let table = next.table;
        match self.held.replace(next) {
            Some(held) if held.table != table && held.phase != Phase::First => {
                self.emit(PendingRow {
                    phase: Phase::LastInTable,
                    ..held
                })
            }
            Some(held) => self.emit(held),
            None => Ok(()),
        }
    }

    fn finish(&mut self) -> Result<(), Error> {
        if let Some(held) = self.held.take() {
            self.emit(PendingRow {
                phase: Phase::Last,
                ..held
            })?;
        }
        // An empty snapshot has no record that could say that it is complete.
        self.batch.push(SourceRecord::offset_only(
            self.capture.common.partition(),
            complete(),
        ));
        Ok(())
    }

    /// Adds a row's record to the batch, with the offset from which a restart continues.
    fn emit(
        &mut self,
        PendingRow {
            table,
            mut row,
            phase,
        }: PendingRow,
    ) -> Result<(), Error> {
        let (table, offsets) = &mut self.tables[table];
        if self.identity.stopped.contains_key(&table.relation.name) {
            return Ok(());
        }

        // The query has the key's columns once more, after the table's.
        let key = row.split_texts(table.relation.columns.len());
        let origin = Origin {
            phase,
            ..self.origin
        };
        // A read has no old row and no transaction counts.
        if let Err(error) = table.change(Op::Read, None, Some(row), origin, None, &mut self.records)
        {
            // This ends the task, unless the settings say to stop only the table.
            self.capture.refuse(&table.relation.name, &error)?;
            self.identity.stop(&table.relation.name, &error);
            watch::warn_of_stopped(self.capture, self.identity);
            self.batch.push(self.capture.identity_record(self.identity));
        }

        // There is no record after an error, nor for a table without a key in `klamm database copy`, which is read
        // later.
        let Some(record) = self.records.pop() else {
            return Ok(());
        };
        let offset = if phase == Phase::Last {
            complete()
        } else {
            // Null keeps the model's `snapshot_table`.
            offsets.with([
                Value::Null,
                serde_json::to_string(&key)
                    .expect("a list of texts is JSON")
                    .into(),
            ])
        };
        self.batch
            .push(record.at(self.capture.common.partition(), offset));
        Ok(())
    }
}

fn offset_model(quoted_table: String, order: Option<i32>) -> MapModel {
    let place = [
        ("snapshot_table", quoted_table.into()),
        ("snapshot_key", Value::Null),
    ];
    let order = order.map(|order| ("snapshot_order", Value::from(order)));
    MapModel::new(
        place
            .into_iter()
            .chain(order)
            .map(|(name, value)| (name.into(), value))
            .collect(),
    )
}

fn complete() -> Map {
    Position::default().to_offset(None, None)
}
