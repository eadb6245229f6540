//! A SQL database as a source or as a copy. Its session is read-only, and values arrive as the server's own text.

#[cfg(feature = "mysql")]
pub(super) mod mysql;
#[cfg(feature = "postgres")]
pub(super) mod postgres;

use futures_util::stream::{BoxStream, TryStreamExt};
use klamm_connect_api::config::Settings;
use klamm_connect_api::{Context, Error};
use tokio::runtime::Handle;
use tokio::time::timeout;

use super::{Column, Layout, Projection, RowVisitor, TableName, Tables};
use crate::limits::{CHUNK_ROWS, CONNECT_TIMEOUT, READ_ROWS, READ_TIMEOUT};
use crate::values::Value;

/// The cells of a row as the server has sent them. `None` is a null.
type Cells<'r> = [Option<&'r [u8]>];
type OnRow<'v> = &'v mut dyn FnMut(&Cells<'_>) -> Result<(), Error>;

/// A connection, and the words of its database's SQL.
trait Dialect: Send {
    /// Runs a query, and connects first if the last one has failed.
    fn query(&mut self, sql: String, on_row: OnRow<'_>) -> Result<(), Error>;

    fn layout(&mut self, table: &TableName) -> Result<Option<Layout>, Error>;

    /// Returns the query for the schema and the name of each table, as [`Tables::list`] describes them.
    fn tables_query(&self, schemas: &[&str]) -> String;

    fn quoted(&self, name: &str) -> String;

    /// Returns the expression that selects a column exactly.
    fn selected(&self, column: &Column) -> String;

    /// Returns the function that reads a selected cell. It runs while a query has the connection.
    fn value_reader(&self) -> fn(&Column, &[u8]) -> Value;

    /// Returns a literal that equals this value in this column. `None` unless that is sure.
    fn literal(&self, column: &Column, value: &Value) -> Option<String>;

    /// Returns the condition for the rows behind a row with these cells in the key. `None` if the key has a type whose
    /// comparison might disagree with its order.
    fn behind(&self, key: &[&Column], last: &[Vec<u8>]) -> Option<String>;

    fn has_cased_names(&self) -> bool;
}

struct Database(Box<dyn Dialect>);

impl Tables for Database {
    fn describe(&mut self, table: &TableName) -> Result<Option<Layout>, Error> {
        self.0.layout(table)
    }

    fn read(
        &mut self,
        reading: &Projection,
        condition: Option<&str>,
        visit: RowVisitor<'_>,
    ) -> Result<(), Error> {
        let layout = &reading.layout;
        let key = Vec::from_iter(layout.key.iter().map(|index| &layout.columns[*index]));
        let blank = vec![Vec::new(); key.len()];
        if condition.is_some() || key.is_empty() || self.0.behind(&key, &blank).is_none() {
            let clauses = condition.map_or(String::new(), |condition| format!("WHERE {condition}"));
            return self.select(reading, &[], &clauses, visit).map(drop);
        }

        let order = Vec::from_iter(key.iter().map(|column| self.0.quoted(&column.name))).join(", ");
        let mut start = String::new();
        loop {
            let clauses = format!("{start} ORDER BY {order} LIMIT {CHUNK_ROWS}");
            let Some(last) = self.select(reading, &layout.key, &clauses, visit)? else {
                return Ok(());
            };
            let behind = self.0.behind(&key, &last);
            let behind =
                behind.ok_or_else(|| Error::new("a key cannot be written as a literal"))?;
            start = format!("WHERE {behind}");
        }
    }

    fn condition(&self, reading: &Projection, keys: &[Vec<Value>]) -> Option<String> {
        let columns = reading
            .columns
            .iter()
            .map(|index| &reading.layout.columns[*index]);
        let columns = Vec::from_iter(columns.take(keys.first()?.len()));
        let row = |key: &Vec<Value>| {
            let literals = columns
                .iter()
                .zip(key)
                .map(|(column, value)| self.0.literal(column, value));
            Some(format!(
                "({})",
                literals.collect::<Option<Vec<_>>>()?.join(", ")
            ))
        };

        let rows: Vec<String> = keys.iter().map(row).collect::<Option<_>>()?;
        let names = Vec::from_iter(columns.iter().map(|column| self.0.quoted(&column.name)));
        Some(format!("({}) IN ({})", names.join(", "), rows.join(", ")))
    }

    fn list(&mut self, schemas: &[&str]) -> Result<Vec<TableName>, Error> {
        let query = self.0.tables_query(schemas);
        let name = |row: &Vec<String>| TableName {
            schema: Some(row[0].clone()),
            table: row[1].clone(),
        };
        Ok(catalog_rows(&mut *self.0, query)?
            .iter()
            .map(name)
            .collect())
    }

    fn has_cased_names(&self) -> bool {
        self.0.has_cased_names()
    }
}

impl Database {
    /// Visits the rows of one query. If they fill a chunk, it returns the last row's cells in the columns of `key`.
    fn select(
        &mut self,
        reading: &Projection,
        key: &[usize],
        clauses: &str,
        visit: RowVisitor<'_>,
    ) -> Result<Option<Vec<Vec<u8>>>, Error> {
        let Layout { columns, from, .. } = &reading.layout;
        // The next chunk starts behind the last key, so key columns are selected even if they are not
        // compared. They come last, and `visit` does not get them.
        let mut wanted = reading.columns.clone();
        wanted.extend(key.iter().filter(|index| !reading.columns.contains(index)));
        let mut expressions =
            Vec::from_iter(wanted.iter().map(|index| self.0.selected(&columns[*index])));
        // A table can have no columns at all.
        expressions.extend(wanted.is_empty().then(|| "1".to_owned()));
        let sql = format!("SELECT {} FROM {from} {clauses}", expressions.join(", "));

        let read_value = self.0.value_reader();
        let mut rows = 0;
        let mut last = None;
        self.0.query(sql, &mut |cells| {
            rows += 1;
            if rows == CHUNK_ROWS {
                let place = |index| wanted.iter().position(|selected| selected == index);
                last = key
                    .iter()
                    .map(|index| Some(cells[place(index)?]?.to_vec()))
                    .collect();
            }

            let mut values = Vec::with_capacity(reading.columns.len());
            for (index, cell) in reading.columns.iter().zip(cells) {
                values.push(cell.map_or(Value::Null, |cell| read_value(&columns[*index], cell)));
            }
            visit(values)
        })?;

        // Returning `None` here would end the scan early. An empty `key` gives `Some`, so a query without
        // chunks passes.
        if rows >= CHUNK_ROWS && last.is_none() {
            return Err(Error::new("a row has a null in its primary key"));
        }
        Ok(last)
    }
}

/// Connects within a time limit. The error never quotes the URL.
fn connect<C>(
    runtime: &Handle,
    opening: impl Future<Output = sqlx::Result<C>>,
) -> Result<C, Error> {
    const FAILED: &str = "could not connect";
    let opened = runtime.block_on(async { timeout(CONNECT_TIMEOUT, opening).await });
    opened.context(FAILED)?.map_err(failure).context(FAILED)
}

/// Takes all rows of a stream. The time limit holds for each part of it, since a whole table may take hours.
fn drain<R>(
    runtime: &Handle,
    mut rows: BoxStream<'_, sqlx::Result<R>>,
    mut on_row: impl FnMut(&R) -> Result<(), Error>,
) -> Result<(), Error> {
    let mut read_part = async || {
        for _ in 0..READ_ROWS {
            match rows.try_next().await.map_err(failure)? {
                Some(row) => on_row(&row)?,
                None => return Ok(false),
            }
        }
        Ok::<_, Error>(true)
    };
    runtime.block_on(async {
        while timeout(READ_TIMEOUT, read_part())
            .await
            .context("the database did not respond")??
        {}
        Ok(())
    })
}

fn failure(error: sqlx::Error) -> Error {
    match error.as_database_error() {
        Some(refusal) => Error::new(refusal.message()),
        None => Error::new(error.to_string()),
    }
}

/// Returns the rows of a query of the catalog, with an empty text for each null.
fn catalog_rows(dialect: &mut dyn Dialect, sql: String) -> Result<Vec<Vec<String>>, Error> {
    let mut rows = Vec::new();
    dialect.query(sql, &mut |cells| {
        let text =
            |cell: &Option<&[u8]>| String::from_utf8_lossy(cell.unwrap_or_default()).into_owned();
        rows.push(cells.iter().map(text).collect());
        Ok(())
    })?;
    Ok(rows)
}

/// Returns the indexes of the columns that have a place in the key, in the order of those places.
fn key_by_places<'p>(places: impl Iterator<Item = &'p String>) -> Vec<usize> {
    let placed = places
        .enumerate()
        .filter_map(|(index, place)| Some((place.parse::<u32>().ok()?, index)));
    let mut placed = Vec::from_iter(placed);
    placed.sort_unstable();
    placed.into_iter().map(|(_, index)| index).collect()
}

/// `None` for a setting that is missing or empty.
fn setting<'s>(settings: &'s Settings, name: &str) -> Option<&'s str> {
    settings
        .get(name)
        .map(|text| text.trim())
        .filter(|text| !text.is_empty())
}

fn port(settings: &Settings, default: u16) -> Result<u16, Error> {
    setting(settings, "database.port").map_or(Ok(default), |text| {
        text.parse().context("database.port is not a valid port")
    })
}
