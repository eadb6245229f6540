//! Rows of bytes, ordered by key: every store is made of these.
//!
//! Changes stay in memory until [`Table::save`]. The runtime saves only committed changes, so a table
//! that is dropped, or lost in a crash, leaves nothing of an aborted transaction on disk.

use std::cell::{Ref, RefCell};
use std::collections::BTreeMap;
use std::ops::Bound;

use super::blob::{Blob, BlobMap};
use super::files::{Compaction, Folder, SavedRow};
use super::saved::SavedRows;
use crate::error::TableError;
use crate::limits::KEY_BYTES_MAX;

/// A key and a value, in bytes.
pub(crate) type Row = (Vec<u8>, Vec<u8>);

/// The memory that a row takes in either map, beside what its blobs have on the heap.
const ROW_BYTES: usize = 96;
/// The rows that `sorted` copies at a time.
const GATHERED_ROWS: usize = 256;

#[derive(Default)]
pub(crate) struct Table {
    unsaved: RefCell<UnsavedRows>,
    heap_bytes: usize,
    /// `None` for a table in memory.
    folder: Option<Folder>,
    /// `None` until the first rows are saved.
    files: Option<SavedRows>,
    /// `Some` for a table in memory that has spilled. It is dropped after `files`.
    temporary: Option<Temporary>,
}

/// Deletes a directory when it is dropped.
struct Temporary(Folder);

impl Drop for Temporary {
    fn drop(&mut self) {
        if let Err(error) = self.0.remove() {
            tracing::warn!(%error, "could not delete the temporary files of state store rows that were \
                spilled to disk");
        }
    }
}

/// Rows in memory; `None` hides a saved row. Many tables are never scanned, so the rows are hashed
/// until the first scan.
enum UnsavedRows {
    Hashed(BlobMap<Option<Blob>>),
    Ordered(BTreeMap<Blob, Option<Blob>>),
}

impl Default for UnsavedRows {
    fn default() -> Self {
        Self::Hashed(BlobMap::default())
    }
}

impl Table {
    /// An empty table that will be saved in the folder, if there is one.
    pub(super) fn new(folder: Option<Folder>) -> Self {
        Self {
            folder,
            ..Self::default()
        }
    }

    /// Opens a table that has saved rows.
    pub(super) fn open(folder: Folder) -> Result<Self, TableError> {
        let table = Self {
            files: Some(SavedRows::open(&folder)?),
            ..Self::new(Some(folder.clone()))
        };
        if table.has_saved_rows() {
            Ok(table)
        } else {
            Err(folder.error("the table's files are missing"))
        }
    }

    /// Calls `read` with the value if there is one.
    pub(crate) fn get(&self, key: &[u8], read: &mut dyn FnMut(&[u8])) -> Result<(), TableError> {
        let unsaved = self.unsaved.borrow();
        let found = match &*unsaved {
            UnsavedRows::Hashed(rows) => rows.get(key),
            UnsavedRows::Ordered(rows) => rows.get(&Blob::from(key)),
        };
        match (found, &self.files) {
            (Some(Some(value)), _) => read(value),
            (Some(None), _) | (None, None) => {}
            (None, Some(files)) => {
                if let Some(value) = files.get(self.checked(key)?)? {
                    read(&value);
                }
            }
        }
        Ok(())
    }

    /// Writes a row, or deletes it.
    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), TableError> {
        let key = Blob::from(self.checked(key)?);
        let value = value.map(Blob::from);
        let key_size = key.heap_size();
        let size = |value: &Option<Blob>| key_size + value.as_ref().map_or(0, Blob::heap_size);

        // A delete is kept only if there are saved rows that it may have to hide.
        let is_kept = value.is_some() || self.files.is_some();
        self.heap_bytes += if is_kept { size(&value) } else { 0 };
        let old = match self.unsaved.get_mut() {
            UnsavedRows::Hashed(rows) if is_kept => rows.insert(key, value),
            UnsavedRows::Ordered(rows) if is_kept => rows.insert(key, value),
            UnsavedRows::Hashed(rows) => rows.swap_remove(&key),
            UnsavedRows::Ordered(rows) => rows.remove(&key),
        };
        self.heap_bytes -= old.as_ref().map_or(0, size);
        Ok(())
    }

    fn checked<'k>(&self, key: &'k [u8]) -> Result<&'k [u8], TableError> {
        match &self.folder {
            Some(_) if key.len() > KEY_BYTES_MAX => Err(TableError::KeyTooLong(key.len())),
            _ => Ok(key),
        }
    }

    /// Calls `visit` for each row of the range in the order of keys, or backwards, until it returns
    /// false.
    pub(crate) fn scan(
        &self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
        backwards: bool,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> Result<(), TableError> {
        if is_empty_range(from, to) {
            return Ok(());
        }
        for bound in [from, to] {
            if let Bound::Included(key) | Bound::Excluded(key) = bound {
                self.checked(key)?;
            }
        }

        let ordered = self.ordered();
        let unsaved = ordered.range::<Blob, _>((from.map(Blob::from), to.map(Blob::from)));
        let saved = self
            .files
            .iter()
            .flat_map(|files| files.range(from, to, backwards));
        if backwards {
            merge(unsaved.rev(), saved, <[u8]>::ge, visit)
        } else {
            merge(unsaved, saved, <[u8]>::le, visit)
        }
    }

    fn ordered(&self) -> Ref<'_, BTreeMap<Blob, Option<Blob>>> {
        if matches!(*self.unsaved.borrow(), UnsavedRows::Hashed(_))
            && let UnsavedRows::Hashed(rows) = self.unsaved.take()
        {
            self.unsaved
                .replace(UnsavedRows::Ordered(rows.into_iter().collect()));
        }
        Ref::map(self.unsaved.borrow(), |unsaved| match unsaved {
            UnsavedRows::Ordered(rows) => rows,
            UnsavedRows::Hashed(_) => unreachable!("the rows were ordered above"),
        })
    }

    pub(super) fn unsaved_len(&self) -> usize {
        match &*self.unsaved.borrow() {
            UnsavedRows::Hashed(rows) => rows.len(),
            UnsavedRows::Ordered(rows) => rows.len(),
        }
    }

    /// Returns the number of rows. It is exact in memory, and may be too high on disk.
    pub(super) fn approximate_len(&self) -> usize {
        self.unsaved_len() + self.files.as_ref().map_or(0, SavedRows::approximate_len)
    }

    pub(super) fn has_saved_rows(&self) -> bool {
        self.files
            .as_ref()
            .is_some_and(|files| files.approximate_len() > 0)
    }

    /// Returns the memory that saving its store would free.
    pub(super) fn unsaved_bytes(&self) -> usize {
        if self.folder.is_none() || self.is_spilled() {
            return 0;
        }
        self.unsaved_len() * ROW_BYTES + self.heap_bytes
    }

    pub(super) fn is_spilled(&self) -> bool {
        self.temporary.is_some()
    }

    pub(super) fn spilled_len(&self) -> usize {
        match &self.files {
            Some(files) if self.is_spilled() => files.approximate_len(),
            _ => 0,
        }
    }

    /// Moves the rows of a table in memory to temporary files, unless a key is too long for those.
    pub(super) fn spill(&mut self, folder: &Folder) -> Result<(), TableError> {
        if !self.is_spilled() {
            let is_too_long = |key: &Blob| key.len() > KEY_BYTES_MAX;
            let has_long_key = match self.unsaved.get_mut() {
                UnsavedRows::Hashed(rows) => rows.keys().any(is_too_long),
                UnsavedRows::Ordered(rows) => rows.keys().any(is_too_long),
            };
            if has_long_key {
                return Ok(());
            }
            self.folder = Some(folder.clone());
            self.temporary = Some(Temporary(folder.clone()));
        }
        self.save(Compaction::Eager)
    }

    /// Moves the changes to disk.
    pub(super) fn save(&mut self, compaction: Compaction) -> Result<(), TableError> {
        self.write_run()?;
        self.compact(compaction)
    }

    /// Saves the changes, but keeps hashed rows in memory, where they are found several times faster.
    pub(super) fn copy_to_disk(&mut self, compaction: Compaction) -> Result<(), TableError> {
        let heap_bytes = self.heap_bytes;
        if let Some(rows @ UnsavedRows::Hashed(_)) = self.write_run()? {
            self.unsaved = rows.into();
            self.heap_bytes = heap_bytes;
        }
        self.compact(compaction)
    }

    /// Returns the rows that were moved to disk, if any.
    fn write_run(&mut self) -> Result<Option<UnsavedRows>, TableError> {
        let Some(folder) = &self.folder else {
            return Ok(None);
        };
        if self.unsaved_len() == 0 {
            return Ok(None);
        }

        let files = match &mut self.files {
            Some(files) => files,
            none => none.insert(SavedRows::open(folder)?),
        };
        match &*self.unsaved.borrow() {
            UnsavedRows::Ordered(rows) => {
                files.add(rows.iter().map(|(key, value)| (key.clone(), value.clone())))?
            }
            UnsavedRows::Hashed(rows) => files.add(sorted(rows))?,
        }

        self.heap_bytes = 0;
        Ok(Some(self.unsaved.take()))
    }

    pub(super) fn compact(&self, compaction: Compaction) -> Result<(), TableError> {
        match &self.files {
            Some(files) => files.compact(compaction),
            None => Ok(()),
        }
    }
}

/// Returns the rows in the order of their keys. Sorting numbers made of the first bytes in which the
/// keys differ is much faster than sorting the rows.
fn sorted(rows: &BlobMap<Option<Blob>>) -> impl Iterator<Item = (Blob, Option<Blob>)> {
    let key = |index: usize| rows.get_index(index).map(|(key, _)| key);
    let first = key(0).map_or(&[][..], |first| first);
    let common = rows.keys().fold(first.len(), |common, key| {
        first[..common]
            .iter()
            .zip(key.iter())
            .take_while(|(left, right)| left == right)
            .count()
    });

    // The number is the 8 bytes after the prefix that all keys share, padded with zeros. Only keys with
    // equal numbers have to be compared whole.
    let number = |key: &Blob| {
        u64::from_be_bytes(std::array::from_fn(|at| {
            *key.get(common + at).unwrap_or(&0)
        }))
    };
    let mut order: Vec<(u64, usize)> = rows.keys().map(number).zip(0..).collect();
    order.sort_unstable_by_key(|(number, _)| *number);
    for alike in order.chunk_by_mut(|(left, _), (right, _)| left == right) {
        alike.sort_unstable_by_key(|(_, index)| key(*index));
    }

    // Copying rows in tight loops lets the processor wait for several cache misses at once.
    (0..order.len())
        .step_by(GATHERED_ROWS)
        .flat_map(move |start| {
            let next = order[start..]
                .iter()
                .take(GATHERED_ROWS)
                .filter_map(|(_, index)| rows.get_index(*index));
            next.map(|(key, value)| (key.clone(), value.clone()))
                .collect::<Vec<_>>()
        })
}

/// Visits the rows of both sources in order. An unsaved row hides the saved row of its key.
///
/// `is_due` says whether an unsaved key comes before a saved one in the scan's direction, or equals it. The
/// scan ends when `visit` returns false.
fn merge<'r>(
    unsaved: impl Iterator<Item = (&'r Blob, &'r Option<Blob>)>,
    saved: impl Iterator<Item = Result<SavedRow, TableError>>,
    is_due: fn(&[u8], &[u8]) -> bool,
    visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
) -> Result<(), TableError> {
    let mut unsaved = unsaved.peekable();
    for row in saved {
        let row = row?;
        let mut is_hidden = false;
        while let Some((key, value)) = unsaved.next_if(|(key, _)| is_due(key, row.key())) {
            is_hidden = **key == *row.key();
            if let Some(value) = value
                && !visit(key, value)
            {
                return Ok(());
            }
        }
        if !is_hidden && !visit(row.key(), row.value()) {
            return Ok(());
        }
    }

    for (key, value) in unsaved {
        if let Some(value) = value
            && !visit(key, value)
        {
            break;
        }
    }
    Ok(())
}

/// Returns whether a range ends before it starts, which makes `BTreeMap` panic.
fn is_empty_range(from: Bound<&[u8]>, to: Bound<&[u8]>) -> bool {
    match (from, to) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(from), Bound::Included(to)) => from > to,
        (
            Bound::Included(from) | Bound::Excluded(from),
            Bound::Included(to) | Bound::Excluded(to),
        ) => from >= to,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scanned(table: &Table, from: &[u8], backwards: bool) -> Vec<Row> {
        let mut rows = Vec::new();
        let mut visit = |key: &[u8], value: &[u8]| {
            rows.push((key.to_vec(), value.to_vec()));
            true
        };
        table
            .scan(
                Bound::Included(from),
                Bound::Unbounded,
                backwards,
                &mut visit,
            )
            .unwrap();
        rows
    }

    #[test]
    fn a_table_equals_a_map_and_a_crash_leaves_what_was_saved() {
        let temporary = tempfile::tempdir().unwrap();
        let folder = Folder::new(temporary.path().join("table"), 1 << 16);
        let mut table = Table::new(Some(folder.clone()));
        let (mut model, mut saved) = (BTreeMap::<Vec<u8>, Vec<u8>>::new(), BTreeMap::new());
        let mut random = klamm_random::Random::new(1);
        let mut below = |limit: usize| random.index(limit);
        for step in 0..6000_u32 {
            // Runs of zeros around the inline length are the hard cases of a blob's order.
            let key = [vec![0; below(34)], vec![below(3) as u8; below(3)]].concat();
            let mut found = None;
            table
                .get(&key, &mut |value| found = Some(value.to_vec()))
                .unwrap();
            assert_eq!(found.as_ref(), model.get(&key), "step {step}");
            match below(400) {
                0..2 => {
                    let save = [Table::save, Table::copy_to_disk][below(2)];
                    save(&mut table, [Compaction::Eager, Compaction::Lazy][below(2)]).unwrap();
                    saved.clone_from(&model);
                }
                2 if !saved.is_empty() => {
                    drop(table);
                    (table, model) = (Table::open(folder.clone()).unwrap(), saved.clone());
                }
                3..6 => {
                    let expected = model.clone().split_off(&key);
                    assert!(
                        scanned(&table, &key, false)
                            .into_iter()
                            .eq(expected.clone()),
                        "step {step}"
                    );
                    assert!(
                        scanned(&table, &key, true).into_iter().rev().eq(expected),
                        "step {step}"
                    );
                }
                6..120 => {
                    table.put(&key, None).unwrap();
                    model.remove(&key);
                }
                _ => {
                    let value = step.to_be_bytes().repeat(below(12));
                    table.put(&key, Some(&value)).unwrap();
                    model.insert(key, value);
                }
            }
        }
        assert!(table.put(&vec![0; KEY_BYTES_MAX + 1], Some(b"")).is_err());
    }
}
