//! Queries of PostgreSQL's catalog, and the upkeep of the publication.

use klamm_connect_api::{Context, Error};
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::Capture;
use super::connection::Connection;
use super::pgoutput::{Column, Relation, Row, malformed};

/// Users' tables, and whether each has a replica identity.
const TABLES: &str = "
    SELECT nspname, relname, relreplident = 'f' OR EXISTS (
        SELECT FROM pg_index WHERE indrelid = c.oid AND indimmediate
        AND (indisreplident OR indisprimary AND relreplident = 'd'))
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND relpersistence = 'p' AND NOT relispartition AND c.oid >= 16384";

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

/// Makes sure that the publication exists. It must be older than the slot.
pub(super) async fn prepare_publication(connection: &mut Connection, capture: &Capture) -> Result<(), Error> {
    let name = escape_identifier(&capture.publication);
    let known = published_rows(connection, capture).await?;
    let tables = if capture.manages_publication { connection.query(TABLES).await? } else { Vec::new() };
    let mut missing = included(tables, capture)?;
    missing.retain(|row| known.iter().all(|known| known.0.get(..2) != row.0.get(..2)));
    if let Some(row) = missing.iter().find(|row| row.text(2) != "t") {
        return Err(Error::new(format!(
            "the table {} has no primary key, so PostgreSQL would refuse its updates once it is published; add a key, \
             set REPLICA IDENTITY FULL, or name it in table.exclude.list",
            qualified(row.text(0), row.text(1))
        )));
    }
    if missing.is_empty() {
        let nothing = format!(
            "there is no table to capture; check table.include.list, as in public.orders, and the publication {name}"
        );
        return if known.is_empty() { Err(Error::new(nothing)) } else { Ok(()) };
    }
    let tables = missing
        .iter()
        .map(|row| format!("ONLY {}", qualified(row.text(0), row.text(1))))
        .collect::<Vec<_>>()
        .join(", ");
    let found = connection
        .query(&format!(
            "SELECT FROM pg_publication WHERE pubname = {}",
            escape_literal(&capture.publication)
        ))
        .await?;
    let statement = match found.is_empty() {
        true => format!("CREATE PUBLICATION {name} FOR TABLE {tables} WITH (publish_via_partition_root)"),
        false => format!("ALTER PUBLICATION {name} ADD TABLE {tables}"),
    };
    connection.query(&statement).await.map(drop).context(format!("could not run {statement}"))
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
fn included(rows: Vec<Row>, capture: &Capture) -> Result<Vec<Row>, Error> {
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
