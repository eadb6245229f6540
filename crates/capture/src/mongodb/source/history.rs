//! Proves that a server has the history to which a position belongs.
//!
//! A resume token does not prove that. The token of an idle stream is only a time, which a restored
//! server or another replica set accepts. So a position names a committed entry of the oplog by its
//! time, term and wall clock. Every later primary has that entry, and a server with another history
//! does not.

use bson::raw::cstr;
use bson::{RawDocumentBuf, Timestamp, rawdoc};
use klamm_connect_api::Error;

use super::position::{Position, malformed};
use crate::mongodb::failure::Failure;
use crate::mongodb::server::Primary;

pub(super) const BEHIND_MONGOS: &str = "a mongos does not expose the oplog, so a restore of this cluster from a \
    backup may go \
    unnoticed; after one, reset the connector's offsets";

pub(super) struct History {
    pub(super) deployment: String,
    /// The present, as far as it is committed.
    pub(super) time: Timestamp,
    /// The newest committed entry of the oplog; `None` behind a mongos.
    pub(super) entry: Option<String>,
}

impl History {
    pub(super) async fn read(primary: &mut Primary) -> Result<Self, Failure> {
        if let Some(name) = primary.replica_set.clone() {
            let newest = entry(primary, rawdoc! {}, -1).await?;
            let (time, entry) =
                newest.ok_or_else(|| Error::retriable("the oplog has no committed entry yet"))?;
            return Ok(Self {
                deployment: name,
                time,
                entry: Some(entry),
            });
        }

        let find = rawdoc! { "find": "version", "limit": 1, "singleBatch": true };
        let reply = primary.connection.run("config", find).await?;
        let version = reply
            .get_document("cursor")?
            .get_array("firstBatch")?
            .get_document(0)?;
        let deployment = version.get_object_id("clusterId")?.to_hex();
        Ok(Self {
            deployment,
            time: reply.get_timestamp("operationTime")?,
            entry: None,
        })
    }

    /// Halts unless the position is one in this history.
    pub(super) async fn verify(
        &self,
        primary: &mut Primary,
        position: &Position,
        database: Option<&str>,
    ) -> Result<(), Failure> {
        let stop = |reason: String| Err(halt(&reason).into());
        if position.deployment != self.deployment {
            return stop(format!(
                "the stored offsets belong to MongoDB deployment {}, but the connector is connected to {}",
                position.deployment, self.deployment
            ));
        }
        if position.database.as_deref() != database {
            return stop("capture.scope or capture.target has changed".to_owned());
        }

        // A position from a mongos has no entry, so nothing more can be checked.
        let Some(stored) = &position.oplog_entry else {
            return Ok(());
        };
        let time = time_of(stored).ok_or_else(malformed)?;
        let oldest_first = 1;
        if entry(primary, rawdoc! { "ts": time }, oldest_first)
            .await?
            .is_some_and(|(_, found)| found == *stored)
        {
            return Ok(());
        }

        // The entry is missing. The oldest one tells whether it has expired or was never there.
        stop(match entry(primary, rawdoc! {}, oldest_first).await? {
            Some((oldest, _)) if oldest > time => format!(
                "the oplog no longer reaches back to the stored position {stored}, so changes are lost; the oplog is \
                 too small, or the replica set was recreated"
            ),
            _ => format!(
                "the oplog does not have the entry {stored}, so the server was restored from a backup, or is a \
                 different server"
            ),
        })
    }
}

impl Position {
    /// Notes the newest entry of the oplog. It must be called after a read, and before its results
    /// are sent.
    pub(super) async fn note_history(&mut self, primary: &mut Primary) -> Result<(), Failure> {
        if primary.replica_set.is_some() {
            let History { time, entry, .. } = History::read(primary).await?;
            // A new primary learns only after a moment how much is committed.
            if self
                .oplog_entry
                .as_deref()
                .and_then(time_of)
                .is_none_or(|known| known < time)
            {
                self.oplog_entry = entry;
            }
        }
        Ok(())
    }
}

/// Returns the time and the name of the first (`order` 1) or the last (`order` -1) entry that
/// matches.
async fn entry(
    primary: &mut Primary,
    filter: RawDocumentBuf,
    order: i32,
) -> Result<Option<(Timestamp, String)>, Failure> {
    let mut find = rawdoc! {
        "find": "oplog.rs",
        "filter": filter,
        "sort": { "$natural": order },
        "projection": { "ts": 1, "t": 1, "wall": 1 },
        "limit": 1,
        "singleBatch": true,
    };
    if order < 0 {
        find.append(cstr!("readConcern"), rawdoc! { "level": "majority" });
    }

    let Some(found) = primary.connection.all("local", find).await?.pop() else {
        return Ok(None);
    };
    let time = found.get_timestamp("ts")?;
    let wall_ms = found.get_datetime("wall")?.timestamp_millis();
    // The first entry of a replica set has no term.
    let term = found.get_i64("t").unwrap_or(-1);
    Ok(Some((
        time,
        format!("{}/{}/{term}/{wall_ms}", time.time, time.increment),
    )))
}

fn time_of(entry: &str) -> Option<Timestamp> {
    let mut numbers = entry.split('/').map(|part| part.parse().ok());
    Some(Timestamp {
        time: numbers.next()??,
        increment: numbers.next()??,
    })
}

/// Returns the error for changes that are, or would be, missing from the topics.
pub(super) fn halt(reason: &str) -> Error {
    Error::halt(format!(
        "{reason}. To begin again with a new snapshot: stop the connector, reset its offsets, and resume it. Documents \
         that are gone by then get no delete events"
    ))
}
