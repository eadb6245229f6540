//! What the stored position is a position in, and whether the server still has that.
//!
//! The identity is an offset of its own, beside that of the last record. Offsets without one adopt what the task
//! finds. The checks return what is wrong; [`Capture::halt`](super::Capture::halt) adds how to go on.

use std::collections::BTreeMap;

use klamm_connect_api::data::{Map, Value};

use crate::limits::DROPPED_TABLES_MAX;

/// A schema's name and a table's.
pub(super) type Name = (String, String);

#[derive(Debug, Clone, PartialEq)]
pub(super) struct Identity {
    /// The id that `initdb` chose. Standbys and restored copies have the same.
    pub(super) system: String,
    pub(super) timeline: i64,
    pub(super) slot: String,
    /// No later position was ever confirmed to the slot.
    pub(super) confirmed_lsn: i64,
    pub(super) publication_id: i64,
    /// The ids of the captured tables. A dropped one stays, since it may be made again.
    pub(super) tables: BTreeMap<Name, u32>,
}

/// The answer to `IDENTIFY_SYSTEM`.
pub(super) struct System {
    pub(super) id: String,
    pub(super) timeline: i64,
    pub(super) end_lsn: i64,
}

pub(super) struct Slot {
    pub(super) confirmed_lsn: i64,
    /// PostgreSQL has removed log that the slot needs.
    pub(super) is_invalid: bool,
}

pub(super) struct Publication {
    /// `None` if it does not exist.
    pub(super) id: Option<i64>,
    /// It has new tables from their first row on.
    pub(super) is_for_all_tables: bool,
    /// The tables that the settings choose, published or not.
    pub(super) tables: BTreeMap<Name, Chosen>,
}

#[derive(Clone, Copy)]
pub(super) struct Chosen {
    pub(super) id: u32,
    pub(super) is_published: bool,
    /// It is published through its schema or its parent, and so from its first row on.
    pub(super) is_implied: bool,
}

/// Checks what any stored offset needs, with or without an identity.
pub(super) fn check_log(
    slot_name: &str,
    commit_lsn: i64,
    system: &System,
    slot: Option<&Slot>,
    publication: &Publication,
) -> Result<(), String> {
    Err(match slot {
        None => format!(
            "the replication slot {slot_name} is gone, and with it the changes after the stored offset"
        ),
        Some(slot) if slot.is_invalid => invalid_slot(slot_name),
        // PostgreSQL would silently skip all changes up to a position that it has not reached.
        _ if system.end_lsn < commit_lsn => {
            "the stored offset lies beyond the end of PostgreSQL's log, as after a restore".to_owned()
        }
        _ if publication.id.is_none() => {
            "the publication is gone, so the changes since then are lost".to_owned()
        }
        _ => return Ok(()),
    })
}

pub(super) fn invalid_slot(name: &str) -> String {
    format!(
        "PostgreSQL has invalidated the replication slot {name}, as it does beyond max_slot_wal_keep_size"
    )
}

impl Identity {
    /// A later timeline passes: it follows a fail-over, and the stream then proves that its log is the same.
    pub(super) fn check_server(&self, system: &System, slot_name: &str, slot_lsn: i64) -> Result<(), String> {
        Err(if system.id != self.system {
            format!("the offsets belong to the PostgreSQL system {}, and this is {}", self.system, system.id)
        } else if system.timeline < self.timeline {
            format!(
                "the offsets belong to timeline {}, and the server is on {}, as after a restore",
                self.timeline, system.timeline
            )
        } else if slot_name != self.slot {
            format!("the offsets belong to the replication slot {}, and not to {slot_name}", self.slot)
        } else if slot_lsn > self.confirmed_lsn {
            format!(
                "the replication slot {slot_name} is ahead of the stored offset, so changes are missing: it was made \
                 again, or another connector uses it"
            )
        } else {
            return Ok(());
        })
    }

    pub(super) fn check_publication(&self, publication: &Publication) -> Result<(), String> {
        if publication.id != Some(self.publication_id) {
            return Err("the publication was dropped or replaced, so changes may be missing".to_owned());
        }
        let is_lost = |(name, now): &(&Name, &Chosen)| {
            !now.is_implied && self.tables.get(*name).is_some_and(|id| *id != now.id || !now.is_published)
        };
        match publication.tables.iter().find(is_lost).filter(|_| !publication.is_for_all_tables) {
            None => Ok(()),
            Some(((schema, table), _)) => Err(format!(
                "the table {schema}.{table} was replaced or has left the publication, so its changes are missing. To go \
                 on without it, name it in table.exclude.list"
            )),
        }
    }

    /// Adds the published tables, and forgets those that the settings no longer choose.
    pub(super) fn adopt_tables(&mut self, publication: &Publication, is_chosen: impl Fn(&Name) -> bool) {
        let mut dropped = Vec::from_iter(std::mem::take(&mut self.tables));
        dropped.retain(|(name, _)| is_chosen(name) && !publication.tables.contains_key(name));
        dropped.sort_by_key(|(_, id)| *id);
        self.tables.extend(dropped.into_iter().rev().take(DROPPED_TABLES_MAX));
        let published = publication.tables.iter().filter(|(_, table)| table.is_published);
        self.tables.extend(published.map(|(name, table)| (name.clone(), table.id)));
    }

    /// `None` if a member is missing or malformed.
    pub(super) fn from_offset(offset: &Map) -> Option<Self> {
        let text = |name| offset.get(name).and_then(Value::as_str);
        let number = |name| offset.get(name).and_then(Value::as_i64);
        let tables: Vec<(String, String, u32)> = serde_json::from_str(text("tables")?).ok()?;
        Some(Self {
            system: text("system")?.to_owned(),
            timeline: number("timeline")?,
            slot: text("slot")?.to_owned(),
            confirmed_lsn: number("confirmed_lsn")?,
            publication_id: number("publication_id")?,
            tables: tables.into_iter().map(|(schema, table, id)| ((schema, table), id)).collect(),
        })
    }

    /// Connect's offsets are flat, so the tables are one text.
    pub(super) fn to_offset(&self) -> Map {
        let tables: serde_json::Value =
            self.tables.iter().map(|((schema, table), id)| serde_json::json!([schema, table, id])).collect();
        Map::from([
            ("system", self.system.as_str().into()),
            ("timeline", self.timeline.into()),
            ("slot", self.slot.as_str().into()),
            ("confirmed_lsn", self.confirmed_lsn.into()),
            ("publication_id", self.publication_id.into()),
            ("tables", tables.to_string().into()),
        ])
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::data::json;

    use super::*;

    const STORED: &str = r#"{"system":"71","timeline":2,"slot":"s","confirmed_lsn":50,"publication_id":9,"tables":"[[\"public\",\"t\",1]]"}"#;

    fn stored() -> Identity {
        Identity::from_offset(json::from_slice(STORED.as_bytes()).unwrap().as_map().unwrap()).unwrap()
    }

    fn system(id: &str, timeline: i64) -> System {
        System { id: id.to_owned(), timeline, end_lsn: 100 }
    }

    fn publication(tables: &[(&str, u32, bool)]) -> Publication {
        let table = |&(name, id, is_published): &(&str, u32, bool)| {
            (("public".to_owned(), name.to_owned()), Chosen { id, is_published, is_implied: false })
        };
        Publication { id: Some(9), is_for_all_tables: false, tables: tables.iter().map(table).collect() }
    }

    #[track_caller]
    fn assert_says(outcome: Result<(), String>, words: &str) {
        assert!(outcome.as_ref().is_err_and(|error| error.contains(words)), "{outcome:?}");
    }

    #[test]
    fn the_stored_form_stays() {
        assert_eq!(json::to_string(&stored().to_offset().into()), STORED);
        assert_eq!(Identity::from_offset(&Map::new()), None);
    }

    #[test]
    fn another_server_or_a_moved_slot_is_noticed() {
        assert_eq!(stored().check_server(&system("71", 2), "s", 50), Ok(()));
        assert_eq!(stored().check_server(&system("71", 3), "s", 40), Ok(()));
        assert_says(stored().check_server(&system("72", 2), "s", 50), "system 71");
        assert_says(stored().check_server(&system("71", 1), "s", 50), "timeline 2");
        assert_says(stored().check_server(&system("71", 2), "other", 50), "slot s,");
        assert_says(stored().check_server(&system("71", 2), "s", 51), "ahead");
    }

    #[test]
    fn offsets_without_an_identity_need_their_slot_log_and_publication() {
        let (system, present) = (system("71", 1), publication(&[]));
        let slot = Slot { confirmed_lsn: 90, is_invalid: false };
        assert_eq!(check_log("s", 50, &system, Some(&slot), &present), Ok(()));
        assert_says(check_log("s", 50, &system, None, &present), "is gone");
        assert_says(
            check_log("s", 50, &system, Some(&Slot { is_invalid: true, ..slot }), &present),
            "invalidated",
        );
        assert_says(check_log("s", 101, &system, Some(&slot), &present), "restore");
        assert_says(
            check_log("s", 50, &system, Some(&slot), &Publication { id: None, ..present }),
            "publication",
        );
    }

    #[test]
    fn a_table_that_is_made_again_is_noticed_even_later() {
        let mut identity = stored();
        assert_says(identity.check_publication(&Publication { id: Some(8), ..publication(&[]) }), "replaced");
        assert_says(identity.check_publication(&publication(&[("t", 1, false)])), "public.t");

        let without = publication(&[("new", 2, true), ("unpublished", 3, false)]);
        assert_eq!(identity.check_publication(&without), Ok(()));
        identity.adopt_tables(&without, |_| true);
        assert_eq!(Vec::from_iter(identity.tables.values().copied()), [2, 1]);
        assert_says(identity.check_publication(&publication(&[("t", 4, true)])), "public.t");
        let for_all = Publication { is_for_all_tables: true, ..publication(&[("t", 4, true)]) };
        assert_eq!(identity.check_publication(&for_all), Ok(()));
        let mut for_schema = publication(&[("t", 4, true)]);
        for_schema.tables.values_mut().for_each(|table| table.is_implied = true);
        assert_eq!(identity.check_publication(&for_schema), Ok(()));

        identity.adopt_tables(&without, |(_, table)| table != "t");
        assert_eq!(identity.check_publication(&publication(&[("t", 4, true)])), Ok(()));
    }
}
