//! The source offset: where the stream continues, and which server and history that refers to.
//!
//! `file`, `pos` and `gtids` name the start of a transaction, as in Debezium's offsets, which are read here too. A
//! transaction that was delivered in part is read again, and its delivered rows are skipped.

use std::collections::BTreeMap;

use klamm_connect_api::data::{Map, Value};

use super::binlog::{FilePosition, GtidSet};
use super::table::KeyText;
use crate::engine::Name;

/// Counts of rows by `DATABASE.TABLE`. They hold on a replica too, whose events are cut differently.
pub(super) type RowCounts = BTreeMap<String, u64>;

#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Position {
    pub(super) place: FilePosition,
    /// The transactions before `place`; `None` if the server has no GTIDs.
    pub(super) gtids: Option<GtidSet>,
    /// The server whose binlog `place` is in. Debezium's offsets do not say.
    pub(super) server: Option<String>,
    /// The position and fingerprint of the last event that was read. A log with another history
    /// does not have it.
    pub(super) anchor: Option<(FilePosition, i64)>,
    /// The delivered rows of unfinished transactions, by their ids. Only a fail-over makes them more than one.
    pub(super) partial: BTreeMap<String, RowCounts>,
    /// The events since BEGIN, and the rows of the next event, that Debezium delivered of the transaction at `place`.
    pub(super) inherited: Option<(u64, u64)>,
    /// The first snapshot is not finished.
    pub(super) is_in_snapshot: bool,
    /// The table and the key of its last row that was delivered. Without a key, the table begins again.
    pub(super) snapshot_row: Option<(Name, KeyText)>,
    /// The [rank](FilePosition::rank) of the binlog's end after the first snapshot, until the
    /// stream has passed it. The snapshot may lack rows of a table that was renamed before that.
    pub(super) snapshot_end: Option<(u64, u64)>,
    /// The version of the stored definitions that hold here, or 0 if there are none.
    pub(super) catalog: i64,
    /// The tables whose changes are left out, with the reasons.
    pub(super) stopped: BTreeMap<String, String>,
    pub(super) time_s: i64,
}

/// The members of an offset that are texts.
const TEXTS: &[&str] = &[
    "file",
    "gtids",
    "server",
    "last_file",
    "partial",
    "snapshot_row",
    "snapshot_end",
    "stopped",
];
/// The members that are whole numbers, which may be written as texts.
const NUMBERS: &[&str] = &[
    "pos",
    "event",
    "row",
    "last_pos",
    "last_hash",
    "catalog",
    "ts_sec",
];

impl Position {
    /// `None` if `file` or `pos` is missing, or a text or a number is malformed. A null counts as missing.
    pub(super) fn from_offset(offset: &Map) -> Option<Self> {
        let text = |name| offset.get(name).and_then(Value::as_str);
        let number = |name| {
            offset
                .get(name)
                .and_then(|member| member.as_i64().or_else(|| member.as_str()?.parse().ok()))
        };
        let count = |name| u64::try_from(number(name).unwrap_or(0)).ok();
        // Debezium writes `snapshot` as a boolean, or as the snapshot's kind, such as `INITIAL`.
        let is_true = |name| {
            offset.get(name).is_some_and(|member| {
                member
                    .as_bool()
                    .unwrap_or(!member.is_null() && member.as_str() != Some("false"))
            })
        };

        // A default in the place of a malformed member would repeat rows, or skip the check of the server's history.
        let is_set = |name: &str| offset.get(name).is_some_and(|member| !member.is_null());
        if TEXTS
            .iter()
            .any(|&name| is_set(name) && text(name).is_none())
            || NUMBERS
                .iter()
                .any(|&name| is_set(name) && number(name).is_none())
        {
            return None;
        }

        let last_pos = count("last_pos")?;
        let anchor = || {
            let place = FilePosition {
                file: text("last_file")?.to_owned(),
                pos: last_pos,
            };
            Some((place, number("last_hash")?))
        };

        // In Klamm's offsets, which name their server, an empty text is the empty set. In others it means no GTIDs.
        let gtids = text("gtids").filter(|gtids| !gtids.is_empty() || text("server").is_some());
        Some(Self {
            place: FilePosition {
                file: text("file")?.to_owned(),
                // `count` alone would read a missing member as 0.
                pos: number("pos").and(count("pos"))?,
            },
            // GTIDs may be missing, but not malformed.
            gtids: gtids.map_or(Some(None), |gtids| GtidSet::parse(gtids).map(Some))?,
            server: text("server").map(str::to_owned),
            anchor: anchor(),
            partial: serde_json::from_str(text("partial").unwrap_or("{}")).ok()?,
            inherited: Some((count("event")?, count("row")?)).filter(|skip| *skip != (0, 0)),
            is_in_snapshot: is_true("snapshot")
                && !is_true("snapshot_completed")
                && text("snapshot") != Some("INCREMENTAL"),
            snapshot_row: serde_json::from_str(text("snapshot_row").unwrap_or("null")).ok()?,
            snapshot_end: serde_json::from_str(text("snapshot_end").unwrap_or("null")).ok()?,
            catalog: number("catalog").unwrap_or(0),
            stopped: serde_json::from_str(text("stopped").unwrap_or("{}")).ok()?,
            time_s: number("ts_sec").unwrap_or(0),
        })
    }

    /// Returns the GTID of each unfinished transaction that has delivered rows.
    pub(super) fn begun(&self) -> Vec<GtidSet> {
        let begun = self
            .partial
            .iter()
            .filter(|(_, rows)| rows.values().any(|count| *count > 0));
        begun.filter_map(|(id, _)| GtidSet::parse(id)).collect()
    }

    /// Returns the position as an offset. Connect's offsets are flat, so lists are texts.
    pub(super) fn to_offset(&self) -> Map {
        let number = |number: u64| Some(Value::from(number as i64));
        let json = |is_empty: bool, json: serde_json::Result<String>| {
            if is_empty {
                return None;
            }
            json.ok().map(Value::from)
        };

        let anchor = self.anchor.as_ref();
        let members = [
            ("file", Some(self.place.file.as_str().into())),
            ("pos", number(self.place.pos)),
            (
                "gtids",
                self.gtids.as_ref().map(|gtids| gtids.to_string().into()),
            ),
            ("ts_sec", Some(self.time_s.into())),
            ("snapshot", self.is_in_snapshot.then(|| "INITIAL".into())),
            (
                "snapshot_row",
                json(
                    self.snapshot_row.is_none(),
                    serde_json::to_string(&self.snapshot_row),
                ),
            ),
            (
                "snapshot_end",
                json(
                    self.snapshot_end.is_none(),
                    serde_json::to_string(&self.snapshot_end),
                ),
            ),
            (
                "event",
                self.inherited.and_then(|(events, _)| number(events)),
            ),
            ("row", self.inherited.and_then(|(_, rows)| number(rows))),
            ("server", self.server.as_deref().map(Value::from)),
            (
                "last_file",
                anchor.map(|(place, _)| place.file.as_str().into()),
            ),
            ("last_pos", anchor.and_then(|(place, _)| number(place.pos))),
            ("last_hash", anchor.map(|(_, hash)| (*hash).into())),
            ("catalog", Some(self.catalog.into())),
            (
                "partial",
                json(
                    self.partial.is_empty(),
                    serde_json::to_string(&self.partial),
                ),
            ),
            (
                "stopped",
                json(
                    self.stopped.is_empty(),
                    serde_json::to_string(&self.stopped),
                ),
            ),
        ];

        members
            .into_iter()
            .filter_map(|(name, value)| Some((name.into(), value?)))
            .collect()
    }
}
