//! The upkeep of a table. It runs beside the writers as one more of them, so it needs no lock and may run twice.

mod compact;
pub(crate) mod expire;
pub(crate) mod removal;
mod schemas;

use std::collections::HashSet;
use std::time::Duration;

use klamm_connect_api::Error;

use self::expire::Reach;
use crate::table::view::View;
use crate::table::{Table, Target};

pub(crate) struct Upkeep {
    pub(crate) target: Target,
    /// `None` if the catalog removes unneeded files itself.
    orphan_age: Option<Duration>,
    table: Option<Table>,
    view: View,
    /// Data files that could not be merged. They are not tried again.
    unreadable: HashSet<String>,
    /// It expires snapshots, and caches which files the others need.
    reach: Reach,
    /// The time of the last search for orphans, the files of commits that failed.
    swept_ms: i64,
    /// Whether the catalog has refused to remove schemas, as those on Iceberg before 1.9 do.
    keeps_schemas: bool,
}

impl Upkeep {
    pub(crate) fn new(target: Target, orphan_age: Option<Duration>) -> Self {
        Self {
            target,
            orphan_age,
            table: None,
            view: View::default(),
            unreadable: HashSet::new(),
            reach: Reach::default(),
            swept_ms: 0,
            keeps_schemas: false,
        }
    }

    /// Returns whether more files wait to be merged.
    pub(crate) fn run(&mut self) -> Result<bool, Error> {
        // The table does not exist before the topic's first record.
        let Some(table) = self.target.reload(&mut self.table)? else {
            return Ok(false);
        };

        // A file that cannot be merged must not keep snapshots from expiring.
        let merged = compact::run(table, &mut self.view, &mut self.unreadable);
        // Iceberg's `gc.enabled=false` forbids expiring snapshots and removing files.
        let is_collected = table.metadata.property("gc.enabled")?.unwrap_or(true);
        if !is_collected {
            return merged;
        }
        let Some(orphan_age) = self.orphan_age else {
            return merged;
        };

        let now_ms = crate::now_ms();
        let age_ms = orphan_age.as_millis() as i64;
        self.reach.expire(table, now_ms)?;
        if now_ms - self.swept_ms >= age_ms {
            self.reach.remove_orphans(table, now_ms - age_ms)?;
            self.swept_ms = now_ms;
        }

        // A table whose snapshots never expire keeps its old schemas too.
        if !self.keeps_schemas && expire::snapshot_age_ms(&table.metadata)?.is_some() {
            match schemas::remove_unused(table) {
                Err(error) if !error.is_retriable() => {
                    tracing::warn!(
                        "cannot remove the unused schemas of table {}: {error}",
                        self.target.name
                    );
                    self.keeps_schemas = true;
                }
                removed => removed?,
            }
        }
        merged
    }
}
