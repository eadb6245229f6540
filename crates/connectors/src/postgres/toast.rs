//! Completes updates. The log leaves out large values that did not change, and a sink would overwrite them.
//!
//! They come from the old row if the log has it, or else from the table. The table may have a newer value or
//! no row any more; then a later event follows, so the last event of each key is right. A value that cannot be
//! found, as after its column was renamed, becomes a placeholder, which sinks take for "unchanged".

use std::time::Duration;

use klamm_connect_api::Error;
use postgres_protocol::escape::{escape_identifier, escape_literal};

use super::catalog::qualified;
use super::connection::{Connection, Server, UNDEFINED};
use super::pgoutput::{Cell, Relation, Row};

/// A column's name, and its cell that lacks a value.
type Gap<'r> = (&'r str, &'r mut Cell);

/// A second connection, for queries while the first one streams. It is opened when it is needed.
pub(super) struct Lookup<'s> {
    server: &'s Server,
    connection: Option<Connection>,
    /// The last transaction that queries are known to see.
    visible: Option<u32>,
    was_used: bool,
}

impl<'s> Lookup<'s> {
    pub(super) fn new(server: &'s Server) -> Self {
        Self { server, connection: None, visible: None, was_used: false }
    }

    /// Closes the connection unless it was used since the last call. A smart shutdown would wait for it.
    pub(super) async fn close_if_idle(&mut self) {
        if !std::mem::take(&mut self.was_used)
            && let Some(connection) = self.connection.take()
        {
            connection.close().await;
        }
    }

    pub(super) async fn connection(&mut self) -> Result<&mut Connection, Error> {
        self.was_used = true;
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
        let Some(condition) = condition(relation, new) else { return Ok(()) };
        self.wait_for(transaction).await?;
        let mut gaps: Vec<Gap<'_>> = (relation.columns.iter().zip(&mut new.0))
            .filter(|(_, cell)| **cell == Cell::Unchanged)
            .map(|(column, cell)| (column.name.as_str(), cell))
            .collect();
        if self.fill(&qualified(&relation.schema, &relation.name), &condition, &mut gaps).await? {
            return Ok(());
        }
        // The table has changed since the update. Its other columns are still there, perhaps under another name.
        let query = format!(
            "SELECT attrelid::regclass, attname FROM pg_attribute WHERE attrelid = {} AND attnum > 0 AND NOT attisdropped",
            relation.id
        );
        let present = self.connection().await?.query(&query).await?;
        gaps.retain(|(name, _)| present.iter().any(|row| row.text(1) == *name));
        if let Some(row) = present.first() {
            self.fill(row.text(0), &condition, &mut gaps).await?;
        }
        if new.0.contains(&Cell::Unchanged) {
            tracing::warn!("an update of {} carries placeholders for large values", relation.name);
        }
        Ok(())
    }

    /// Returns false if the table or one of the columns does not exist.
    async fn fill(&mut self, table: &str, condition: &str, gaps: &mut [Gap<'_>]) -> Result<bool, Error> {
        let names: Vec<_> = gaps.iter().map(|(name, _)| escape_identifier(name)).collect();
        let query = format!("SELECT {} FROM {table} WHERE {condition} LIMIT 1", names.join(", "));
        match self.connection().await?.query(&query).await {
            Ok(rows) => {
                let found = rows.into_iter().flat_map(|row| row.0);
                gaps.iter_mut().zip(found).for_each(|((_, gap), found)| **gap = found);
                Ok(true)
            }
            Err(error) if error.class() == UNDEFINED => {
                self.connection = None;
                Ok(false)
            }
            Err(error) => Err(error),
        }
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

/// Returns the condition that finds the row; `None` if no value is missing, or if there is no key.
fn condition(relation: &Relation, row: &Row) -> Option<String> {
    if !row.0.contains(&Cell::Unchanged) {
        return None;
    }
    let key = relation.columns.iter().zip(&row.0).filter(|(column, _)| column.is_key);
    let equations = key.map(|(column, cell)| match cell {
        Cell::Text(text) => Some(format!("{} = {}", escape_identifier(&column.name), escape_literal(text))),
        _ => None,
    });
    Some(equations.collect::<Option<Vec<_>>>()?.join(" AND ")).filter(|condition| !condition.is_empty())
}
