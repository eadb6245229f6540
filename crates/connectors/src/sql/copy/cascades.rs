//! The foreign keys in a target that delete or change the rows of their own table.
//!
//! Each table is written independently. So the delete of a parent row may cascade to a row that the source has written
//! after it, and no record brings that row back. A copied table with such a key therefore waits, although its records
//! are still written, and it is rebuilt from its topic once the key is gone.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use klamm_connect_api::Error;

use crate::sql::database::{Database, cell_text};
use crate::sql::dialect::{Dialect, TableName};

/// MariaDB opens each table for the query, so it does not run for every report.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Cascades {
    /// The name of one such key for each table. A table in the default schema is also listed without its schema.
    keys: HashMap<TableName, String>,
    /// The server stores the names of tables in lower case.
    folds_names: bool,
    read_at: Option<Instant>,
}

impl Cascades {
    /// Reads the keys from the target, if that is due.
    pub(super) async fn refresh(
        &mut self,
        database: &mut Database,
        now: Instant,
    ) -> Result<(), Error> {
        if self.read_at.is_some_and(|at| now < at + REFRESH_INTERVAL) {
            return Ok(());
        }

        // A row has the schema, the table, the key, 1 for the default schema, and 1 if names are folded.
        let query = if database.dialect == Dialect::Postgres {
            "SELECT nspname::text, relname::text, conname::text, (nspname = current_schema())::int::text, '0'::text
             FROM pg_constraint JOIN pg_class c ON c.oid = conrelid JOIN pg_namespace n ON n.oid = relnamespace
             WHERE contype = 'f' AND (confdeltype NOT IN ('a', 'r') OR confupdtype NOT IN ('a', 'r'))"
        } else {
            "SELECT constraint_schema, table_name, constraint_name, 1, @@lower_case_table_names
             FROM information_schema.referential_constraints WHERE constraint_schema = DATABASE()
                 AND (delete_rule NOT IN ('NO ACTION', 'RESTRICT') OR update_rule NOT IN ('NO ACTION', 'RESTRICT'))"
        };
        let rows = database.query(query.to_owned()).await?.rows;

        self.keys.clear();
        for row in &rows {
            let [schema, table, key, is_default, folds_names] =
                std::array::from_fn(|index| cell_text(row, index));
            self.folds_names = folds_names == "1";
            if is_default == "1" {
                self.keys
                    .insert(TableName(None, table.clone()), key.clone());
            }
            self.keys.insert(TableName(Some(schema), table), key);
        }
        self.read_at = Some(now);
        Ok(())
    }

    pub(super) fn has(&self, table: &TableName) -> bool {
        self.key_of(table).is_some()
    }

    /// Returns why the table may differ from its source. `None` if it has no such key.
    pub(super) fn report(&self, table: &TableName) -> Option<String> {
        let key = self.key_of(table)?;
        Some(format!(
            "the target's foreign key {key} has an ON DELETE or ON UPDATE action, which can change rows that the \
             source keeps; drop it, and the table is rebuilt automatically"
        ))
    }

    fn key_of(&self, table: &TableName) -> Option<&String> {
        if self.folds_names {
            self.keys.get(&TableName(None, table.1.to_lowercase()))
        } else {
            self.keys.get(table)
        }
    }
}
