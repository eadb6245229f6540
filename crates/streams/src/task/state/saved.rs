//! The saved rows of a table, in the built-in tree or in an engine of the application's.

use std::ops::Bound;

use lsm_tree::Slice;

use super::blob::Blob;
use super::engine::StoredRows;
use super::files::{Compaction, Files, Folder, SavedRow};
use crate::error::TableError;

pub(super) enum SavedRows {
    Tree(Files),
    Own(Folder, Box<dyn StoredRows>),
}

type Rows<'r> = Box<dyn Iterator<Item = Result<SavedRow, TableError>> + 'r>;

impl SavedRows {
    /// Opens the rows in the folder, or begins with none.
    pub(super) fn open(folder: &Folder) -> Result<Self, TableError> {
        let Some(engine) = &folder.engine else {
            return Files::open(folder).map(Self::Tree);
        };
        std::fs::create_dir_all(&folder.path).map_err(|error| folder.error(error))?;
        let rows = engine
            .open(&folder.path)
            .map_err(|error| folder.error(error))?;
        Ok(Self::Own(folder.clone(), rows))
    }

    pub(super) fn approximate_len(&self) -> usize {
        match self {
            Self::Tree(files) => files.approximate_len(),
            Self::Own(_, rows) => rows.approximate_len(),
        }
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Slice>, TableError> {
        match self {
            Self::Tree(files) => files.get(key),
            Self::Own(folder, rows) => Ok(rows
                .get(key)
                .map_err(|error| folder.error(error))?
                .map(Slice::from)),
        }
    }

    pub(super) fn range<'r>(
        &'r self,
        from: Bound<&'r [u8]>,
        to: Bound<&'r [u8]>,
        backwards: bool,
    ) -> Rows<'r> {
        match self {
            Self::Tree(files) if backwards => Box::new(files.range(from, to).rev()),
            Self::Tree(files) => Box::new(files.range(from, to)),
            Self::Own(folder, rows) => Box::new(rows.range(from, to, backwards).map(|row| {
                row.map(|(key, value)| SavedRow::new(&key, value))
                    .map_err(|error| folder.error(error))
            })),
        }
    }

    /// Adds rows and deletes, which come in the order of their keys.
    pub(super) fn add(
        &mut self,
        changes: impl Iterator<Item = (Blob, Option<Blob>)>,
    ) -> Result<(), TableError> {
        match self {
            Self::Tree(files) => files.add(changes),
            Self::Own(folder, rows) => {
                let mut changes =
                    changes.map(|(key, value)| (key.to_vec(), value.map(|blob| blob.to_vec())));
                rows.write(&mut changes)
                    .map_err(|error| folder.error(error))
            }
        }
    }

    pub(super) fn compact(&self, compaction: Compaction) -> Result<(), TableError> {
        match self {
            Self::Tree(files) => files.compact(compaction),
            Self::Own(..) => Ok(()),
        }
    }
}
