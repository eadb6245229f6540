//! The definitions of the tables at the stream's position. Each statement of the binlog updates
//! them.
//!
//! They are an offset of their own, which takes the place of Debezium's schema history. Without transactions the
//! worker may store only one of two offsets, so this one has a version and a whole position of its own.

use std::collections::BTreeMap;

use klamm_connect_api::data::{Map, Value};
use klamm_connect_api::{Error, SourceRecord};
use serde::{Deserialize, Serialize};

use super::definition::Definition;
use super::work_tables::WorkCopy;
use crate::engine::{Name, Secrets, pack, unpack};
use crate::limits::{DEFINITIONS_BYTES_MAX, DROPPED_TABLES_MAX};
use crate::mysql::binlog::file_number;
use crate::mysql::ddl::{Body, Change, Statement};
use crate::mysql::position::Position;
use crate::mysql::settings::Capture;
use crate::mysql::table::qualified;

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Catalog {
    /// The tables that are read. `None` if a table's definition is not known.
    #[serde(with = "pairs")]
    pub(crate) tables: BTreeMap<Name, Option<Definition>>,
    /// Other tables that were seen being made, since tools for migrations rename them into captured ones.
    #[serde(with = "pairs")]
    others: BTreeMap<Name, Option<Definition>>,
    /// The default character sets of the databases.
    pub(crate) databases: BTreeMap<String, String>,
    /// The [`Capture::filters`] that chose the tables.
    pub(crate) filters: String,
    /// By the tables' names in SQL.
    #[serde(default)]
    pub(crate) secrets: Secrets,
    /// The copies that tools for migrations are filling, by their names in SQL.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) copies: BTreeMap<String, WorkCopy>,
    /// The tables whose rows were read with a definition that could not be compared with the server's yet. Each has
    /// the server's definition, if that was seen to differ.
    #[serde(default, with = "pairs", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) deferred: BTreeMap<Name, Option<Definition>>,
    /// The positions at which the server had those definitions, as `FILE:POS`, by the tables' names in SQL.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) expected_at: BTreeMap<String, String>,
}

impl Catalog {
    /// `klamm database resync --restart` keeps the offset of this name.
    pub(crate) const PART: &str = "tables";

    /// Returns the position to continue from, and the definitions there if they are known. `position` is from the
    /// main offset, and `stored` is the offset of the definitions. The `catalog` of a position is its version.
    pub(crate) fn restore(position: Position, stored: Option<&Map>) -> (Position, Option<Self>) {
        let Some((own, stored)) =
            stored.and_then(|stored| Some((Position::from_offset(stored)?, stored)))
        else {
            return (position, None);
        };

        // The definitions are unusable if they are older than the main offset, or if that has the version 0, as one
        // that Debezium or a user has written. The higher version stays, so that none is used twice.
        if position.catalog == 0 || own.catalog < position.catalog {
            return (
                Position {
                    catalog: own.catalog.max(position.catalog),
                    ..position
                },
                None,
            );
        }

        // `record` leaves out definitions that are too large.
        let catalog = stored
            .get("definitions")
            .and_then(Value::as_str)
            .and_then(unpack);

        // Newer definitions mean that the worker stored their offset, but not the main one.
        let newest = if own.catalog > position.catalog {
            own
        } else {
            position
        };
        (newest, catalog)
    }

    /// Gives the position the next version, and returns the record that stores the definitions with it.
    pub(crate) fn record(&self, capture: &Capture, position: &mut Position) -> SourceRecord {
        position.catalog += 1;
        let text = pack(self);
        let mut offset = position.to_offset();
        if text.len() <= DEFINITIONS_BYTES_MAX {
            offset.insert("definitions", text);
        } else {
            let message = "the table definitions are too large to store in the offsets, so they are read from the \
                server at each start, and pending schema checks are lost; set binlog_row_metadata=FULL, or split the \
                tables across several connectors";
            capture.warnings.set("definitions", message);
        }
        SourceRecord::offset_only(capture.common.partition_of(Self::PART), offset)
    }

    pub(crate) fn definition(&self, name: &Name) -> Option<&Definition> {
        self.tables
            .get(name)
            .or_else(|| self.others.get(name))?
            .as_ref()
    }

    /// Returns the server's definition of a deferred table, and the rank of its position. It is a proof once the
    /// stream gets there, even if the table has been altered, replaced or denied to the user since.
    pub(crate) fn expected(&self, name: &Name) -> Option<(&Definition, (u64, u64))> {
        let definition = self.deferred.get(name)?.as_ref()?;
        let (file, pos) = self.expected_at.get(&qualified(name))?.rsplit_once(':')?;
        Some((definition, (file_number(file), pos.parse().ok()?)))
    }

    /// Returns whether the table was deferred.
    pub(crate) fn end_deferral(&mut self, name: &Name) -> bool {
        self.expected_at.remove(qualified(name).as_str());
        self.deferred.remove(name).is_some()
    }

    /// Forgets the tables that the settings no longer choose, and takes over those that they now do.
    pub(crate) fn refilter(&mut self, capture: &Capture) -> Result<(), Error> {
        self.others.clear();
        self.copies.clear();
        self.filters.clone_from(&capture.filters);
        for (name, definition) in std::mem::take(&mut self.tables) {
            if !capture.reads(&name)? {
                self.end_deferral(&name);
            }
            self.put(capture, name, definition)?;
        }
        Ok(())
    }

    /// Follows a statement. Returns whether it may have changed anything here.
    pub(crate) fn apply(
        &mut self,
        capture: &Capture,
        statement: &Statement,
    ) -> Result<bool, Error> {
        match statement {
            Statement::Create {
                name,
                if_missing,
                body,
            } => {
                // The server logs IF NOT EXISTS even if it did nothing, and only the tables that are read are all known.
                if *if_missing && (self.tables.contains_key(name) || !capture.reads(name)?) {
                    return Ok(false);
                }

                let definition = match body {
                    Body::Items(changes) => {
                        Definition::created(changes, self.databases.get(&name.0))
                    }
                    Body::Like(other) => self.definition(other).cloned(),
                    Body::Query | Body::Unreadable => None,
                };
                // If this is a migration tool's copy of a captured table, it is noted in `copies`.
                let definition = self.begin_copy(capture, name, definition)?;
                self.put(capture, name.clone(), definition)?;
            }
            Statement::Alter { name, changes } => {
                let old = self.take(name);
                let charset = self.databases.get(&name.0);
                let mut new = old
                    .as_ref()
                    .zip(changes.as_ref())
                    .and_then(|(old, changes)| old.altered(changes, charset));
                if let Some((old, new)) = old.as_ref().zip(new.as_mut()) {
                    // Only `mysql-source` keeps nulls. It also notes which columns were missing or optional before,
                    // so that the new schema can read the earlier events.
                    if capture.forms.keeps_nulls {
                        new.follow(old);
                    }
                    // If events have column ids, the remaining columns keep theirs, and the added ones get new ids.
                    new.numbering = None;
                    if capture.common.coverage.has_ids() {
                        new.number_after(old, changes.as_deref().unwrap_or_default());
                    }
                }
                self.put(capture, renamed(name, changes.as_deref()).clone(), new)?;
            }
            Statement::Rename(pairs) => {
                for (old, new) in pairs {
                    let definition = self.take(old);
                    self.put(capture, new.clone(), definition)?;
                }
            }
            Statement::Drop(names) => {
                for name in names {
                    self.take(name);
                }
            }
            Statement::CreateDatabase {
                name,
                if_missing: true,
                ..
            } if self.databases.contains_key(name) => {}
            Statement::CreateDatabase { name, charset, .. }
            | Statement::AlterDatabase { name, charset } => {
                // `CREATE OR REPLACE DATABASE` drops the tables too.
                if dropped_database(statement).is_some() {
                    self.drop_database(name);
                }
                match charset.as_deref() {
                    // The server's default is not known here.
                    Some("default") => drop(self.databases.remove(name)),
                    Some(charset) => drop(self.databases.insert(name.clone(), charset.to_owned())),
                    None => {}
                }
            }
            Statement::DropDatabase(name) => self.drop_database(name),
            // The statement may have changed any table.
            Statement::Unreadable => {
                for definition in self.tables.values_mut().chain(self.others.values_mut()) {
                    *definition = None;
                }
            }
            Statement::Truncate(_) | Statement::Write(_) | Statement::Other => return Ok(false),
        }

        // `secrets` remembers the masked and excluded columns, so that a rename does not publish them.
        self.follow_hidden(capture, statement)?;
        Ok(true)
    }

    fn drop_database(&mut self, name: &str) {
        self.databases.remove(name);
        self.tables.retain(|(database, _), _| database != name);
        self.others.retain(|(database, _), _| database != name);
    }

    fn take(&mut self, name: &Name) -> Option<Definition> {
        self.tables
            .remove(name)
            .or_else(|| self.others.remove(name))
            .flatten()
    }

    pub(crate) fn put(
        &mut self,
        capture: &Capture,
        name: Name,
        definition: Option<Definition>,
    ) -> Result<(), Error> {
        self.others.remove(&name);
        if capture.reads(&name)? {
            self.tables.insert(name, definition);
        } else if definition.is_some() && capture.includes_database(&name.0)? {
            if self.others.len() >= DROPPED_TABLES_MAX {
                self.others.pop_last();
            }
            self.others.insert(name, definition);
        }
        Ok(())
    }
}

/// Returns the database whose tables a statement drops.
pub(crate) fn dropped_database(statement: &Statement) -> Option<&str> {
    match statement {
        Statement::DropDatabase(name)
        | Statement::CreateDatabase {
            name,
            replaces: true,
            ..
        } => Some(name),
        _ => None,
    }
}

/// Returns a table's name after an ALTER TABLE.
pub(crate) fn renamed<'a>(name: &'a Name, changes: Option<&'a [Change]>) -> &'a Name {
    let new = |change: &'a Change| {
        if let Change::RenameTable(new) = change {
            Some(new)
        } else {
            None
        }
    };
    changes
        .into_iter()
        .flatten()
        .filter_map(new)
        .next_back()
        .unwrap_or(name)
}

/// JSON has only texts as keys.
mod pairs {
    use serde::{Deserialize, Deserializer, Serializer};

    use super::{BTreeMap, Definition, Name};

    type Tables = BTreeMap<Name, Option<Definition>>;

    pub(crate) fn serialize<S: Serializer>(
        tables: &Tables,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(tables)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Tables, D::Error> {
        Vec::<(Name, Option<Definition>)>::deserialize(deserializer).map(Tables::from_iter)
    }
}
