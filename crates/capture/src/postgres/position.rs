//! The offsets of records, Klamm's and Debezium's, and the records that a restarted stream must skip.

use std::sync::LazyLock;

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::unstable::MapModel;

use super::stream::checkpoints::Commit;

/// A record's position in the stream. Transactions arrive in commit order, and their changes in log
/// order.
#[derive(Debug, Clone, Copy, Default, PartialEq, PartialOrd)]
pub(super) struct Position {
    pub(super) commit_lsn: i64,
    pub(super) lsn: i64,
    /// Counts the records of one log entry: `COPY` puts many rows into one, and a delete has a tombstone.
    pub(super) sequence: i64,
}

/// The meaning of a stored offset for the stream.
#[derive(Debug, Default, PartialEq)]
pub(super) struct ResumePoint {
    /// Records up to here were delivered. The stream starts at its commit.
    pub(super) position: Position,
    /// The transaction of that record, which the stream has to repeat.
    pub(super) delivered: Option<Commit>,
    /// The end of the transaction before it, for `source.sequence`.
    pub(super) previous_lsn: Option<i64>,
    /// The transaction in which Debezium has stopped.
    pub(super) partial: Option<PartialTransaction>,
    /// The highest position in an offset of Debezium.
    pub(super) debezium_lsn: Option<i64>,
}

#[derive(Debug, PartialEq)]
pub(super) struct PartialTransaction {
    pub(super) transaction: u32,
    lsn: i64,
    /// The changes of the log entry `lsn` that Debezium has begun to deliver.
    changes: i64,
}

impl Position {
    pub(super) fn to_offset(self, time_us: Option<i64>, previous_lsn: Option<i64>) -> Map {
        static MODELS: LazyLock<[MapModel; 4]> = LazyLock::new(|| {
            [
                &[][..],
                &["ts_us"],
                &["lsn_commit"],
                &["ts_us", "lsn_commit"],
            ]
            .map(|more| {
                let names = ["commit_lsn", "lsn", "sequence"].iter().chain(more);
                MapModel::new(names.map(|name| ((*name).into(), Value::Null)).collect())
            })
        });

        let [commit_lsn, lsn, sequence] =
            [self.commit_lsn, self.lsn, self.sequence].map(Value::from);
        let [bare, with_time, with_previous, with_both] = &*MODELS;
        match (time_us, previous_lsn) {
            (None, None) => bare.with([commit_lsn, lsn, sequence]),
            (Some(time_us), None) => with_time.with([commit_lsn, lsn, sequence, time_us.into()]),
            (None, Some(previous)) => {
                with_previous.with([commit_lsn, lsn, sequence, previous.into()])
            }
            (Some(time_us), Some(previous)) => {
                with_both.with([commit_lsn, lsn, sequence, time_us.into(), previous.into()])
            }
        }
    }
}

/// Whether a member of a stored offset has the wrong type. A null counts as missing.
///
/// A default in the place of such a member would repeat rows, or skip the check of the server's history.
pub(super) fn is_malformed(offset: &Map) -> bool {
    let has_other = |names: &[&str], fits: fn(&Value) -> bool| {
        let mut members = names.iter().filter_map(|&name| offset.get(name));
        members.any(|member| !member.is_null() && !fits(member))
    };
    let numbers = [
        "commit_lsn",
        "lsn",
        "sequence",
        "ts_us",
        "lsn_commit",
        "lsn_events_processed",
        "txId",
    ];
    let flags = ["snapshot_completed", "last_snapshot_record"];

    has_other(&numbers, |member| member.as_i64().is_some())
        || has_other(&flags, |member| member.as_bool().is_some())
        || has_other(&["messageType"], |member| member.as_str().is_some())
        || has_other(&["snapshot"], |member| {
            member.as_bool().is_some() || member.as_str().is_some()
        })
}

impl ResumePoint {
    /// `None` for an offset within the first snapshot. The caller has refused an offset that [`is_malformed`].
    pub(super) fn from_offset(offset: &Map) -> Option<Self> {
        let number = |name| offset.get(name).and_then(Value::as_i64);
        let Some(commit_lsn) = number("commit_lsn") else {
            return Self::from_debezium(offset);
        };
        let [lsn, sequence] = ["lsn", "sequence"].map(|name| number(name).unwrap_or(0));
        Some(Self {
            position: Position {
                commit_lsn,
                lsn,
                sequence,
            },
            delivered: number("ts_us").map(|time_us| Commit {
                lsn: commit_lsn,
                time_us,
            }),
            previous_lsn: number("lsn_commit"),
            ..Self::default()
        })
    }

    /// Debezium stores the end of the last whole transaction (`lsn_commit`), and its last change in the next one
    /// (`lsn`). Returns `None` if its first snapshot is unfinished.
    fn from_debezium(offset: &Map) -> Option<Self> {
        let number = |name| offset.get(name).and_then(Value::as_i64);
        let is_set = |name| offset.get(name).and_then(Value::as_bool) == Some(true);
        let text = |name| offset.get(name).and_then(Value::as_str);
        let is_in_snapshot =
            is_set("snapshot") || matches!(text("snapshot"), Some("INITIAL" | "true"));
        if is_in_snapshot && !is_set("snapshot_completed") && !is_set("last_snapshot_record") {
            return None;
        }

        let lsn = number("lsn")?;
        let previous_lsn = number("lsn_commit");
        // An offset of a snapshot has the server's newest position, and not that of a change.
        let is_change = offset.get("snapshot").is_none()
            && matches!(text("messageType"), Some("INSERT" | "UPDATE" | "DELETE"));
        // One log entry may have several changes. An offset without their count stands for the first.
        let changes = number("lsn_events_processed").unwrap_or(1);
        let partial = match number("txId") {
            Some(id) if is_change => Some(PartialTransaction {
                transaction: id as u32,
                lsn,
                changes,
            }),
            _ => None,
        };

        Some(Self {
            // This position lies before all records of the next transaction, and `partial` skips the delivered ones.
            // From 0, the server starts at the slot's position.
            position: Position {
                commit_lsn: previous_lsn.unwrap_or(0),
                lsn: i64::MIN,
                sequence: 0,
            },
            delivered: None,
            previous_lsn,
            partial,
            debezium_lsn: Some(lsn).max(previous_lsn),
        })
    }
}

impl PartialTransaction {
    /// Returns how many records of the next change are known to be delivered. It is called once for each change.
    ///
    /// The records of one change share their offset in Debezium, so of its last change only the first is certain.
    pub(super) fn delivered(&mut self, lsn: i64) -> usize {
        self.changes -= i64::from(lsn == self.lsn);
        match self.changes {
            _ if lsn < self.lsn => usize::MAX,
            1.. if lsn == self.lsn => usize::MAX,
            0 if lsn == self.lsn => 1,
            _ => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::data::json;

    use super::*;

    fn resume(offset: &str) -> Option<ResumePoint> {
        ResumePoint::from_offset(
            json::from_slice(offset.as_bytes())
                .unwrap()
                .as_map()
                .unwrap(),
        )
    }

    #[test]
    fn an_offset_names_its_record() {
        let position = Position {
            commit_lsn: 9,
            lsn: 5,
            sequence: 1,
        };
        let found = ResumePoint::from_offset(&position.to_offset(Some(7), None)).unwrap();
        assert_eq!(
            (found.position, found.delivered),
            (position, Some(Commit { lsn: 9, time_us: 7 }))
        );
        assert_eq!(
            resume(r#"{"snapshot_table":"t","snapshot_key":"[]"}"#),
            None
        );
    }

    #[test]
    fn a_member_of_the_wrong_type_makes_an_offset_malformed() {
        for (name, right, wrong) in [
            ("commit_lsn", "9", r#""0/9""#),
            ("sequence", "1", "1.5"),
            ("ts_us", "7", "true"),
            ("snapshot", "true", "1"),
            ("snapshot", r#""INITIAL""#, "1"),
            ("snapshot_completed", "false", "0"),
            ("messageType", r#""INSERT""#, "1"),
        ] {
            let found = [right, "null", wrong].map(|value| {
                let text = format!(r#"{{"lsn":5,"{name}":{value}}}"#);
                let offset = json::from_slice(text.as_bytes()).unwrap();
                is_malformed(offset.as_map().unwrap())
            });
            assert_eq!(found, [false, false, true], "{name}");
        }
    }

    #[test]
    fn debeziums_snapshot_counts_only_if_it_is_complete() {
        let offset = |is_last| {
            format!(
                r#"{{"snapshot":"INITIAL","last_snapshot_record":{is_last},"lsn":50,"txId":3}}"#
            )
        };
        assert_eq!(resume(&offset(false)), None);
        let complete = resume(&offset(true)).unwrap();
        assert_eq!((complete.position.commit_lsn, complete.partial), (0, None));
    }

    #[test]
    fn a_transaction_continues_after_debeziums_last_record() {
        let offset = r#"{"lsn_commit":40,"lsn":50,"lsn_events_processed":2,"messageType":"INSERT","txId":3}"#;
        let ResumePoint {
            position,
            partial: Some(mut partial),
            ..
        } = resume(offset).unwrap()
        else {
            panic!()
        };
        assert_eq!((position.commit_lsn, partial.transaction), (40, 3));
        assert_eq!(
            [30, 50, 50, 50, 60].map(|lsn| partial.delivered(lsn)),
            [usize::MAX, usize::MAX, 1, 0, 0]
        );
    }
}
