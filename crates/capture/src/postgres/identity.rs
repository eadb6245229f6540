//! Identifies what the stored position refers to (server, slot, publication and tables), and checks
//! that the server still has it.
//!
//! The identity is an offset of its own, beside that of the last record. Offsets without one adopt what the task
//! finds. The checks return what is wrong; [`Capture::halt`](super::settings::Capture::halt) adds how to go on.
//!
//! A table that was replaced, or had a value that cannot be sent, is stopped until the user asks for its snapshot.

use std::collections::{BTreeMap, BTreeSet};

use klamm_connect_api::Error;
use klamm_connect_api::data::{Map, Value};

use super::publication::membership::Membership;
use crate::engine::{Name, pack, unpack};
use crate::limits::DROPPED_TABLES_MAX;

/// Stands for the id of a table that was replaced or has left the publication.
const LOST: u32 = 0;
/// Stands for the id of a table that was changed under another name. With its old name again, it counts as replaced.
/// PostgreSQL gives users' tables higher ids.
const AWAY: u32 = 1000;

#[derive(Debug, Clone, Default, PartialEq)]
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
    /// The memberships of the tables that were published at the last check.
    pub(super) memberships: BTreeMap<Name, Membership>,
    /// The tables with a change that could not be sent, and the reasons.
    pub(super) stopped: BTreeMap<Name, String>,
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
    /// Standbys keep a copy of it.
    pub(super) fails_over: bool,
}

#[derive(Default)]
pub(super) struct Publication {
    /// `None` if it does not exist.
    pub(super) id: Option<i64>,
    /// Klamm adds the chosen tables to it.
    pub(super) is_managed: bool,
    /// The changes of partitions come under their table's name.
    pub(super) has_roots: bool,
    /// The operations that it does not publish, although the settings need them.
    pub(super) omitted: Vec<&'static str>,
    /// The highest id of any table, chosen or not.
    pub(super) newest_id: u32,
    /// The tables that the settings choose, published or not.
    pub(super) tables: BTreeMap<Name, SelectedTable>,
    pub(super) memberships: BTreeMap<Name, Membership>,
    /// The tables that the settings would choose, but that a copy leaves to their extensions.
    pub(super) of_extensions: BTreeSet<Name>,
}

impl Publication {
    pub(super) fn published_ids(&self) -> Vec<u32> {
        self.tables
            .values()
            .filter(|table| table.is_published)
            .map(|table| table.id)
            .collect()
    }
}

#[derive(Clone, Copy)]
pub(super) struct SelectedTable {
    pub(super) id: u32,
    pub(super) is_published: bool,
    /// It is published through its schema or its parent, and so from its first row on.
    pub(super) is_implied: bool,
    /// It has another file than its first, as after `SET LOGGED`, so the stream may lack its rows.
    pub(super) is_rewritten: bool,
    /// It changes with the table's replica identity.
    pub(super) key_version: u64,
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
            "the stored offset lies beyond the end of PostgreSQL's log, which can happen after a restore"
                .to_owned()
        }
        _ if publication.id.is_none() => {
            "the publication is gone, so the changes since then are lost".to_owned()
        }
        _ => return Ok(()),
    })
}

pub(super) fn invalid_slot(name: &str) -> String {
    format!(
        "PostgreSQL has invalidated the replication slot {name}, which happens when max_slot_wal_keep_size is exceeded"
    )
}

impl Identity {
    /// The part of the source partition under which it is stored.
    pub(super) const PART: &str = "identity";

    /// A later timeline passes: it follows a fail-over, and the stream then proves that its log is the same.
    pub(super) fn check_server(
        &self,
        system: &System,
        slot_name: &str,
        slot_lsn: i64,
    ) -> Result<(), String> {
        Err(if system.id != self.system {
            format!(
                "the offsets belong to the PostgreSQL system {}, but the connector is connected to {}",
                self.system, system.id
            )
        } else if system.timeline < self.timeline {
            format!(
                "the offsets belong to timeline {}, and the server is on {}, which can happen after a restore",
                self.timeline, system.timeline
            )
        } else if slot_name != self.slot {
            format!(
                "the offsets belong to the replication slot {}, and not to {slot_name}",
                self.slot
            )
        } else if slot_lsn > self.confirmed_lsn {
            format!(
                "the replication slot {slot_name} is ahead of the stored offset, so changes are missing: it was \
                 recreated, or another connector uses it"
            )
        } else {
            return Ok(());
        })
    }

    pub(super) fn check_publication(&self, publication: &Publication) -> Result<(), String> {
        if publication.id == Some(self.publication_id) {
            Ok(())
        } else {
            Err("the publication was dropped or replaced, so changes may be missing".to_owned())
        }
    }

    /// Adds the published tables, notes replaced ones, and forgets those that the settings no longer choose. Returns
    /// the tables that are new.
    pub(super) fn adopt_tables(
        &mut self,
        publication: &Publication,
        is_chosen: impl Fn(&Name) -> bool,
    ) -> Vec<Name> {
        let mut known = std::mem::take(&mut self.tables);
        let mut fresh = Vec::new();
        for (name, now) in &publication.tables {
            // A membership lists the catalog entries that publish the table. They get new ids when they are added
            // again, so the table has stayed if one of them has lasted.
            let earlier = self.memberships.remove(name);
            let mut membership = publication.memberships.get(name).cloned();
            let both = earlier.as_ref().zip(membership.as_mut());
            let has_stayed = both
                .as_ref()
                .is_none_or(|(earlier, now)| earlier.lasts_until(now));

            let id = match known.remove(name) {
                Some(id) if id == now.id && now.is_published && has_stayed => {
                    // `since_lsn` is the position since which the table has had this name.
                    if let Some((earlier, now)) = both {
                        now.since_lsn = earlier.since_lsn;
                    }
                    id
                }
                // The table is lost if it has left the publication for a while, or if its
                // replacement was not published from its first row on.
                Some(id) if id == LOST || id == now.id || !now.is_implied => LOST,
                None if !now.is_published => continue,
                // The table is new, or is a replacement that is published through its schema or its parent.
                _ => {
                    fresh.push(name.clone());
                    now.id
                }
            };

            self.tables.insert(name.clone(), id);
            if let Some(membership) = membership
                && id != LOST
            {
                self.memberships.insert(name.clone(), membership);
            }
        }

        // The rest of `known` no longer exists. Up to a limit, the tables with the highest ids are
        // remembered.
        let mut dropped = Vec::from_iter(known.into_iter().filter(|(name, _)| is_chosen(name)));
        dropped.sort_by_key(|(_, id)| *id);
        self.tables
            .extend(dropped.into_iter().rev().take(DROPPED_TABLES_MAX));

        self.memberships
            .retain(|name, _| self.tables.contains_key(name));
        // With `is_gone`, the next check does not report the same drop again.
        for (name, membership) in &mut self.memberships {
            membership.is_gone = !publication.tables.contains_key(name);
        }
        self.stopped.retain(|name, _| is_chosen(name));
        fresh
    }

    /// Notes that a table had `name` in a transaction of the stream. Returns whether the topic of an earlier name of it
    /// lacks that change.
    pub(super) fn note_name(&mut self, id: u32, name: &Name, commit_lsn: i64) -> bool {
        let mut is_away = false;
        for (other, known) in self
            .tables
            .iter_mut()
            .filter(|(other, known)| **known == id && *other != name)
        {
            if self
                .memberships
                .get(other)
                .is_some_and(|membership| membership.since_lsn <= commit_lsn)
            {
                *known = AWAY;
                is_away = true;
            }
        }
        is_away
    }

    /// Stops a table. If it is already stopped, the first reason stays.
    pub(super) fn stop(&mut self, name: &Name, reason: &Error) {
        self.stopped
            .entry(name.clone())
            .or_insert_with(|| format!("{:.400}", reason.to_string()));
    }

    pub(super) fn is_lost(&self, name: &Name) -> bool {
        self.tables.get(name) == Some(&LOST)
    }

    /// Resumes these tables. A replaced one joins as a new table.
    pub(super) fn resume(&mut self, names: &[Name]) {
        self.stopped.retain(|name, _| !names.contains(name));
        self.tables
            .retain(|name, id| *id != LOST || !names.contains(name));
    }

    pub(super) fn stop_reasons(&self) -> impl Iterator<Item = String> {
        let lost = self.tables.iter().filter(|(_, id)| **id == LOST).map(|((schema, table), _)| {
            format!(
                "{schema}.{table} was replaced, has left the publication or was changed under another name, so \
                 downstream data may lack changes and keep deleted rows"
            )
        });
        lost.chain(self.stopped.values().cloned())
    }

    /// `None` if a member is missing or malformed.
    pub(super) fn from_offset(offset: &Map) -> Option<Self> {
        let text = |name| offset.get(name).and_then(Value::as_str);
        let number = |name| offset.get(name).and_then(Value::as_i64);
        for name in ["stopped", "memberships"] {
            let is_set = offset.get(name).is_some_and(|member| !member.is_null());
            if is_set && text(name).is_none() {
                return None;
            }
        }

        let tables: Vec<(String, String, u32)> = serde_json::from_str(text("tables")?).ok()?;
        let stopped: Vec<(Name, String)> =
            serde_json::from_str(text("stopped").unwrap_or("[]")).ok()?;
        let memberships: Vec<(Name, Membership)> =
            text("memberships").map_or(Some(Vec::new()), unpack)?;

        Some(Self {
            memberships: memberships.into_iter().collect(),
            stopped: stopped.into_iter().collect(),
            system: text("system")?.to_owned(),
            timeline: number("timeline")?,
            slot: text("slot")?.to_owned(),
            confirmed_lsn: number("confirmed_lsn")?,
            publication_id: number("publication_id")?,
            tables: tables
                .into_iter()
                .map(|(schema, table, id)| ((schema, table), id))
                .collect(),
        })
    }

    /// Returns the identity as an offset. Connect's offsets are flat, so the tables are one text.
    pub(super) fn to_offset(&self) -> Map {
        let tables: serde_json::Value = self
            .tables
            .iter()
            .map(|((schema, table), id)| serde_json::json!([schema, table, id]))
            .collect();
        let mut offset = Map::from([
            ("system", self.system.as_str().into()),
            ("timeline", self.timeline.into()),
            ("slot", self.slot.as_str().into()),
            ("confirmed_lsn", self.confirmed_lsn.into()),
            ("publication_id", self.publication_id.into()),
            ("tables", tables.to_string().into()),
        ]);

        if !self.memberships.is_empty() {
            offset.insert("memberships", pack(&Vec::from_iter(&self.memberships)));
        }
        if !self.stopped.is_empty() {
            offset.insert(
                "stopped",
                serde_json::json!(Vec::from_iter(&self.stopped)).to_string(),
            );
        }
        offset
    }
}

#[cfg(test)]
mod tests {
    use klamm_connect_api::data::json;

    use super::*;

    const STORED: &str = r#"{"system":"71","timeline":2,"slot":"s","confirmed_lsn":50,"publication_id":9,"tables":"[[\"public\",\"t\",1]]"}"#;

    fn stored() -> Identity {
        Identity::from_offset(
            json::from_slice(STORED.as_bytes())
                .unwrap()
                .as_map()
                .unwrap(),
        )
        .unwrap()
    }

    fn system(id: &str, timeline: i64) -> System {
        System {
            id: id.to_owned(),
            timeline,
            end_lsn: 100,
        }
    }

    fn publication(tables: &[(&str, u32, bool)]) -> Publication {
        let table = |&(name, id, is_published): &(&str, u32, bool)| {
            (
                ("public".to_owned(), name.to_owned()),
                SelectedTable {
                    id,
                    is_published,
                    is_implied: false,
                    is_rewritten: false,
                    key_version: 0,
                },
            )
        };
        Publication {
            id: Some(9),
            tables: tables.iter().map(table).collect(),
            ..Publication::default()
        }
    }

    #[track_caller]
    fn assert_says(outcome: Result<(), String>, words: &str) {
        assert!(
            outcome.as_ref().is_err_and(|error| error.contains(words)),
            "{outcome:?}"
        );
    }

    #[test]
    fn a_list_that_is_no_text_is_malformed() {
        for name in ["stopped", "memberships"] {
            let mut offset = stored().to_offset();
            offset.insert(name, 3_i64);
            assert_eq!(Identity::from_offset(&offset), None, "{name}");
        }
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
        assert_says(
            stored().check_server(&system("72", 2), "s", 50),
            "system 71",
        );
        assert_says(
            stored().check_server(&system("71", 1), "s", 50),
            "timeline 2",
        );
        assert_says(
            stored().check_server(&system("71", 2), "other", 50),
            "slot s,",
        );
        assert_says(stored().check_server(&system("71", 2), "s", 51), "ahead");
    }

    #[test]
    fn offsets_without_an_identity_need_their_slot_log_and_publication() {
        let (system, present) = (system("71", 1), publication(&[]));
        let slot = Slot {
            confirmed_lsn: 90,
            is_invalid: false,
            fails_over: false,
        };
        assert_eq!(check_log("s", 50, &system, Some(&slot), &present), Ok(()));
        assert_says(check_log("s", 50, &system, None, &present), "is gone");
        assert_says(
            check_log(
                "s",
                50,
                &system,
                Some(&Slot {
                    is_invalid: true,
                    ..slot
                }),
                &present,
            ),
            "invalidated",
        );
        assert_says(
            check_log("s", 101, &system, Some(&slot), &present),
            "restore",
        );
        assert_says(
            check_log(
                "s",
                50,
                &system,
                Some(&slot),
                &Publication {
                    id: None,
                    ..present
                },
            ),
            "publication",
        );
    }

    /// Checks `t` with these entries. Returns whether it is read again, and whether it is stopped.
    fn adopt(identity: &mut Identity, entries: &[u32]) -> (bool, bool) {
        let mut found = publication(&[("t", 7, true)]);
        let membership = Membership {
            entries: entries.into(),
            since_lsn: 60,
            ..Membership::default()
        };
        found
            .memberships
            .insert(("public".to_owned(), "t".to_owned()), membership);
        *identity = Identity::from_offset(&identity.to_offset()).unwrap();
        (
            !identity.adopt_tables(&found, |_| true).is_empty(),
            identity.stop_reasons().count() > 0,
        )
    }

    fn without_memberships() -> Identity {
        Identity {
            tables: stored().tables.into_keys().map(|name| (name, 7)).collect(),
            ..stored()
        }
    }

    #[test]
    fn a_table_that_has_left_and_rejoined_stops_until_it_is_asked_for() {
        let mut identity = without_memberships();
        assert_eq!(adopt(&mut identity, &[20]), (false, false));
        assert_eq!(adopt(&mut identity, &[20, 21]), (false, false));
        assert_eq!(adopt(&mut identity, &[21]), (false, false));
        assert_eq!(adopt(&mut identity, &[22]), (false, true));
        identity.resume(&[("public".to_owned(), "t".to_owned())]);
        assert_eq!(adopt(&mut identity, &[22]), (true, false));
    }

    #[test]
    fn a_table_that_was_changed_under_another_name_stops_when_it_is_back() {
        let (mut identity, other) = (
            without_memberships(),
            ("public".to_owned(), "other".to_owned()),
        );
        adopt(&mut identity, &[20]);
        assert!(!identity.note_name(7, &other, 59));
        assert!(identity.note_name(7, &other, 61));
        assert_eq!(identity.stop_reasons().count(), 0);
        assert_eq!(adopt(&mut identity, &[20]), (false, true));
    }

    #[test]
    fn a_table_that_is_made_again_stops_even_later_and_until_it_is_asked_for() {
        let (mut identity, name) = (stored(), |table: &str| {
            ("public".to_owned(), table.to_owned())
        });
        assert_says(
            identity.check_publication(&Publication {
                id: Some(8),
                ..publication(&[])
            }),
            "replaced",
        );
        let without = publication(&[("new", 2, true), ("unpublished", 3, false)]);
        assert_eq!(identity.adopt_tables(&without, |_| true), [name("new")]);
        assert_eq!(Vec::from_iter(identity.tables.values().copied()), [2, 1]);

        let (mut implied, again) = (
            publication(&[("t", 4, true)]),
            publication(&[("t", 4, true)]),
        );
        implied
            .tables
            .values_mut()
            .for_each(|table| table.is_implied = true);
        assert_eq!(
            identity.clone().adopt_tables(&implied, |_| true),
            [name("t")]
        );
        for found in [
            &publication(&[("t", 1, false)]),
            &publication(&[("t", 1, true)]),
            &again,
        ] {
            assert!(identity.adopt_tables(found, |_| true).is_empty());
            assert!(
                identity
                    .stop_reasons()
                    .any(|reason| reason.contains("public.t was replaced"))
            );
        }
        identity.stop(&name("new"), &Error::data("NaN"));
        assert_eq!(
            Identity::from_offset(&identity.to_offset()).as_ref(),
            Some(&identity)
        );
        identity.resume(&[name("t"), name("new")]);
        assert_eq!(identity.adopt_tables(&again, |_| true), [name("t")]);
        assert_eq!(identity.stop_reasons().count(), 0);
    }
}
