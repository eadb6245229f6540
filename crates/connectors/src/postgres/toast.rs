//! Completes updates. The log leaves out large values that did not change, and a sink would overwrite them.
//!
//! They come from the old row if the log has it, or else from the table. The table may have a newer value or
//! no row any more; then a later event follows, so the last event of each key is right.

use std::time::Duration;

use klamm_connect_api::Error;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::catalog::qualified;
use super::connection::{Connection, Server, UNDEFINED};
use super::pgoutput::{Cell, Relation, Row};

/// A second connection, for queries while the first one streams. It is opened when it is needed.
pub(super) struct Lookup<'s> {
    server: &'s Server,
    connection: Option<Connection>,
    /// The last transaction that queries are known to see.
    visible: Option<u32>,
}

impl<'s> Lookup<'s> {
    pub(super) fn new(server: &'s Server) -> Self {
        Self { server, connection: None, visible: None }
    }

    pub(super) async fn connection(&mut self) -> Result<&mut Connection, Error> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => Connection::open(self.server, false).await?,
        };
        Ok(self.connection.insert(connection))
    }

    pub(super) async fn complete(
        &mut self,
        relation: &Relation,
        transaction: u32,
        old: Option<&Row>,
        new: &mut Row,
    ) -> Result<(), Error> {
        for (cell, before) in new.0.iter_mut().zip(old.map_or(&[][..], |old| &old.0)) {
            if *cell == Cell::Unchanged && *before != Cell::Null {
                cell.clone_from(before);
            }
        }
        let Some(query) = select(relation, new) else { return Ok(()) };
        self.wait_for(transaction).await?;
        match self.connection().await?.query(&query).await {
            Ok(rows) => {
                let gaps = new.0.iter_mut().filter(|cell| **cell == Cell::Unchanged);
                gaps.zip(rows.into_iter().flat_map(|row| row.0)).for_each(|(gap, found)| *gap = found);
            }
            Err(error) if error.class() == UNDEFINED => {
                tracing::warn!(
                    "an update of {} carries placeholders for large values: {error}",
                    relation.name
                );
                self.connection = None;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// A commit is in the log before queries see it. Its lock is released after that.
    async fn wait_for(&mut self, transaction: u32) -> Result<(), Error> {
        let query =
            format!("SELECT FROM pg_locks WHERE transactionid = '{transaction}' AND mode = 'ExclusiveLock'");
        while self.visible != Some(transaction) && !self.connection().await?.query(&query).await?.is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        self.visible = Some(transaction);
        Ok(())
    }
}

/// Returns the query for the missing values; `None` if there are none, or no key to find the row by.
fn select(relation: &Relation, row: &Row) -> Option<String> {
    if !row.0.contains(&Cell::Unchanged) {
        return None;
    }
    let (mut missing, mut key) = (Vec::new(), Vec::new());
    for (column, cell) in relation.columns.iter().zip(&row.0) {
        match (cell, column.is_key) {
            (Cell::Text(text), true) => {
                key.push(format!("{} = {}", escape_identifier(&column.name), escape_literal(text)))
            }
            (_, true) => return None,
            (Cell::Unchanged, false) => missing.push(escape_identifier(&column.name)),
            _ => {}
        }
    }
    let table = qualified(&relation.schema, &relation.name);
    (!key.is_empty())
        .then(|| format!("SELECT {} FROM {table} WHERE {} LIMIT 1", missing.join(", "), key.join(" AND ")))
}
