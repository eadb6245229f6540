//! Checks whether the server still has the history that a stored position refers to.
//!
//! With GTIDs, any server will do that has every transaction before the position, and the log of
//! all after it. Without them it must be the same server. On the same server the last event that
//! was read must also still be at its position, since a restored or reset server gives the same
//! numbers to other transactions.
//!
//! That last event is the position's *anchor*.

use klamm_connect_api::Error;

use super::binlog::{CANNOT_READ, FIRST, FilePosition, GtidSet, ReadOptions, file_number, kind};
use super::database::Database;
use super::position::Position;
use super::wire::literal;

const RESTORED: &str = "which can happen after a restore or a reset";
pub(super) const ANONYMOUS: &str = "gtid_mode was not ON for some transactions after the stored offset, and the \
    server does not send such transactions while gtid_mode is ON. To continue without a gap, run \
    `SET GLOBAL gtid_mode = ON_PERMISSIVE;`, restart the task, and set it to ON again once the task has caught up";

/// Converts the position into one of this server. Returns the reason if changes are lost.
pub(super) async fn adopt(
    database: &mut Database<'_>,
    position: &mut Position,
) -> Result<Option<String>, Error> {
    // Debezium's offsets name no server, and count as this one's.
    let is_same = position.server.as_ref().is_none_or(|id| *id == database.id);
    let files = database.files().await?;
    if is_same && let Some(loss) = check_anchor(database, position, &files).await? {
        return Ok(Some(loss));
    }
    // A restored server continues in a new file, so the old one stays too short.
    if is_same
        && position.anchor.is_some()
        && !is_purged(&position.place, &files)
        && let Some(loss) = check_place(&position.place, &files)
    {
        return Ok(Some(loss));
    }

    if !database.has_gtids() {
        position.gtids = None;
    }
    if database.is_mariadb() && position.inherited.is_some() {
        // `inherited` says that Debezium has stopped within a transaction. Its GTIDs may already have that one, so
        // they are set back to those before it. The server returns none for a position that it lacks.
        let FilePosition { file, pos } = &position.place;
        let before = database
            .gtids(&format!("BINLOG_GTID_POS({}, {pos})", literal(file)))
            .await?;
        if before != GtidSet::default()
            && position
                .gtids
                .as_ref()
                .is_some_and(|gtids| gtids.covers(&before))
        {
            position.gtids = Some(before);
        }
    }

    let mut loss = match &position.gtids {
        Some(gtids) => check_gtids(database, gtids, &position.begun(), is_same).await?,
        None if is_same => check_place(&position.place, &files),
        None => Some(format!(
            "the offsets belong to the server {}, but the connector is connected to {}; only a GTID position is valid \
             on another server",
            position.server.as_deref().unwrap_or_default(),
            database.id
        )),
    };
    if loss.is_none()
        && is_same
        && !database.is_mariadb()
        && skips_anonymous(database, position, &files).await?
    {
        loss = Some(ANONYMOUS.to_owned());
    }

    // Files and positions of another server have no meaning in this one.
    if !is_same {
        position.place = FilePosition::default();
        position.anchor = None;
        position.inherited = None;
        // If the stream has yet to pass the end of the first snapshot, the end of this binlog stands in for it.
        position.snapshot_end = position
            .snapshot_end
            .and(files.last().map(FilePosition::rank));
    }
    position.server = Some(database.id.clone());
    Ok(loss)
}

/// Returns the reason if the server's binlog does not have this position. `files` are the ends of
/// its files.
pub(super) fn check_place(place: &FilePosition, files: &[FilePosition]) -> Option<String> {
    match files.iter().find(|end| end.file == place.file) {
        Some(end) if place.pos <= end.pos => None,
        None if is_purged(place, files) => Some(format!(
            "the server has purged {}, and with it changes after the stored offset",
            place.file
        )),
        _ => Some(format!(
            "the stored offset {place} is not in the server's binlog, {RESTORED}"
        )),
    }
}

fn is_purged(place: &FilePosition, files: &[FilePosition]) -> bool {
    files
        .first()
        .is_some_and(|oldest| file_number(&place.file) < file_number(&oldest.file))
}

/// Returns the reason if the server cannot continue after `gtids`. It must also have the `begun`
/// transactions, or else their delivered rows never happened there.
async fn check_gtids(
    database: &mut Database<'_>,
    gtids: &GtidSet,
    begun: &[GtidSet],
    is_same: bool,
) -> Result<Option<String>, Error> {
    let mut captured = begun.iter().chain([gtids]);
    let has_all = if database.is_mariadb() {
        let [state] = database
            .connection
            .first("SELECT CONCAT_WS(',', @@gtid_binlog_state, @@gtid_slave_pos)")
            .await?;
        captured.all(|set| set.is_within_state(&state))
    } else {
        let executed = database.gtids("@@global.gtid_executed").await?;
        captured.all(|set| executed.covers(set))
    };

    // A replica may still catch up, so that is an error and no loss.
    if !has_all && !is_same && database.is_replica().await {
        return Err(Error::new(
            "the server is a replica that has not yet reached the stored offset",
        ));
    } else if !has_all {
        return Ok(Some(format!(
            "the server lacks transactions that were captured ({gtids}), {RESTORED}, or after a failover to a replica \
             that lagged"
        )));
    }

    if !database.is_mariadb() {
        let is_whole = gtids.covers(&database.gtids("@@global.gtid_purged").await?);
        return Ok(
            (!is_whole).then(|| "the server has purged changes after the stored offset".to_owned())
        );
    }
    // MariaDB tells only a replica whether it can serve a position.
    let mut log = database
        .log(
            &FilePosition::default(),
            Some(gtids),
            ReadOptions::default(),
        )
        .await?;
    match log.next().await {
        Err(error) if log.connection.error_code == CANNOT_READ => Ok(Some(format!(
            "the server has purged or lacks changes after the stored offset: {error}"
        ))),
        first => first.map(|_| None),
    }
}

/// Whether a start by GTIDs would skip transactions that have none.
///
/// The server starts in the last file before which the position has all GTIDs. A change of `gtid_mode` begins a new
/// file, so only the files between the position's and that one are read.
async fn skips_anonymous(
    database: &Database<'_>,
    position: &Position,
    files: &[FilePosition],
) -> Result<bool, Error> {
    let number = |place: &FilePosition| file_number(&place.file);
    let later = Vec::from_iter(
        files
            .iter()
            .filter(|file| number(file) > number(&position.place)),
    );
    // A position that has just come from another server has no file.
    if number(&position.place) == 0 {
        return Ok(false);
    }
    // With fewer than two later files, none lies between the position's and the one where the server starts.
    let (Some(gtids), [next, _, ..]) = (&position.gtids, &later[..]) else {
        return Ok(false);
    };

    // This reader only finds the file in which the server starts, which its first event names.
    let mut start = database
        .log(
            &FilePosition::default(),
            Some(gtids),
            ReadOptions::default(),
        )
        .await?;
    while start.place.file.is_empty() && start.next().await?.is_some() {}
    let mut log = database
        .log(
            &FilePosition {
                file: next.file.clone(),
                pos: FIRST,
            },
            None,
            ReadOptions::default(),
        )
        .await?;

    while number(&log.place) < number(&start.place) {
        match log.next().await {
            Ok(Some(event)) if event.kind == kind::ANONYMOUS_GTID => return Ok(true),
            Ok(Some(_)) => {}
            Ok(None) => break,
            Err(error) if is_about_anonymous(&error) => return Ok(true),
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// Whether the server refuses to send a transaction without a GTID. Its code is that of any unreadable binlog.
pub(super) fn is_about_anonymous(error: &Error) -> bool {
    error
        .message()
        .contains("Cannot replicate anonymous transaction")
}

/// Returns the reason if the last event that was read is no longer at its position. A purged file
/// cannot be checked, and neither can a position beyond the 32 bits of a request.
async fn check_anchor(
    database: &Database<'_>,
    position: &Position,
    files: &[FilePosition],
) -> Result<Option<String>, Error> {
    let Some((place, fingerprint)) = position
        .anchor
        .as_ref()
        .filter(|(place, _)| !is_purged(place, files) && place.pos <= u32::MAX.into())
    else {
        return Ok(None);
    };

    let found = match check_place(place, files) {
        None => anchor_at(database, place).await?,
        Some(_) => None,
    };
    Ok((found != Some((place.clone(), *fingerprint))).then(|| {
        format!("the binlog no longer has the event that was read at {place}, {RESTORED}")
    }))
}

/// Returns the first event at or after a position, as an anchor.
pub(super) async fn anchor_at(
    database: &Database<'_>,
    place: &FilePosition,
) -> Result<Option<(FilePosition, i64)>, Error> {
    let start = FilePosition {
        file: place.file.clone(),
        pos: place.pos.max(FIRST),
    };
    let mut log = database.log(&start, None, ReadOptions::default()).await?;
    loop {
        match log.next().await {
            Ok(Some(_)) if log.last.0 == 0 => {}
            Ok(event) => {
                let (pos, fingerprint) = log.last;
                return Ok(event.map(|_| (FilePosition { pos, ..log.place }, fingerprint)));
            }
            // The position is in the middle of an event.
            Err(error) if log.connection.error_code == CANNOT_READ || error.is_data() => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        }
    }
}
