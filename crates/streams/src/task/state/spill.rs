//! Moves the rows of an in-memory store to disk if too many of them only wait for the watermark.
//!
//! Such rows are *held*: Java would have emitted or forgotten them. Back-pressure usually limits
//! their number, but it spares a task that has a branch without a window. Spilled files are
//! temporary. They may contain uncommitted rows, so a task's next owner deletes them and restores the
//! store from its changelog.

use std::cell::{Cell, OnceCell};
use std::ops::Bound::Unbounded;

use super::files::Folder;
use super::slot::{Contents, StoreSlot, storage};
use super::table::Table;
use super::values::ValueFormat;
use crate::error::{OperatorError, TableError};
use crate::limits::SPILL_CHECKS_PER_LIMIT;
use crate::task::TaskGraph;

/// Decides when a store spills, and where to.
pub(super) struct Spill {
    /// Empty without a `state.dir`.
    folder: OnceCell<Folder>,
    held_rows_max: usize,
    writes_since_check: Cell<usize>,
}

impl Spill {
    pub(super) fn new(held_rows_max: u64) -> Self {
        Self {
            folder: OnceCell::new(),
            held_rows_max: usize::try_from(held_rows_max).unwrap_or(usize::MAX),
            writes_since_check: Cell::new(0),
        }
    }

    /// Counts a write. Returns the directory if it is time to count the held rows.
    fn count_write(&self) -> Option<&Folder> {
        let writes = self.writes_since_check.get() + 1;
        let is_due = writes > self.held_rows_max / SPILL_CHECKS_PER_LIMIT;
        self.writes_since_check.set(if is_due { 0 } else { writes });
        if is_due { self.folder.get() } else { None }
    }
}

impl StoreSlot {
    /// Lets the store spill into a directory that does not exist yet.
    pub(crate) fn spill_into(&self, folder: Folder) {
        self.spill.folder.get_or_init(|| folder.of_store(None));
    }

    /// Returns the number of held rows in memory. It is 0 for a store on disk, which saves its rows anyway.
    pub(crate) fn held_rows(&self) -> usize {
        if self.home.borrow().is_some() {
            return 0;
        }
        match &mut *self.contents.borrow_mut() {
            Contents::Rows(table, _) if self.is_held_back(table) => table.unsaved_len(),
            Contents::Rows(..) => 0,
            Contents::Segments(segments) => {
                let tables = segments.held_tables();
                tables.map(|(_, table)| table.unsaved_len()).sum()
            }
            Contents::Changes(buffer) => buffer.rows.held_in_memory(),
            Contents::Joins(buffer) => buffer.rows.held_in_memory(),
        }
    }

    /// Returns the number of spilled rows. It may be too high, except in a buffer.
    pub(crate) fn spilled_rows(&self) -> usize {
        match &mut *self.contents.borrow_mut() {
            Contents::Changes(buffer) => buffer.rows.spilled_len(),
            Contents::Joins(buffer) => buffer.rows.spilled_len(),
            contents => contents
                .tables()
                .map(|(_, table)| table.spilled_len())
                .sum(),
        }
    }

    /// Returns whether the store has too many held rows, and no directory to spill them into.
    pub(crate) fn is_overfull(&self) -> bool {
        self.spill.folder.get().is_none() && self.held_rows() > self.spill.held_rows_max
    }

    /// Counts a write, and spills if there are too many held rows. `graph` is `None` in a restore.
    pub(crate) fn spill_if_due(&self, graph: Option<&TaskGraph>) -> Result<(), OperatorError> {
        match self.spill.count_write() {
            Some(folder) if self.held_rows() > self.spill.held_rows_max => {
                self.spill_held_rows(folder, graph).map_err(storage)
            }
            _ => Ok(()),
        }
    }

    fn spill_held_rows(
        &self,
        folder: &Folder,
        graph: Option<&TaskGraph>,
    ) -> Result<(), TableError> {
        match &mut *self.contents.borrow_mut() {
            Contents::Rows(table, _) => table.spill(folder),
            Contents::Segments(segments) => segments
                .held_tables()
                .try_for_each(|(number, table)| table.spill(&folder.join(number))),
            Contents::Changes(buffer) => buffer.spill(folder, graph.zip(self.changelog.as_ref())),
            Contents::Joins(buffer) => buffer.rows.spill(folder, |_, _| {}),
        }
    }

    /// Returns whether the table has the unmatched records of an outer join whose watermark is more
    /// than a window behind. A table has no segments, so all its rows count then, and it stays on disk.
    fn is_held_back(&self, table: &Table) -> bool {
        if self.spec.values != ValueFormat::List || self.watermark() == i64::MAX {
            return false;
        }
        if table.is_spilled() {
            return true;
        }

        // The keys begin with their record's time, and a scan in memory cannot fail.
        let mut newest = None;
        let _ = table.scan(
            Unbounded,
            Unbounded,
            /* backwards */ true,
            &mut |key, _| {
                newest = key.first_chunk().copied().map(i64::from_be_bytes);
                false
            },
        );
        newest.is_some_and(|time| time.saturating_sub(self.spec.wait_ms) > self.watermark())
    }
}
