//! Reads the existing rows: tables by name, rows by key.
//!
//! An interrupted snapshot continues after its last key, and sees the remaining rows as they are then. The
//! stream still starts where the slot was created, so it replays older changes of these rows and ends at
//! their current state.

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::{Error, Outbox, SourceRecord};
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::Capture;
use super::catalog::{self, Published, qualified};
use super::connection::Connection;
use super::pgoutput::Relation;
use super::stream::Position;
use super::table::{Origin, Table};
use crate::limits::{BATCH_BYTES, BATCH_RECORDS};

pub(super) async fn take(
    capture: &Capture,
    connection: &mut Connection,
    lsn: i64,
    stored: &Map,
    outbox: &mut Outbox,
) -> Result<(), Error> {
    let text = |name| stored.get(name).and_then(Value::as_str).unwrap_or_default();
    let name_of = |table: &Published| qualified(&table.relation.schema, &table.relation.name);
    let mut tables = catalog::published(connection, capture).await?;
    tables.retain(|table| name_of(table).as_str() >= text("snapshot_table"));
    tables.sort_by_key(name_of);
    // A table that ALTER TABLE rewrites would look empty to this transaction. Reading it takes a lock against
    // that.
    for table in &tables {
        connection.query(&format!("SELECT {} LIMIT 0", table.rows)).await?;
    }

    let origin = Origin { lsn, time_us: jiff::Timestamp::now().as_microsecond(), transaction: None };
    let mut snapshot = Snapshot { capture, connection, outbox, origin, batch: Vec::new(), batch_bytes: 0 };
    for table in tables {
        let name = name_of(&table);
        let last_key =
            serde_json::from_str(text("snapshot_key")).ok().filter(|_| name == text("snapshot_table"));
        tracing::info!("reading the existing rows of {name}");
        snapshot.read(table, &name, last_key.unwrap_or_default()).await?;
    }
    if let Some(last) = snapshot.batch.last_mut() {
        last.source_offset = Position::default().to_offset();
    }
    snapshot.outbox.send(snapshot.batch).await
}

struct Snapshot<'s> {
    capture: &'s Capture,
    connection: &'s mut Connection,
    outbox: &'s mut Outbox,
    origin: Origin,
    /// Always holds the newest record, whose offset may have to say that the snapshot is complete.
    batch: Vec<SourceRecord>,
    batch_bytes: usize,
}

impl Snapshot<'_> {
    async fn read(
        &mut self,
        mut published: Published,
        name: &str,
        last_key: Vec<String>,
    ) -> Result<(), Error> {
        // The role may lack the right to read the columns that are left out.
        let Relation { schema, name: table, columns, .. } = &mut published.relation;
        for column in std::mem::take(columns) {
            if column.is_key || self.capture.includes_column(schema, table, &column.name)? {
                columns.push(column);
            }
        }
        self.connection.start(&select(&published, &last_key)).await?;
        let width = published.relation.columns.len();
        let table = Table::new(published.relation, self.capture)?;
        while let Some(row) = self.connection.next_row().await? {
            if self.batch.len() >= BATCH_RECORDS || self.batch_bytes >= BATCH_BYTES {
                self.outbox.send(std::mem::take(&mut self.batch)).await?;
                self.batch_bytes = 0;
            }
            let key: serde_json::Value = (width..row.0.len()).map(|index| row.text(index)).collect();
            let offset =
                Map::from([("snapshot_table", name.into()), ("snapshot_key", key.to_string().into())]);
            self.batch
                .push(table.event("r", None, Some(&row), self.origin)?.at(self.capture.partition(), offset));
            self.batch_bytes += (0..width).map(|index| row.text(index).len()).sum::<usize>();
        }
        Ok(())
    }
}

/// Selects the published columns, and then those of the key.
fn select(Published { relation, key, rows }: &Published, last_key: &[String]) -> String {
    let names: Vec<_> = relation
        .columns
        .iter()
        .map(|column| &column.name)
        .chain(key)
        .map(|name| escape_identifier(name))
        .collect();
    let (mut query, order) =
        (format!("SELECT {} {rows}", names.join(", ")), names[relation.columns.len()..].join(", "));
    if key.is_empty() {
        return query;
    }
    if last_key.len() == key.len() {
        let bounds: Vec<_> = last_key.iter().map(|text| escape_literal(text)).collect();
        query = format!("{query} AND ({order}) > ({})", bounds.join(", "));
    }
    format!("{query} ORDER BY {order}")
}
