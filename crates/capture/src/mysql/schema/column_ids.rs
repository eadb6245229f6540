//! Gives a table's columns ids that stay through its statements, which the server does not have.
//!
//! A definition that no statement has changed is numbered by the places of its columns, and its
//! series is a hash of their names. So two readings of one definition agree without being stored.

use klamm_columns::copy::hash;
use klamm_columns::ids::Series;
use serde::{Deserialize, Serialize};

use super::definition::{Column, Definition};
use crate::engine::Ids;
use crate::mysql::ddl::Change;

/// This is a stored format.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Numbering {
    series: u32,
    last_id: u32,
    /// One for each column.
    ids: Vec<u32>,
}

impl Definition {
    pub(crate) fn ids(&self) -> Ids {
        let numbering = self.numbering();
        let described = |(id, column): (u32, &Column)| (Some(id), column.type_text());
        Ids {
            series: Series {
                number: numbering.series,
                last_id: numbering.last_id,
            },
            columns: numbering
                .ids
                .into_iter()
                .zip(&self.columns)
                .map(described)
                .collect(),
            labels: Vec::new(),
        }
    }

    /// Gives the columns the ids that they had before these changes, and the others new ones.
    pub(crate) fn number_after(&mut self, earlier: &Self, changes: &[Change]) {
        let mut numbering = earlier.numbering();
        let earlier_ids = std::mem::take(&mut numbering.ids);
        for column in &self.columns {
            let id = match earlier.origin_of(column, changes) {
                Some(index) => earlier_ids[index],
                None => numbering.last_id + 1,
            };
            numbering.last_id = numbering.last_id.max(id);
            numbering.ids.push(id);
        }
        self.numbering = Some(numbering);
    }

    /// Takes over the ids of another reading of the table, by the names of the columns.
    pub(crate) fn adopt_ids(&mut self, other: &Self) {
        if other.numbering.is_some() {
            self.number_after(other, &[]);
        }
    }

    fn numbering(&self) -> Numbering {
        let stored = self.numbering.as_ref();
        if let Some(stored) = stored.filter(|stored| stored.ids.len() == self.columns.len()) {
            return stored.clone();
        }

        let names = Vec::from_iter(self.columns.iter().map(|column| column.name.as_str()));
        let last_id = names.len() as u32;
        Numbering {
            series: hash(&names.join("\0")),
            last_id,
            ids: (1..=last_id).collect(),
        }
    }

    /// Returns the index of the column that these changes have made into `new`.
    fn origin_of(&self, new: &Column, changes: &[Change]) -> Option<usize> {
        let mut own = self.index_of(&new.name);
        for change in changes {
            let (old, name) = match change {
                Change::Replace { old, declared, .. } => (old, Some(&declared.column.name)),
                Change::RenameColumn { old, new: name } => (old, Some(name)),
                Change::Drop { old, .. } => (old, None),
                _ => continue,
            };
            let Some(index) = self.index_of(old) else {
                continue;
            };

            if name.is_some_and(|name| new.is_named(name)) {
                return Some(index);
            }
            own = own.filter(|own| *own != index);
        }
        own
    }
}

impl Column {
    /// Returns its type, as in `decimal(6,2) unsigned`.
    fn type_text(&self) -> String {
        let size = match (self.length, self.scale) {
            (Some(length), Some(scale)) => format!("({length},{scale})"),
            (Some(length), None) => format!("({length})"),
            (None, _) => String::new(),
        };
        let sign = if self.is_unsigned { " unsigned" } else { "" };
        format!("{}{size}{sign}", self.type_name.to_lowercase())
    }
}

#[cfg(test)]
mod tests {
    use crate::mysql::schema::catalog::Catalog;
    use crate::mysql::tests::{capture_with, name, parse};

    #[test]
    fn a_column_keeps_its_id_and_no_id_is_given_twice() {
        for (statements, expected) in [
            (&["ALTER TABLE t CHANGE b c text FIRST"][..], &[2, 1][..]),
            (
                &["ALTER TABLE t RENAME COLUMN a TO b, RENAME COLUMN b TO a"],
                &[1, 2],
            ),
            (&["ALTER TABLE t DROP b, ADD b int"], &[1, 3]),
            (
                &["ALTER TABLE t DROP b", "ALTER TABLE t ADD b int"],
                &[1, 3],
            ),
            (
                &["ALTER TABLE t CHANGE b c int, ADD b int AFTER a"],
                &[1, 3, 2],
            ),
            (
                &[
                    "ALTER TABLE t DROP a",
                    "CREATE TABLE _t_new (b int)",
                    "ALTER TABLE _t_new CHANGE b c int",
                    "RENAME TABLE t TO _t_old, _t_new TO t",
                ],
                &[2],
            ),
        ] {
            let capture = capture_with(&[("column.ids.enabled", "true")]);
            let mut catalog = Catalog::default();
            for statement in ["CREATE TABLE t (a int, b int)"].iter().chain(statements) {
                catalog.apply(&capture, &parse(statement)).unwrap();
            }

            let columns = catalog.definition(&name("t")).unwrap().ids().columns;
            let ids = Vec::from_iter(columns.into_iter().filter_map(|(id, _)| id));
            assert_eq!(ids, expected, "{statements:?}");
        }
    }
}
