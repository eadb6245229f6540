//! The columns that a database copy leaves out because they may be hidden ones under another name.
//!
//! The list lasts as long as the task. [`Secrets`](crate::engine::Secrets) stores why a column is
//! suspect, and adds it here again before the next task sends a row of its table.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use klamm_connect_api::Warnings;

/// The names are `SCHEMA.TABLE.COLUMN`.
#[derive(Default)]
pub(crate) struct WithheldColumns(Mutex<BTreeSet<String>>);

impl WithheldColumns {
    /// Leaves a column out from now on, and says so in the status. `former` is the hidden column that it may be.
    pub(in crate::engine) fn add(&self, name: &str, former: &str, warnings: &Warnings) {
        if self.names().insert(name.to_owned()) {
            let message = format!(
                "{name} is not copied, because it may hold the values of the excluded column {former}. Add it to \
                 --exclude-columns to confirm that, or to source.column.reveal.list to copy it"
            );
            warnings.set(&format!("withheld {name}"), &message);
        }
    }

    pub(in crate::engine) fn has(&self, name: &str) -> bool {
        self.names().contains(name)
    }

    /// Returns the number of columns. It only grows, so a table that was prepared at another count is outdated.
    pub(crate) fn count(&self) -> usize {
        self.names().len()
    }

    fn names(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
