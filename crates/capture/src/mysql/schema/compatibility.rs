//! Keeps the schema of a table's events able to read its earlier events, under the short class name.
//!
//! A schema registry refuses a new required field, and sinks refuse a field that has another type.
//! Debezium's class names keep Debezium's schemas, and with them these stops.

use serde::{Deserialize, Serialize};

use super::definition::{Column, Definition, Family};

/// How a column was in the earlier events of its table. This is a stored format.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum ColumnHistory {
    /// As it is now.
    #[default]
    Same,
    Missing,
    Optional,
}

impl ColumnHistory {
    pub(crate) fn is_same(&self) -> bool {
        *self == Self::Same
    }
}

impl Column {
    /// Whether its field is optional. A default lets a required field be read from events without it.
    pub(crate) fn is_optional(&self) -> bool {
        self.is_nullable
            || self.past == ColumnHistory::Optional
            || (self.past == ColumnHistory::Missing && self.default.is_none())
    }
}

impl Definition {
    /// Notes in each column how the `earlier` definition of its table had it.
    pub(crate) fn follow(&mut self, earlier: &Self) {
        for column in &mut self.columns {
            // The schema of the key decides its bytes.
            let is_key = self.key.iter().any(|name| column.is_named(name));
            let old = earlier
                .index_of(&column.name)
                .map(|index| &earlier.columns[index]);

            column.past = match old {
                _ if is_key || column.is_nullable => ColumnHistory::Same,
                None => ColumnHistory::Missing,
                Some(old) if old.is_optional() => ColumnHistory::Optional,
                Some(old) => old.past,
            };

            // The server shows a BOOLEAN as the TINYINT that it is, and the earlier events have numbers.
            if let Some(old) = old
                && old.family() == Some(Family::Integer { width: 1 })
                && !old.is_unsigned
                && column.family() == Some(Family::Boolean)
            {
                column.type_name.clone_from(&old.type_name);
                column.length = old.length;
            }
        }
    }

    /// Takes over the past of the columns of another reading of the same definition.
    pub(crate) fn adopt_past(&mut self, other: &Self) {
        for column in &mut self.columns {
            if let Some(index) = other.index_of(&column.name) {
                column.past = other.columns[index].past;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mysql::schema::catalog::Catalog;
    use crate::mysql::tests::{capture_with, name, parse};

    /// Returns the column `n` after these clauses of ALTER TABLE.
    fn column(is_own_class: bool, created: &str, clauses: &[&str]) -> Column {
        let mut capture = capture_with(&[]);
        capture.forms.keeps_nulls = is_own_class;
        let mut catalog = Catalog::default();
        let create = format!("CREATE TABLE t (id int PRIMARY KEY{created})");
        let changes = clauses
            .iter()
            .map(|clause| format!("ALTER TABLE t {clause}"));
        for statement in std::iter::once(create).chain(changes) {
            catalog.apply(&capture, &parse(&statement)).unwrap();
        }

        let table = catalog.definition(&name("t")).unwrap();
        table.columns[table.index_of("n").unwrap()].clone()
    }

    #[test]
    fn a_field_that_earlier_events_lack_or_have_as_null_stays_optional() {
        let with_default = "ADD n int NOT NULL DEFAULT 0";
        for (created, clauses) in [
            ("", &["ADD n int NOT NULL"][..]),
            ("", &[with_default, "ALTER n DROP DEFAULT"]),
            ("", &["ADD n int NOT NULL", "ALTER n SET DEFAULT 1"]),
            (", n int", &["MODIFY n int NOT NULL", "ADD m int"]),
            (", m int NOT NULL", &["RENAME COLUMN m TO n"]),
        ] {
            assert!(column(true, created, clauses).is_optional(), "{clauses:?}");
            assert!(
                !column(false, created, clauses).is_optional(),
                "{clauses:?}"
            );
        }

        assert!(!column(true, "", &[with_default]).is_optional());
        assert!(!column(true, ", n int NOT NULL", &["MODIFY n bigint NOT NULL"]).is_optional());
    }

    #[test]
    fn a_boolean_that_was_a_number_in_events_stays_one() {
        let family = |created| column(true, created, &["MODIFY n boolean NOT NULL"]).family();
        assert_eq!(family(", n tinyint(1)"), Some(Family::Integer { width: 1 }));
        assert_eq!(family(", n boolean"), Some(Family::Boolean));
    }
}
