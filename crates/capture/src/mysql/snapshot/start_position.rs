//! Begins a snapshot's transaction, and finds the position in the binlog that it sees.
//!
//! MariaDB says so itself. With GTIDs, MySQL shows it in a moment without commits. Otherwise a global read lock
//! makes such a moment. It is given up after a second, and unlike locks of tables it cannot make the application's
//! transaction the victim of a deadlock. If all that fails, the stream starts a little before the snapshot.

use std::time::Duration;

use klamm_connect_api::Error;

use crate::mysql::binlog::{FilePosition, GtidSet};
use crate::mysql::database::Database;
use crate::mysql::wire::{DecodeError, columns, literal};

const BEGIN: &str = "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY";
const QUIET_ATTEMPTS: usize = 200;
const LOCK_ATTEMPTS: usize = 3;
pub(crate) const LOCK_TIMEOUT: u16 = 1205;
/// The time that transactions in the binlog get to commit, when nothing shows that they have.
const COMMIT_TIME: Duration = Duration::from_secs(2);

pub(crate) struct SnapshotPosition {
    pub(crate) place: FilePosition,
    pub(crate) gtids: Option<GtidSet>,
    /// If not, the snapshot may already have changes that come after the position.
    pub(crate) is_exact: bool,
}

pub(crate) async fn begin(database: &mut Database<'_>) -> Result<SnapshotPosition, Error> {
    if database.is_mariadb() {
        let place = begin_on_mariadb(database).await?;
        let gtids = database
            .gtids(&format!(
                "BINLOG_GTID_POS({}, {})",
                literal(&place.file),
                place.pos
            ))
            .await?;
        return Ok(SnapshotPosition {
            place,
            gtids: Some(gtids),
            is_exact: true,
        });
    }

    // Looks for a moment without commits, which only GTIDs can show.
    let attempts = if database.has_gtids() {
        QUIET_ATTEMPTS
    } else {
        0
    };
    for _ in 0..attempts {
        let start = read(database).await?;
        database.connection.query(BEGIN).await?;
        // A transaction that the snapshot sees is still committing (owned) or executed. If none is owned, and none
        // was executed since `read`, the snapshot sees exactly the GTIDs of `start`.
        let [owned] = database
            .connection
            .first("SELECT @@global.gtid_owned")
            .await?;
        if owned.is_empty() && start.gtids == Some(database.gtids("@@global.gtid_executed").await?)
        {
            return Ok(start);
        }
    }
    database.connection.query("ROLLBACK").await?;

    if database.capture.may_lock
        && let Some(start) = begin_locked(database).await?
    {
        return Ok(start);
    }

    // The last resort is a position shortly before the snapshot, which must see all transactions before it. Executed
    // GTIDs are committed, but the binlog's end may have transactions that are not yet.
    let start = read(database).await?;
    tokio::time::sleep(if start.gtids.is_some() {
        Duration::ZERO
    } else {
        COMMIT_TIME
    })
    .await;
    database.connection.query(BEGIN).await?;
    // Without GTIDs, the position is exact if nothing was logged during the wait.
    Ok(SnapshotPosition {
        is_exact: database.end().await? == start.place && start.gtids.is_none(),
        ..start
    })
}

/// Begins a transaction, and returns the position that it sees.
pub(crate) async fn begin_on_mariadb(database: &mut Database<'_>) -> Result<FilePosition, Error> {
    database.connection.query(BEGIN).await?;
    let rows = database
        .connection
        .query("SHOW SESSION STATUS LIKE 'binlog_snapshot_%'")
        .await?;

    let [[_, file], [_, pos]] = rows
        .into_iter()
        .map(columns)
        .collect::<Vec<_>>()
        .try_into()
        .map_err(|_| DecodeError)?;
    Ok(FilePosition {
        file,
        pos: pos.parse().map_err(|_| DecodeError)?,
    })
}

async fn read(database: &mut Database<'_>) -> Result<SnapshotPosition, Error> {
    let place = database.end().await?;
    let gtids = if database.has_gtids() {
        Some(database.gtids("@@global.gtid_executed").await?)
    } else {
        None
    };
    Ok(SnapshotPosition {
        place,
        gtids,
        is_exact: true,
    })
}

/// Begins the transaction under a global read lock. `None` if the lock cannot be acquired.
async fn begin_locked(database: &mut Database<'_>) -> Result<Option<SnapshotPosition>, Error> {
    // A connection of its own releases the lock whatever happens. The server ends it if the worker falls silent.
    let mut holder = database.connect().await?;
    holder
        .query("SET SESSION lock_wait_timeout = 1, SESSION wait_timeout = 5")
        .await?;

    for _ in 0..LOCK_ATTEMPTS {
        // After a flush, even one that was given up, new statements on a table wait for its running ones.
        let slow = "SELECT COUNT(*) FROM information_schema.processlist \
                    WHERE command IN ('Query', 'Execute') AND time > 0 AND info IS NOT NULL AND id <> CONNECTION_ID()";
        if holder.first(slow).await? == ["0"] {
            match holder.query("FLUSH TABLES WITH READ LOCK").await {
                Ok(_) => {
                    database.connection.query(BEGIN).await?;
                    let start = read(database).await?;
                    // The lock ends with its connection, so it must still be there.
                    return holder.query("UNLOCK TABLES").await.map(|_| Some(start));
                }
                Err(_) if holder.error_code == LOCK_TIMEOUT => {}
                Err(_) => return Ok(None),
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Ok(None)
}
