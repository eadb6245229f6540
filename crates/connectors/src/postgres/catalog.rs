//! Queries of PostgreSQL's catalog.

use klamm_connect_api::Error;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::Capture;
use super::connection::Connection;
use super::identity::{Slot, System};
use super::pgoutput::{Column, Relation, Row, malformed};

/// A table of the publication.
pub(super) struct Published {
    pub(super) relation: Relation,
    /// The key's columns in the order of its index.
    pub(super) key: Vec<String>,
    /// The `FROM` and `WHERE` clauses for the published rows.
    pub(super) rows: String,
}

pub(super) fn qualified(schema: &str, table: &str) -> String {
    format!("{}.{}", escape_identifier(schema), escape_identifier(table))
}

pub(super) async fn system(connection: &mut Connection) -> Result<System, Error> {
    let parse = |row: Row| {
        let (high, low) = row.text(2).split_once('/')?;
        let end_lsn = i64::from_str_radix(&format!("{high}{low:0>8}"), 16).ok()?;
        Some(System { id: row.text(0).to_owned(), timeline: row.text(1).parse().ok()?, end_lsn })
    };
    connection.query("IDENTIFY_SYSTEM").await?.pop().and_then(parse).ok_or_else(|| malformed(()))
}

/// `None` if there is no such slot. All databases of a server share the names of slots.
pub(super) async fn slot(connection: &mut Connection, name: &str) -> Result<Option<Slot>, Error> {
    let query = format!(
        "SELECT confirmed_flush_lsn - '0/0', wal_status, database = current_database()
         FROM pg_replication_slots WHERE slot_name = '{name}'"
    );
    let Some(row) = connection.query(&query).await?.pop() else { return Ok(None) };
    match row.text(0).parse() {
        Ok(confirmed_lsn) if row.text(2) == "t" => {
            Ok(Some(Slot { confirmed_lsn, is_invalid: row.text(1) == "lost" }))
        }
        _ => Err(Error::new(format!(
            "the replication slot {name} is still being created, or is no logical slot of this database; check slot.name"
        ))),
    }
}

/// Row filters and column lists are read through JSON, because servers before version 15 lack these columns.
async fn published_rows(connection: &mut Connection, capture: &Capture) -> Result<Vec<Row>, Error> {
    let query = format!(
        "SELECT schemaname, tablename, c.oid, relkind, coalesce(to_jsonb(p) ->> 'rowfilter', 'true'), to_jsonb(p) -> 'attnames'
         FROM pg_publication_tables p JOIN pg_namespace n ON nspname = schemaname
         JOIN pg_class c ON relnamespace = n.oid AND relname = tablename WHERE pubname = {}",
        escape_literal(&capture.publication)
    );
    included(connection.query(&query).await?, capture)
}

/// Returns the rows of captured tables. A row begins with the schema and the table.
pub(super) fn included(rows: Vec<Row>, capture: &Capture) -> Result<Vec<Row>, Error> {
    let kept = |row: Row| capture.includes(row.text(0), row.text(1)).map(|is_in| is_in.then_some(row));
    rows.into_iter().filter_map(|row| kept(row).transpose()).collect()
}

/// Returns the captured tables with the columns that the stream will have.
pub(super) async fn published(
    connection: &mut Connection,
    capture: &Capture,
) -> Result<Vec<Published>, Error> {
    let mut tables = Vec::new();
    for row in published_rows(connection, capture).await? {
        let (schema, name, id) =
            (row.text(0).to_owned(), row.text(1).to_owned(), row.text(2).parse().map_err(malformed)?);
        let key = key(connection, id).await?;
        let mut columns = columns(connection, id, &key).await?;
        if let Ok(listed) = serde_json::from_str::<Vec<String>>(row.text(5)) {
            columns.retain(|column| listed.contains(&column.name));
        }
        let only = if row.text(3) == "p" { "" } else { "ONLY" };
        let rows = format!("FROM {only} {} WHERE ({})", qualified(&schema, &name), row.text(4));
        tables.push(Published {
            relation: Relation { id, schema, name, has_full_identity: false, columns },
            key,
            rows,
        });
    }
    Ok(tables)
}

async fn columns(connection: &mut Connection, table: u32, key: &[String]) -> Result<Vec<Column>, Error> {
    let query = format!(
        "SELECT attname, atttypid, atttypmod FROM pg_attribute
         WHERE attrelid = {table} AND attnum > 0 AND NOT attisdropped AND attgenerated = '' ORDER BY attnum"
    );
    let column = |row: Row| {
        let name = row.text(0).to_owned();
        Ok(Column {
            is_key: key.contains(&name),
            name,
            type_id: row.text(1).parse().map_err(malformed)?,
            modifier: row.text(2).parse().map_err(malformed)?,
        })
    };
    connection.query(&query).await?.into_iter().map(column).collect()
}

/// Returns the columns of the replica identity's index, or else of the primary key.
pub(super) async fn key(connection: &mut Connection, table: u32) -> Result<Vec<String>, Error> {
    let query = format!(
        "SELECT attname FROM (
             SELECT * FROM pg_index WHERE indrelid = {table} AND (indisreplident OR indisprimary)
             ORDER BY indisreplident DESC LIMIT 1
         ) i, generate_series(0, indnkeyatts - 1) place, pg_attribute
         WHERE attrelid = indrelid AND attnum = indkey[place] ORDER BY place"
    );
    Ok(connection.query(&query).await?.iter().map(|row| row.text(0).to_owned()).collect())
}
