//! Finds the rows that a copy loses through a deferrable primary key.
//!
//! Within a transaction, a row may take a key that another still has, as in `SET id = id + 1`. When the other one
//! gives the key up, its delete removes the wrong row from the targets. So that is a gap.

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::postgres::settings::Capture;
use crate::postgres::table::Table;
use crate::postgres::wire::pgoutput::Row;

/// Beyond this many keys, each one that is given up counts as taken.
const KEYS_MAX: usize = 1 << 20;

/// The deferrable keys that rows have taken in one transaction.
#[derive(Default)]
pub(crate) struct TakenKeys {
    hashes: HashSet<u64>,
    /// The ids of the tables in which the transaction has opened a gap.
    damaged: HashSet<u32>,
}

impl TakenKeys {
    /// Follows a change from its old row to its new one, and opens a gap if it gives up a key that was taken.
    pub(crate) fn follow(
        &mut self,
        capture: &Capture,
        table: &Table<'_>,
        lsn: i64,
        rows: [Option<&Row>; 2],
    ) {
        let [old, new] = rows.map(|row| row.map(|row| hash(table, row)));
        if old == new {
            return;
        }

        let is_full = self.hashes.len() >= KEYS_MAX;
        if old.is_some_and(|old| is_full || self.hashes.contains(&old))
            && self.damaged.insert(table.relation.id)
        {
            let reason = "two of its rows may have had one key within a transaction";
            let coverage = &capture.common.coverage;
            coverage.note_doubt(&table.name, &lsn.to_string(), reason);
        }
        if !is_full {
            self.hashes.extend(new);
        }
    }
}

fn hash(table: &Table<'_>, row: &Row) -> u64 {
    let mut hasher = DefaultHasher::new();
    table.relation.id.hash(&mut hasher);
    for index in table.events.key_columns() {
        row.text(*index).hash(&mut hasher);
    }
    hasher.finish()
}
