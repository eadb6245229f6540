//! Makes sure that the query of a chunk sees all that was streamed: the binlog has a transaction before it commits.
//!
//! MariaDB and a MySQL with GTIDs say which transactions a query sees. Otherwise the chunk's rows are read twice, and
//! without a lock: first with the changes that are not committed yet, and then without them. A row that is the same
//! both times has all that was streamed. Any other has a writer, which keeps all others out until it ends. So the row
//! has caught up once its committed state changes, or both reads agree on it.

use std::collections::HashMap;
use std::time::Duration;

use klamm_connect_api::Error;
use tokio::time::Instant;

use super::Stream;
use crate::engine::Job;
use crate::limits::CHUNK_LOCK_TIMEOUT;
use crate::mysql::snapshot::start_position;
use crate::mysql::table::{KeyText, Table, beyond};
use crate::mysql::wire::{Connection, Rows};

const WRITERS_PAUSE: Duration = Duration::from_millis(20);

/// The rows that a chunk may read.
pub(super) struct Range {
    pub(super) query: String,
    /// `None` if the query reaches to the table's end.
    pub(super) last_key: Option<KeyText>,
}

/// A hash of each row, by its key.
type Hashes = HashMap<KeyText, u64>;

impl Stream<'_> {
    /// Returns the next rows of a job, once a query on this connection sees all their streamed changes.
    pub(super) async fn see_stream(&mut self, table: &Table, job: &Job) -> Result<Range, Error> {
        // These are the end and the GTID of the last streamed transaction. That GTID stands in while the position has
        // no set of them.
        let (place, last) = &self.chunks.committed;
        let gtids = self
            .position
            .gtids
            .as_ref()
            .map(ToString::to_string)
            .or(last.as_ref().map(ToString::to_string));

        let has_seen = match gtids {
            // This job only sends the table's definition, and reads no row.
            _ if job.is_description() => true,
            _ if self.database.is_mariadb() => {
                // This begins the chunk's transaction, and returns the binlog position that it sees.
                start_position::begin_on_mariadb(&mut self.database)
                    .await?
                    .rank()
                    >= place.rank()
            }
            Some(gtids) => {
                // The server waits up to a second, and answers 0 if it has committed them all.
                let wait = format!("SELECT WAIT_FOR_EXECUTED_GTID_SET('{gtids}', 1)");
                self.database.connection.first(&wait).await? == ["0"]
            }
            // A numbered table has no key by which to compare rows. It is read once more after its last change.
            None if table.events.is_numbered() => true,
            None => {
                let connection = &mut self.database.connection;
                let range = next_range(
                    connection,
                    table,
                    job,
                    self.capture.common.requests.chunk_rows,
                )
                .await?;
                return wait_for_writers(connection, table, &range.query)
                    .await
                    .map(|()| range);
            }
        };

        if !has_seen {
            return Err(Error::retriable(
                "the server has not yet committed all transactions in its binlog",
            ));
        }
        Ok(Range {
            query: table.select(table.events.condition(job), &job.after),
            last_key: None,
        })
    }
}

/// Returns a range with about `rows` rows. Unlike a LIMIT, it means the same keys in each query.
async fn next_range(
    connection: &mut Connection,
    table: &Table,
    job: &Job,
    rows: usize,
) -> Result<Range, Error> {
    let query = table.select(job.filter.as_deref(), &job.after);
    let last_row = format!("{query} LIMIT 1 OFFSET {}", rows - 1);
    let Some(last_key) = hashes(connection, table, &last_row, "COMMITTED")
        .await?
        .into_keys()
        .next()
    else {
        return Ok(Range {
            query,
            last_key: None,
        });
    };

    let filter = format!(
        "({}) AND NOT {}",
        job.filter.as_deref().unwrap_or("TRUE"),
        beyond(&last_key)
    );
    Ok(Range {
        query: table.select(Some(&filter), &job.after),
        last_key: Some(last_key),
    })
}

/// Waits for the transactions that have changed rows of the query by now.
async fn wait_for_writers(
    connection: &mut Connection,
    table: &Table,
    query: &str,
) -> Result<(), Error> {
    let newest = hashes(connection, table, query, "UNCOMMITTED").await?;
    let first = hashes(connection, table, query, "COMMITTED").await?;
    let differs = |key: &&KeyText| newest.get(*key) != first.get(*key);
    let mut unsettled = Vec::from_iter(newest.keys().chain(first.keys()).filter(differs).cloned());

    let deadline = Instant::now() + CHUNK_LOCK_TIMEOUT;
    while !unsettled.is_empty() {
        if Instant::now() >= deadline {
            return Err(Error::retriable(
                "an open transaction has changed rows in the next snapshot chunk",
            ));
        }
        tokio::time::sleep(WRITERS_PAUSE).await;
        let newest = hashes(connection, table, query, "UNCOMMITTED").await?;
        let committed = hashes(connection, table, query, "COMMITTED").await?;
        unsettled.retain(|key| {
            committed.get(key) == first.get(key) && committed.get(key) != newest.get(key)
        });
    }
    Ok(())
}

/// Runs a query at the level `READ COMMITTED` or `READ UNCOMMITTED`.
async fn hashes(
    connection: &mut Connection,
    table: &Table,
    query: &str,
    level: &str,
) -> Result<Hashes, Error> {
    connection
        .query(&format!("SET TRANSACTION ISOLATION LEVEL READ {level}"))
        .await?;
    connection.query("START TRANSACTION READ ONLY").await?;

    let rows = Rows::select(connection, query).await?;
    let places = table.places(&rows).unwrap_or_default();
    let mut found = Vec::new();
    while let Some(packet) = rows.next(connection).await? {
        found.push(
            table
                .key_text(&rows, &places, &packet)
                .map(|key| (key, twox_hash::XxHash3_64::oneshot(&packet))),
        );
    }
    connection.query("ROLLBACK").await?;

    let hashes: Option<Hashes> = found.into_iter().collect();
    hashes.ok_or_else(|| {
        Error::retriable(
            "the snapshot query omits a column, or a key value does not match the table's definition",
        )
    })
}
