//! Finds the tables that a copy has to compare after a change of the catalog.
//!
//! Only these changes are understood to leave the rows as the stream has them:
//!
//! - A column is renamed, dropped or given other constraints, or it is added without a value.
//! - A column gets a type in which its values are written as before, such as a longer `varchar`.
//! - A new partition is empty, and the copy has sent none of its rows.
//!
//! Every other difference puts the table in doubt. That costs a read of the table, and no write unless rows differ.

use std::collections::BTreeSet;

use super::{Column, Storage, Table};
use crate::engine::Name;
use crate::postgres::identity::Publication;
use crate::postgres::settings::Capture;

/// The ids of `text` and `character varying`.
const TEXTS: [u32; 2] = [25, 1043];

/// The catalog at two checks.
pub(super) struct CatalogChange<'c> {
    pub(super) old: &'c Storage,
    pub(super) new: &'c Storage,
    /// Those of the [new partitions](new_partitions) that had no rows after `new` was read.
    pub(super) empty: &'c BTreeSet<Name>,
    /// The partitions that `old` lacks although the copy has sent their rows, each after its table.
    pub(super) unseen: &'c BTreeSet<(u32, u32)>,
}

/// Returns the partitions that known tables have got.
pub(super) fn new_partitions(old: &Storage, new: &Storage) -> Vec<Name> {
    let mut names = Vec::new();
    for (id, table) in &new.tables {
        if let Some(earlier) = old.tables.get(id) {
            let added = table
                .files
                .keys()
                .filter(|file| !earlier.files.contains_key(file));
            names.extend(added.filter_map(|file| new.partitions.get(file).cloned()));
        }
    }
    names
}

impl CatalogChange<'_> {
    pub(super) fn report(&self, capture: &Capture, publication: &Publication) {
        let retyped = self.new.types_with_other_texts(self.old);
        let place = jiff::Timestamp::now().to_string();
        for ((schema, table), chosen) in &publication.tables {
            // If a pattern fails, the table or column counts as captured, so that no change is missed.
            let is_captured = |column: &str| {
                let included = capture.common.includes_column(schema, table, column);
                included.unwrap_or(true)
            };
            if capture.includes(schema, table).unwrap_or(true)
                && let Some(reason) = self.doubt(chosen.id, &retyped, is_captured)
            {
                let coverage = &capture.common.coverage;
                coverage.note_doubt(&format!("{schema}.{table}"), &place, &reason);
            }
        }
    }

    /// Returns why a table may have changed without events. `retyped` are the types whose values have other texts.
    fn doubt(
        &self,
        id: u32,
        retyped: &BTreeSet<u32>,
        is_captured: impl Fn(&str) -> bool,
    ) -> Option<String> {
        if self.unseen.iter().any(|(table, _)| *table == id) {
            return Some(
                "a table partition was written to before the database copy had discovered it"
                    .to_owned(),
            );
        }
        let old = self.old.tables.get(&id)?;
        let new = self.new.tables.get(&id)?;
        if let Some(reason) = self.doubt_of_files(old, new) {
            return Some(reason.to_owned());
        }

        let (_, column) = new.columns.iter().find(|(number, column)| {
            let is_kept = is_kept(old.columns.get(number), column);
            let is_changed = !is_kept || retyped.contains(&column.base_type_id);
            is_changed && !column.is_generated && is_captured(&column.name)
        })?;
        Some(format!(
            "the values of its column {} may have changed",
            column.name
        ))
    }

    fn doubt_of_files(&self, old: &Table, new: &Table) -> Option<&'static str> {
        if old.files.keys().any(|id| !new.files.contains_key(id)) {
            return Some("a partition was dropped or detached");
        }

        new.files
            .iter()
            .find_map(|(id, file)| match old.files.get(id) {
                Some(earlier) if earlier.number != file.number => {
                    Some("the table or one of its partitions was rewritten or truncated")
                }
                Some(earlier) => {
                    let is_moved =
                        earlier.attachment.is_some() && earlier.attachment != file.attachment;
                    is_moved.then_some("a partition was detached and attached again")
                }
                None => {
                    let name = self.new.partitions.get(id);
                    let is_empty = name.is_some_and(|name| self.empty.contains(name));
                    (!is_empty)
                        .then_some("a table partition that already contained rows was attached")
                }
            })
    }
}

/// Whether a column of a table that was not rewritten has its values as the stream told them.
fn is_kept(old: Option<&Column>, new: &Column) -> bool {
    let Some(old) = old else {
        return !new.has_missing;
    };
    let is_text = |column: &Column| TEXTS.contains(&column.type_id);
    let has_same_texts = old.type_id == new.type_id || (is_text(old) && is_text(new));
    has_same_texts && !old.is_generated
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::postgres::rewrites::Rewrites;

    /// Returns a catalog with the table 1. A column is its name, its type and whether it has a missing value. A file
    /// is its partition, its number and its attachment.
    fn storage(columns: &[(&str, u32, bool)], files: &[(u32, u32, u64)]) -> Storage {
        let columns = (1..)
            .zip(columns)
            .map(|(number, (name, type_id, has_missing))| {
                let column = json!([name, type_id, -1, type_id, 0, has_missing, false]);
                (format!("{number}"), column)
            });
        let files = files.iter().map(|(id, number, attachment)| {
            (
                id.to_string(),
                json!([number, 0, 0, true, false, attachment]),
            )
        });
        let table =
            json!({ "columns": Value::from_iter(columns), "files": Value::from_iter(files) });

        let text = json!({ "tables": { "1": table }, "labels": {} }).to_string();
        let mut storage: Storage = serde_json::from_str(&text).unwrap();
        storage
            .partitions
            .insert(8, ("public".to_owned(), "empty".to_owned()));
        storage
    }

    #[test]
    fn a_change_from_before_the_first_check_of_its_partition_is_unseen() {
        let old = storage(&[], &[(7, 70, 5)]);
        let mut known = storage(&[], &[(7, 70, 5), (8, 80, 6)]);
        known.date_partitions(&old, 100);
        let mut rewrites = Rewrites {
            known,
            is_unstored: false,
        };

        assert!(!rewrites.note_partition(1, 7, 99));
        assert!(!rewrites.note_partition(1, 8, 100));
        assert!(rewrites.note_partition(1, 8, 99));
    }

    #[test]
    fn only_an_understood_change_leaves_a_table_out_of_doubt() {
        let column = ("a", 1043, false);
        let file = (7, 70, 5);
        let old = storage(&[column], &[file]);
        let empty = BTreeSet::from([("public".to_owned(), "empty".to_owned())]);

        for (columns, files, unseen, is_unverified) in [
            (&[("renamed", 25, false)][..], &[file][..], None, false),
            (&[column, ("b", 23, false)], &[file], None, false),
            (&[column], &[file, (8, 80, 6)], None, false),
            (&[column], &[file, (8, 80, 6)], Some(8), true),
            (&[column], &[file], Some(9), true),
            (&[column], &[file, (9, 90, 6)], None, true),
            (&[column], &[], None, true),
            (&[column], &[(7, 71, 5)], None, true),
            (&[column], &[(7, 70, 6)], None, true),
            (&[column, ("b", 23, true)], &[file], None, true),
            (&[("a", 1042, false)], &[file], None, true),
        ] {
            let change = CatalogChange {
                old: &old,
                new: &storage(columns, files),
                empty: &empty,
                unseen: &unseen.map(|partition| (1, partition)).into_iter().collect(),
            };
            let doubt = change.doubt(1, &BTreeSet::new(), |_| true);
            assert_eq!(
                doubt.is_some(),
                is_unverified,
                "{columns:?} {files:?} {unseen:?}"
            );
        }
    }
}
